//! Paths as text and back, with `/` between their parts. A byte that is not UTF-8 is written as in `caf\xe9.md`. Pure.

use std::path::{Path, PathBuf};

/// Writes a path as a text that no other path has.
pub(super) fn to_text(path: &Path) -> String {
    let mut text = String::new();
    for chunk in path.as_os_str().as_encoded_bytes().utf8_chunks() {
        let valid = chunk.valid();
        for (offset, character) in valid.char_indices() {
            match character {
                _ if std::path::is_separator(character) => text.push('/'),
                '\\' if escaped_byte(&valid.as_bytes()[offset..]).is_some() => {
                    text.push_str(r"\x5c")
                }
                _ => text.push(character),
            }
        }
        text.extend(chunk.invalid().iter().map(|byte| format!(r"\x{byte:02x}")));
    }
    text
}

/// The inverse of [`to_text`].
pub(super) fn from_text(text: &str) -> PathBuf {
    let (mut bytes, mut rest) = (Vec::new(), text.as_bytes());
    while let [first, ..] = rest {
        let (byte, length) = escaped_byte(rest).map_or((*first, 1), |byte| (byte, r"\xe9".len()));
        bytes.push(byte);
        rest = &rest[length..];
    }
    #[cfg(unix)]
    let name = <std::ffi::OsString as std::os::unix::ffi::OsStringExt>::from_vec(bytes);
    #[cfg(not(unix))]
    let name = String::from_utf8_lossy(&bytes).replace('/', std::path::MAIN_SEPARATOR_STR);
    name.into()
}

/// The byte of the escape that a text begins with.
fn escaped_byte(text: &[u8]) -> Option<u8> {
    let digits = std::str::from_utf8(text.strip_prefix(br"\x")?.get(..2)?).ok()?;
    let byte = u8::from_str_radix(digits, 16).ok()?;
    (byte == b'\\' || !byte.is_ascii()).then_some(byte)
}
