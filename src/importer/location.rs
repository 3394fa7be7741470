//! The places that files are read from: the local disk, the web and object stores.

use std::io::{self, Read, Seek, SeekFrom};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use elacsym_api::wire::byte_stream::ByteStream;
use futures::{StreamExt, TryStreamExt, stream};
use tokio::fs::File;
use tokio::io::AsyncReadExt;
use tokio::runtime::Handle;

use crate::error::{Code, Error, ErrorKind, Result};
use crate::store::Bucket;
use crate::types::lock::Mutex;

pub(super) const STDIN: &str = "/dev/stdin";
/// Bytes read and sent per frame.
const FRAME_BYTES: usize = 1 << 20;
/// Bytes per request to an object store, and requests in flight.
const RANGE_BYTES: u64 = 8 << 20;
const RANGE_CONCURRENCY: usize = 2;

/// The place of a file.
pub(super) enum Location {
    File(PathBuf),
    Web(reqwest::Client, url::Url),
    Object {
        bucket: Arc<dyn Bucket>,
        key: String,
        size_bytes: u64,
    },
    /// A sheet of a spreadsheet, as CSV in a temporary file.
    Sheet {
        csv: Arc<Mutex<std::fs::File>>,
        size_bytes: u64,
        version: String,
    },
}

/// A file that is being read.
pub(super) struct Content {
    pub(super) stream: ByteStream,
    pub(super) size_bytes: Option<u64>,
    /// Tells this content from another one at the same place; `None` for a pipe, which cannot be read again.
    pub(super) version: Option<String>,
}

impl Location {
    /// Starts reading. Errors: `NotFound`, `Unavailable`.
    pub(super) async fn open(&self) -> Result<Content> {
        match self {
            Self::File(path) => open_file(path)
                .await
                .map_err(|error| unreadable_error(path, error)),
            Self::Web(client, url) => download(client, url).await,
            Self::Object {
                bucket,
                key,
                size_bytes,
            } => Ok(Content {
                stream: ranges(Arc::clone(bucket), key.as_str().into(), *size_bytes),
                size_bytes: Some(*size_bytes),
                version: Some(format!("{} {key} {size_bytes}", bucket.url())),
            }),
            Self::Sheet {
                csv,
                size_bytes,
                version,
            } => Ok(Content {
                stream: frames(Arc::clone(csv), *size_bytes),
                size_bytes: Some(*size_bytes),
                version: Some(version.clone()),
            }),
        }
    }

    /// The path of a regular file on the local disk.
    pub(super) fn regular_file(&self) -> Option<&Path> {
        match self {
            Self::File(path) if path != Path::new(STDIN) && path.is_file() => Some(path),
            _ => None,
        }
    }

    /// Whether the content is still there once it has been read, unlike that of a pipe.
    pub(super) fn can_be_read_twice(&self) -> bool {
        !matches!(self, Self::File(_)) || self.regular_file().is_some()
    }

    /// Starts reading on a thread of the runtime that may block. Errors: wraps those of [`Self::open`].
    pub(super) fn open_blocking(&self) -> io::Result<impl io::Read + use<>> {
        let content = Handle::current().block_on(self.open());
        let stream = content.map_err(io::Error::other)?.stream;
        Ok(BlockingReader(stream.into_async_read()))
    }
}

struct BlockingReader(stream::IntoAsyncRead<ByteStream>);

impl io::Read for BlockingReader {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        Handle::current().block_on(futures::AsyncReadExt::read(&mut self.0, buffer))
    }
}

pub(super) fn unreadable_error(path: &Path, error: io::Error) -> Error {
    Error::unavailable(format!("`{}` cannot be read", path.display())).with_source(error)
}

/// An address without its password and its query, which may hold a token.
pub(super) fn public_address(url: &url::Url) -> String {
    format!("{}{}", url.origin().ascii_serialization(), url.path())
}

async fn open_file(path: &Path) -> io::Result<Content> {
    let file = open_path(path).await?;
    let metadata = file.metadata().await?;
    let size_bytes = metadata.is_file().then_some(metadata.len());
    let path = path.canonicalize().unwrap_or_else(|_| path.to_owned());
    let read_frame = async |mut file: File| {
        let mut frame = Vec::with_capacity(FRAME_BYTES);
        let n_bytes = file.read_buf(&mut frame).await?;
        Ok((n_bytes > 0).then(|| (Bytes::from(frame), file)))
    };
    Ok(Content {
        stream: stream::try_unfold(file, read_frame).boxed(),
        version: size_bytes.map(|size| format!("{path:?} {size} {:?}", metadata.modified().ok())),
        size_bytes,
    })
}

async fn open_path(path: &Path) -> io::Result<File> {
    #[cfg(windows)]
    if path == Path::new(STDIN) {
        use std::os::windows::io::AsHandle;
        let mut file = std::fs::File::from(io::stdin().as_handle().try_clone_to_owned()?);
        // A retry reads a redirected file from its start.
        if file.metadata().is_ok_and(|metadata| metadata.is_file()) {
            file.rewind()?;
        }
        return Ok(File::from_std(file));
    }
    File::open(path).await
}

async fn download(client: &reqwest::Client, url: &url::Url) -> Result<Content> {
    let address = public_address(url);
    let response = client.get(url.clone()).send().await.map_err(|error| {
        Error::unavailable(format!("`{address}` cannot be downloaded"))
            .with_source(error.without_url())
    })?;
    let status = response.status();
    if status.as_u16() != 200 {
        let message =
            format!("`{address}` cannot be downloaded: expected status 200, found {status}");
        return Err(match status.is_server_error() {
            true => Error::unavailable(message),
            false => Error::new(ErrorKind::NotFound, Code::ObjectNotFound, message),
        });
    }
    let header = |name: &str| response.headers().get(name).cloned();
    if header("content-type").is_some_and(|kind| kind.as_bytes().starts_with(b"text/html")) {
        return Err(Error::invalid(format!(
            "`{address}`: expected a file of data, found a web page: pass the address of its download"
        )));
    }
    let size_bytes = response.content_length();
    Ok(Content {
        version: Some(format!("{address} {size_bytes:?} {:?}", header("etag"))),
        stream: response
            .bytes_stream()
            .map_err(|error| io::Error::other(error.without_url()))
            .boxed(),
        size_bytes,
    })
}

/// Reads a file that has no name, and that an earlier stream may still be reading.
fn frames(file: Arc<Mutex<std::fs::File>>, size_bytes: u64) -> ByteStream {
    let read_frame = move |start: u64| {
        let mut frame = vec![0; FRAME_BYTES.min((size_bytes - start) as usize)];
        let mut file = file.lock();
        file.seek(SeekFrom::Start(start))?;
        file.read_exact(&mut frame)?;
        Ok(frame.into())
    };
    stream::iter((0..size_bytes).step_by(FRAME_BYTES).map(read_frame)).boxed()
}

fn ranges(bucket: Arc<dyn Bucket>, key: Arc<str>, size_bytes: u64) -> ByteStream {
    let read_range = move |start: u64| {
        let (bucket, key) = (Arc::clone(&bucket), Arc::clone(&key));
        async move {
            let end = size_bytes.min(start + RANGE_BYTES);
            let outcome = bucket
                .get_range(&key, start..end)
                .await
                .map_err(io::Error::other)?;
            let bytes = outcome
                .into_bytes()
                .filter(|bytes| bytes.len() as u64 == end - start);
            bytes.ok_or_else(|| io::Error::other(format!("`{key}` has changed while it was read")))
        }
    };
    let starts = (0..size_bytes).step_by(RANGE_BYTES as usize);
    stream::iter(starts)
        .map(read_range)
        .buffered(RANGE_CONCURRENCY)
        .boxed()
}
