//! The temporary files of uploads, and their limits for a namespace, a key and the server.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{Read, Seek, SeekFrom, Write};
use std::sync::Arc;

use crate::error::{Error, Result};
use crate::files::too_large;
use crate::types::NamespaceName;
use crate::types::lock::Mutex;
use crate::types::quota::exceeded;

/// Bytes that a namespace may spool beyond its free storage: even a file of one row has a footer.
const SPARE_BYTES: u64 = 1 << 20;
const RETRY_AFTER_MS: u64 = 5_000;

/// The space for the temporary files of a server.
#[derive(Debug, Clone)]
pub(crate) struct SpoolSpace {
    bytes_max: u64,
    used_bytes: Arc<Mutex<BTreeMap<SpaceHolder, u64>>>,
}

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
enum SpaceHolder {
    Namespace(NamespaceName),
    Key(String),
    Server,
}

impl SpoolSpace {
    pub(crate) fn new(bytes_max: u64) -> Self {
        Self {
            bytes_max,
            used_bytes: Arc::default(),
        }
    }

    /// Prepares the file of an upload to a namespace whose quota, if it has one, leaves `free_bytes`. The files of the key
    /// `key_name` may take only a part of the space.
    pub(crate) fn file(
        &self,
        name: &NamespaceName,
        free_bytes: Option<u64>,
        key_name: Option<&str>,
    ) -> SpoolFile {
        let namespace_limit = free_bytes.map(|bytes| {
            (
                SpaceHolder::Namespace(name.clone()),
                bytes.saturating_add(SPARE_BYTES),
            )
        });
        let key_limit =
            key_name.map(|key| (SpaceHolder::Key(key.to_owned()), self.bytes_max / 4 * 3));
        self.file_with_limits(namespace_limit.into_iter().chain(key_limit).collect())
    }

    fn file_with_limits(&self, mut limits: Vec<(SpaceHolder, u64)>) -> SpoolFile {
        limits.push((SpaceHolder::Server, self.bytes_max));
        SpoolFile {
            space: self.clone(),
            limits,
            file: None,
            bytes: 0,
        }
    }
}

/// An anonymous temporary file, which is created by the first write and deleted on drop.
#[derive(Debug)]
pub(crate) struct SpoolFile {
    space: SpoolSpace,
    /// The holders that the file counts against, each with its limit in bytes.
    limits: Vec<(SpaceHolder, u64)>,
    file: Option<File>,
    bytes: u64,
}

impl SpoolFile {
    #[cfg(test)]
    pub(super) fn unlimited() -> Self {
        SpoolSpace::new(u64::MAX).file_with_limits(Vec::new())
    }

    pub(super) fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Errors: `QuotaExceeded`, `TooLarge` or `Unavailable` at a limit; `Internal` if the disk fails.
    pub(super) fn append(&mut self, bytes: &[u8]) -> Result<()> {
        self.claim(bytes.len() as u64)?;
        self.open()?.write_all(bytes).map_err(spool_error)
    }

    /// Reads up to `length` bytes. Errors: `Internal`.
    pub(super) fn read(&mut self, start: u64, length: u64) -> Result<Vec<u8>> {
        let mut bytes = Vec::with_capacity(length.min(self.bytes.saturating_sub(start)) as usize);
        self.seek(start)?
            .take(length)
            .read_to_end(&mut bytes)
            .map_err(spool_error)?;
        Ok(bytes)
    }

    /// The file at a position, or at its end if that comes first. Errors: `Internal`.
    pub(super) fn seek(&mut self, position: u64) -> Result<&mut File> {
        let position = SeekFrom::Start(position.min(self.bytes));
        let file = self.open()?;
        file.seek(position).map_err(spool_error)?;
        Ok(file)
    }

    /// Another handle, which shares the position. Errors: `Internal`.
    pub(super) fn handle(&mut self) -> Result<File> {
        self.open()?.try_clone().map_err(spool_error)
    }

    fn open(&mut self) -> Result<&mut File> {
        let file = self.file.take().map_or_else(tempfile::tempfile, Ok);
        Ok(self.file.insert(file.map_err(spool_error)?))
    }

    fn claim(&mut self, added_bytes: u64) -> Result<()> {
        let mut used_bytes = self.space.used_bytes.lock();
        for (holder, max_bytes) in &self.limits {
            let total_bytes = used_bytes.get(holder).unwrap_or(&0) + added_bytes;
            if total_bytes > *max_bytes {
                return Err(limit_error(
                    holder,
                    *max_bytes,
                    total_bytes,
                    self.bytes + added_bytes,
                ));
            }
        }
        for (holder, _) in &self.limits {
            *used_bytes.entry(holder.clone()).or_default() += added_bytes;
        }
        self.bytes += added_bytes;
        Ok(())
    }
}

impl Drop for SpoolFile {
    fn drop(&mut self) {
        let mut used_bytes = self.space.used_bytes.lock();
        for (holder, _) in self.limits.drain(..) {
            let other_files_bytes = used_bytes.remove(&holder).unwrap_or(0) - self.bytes;
            if other_files_bytes > 0 {
                used_bytes.insert(holder, other_files_bytes);
            }
        }
    }
}

/// The error for `total_bytes` in a holder's files, `file_bytes` of them in this one.
fn limit_error(holder: &SpaceHolder, max_bytes: u64, total_bytes: u64, file_bytes: u64) -> Error {
    match holder {
        SpaceHolder::Namespace(_) => exceeded(
            "max_storage_bytes",
            format!(
                "Storage quota exceeded: the files being uploaded have {total_bytes} / {max_bytes} bytes"
            ),
        ),
        _ if file_bytes > max_bytes => too_large(
            "the file",
            max_bytes,
            file_bytes,
            "bytes",
            "split it, or raise `server.max_spool_size`",
        ),
        _ => Error::unavailable(format!(
            "the space for uploaded files is exhausted: at most {max_bytes} bytes at a time"
        ))
        .with_retry_after_ms(RETRY_AFTER_MS),
    }
}

pub(super) fn spool_error(error: std::io::Error) -> Error {
    // Not retryable: the bytes received so far are lost.
    Error::internal("cannot spool the body to a temporary file").with_source(error)
}
