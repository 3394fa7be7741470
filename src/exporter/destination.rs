//! The file of an export, which replaces an earlier one only once it is complete.

use std::fs::File;
use std::io::{self, BufWriter, Write};
use std::path::{Path, PathBuf};

use tempfile::TempPath;

use crate::error::{Error, Result};

pub(super) type Output = Box<dyn Write + Send>;

/// A file that is being written. Dropping it leaves the path as it was.
pub(super) struct Destination {
    path: PathBuf,
    file: File,
    /// The file beside it that takes the bytes; `None` for a device or a pipe.
    temporary_path: Option<TempPath>,
}

impl Destination {
    /// Errors: `Unavailable` naming the path.
    pub(super) fn create(path: &Path) -> Result<Self> {
        let open = || {
            let earlier_file = path.metadata().ok();
            if earlier_file
                .as_ref()
                .is_some_and(|metadata| !metadata.is_file())
            {
                return Ok((File::create(path)?, None));
            }
            let target = link_target(path);
            let folder = target
                .parent()
                .filter(|folder| !folder.as_os_str().is_empty());
            // Not the builder's own file, which only its owner may read.
            let temporary_file = tempfile::Builder::new()
                .make_in(folder.unwrap_or(Path::new(".")), |path| {
                    File::create_new(path)
                })?;
            let (file, temporary_path) = temporary_file.into_parts();
            if let Some(metadata) = earlier_file {
                file.set_permissions(metadata.permissions())?;
            }
            Ok((file, Some(temporary_path)))
        };
        let (file, temporary_path) = open().map_err(|error| unwritable_error(path, error))?;
        Ok(Self {
            path: path.to_owned(),
            file,
            temporary_path,
        })
    }

    pub(super) fn path(&self) -> &Path {
        &self.path
    }

    /// Whether it is a regular file.
    pub(super) fn is_file(&self) -> bool {
        self.temporary_path.is_some()
    }

    /// A writer, which must be flushed before [`Self::commit`].
    pub(super) fn output(&self) -> Result<Output> {
        let file = self.file.try_clone().map_err(write_error)?;
        Ok(Box::new(BufWriter::new(file)))
    }

    /// Puts the file in its place. Errors: `Unavailable` naming the path.
    pub(super) fn commit(self) -> Result<()> {
        let Some(temporary_path) = self.temporary_path else {
            return Ok(());
        };
        let replace = || Ok(temporary_path.persist(link_target(&self.path))?);
        let outcome = self.file.sync_all().and_then(|()| replace());
        outcome.map_err(|error| unwritable_error(&self.path, error))
    }
}

fn link_target(path: &Path) -> PathBuf {
    path.canonicalize().unwrap_or_else(|_| path.to_owned())
}

fn unwritable_error(path: &Path, error: io::Error) -> Error {
    Error::unavailable(format!("`{}` cannot be written", path.display())).with_source(error)
}

pub(super) fn write_error(error: impl Into<Box<dyn std::error::Error + Send + Sync>>) -> Error {
    Error::unavailable("cannot write the output").with_source(error)
}
