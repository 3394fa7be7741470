//! The temporary files in which objects are written before they get their names.

use std::fs::{self, File, OpenOptions};
use std::io::{self, ErrorKind as IoKind, Write};
use std::path::{Path, PathBuf};
use std::sync::atomic::Ordering;
use std::time::SystemTime;

use super::super::key;
use super::{Disk, sweep};

/// Maximum attempts to find an unused temporary name.
const TEMP_TRIES_MAX: u32 = 1_000;

impl Disk {
    /// Writes and syncs a temporary file in a durable directory; leaves none behind on failure. Returns the file with its lock.
    pub(super) fn write_temp(&self, folder: &Path, bytes: &[u8]) -> io::Result<(PathBuf, File)> {
        self.make_durable(folder)?;
        let (temp, mut file) = match self.open_temp(folder) {
            // The tree was removed externally, so the durable set is stale.
            Err(error) if error.kind() == IoKind::NotFound => {
                self.durable_dirs.lock().clear();
                self.make_durable(folder)?;
                self.open_temp(folder)?
            }
            opened => opened?,
        };
        sweep::lock(&file);
        let write_result = file.write_all(bytes).and_then(|()| file.sync_all());
        if let Err(error) = write_result {
            let _ = fs::remove_file(&temp);
            return Err(error);
        }
        Ok((temp, file))
    }

    /// The time by the file system's own clock, which may be another machine's.
    pub(super) fn now(&self) -> io::Result<SystemTime> {
        let (temp, file) = self.open_temp(&self.root)?;
        let now = file.metadata().and_then(|metadata| metadata.modified());
        let _ = fs::remove_file(temp);
        now
    }

    fn open_temp(&self, folder: &Path) -> io::Result<(PathBuf, File)> {
        for _ in 0..TEMP_TRIES_MAX {
            let n = self.n_temps.fetch_add(1, Ordering::Relaxed);
            let temp = folder.join(format!("{}{:016x}-{n}", key::TEMP_PREFIX, self.tag));
            match OpenOptions::new().write(true).create_new(true).open(&temp) {
                Ok(file) => return Ok((temp, file)),
                Err(error) if error.kind() == IoKind::AlreadyExists => {}
                Err(error) => return Err(error),
            }
        }
        Err(io::Error::other("no free temporary name"))
    }
}
