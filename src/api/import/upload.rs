//! The input of an import.

use std::path::Path;
use std::{fmt, io};

use bytes::Bytes;
use futures::{Stream, StreamExt, stream};
use tokio::fs::File;
use tokio::io::AsyncReadExt;

use super::format::format_of_path;
use crate::error::{Code, Error, ErrorKind, Result};
use crate::wire::byte_stream::ByteStream;

/// Bytes read from a file at a time.
const FRAME_BYTES: usize = 1 << 20;

/// The bytes of a file, and what is known about them.
pub struct Upload {
    /// The bytes. The import fails if none arrive for 30 seconds.
    pub stream: ByteStream,
    /// A media type such as `text/csv`, or the name of a format such as `parquet`.
    pub content_type: Option<String>,
    /// The compression: `gzip` or `zstd`.
    pub content_encoding: Option<String>,
    /// A key of 1 to 255 bytes. An import of the same bytes with the same key skips what an earlier one has committed.
    pub idempotency_key: Option<Vec<u8>>,
}

impl Upload {
    /// Wraps a stream of uncompressed bytes, whose format the options name.
    pub fn new(frames: impl Stream<Item = io::Result<Bytes>> + Send + 'static) -> Self {
        Self {
            stream: frames.boxed(),
            content_type: None,
            content_encoding: None,
            idempotency_key: None,
        }
    }

    /// Like [`new`](Self::new), for bytes in memory.
    pub fn from_bytes(bytes: impl Into<Bytes>) -> Self {
        let bytes: Bytes = bytes.into();
        Self::new(stream::iter([Ok(bytes)]))
    }

    /// Opens a file, and takes the format and the compression from its name if that has a known extension.
    ///
    /// Errors: `NotFound`; `InvalidRequest` if the file cannot be opened.
    pub async fn open(path: &Path) -> Result<Self> {
        let file = File::open(path)
            .await
            .map_err(|error| open_error(path, error))?;
        let (format, compression) = format_of_path(path).unzip();
        Ok(Self {
            content_type: format.map(str::to_owned),
            content_encoding: compression.flatten().map(str::to_owned),
            ..Self::new(stream::try_unfold(file, read_frame))
        })
    }
}

impl fmt::Debug for Upload {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter
            .debug_struct("Upload")
            .field("content_type", &self.content_type)
            .field("content_encoding", &self.content_encoding)
            .finish_non_exhaustive()
    }
}

async fn read_frame(mut file: File) -> io::Result<Option<(Bytes, File)>> {
    let mut frame: Vec<u8> = Vec::with_capacity(FRAME_BYTES);
    let n_bytes = file.read_buf(&mut frame).await?;
    Ok((n_bytes > 0).then(|| (Bytes::from(frame), file)))
}

fn open_error(path: &Path, cause: io::Error) -> Error {
    let error = if cause.kind() == io::ErrorKind::NotFound {
        let message = format!("the file `{}` does not exist", path.display());
        Error::new(ErrorKind::NotFound, Code::ObjectNotFound, message)
    } else {
        Error::invalid(format!("the file `{}` cannot be opened", path.display()))
    };
    error.with_source(cause)
}
