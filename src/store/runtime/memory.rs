//! Detects the memory that the process may use, from which settings left at 0 are derived, and the memory that it does use.

use std::path::Path;
use std::sync::OnceLock;

use super::allocator;
use crate::config::{Budgets, Settings};

/// Assumed if the operating system reports no size, bytes.
const FALLBACK_BYTES: u64 = 4 << 30;

/// Returns the memory this process may use, bytes: the machine's, or the least limit of its control groups. Logs it once.
pub fn memory_bytes() -> u64 {
    static BYTES: OnceLock<u64> = OnceLock::new();
    *BYTES.get_or_init(|| {
        let (bytes, source) = detect(Path::new("/"), allocator::physical_bytes());
        tracing::debug!(bytes, source, "available memory");
        bytes
    })
}

/// Resolves the budgets of this process.
pub fn budgets(settings: &Settings) -> Budgets {
    // Lambda shows a function the whole machine, and no control group.
    let lambda_mib = settings.environment.get("AWS_LAMBDA_FUNCTION_MEMORY_SIZE");
    let lambda_bytes = lambda_mib.and_then(|mib| mib.parse::<u64>().ok()?.checked_mul(1 << 20));
    Budgets::new(
        settings,
        memory_bytes().min(lambda_bytes.unwrap_or(u64::MAX)),
    )
}

/// The resident memory of this process, if the system reports it as Linux does.
pub(super) fn resident_bytes() -> Option<u64> {
    let sizes = std::fs::read_to_string("/proc/self/statm").ok()?;
    let n_pages: u64 = sizes.split(' ').nth(1)?.parse().ok()?;
    Some(n_pages * allocator::page_bytes()?)
}

/// Returns the size and its source. `physical` is the machine's, for systems without `/proc`.
fn detect(root: &Path, physical: Option<u64>) -> (u64, &'static str) {
    let read_file = |path: &Path| std::fs::read_to_string(root.join(path)).ok();
    let machine_memory = read_file("proc/meminfo".as_ref()).and_then(|text| parse_meminfo(&text));
    let cgroups = read_file("proc/self/cgroup".as_ref()).unwrap_or_default();
    // Versions 2 and 1. A limit binds all groups below it, and a container may see its own group as the root.
    let hierarchies = [
        ("", "sys/fs/cgroup", "memory.max"),
        ("", "sys/fs/cgroup", "memory.high"),
        ("memory", "sys/fs/cgroup/memory", "memory.stat"),
        ("memory", "sys/fs/cgroup/memory", "memory.limit_in_bytes"),
    ];
    let files = hierarchies
        .into_iter()
        .flat_map(|(controller, mount, file)| {
            let own_group = Path::new(cgroup_path(&cgroups, controller).unwrap_or_default());
            own_group
                .ancestors()
                .map(move |group| Path::new(mount).join(group).join(file))
        });
    let limits = files.filter_map(|file| parse_limit(&read_file(&file)?));
    let limits = limits.map(|bytes| (bytes, "cgroup"));
    let machine_memory = machine_memory.or(physical).map(|bytes| (bytes, "machine"));
    limits
        .chain(machine_memory)
        .min()
        .unwrap_or((FALLBACK_BYTES, "assumed"))
}

/// Parses a file that has only a limit, or the statistics of version 1. Those also tell the limit of a parent that a container cannot see.
fn parse_limit(text: &str) -> Option<u64> {
    let mut lines = text.lines();
    let inherited_limit = lines.find_map(|line| line.strip_prefix("hierarchical_memory_limit "));
    inherited_limit.unwrap_or(text).trim().parse().ok()
}

/// The relative path of the group for a controller, from lines such as `4:cpu,memory:/a/b`.
fn cgroup_path<'a>(cgroups: &'a str, controller: &str) -> Option<&'a str> {
    cgroups.lines().find_map(|line| {
        let (controllers, path) = line.split_once(':')?.1.split_once(':')?;
        let has_controller = controllers.split(',').any(|name| name == controller);
        has_controller.then(|| path.trim_start_matches('/'))
    })
}

fn parse_meminfo(text: &str) -> Option<u64> {
    let total_text = text
        .lines()
        .find_map(|line| line.strip_prefix("MemTotal:"))?;
    let kib: u64 = total_text.trim().strip_suffix("kB")?.trim().parse().ok()?;
    kib.checked_mul(1_024)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(files: &[(&str, &str)], expected: u64) {
        let root = tempfile::tempdir().expect("a temporary folder");
        for (path, text) in files {
            let path = root.path().join(path);
            let folder = path.parent().expect("below the root");
            std::fs::create_dir_all(folder).expect("folders");
            std::fs::write(path, text).expect("written");
        }
        assert_eq!(detect(root.path(), None).0, expected, "{files:?}");
    }

    #[test]
    fn detected_memory_is_the_smaller_of_physical_memory_and_the_container_limit() {
        let meminfo = ("proc/meminfo", "MemFree:  1 kB\nMemTotal:       2048 kB\n");
        let max = "sys/fs/cgroup/memory.max";
        check(&[], FALLBACK_BYTES);
        check(&[meminfo], 2 << 20);
        check(&[meminfo, (max, "max\n")], 2 << 20);
        check(&[meminfo, (max, "1048576\n")], 1 << 20);
        let older = "sys/fs/cgroup/memory/memory.limit_in_bytes";
        check(&[meminfo, (older, "9223372036854771712\n")], 2 << 20);
        check(&[meminfo, (older, "4096\n")], 4_096);
    }

    #[test]
    fn limit_is_found_on_ecs_on_lambda_and_under_memory_high() {
        let meminfo = ("proc/meminfo", "MemTotal: 2048 kB\n");
        let statistics = "cache 7\nhierarchical_memory_limit 4096\nhierarchical_memsw_limit 1\n";
        check(
            &[meminfo, ("sys/fs/cgroup/memory/memory.stat", statistics)],
            4_096,
        );
        let (high, max) = ("sys/fs/cgroup/memory.high", "sys/fs/cgroup/memory.max");
        check(&[meminfo, (high, "4096\n"), (max, "8192\n")], 4_096);
        check(&[meminfo, (high, "max\n"), (max, "8192\n")], 8_192);
        let settings = Settings {
            environment: [("AWS_LAMBDA_FUNCTION_MEMORY_SIZE", "128")]
                .into_iter()
                .collect(),
            ..Settings::default()
        };
        assert_eq!(budgets(&settings).limit_bytes, 128 << 20);
    }

    #[test]
    fn detected_memory_is_the_lowest_limit_of_the_cgroup_and_its_ancestors() {
        let meminfo = ("proc/meminfo", "MemTotal: 2048 kB\n");
        let own_group = ("proc/self/cgroup", "0::/a.slice/b.service\n");
        let (slice, service) = (
            "sys/fs/cgroup/a.slice/memory.max",
            "sys/fs/cgroup/a.slice/b.service/memory.max",
        );
        check(
            &[meminfo, own_group, (service, "300\n"), (slice, "max\n")],
            300,
        );
        check(
            &[meminfo, own_group, (service, "300\n"), (slice, "200\n")],
            200,
        );
        check(
            &[
                meminfo,
                own_group,
                ("sys/fs/cgroup/c.slice/memory.max", "1\n"),
            ],
            2 << 20,
        );
        check(
            &[meminfo, own_group, ("sys/fs/cgroup/memory.max", "100\n")],
            100,
        );
        let older = ("proc/self/cgroup", "5:cpu:/x\n4:blkio,memory:/a/b\n0::/\n");
        check(
            &[
                meminfo,
                older,
                ("sys/fs/cgroup/memory/a/memory.limit_in_bytes", "400\n"),
            ],
            400,
        );
    }

    #[cfg(unix)]
    #[test]
    fn memory_detection_falls_back_to_physical_memory_without_procfs() {
        let root = tempfile::tempdir().expect("a temporary folder");
        let (bytes, source) = detect(root.path(), allocator::physical_bytes());
        assert!(bytes > 64 << 20 && source == "machine", "{bytes} {source}");
    }
}
