//! Decompresses a body in parts of bounded size, however far it expands.

use std::io::Write;

use bytes::{Buf, Bytes};
use flate2::write::MultiGzDecoder;
use zstd::zstd_safe::{DCtx, InBuffer, OutBuffer, get_error_name};

use crate::error::{Code, Error, ErrorKind, Result};
use crate::files::damaged;

/// Bytes of a part, about.
const OUTPUT_CHUNK_BYTES: usize = 1 << 20;

/// The decoder for a `Content-Encoding`.
pub(super) enum Decompressor {
    None,
    Gzip(Box<MultiGzDecoder<Vec<u8>>>),
    Zstd {
        /// By default it refuses windows above 128 MiB.
        context: DCtx<'static>,
        is_within_frame: bool,
    },
}

impl Decompressor {
    /// Errors: `InvalidRequest` for an unsupported encoding.
    pub(super) fn new(content_encoding: Option<&str>) -> Result<Self> {
        let name = content_encoding.unwrap_or_default().trim();
        match name.to_ascii_lowercase().as_str() {
            "" | "identity" => Ok(Self::None),
            "gzip" | "x-gzip" => Ok(Self::Gzip(Box::new(MultiGzDecoder::new(Vec::new())))),
            "zstd" => Ok(Self::Zstd {
                context: DCtx::try_create()
                    .ok_or_else(|| Error::internal("cannot create a zstd decoder"))?,
                is_within_frame: false,
            }),
            other => {
                let message = format!(
                    "unsupported `Content-Encoding`: expected gzip, zstd or identity, found `{other:.100}`"
                );
                Err(Error::new(
                    ErrorKind::InvalidRequest,
                    Code::UnsupportedEncoding,
                    message,
                ))
            }
        }
    }

    /// Memory of the window, bytes.
    pub(super) fn memory(&self) -> usize {
        match self {
            Self::None | Self::Gzip(_) => 0,
            Self::Zstd { context, .. } => context.sizeof(),
        }
    }

    /// Returns the next part, and removes its source from `compressed`. Errors: `InvalidRequest`.
    pub(super) fn decompress(&mut self, compressed: &mut Bytes) -> Result<Bytes> {
        match self {
            _ if compressed.is_empty() => Ok(Bytes::new()),
            Self::None => Ok(compressed.split_to(compressed.len().min(OUTPUT_CHUNK_BYTES))),
            Self::Gzip(decoder) => {
                // A write decodes no more than the decoder's own small buffer holds.
                while !compressed.is_empty() && decoder.get_ref().len() < OUTPUT_CHUNK_BYTES {
                    match decoder
                        .write(compressed)
                        .map_err(|error| damaged("gzip", error))?
                    {
                        0 => return Err(damaged("gzip", "bytes follow its end")),
                        n_bytes => compressed.advance(n_bytes),
                    }
                }
                Ok(std::mem::take(decoder.get_mut()).into())
            }
            Self::Zstd {
                context,
                is_within_frame,
            } => {
                let (mut plain_bytes, mut input) = (
                    Vec::with_capacity(OUTPUT_CHUNK_BYTES),
                    InBuffer::around(compressed),
                );
                let remaining_hint =
                    context.decompress_stream(&mut OutBuffer::around(&mut plain_bytes), &mut input);
                let remaining_hint =
                    remaining_hint.map_err(|code| damaged("zstd", get_error_name(code)))?;
                let n_bytes = input.pos();
                // The decoder keeps back the last byte of a frame until all of its output is taken.
                if n_bytes > 0 {
                    *is_within_frame = remaining_hint > 0;
                }
                compressed.advance(n_bytes);
                Ok(plain_bytes.into())
            }
        }
    }

    /// Returns the last part. Errors: `InvalidRequest` if the body is truncated.
    pub(super) fn finish(&mut self) -> Result<Bytes> {
        match self {
            Self::Gzip(decoder) => {
                decoder
                    .try_finish()
                    .map_err(|error| damaged("gzip", error))?;
                Ok(std::mem::take(decoder.get_mut()).into())
            }
            Self::Zstd {
                is_within_frame: true,
                ..
            } => Err(damaged("zstd", "it ends within a frame")),
            Self::None | Self::Zstd { .. } => Ok(Bytes::new()),
        }
    }
}
