//! Documents that are compressed, such as `manual.pdf.gz`.

use std::fs::File;
use std::io::{self, Read, Seek};
use std::path::Path;

use flate2::read::MultiGzDecoder;

fn has_extension(path: &Path, extension: &str) -> bool {
    path.extension()
        .is_some_and(|own| own.eq_ignore_ascii_case(extension))
}

/// Whether a file is compressed, by its name.
pub(super) fn is_compressed(path: &Path) -> bool {
    has_extension(path, "gz") || has_extension(path, "zst")
}

/// Expands a compressed file into a temporary one, up to one byte more than `max_bytes`.
pub(super) fn expand(path: &Path, file: File, max_bytes: u64) -> io::Result<File> {
    let decoder: Box<dyn Read> = if has_extension(path, "gz") {
        Box::new(MultiGzDecoder::new(file))
    } else {
        Box::new(zstd::Decoder::new(file)?)
    };
    let mut expanded = tempfile::tempfile()?;
    io::copy(&mut decoder.take(max_bytes + 1), &mut expanded)?;
    expanded.rewind()?;
    Ok(expanded)
}
