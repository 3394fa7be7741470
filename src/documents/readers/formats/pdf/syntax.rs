//! Writes strings and names in the syntax of PDF.

use std::fmt::Write;

pub(super) fn push_string(text: &mut String, bytes: &[u8]) {
    text.push('<');
    for byte in bytes {
        let _ = write!(text, "{byte:02x}");
    }
    text.push_str("> ");
}

pub(super) fn push_name(text: &mut String, name: &[u8]) {
    text.push('/');
    for byte in name {
        if byte.is_ascii_alphanumeric() {
            text.push(char::from(*byte));
        } else {
            let _ = write!(text, "#{byte:02x}");
        }
    }
    text.push(' ');
}
