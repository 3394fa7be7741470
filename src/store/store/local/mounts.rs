//! Detects network and memory file systems from the Linux mount table.
//!
//! The clients of network file systems cache negative lookups, so a strong read can miss a slot written by another machine.

use std::path::Path;

const NETWORK_FS_TYPES: [&str; 8] = [
    "nfs", "nfs4", "cifs", "smb3", "ceph", "lustre", "afs", "fuse",
];
/// FUSE file systems of container engines, which are backed by a local disk.
const LOCAL_FUSE_TYPES: [&str; 2] = ["fuse.fuse-overlayfs", "fuse.grpcfuse"];
const MEMORY_FS_TYPES: [&str; 2] = ["tmpfs", "ramfs"];

/// Returns the type of the network or FUSE file system holding an existing directory; `None` for other types and outside Linux.
pub fn network_file_system(directory: &Path) -> Option<String> {
    network_type(&read_mounts()?, &directory.canonicalize().ok()?).map(str::to_owned)
}

/// Like [`network_file_system`], for one whose files lie in memory.
pub fn memory_file_system(directory: &Path) -> Option<String> {
    let mounts = read_mounts()?;
    let kind = file_system_type(&mounts, &directory.canonicalize().ok()?)?;
    MEMORY_FS_TYPES.contains(&kind).then(|| kind.to_owned())
}

fn read_mounts() -> Option<String> {
    let mounts = std::fs::read("/proc/self/mounts").ok()?;
    Some(String::from_utf8_lossy(&mounts).into_owned())
}

fn network_type<'a>(mounts: &'a str, directory: &Path) -> Option<&'a str> {
    let kind = file_system_type(mounts, directory)?;
    let base_fs_type = kind.split('.').next()?;
    (NETWORK_FS_TYPES.contains(&base_fs_type) && !LOCAL_FUSE_TYPES.contains(&kind)).then_some(kind)
}

fn file_system_type<'a>(mounts: &'a str, directory: &Path) -> Option<&'a str> {
    let enclosing_mounts = mounts.lines().filter_map(|line| {
        let mut fields = line.split(' ').skip(1);
        let (point, kind) = (fields.next()?.replace("\\040", " "), fields.next()?);
        directory.starts_with(&point).then_some((point.len(), kind))
    });
    // The last of equal mount points wins, which is also what `max_by_key` returns.
    let (_, kind) = enclosing_mounts.max_by_key(|(depth, _)| *depth)?;
    Some(kind)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn network_file_system_is_detected_from_the_innermost_latest_mount() {
        let mounts = "overlay / fuse.fuse-overlayfs rw 0 0\n\
                      auto /mnt/share autofs rw 0 0\n\
                      filer:/export /mnt/share nfs4 rw,lookupcache=all 0 0\n\
                      /dev/sdb /mnt/share/disk ext4 rw 0 0\n\
                      //filer/team /mnt/our\\040team cifs rw 0 0\n\
                      s3fs /mnt/bucket fuse.s3fs rw 0 0\n";
        for (directory, expected) in [
            ("/var/lib/elacsym", None),
            ("/mnt/share/data", Some("nfs4")),
            ("/mnt/share-2", None),
            ("/mnt/share/disk/data", None),
            ("/mnt/our team", Some("cifs")),
            ("/mnt/bucket/data", Some("fuse.s3fs")),
        ] {
            assert_eq!(
                network_type(mounts, Path::new(directory)),
                expected,
                "{directory}"
            );
        }
    }
}
