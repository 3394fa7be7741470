//! Appends text and bytes to a column, within the range of its 32-bit offsets.

use arrow_array::builder::{BinaryBuilder, StringBuilder};

use crate::error::{Code, Error, ErrorKind, Result};

pub(super) fn push_text(builder: &mut StringBuilder, text: &str) -> Result<()> {
    let bytes = builder.values_slice().len().saturating_add(text.len());
    if i32::try_from(bytes).is_err() {
        return Err(column_too_large());
    }
    builder.append_value(text);
    Ok(())
}

/// Adds bytes to a column. Errors: `TooLarge` if the column would exceed 2 GiB.
pub fn push_bytes(builder: &mut BinaryBuilder, bytes: &[u8]) -> Result<()> {
    let total = builder.values_slice().len().saturating_add(bytes.len());
    if i32::try_from(total).is_err() {
        return Err(column_too_large());
    }
    builder.append_value(bytes);
    Ok(())
}

pub(super) fn column_too_large() -> Error {
    Error::new(
        ErrorKind::TooLarge,
        Code::TooLarge,
        "one attribute's values in one batch exceed 2 GiB",
    )
}
