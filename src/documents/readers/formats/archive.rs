//! Measures a ZIP archive before a library expands it. The sizes that it states may be false.

use std::io::{self, Cursor, Read};

use zip::ZipArchive;
use zip::result::ZipError;

use crate::readers::refusal::{Refusal, damaged};

/// The start of a compound file, which is no archive: it holds a locked Office file, or one of the formats before 2007.
pub(super) const COMPOUND_FILE: &[u8] = b"\xd0\xcf\x11\xe0";
/// Maximum size of all entries, expanded.
const EXPANDED_BYTES_MAX: u64 = 1 << 30;
/// The times that an entry may grow, beyond a size that is harmless. Deflate reaches 1,032, and markup seldom 100.
const EXPANSION_MAX: u64 = 400;
const HARMLESS_BYTES: u64 = 1 << 20;
/// Formats without compression, in which a blank picture may well shrink a thousandfold.
const PICTURES: [&str; 5] = [".bmp", ".emf", ".tif", ".tiff", ".wmf"];

/// Checks an archive of a format, and returns the names of its entries.
pub(super) fn check(bytes: &[u8], format: &str) -> Result<Vec<String>, Refusal> {
    let mut archive =
        ZipArchive::new(Cursor::new(bytes)).map_err(|error| damaged(format, error))?;
    let (mut names, mut room) = (Vec::new(), EXPANDED_BYTES_MAX);
    for number in 0..archive.len() {
        let entry = archive.by_index(number).map_err(|error| match error {
            ZipError::UnsupportedArchive(ZipError::PASSWORD_REQUIRED) => Refusal::Locked,
            error => damaged(format, error),
        })?;
        let name = String::from_utf8_lossy(entry.name_raw()).to_lowercase();
        let stored_bytes = entry.compressed_size().min(bytes.len() as u64);
        let limit = match PICTURES.iter().any(|ending| name.ends_with(ending)) {
            true => room,
            false => room.min(HARMLESS_BYTES.max(EXPANSION_MAX * stored_bytes)),
        };
        let n_bytes = io::copy(&mut entry.take(limit + 1), &mut io::sink())
            .map_err(|error| damaged(format, error))?;
        if n_bytes > limit {
            return Err(Refusal::Other(format!(
                "its archive expands more than {EXPANSION_MAX} times, or to more than {} GiB, as no document does",
                EXPANDED_BYTES_MAX >> 30
            )));
        }
        room -= n_bytes;
        names.push(name);
    }
    Ok(names)
}
