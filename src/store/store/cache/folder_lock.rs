//! The lock that gives a cache folder to one server.

use std::fmt;
use std::fs::{File, TryLockError};
use std::path::Path;

use crate::error::{Error, Result};

/// The file whose lock marks a folder as in use.
pub(super) const LOCK_FILE: &str = "LOCK";

/// Creates a folder if needed, and locks it. Errors: `Unavailable` if another server uses the folder, or it is not writable.
pub(super) fn lock(path: &Path) -> Result<File> {
    let open = || {
        std::fs::create_dir_all(path)?;
        File::create(path.join(LOCK_FILE))
    };
    let lock = open().map_err(|error| unusable_folder_error(path, &error))?;
    match lock.try_lock() {
        Ok(()) => Ok(lock),
        Err(TryLockError::WouldBlock) => {
            Err(unusable_folder_error(path, &"another server uses it"))
        }
        Err(TryLockError::Error(error)) => Err(unusable_folder_error(path, &error)),
    }
}

pub(super) fn unusable_folder_error(path: &Path, reason: &dyn fmt::Display) -> Error {
    Error::unavailable(format!(
        "cache folder `{}` cannot be used: {reason}",
        path.display()
    ))
}
