//! Varints, and a bounds-checked reader for possibly corrupt bytes.

use std::fmt::Display;

use crate::error::{Error, Result};

/// Appends a LEB128 varint: 7 bits per byte, lowest first, high bit clear on the last byte.
pub(super) fn put_varint(out: &mut Vec<u8>, mut number: u64) {
    while number >= 0x80 {
        out.push(number as u8 | 0x80);
        number >>= 7;
    }
    out.push(number as u8);
}

/// Builds the error for a corrupt attribute index.
pub(super) fn corrupt(what: &str, expected: impl Display, found: impl Display) -> Error {
    Error::corrupted(format!(
        "attribute index: {what}: expected {expected}, found {found}"
    ))
}

/// A sequential byte reader; reading past the end is an error.
#[derive(Debug, Clone, Copy)]
pub(super) struct Reader<'a> {
    what: &'static str,
    unread_bytes: &'a [u8],
}

impl<'a> Reader<'a> {
    pub(super) fn new(what: &'static str, bytes: &'a [u8]) -> Self {
        Self {
            what,
            unread_bytes: bytes,
        }
    }

    /// Bytes not read yet.
    pub(super) fn remaining(&self) -> usize {
        self.unread_bytes.len()
    }

    #[inline]
    pub(super) fn bytes(&mut self, count: usize) -> Result<&'a [u8]> {
        let (front, unread_bytes) = self.unread_bytes.split_at_checked(count).ok_or_else(|| {
            corrupt(
                self.what,
                format_args!("{count} bytes"),
                self.unread_bytes.len(),
            )
        })?;
        self.unread_bytes = unread_bytes;
        Ok(front)
    }

    fn array<const N: usize>(&mut self) -> Result<[u8; N]> {
        let (front, unread_bytes) =
            self.unread_bytes.split_first_chunk::<N>().ok_or_else(|| {
                corrupt(
                    self.what,
                    format_args!("{N} bytes"),
                    self.unread_bytes.len(),
                )
            })?;
        self.unread_bytes = unread_bytes;
        Ok(*front)
    }

    pub(super) fn u8(&mut self) -> Result<u8> {
        Ok(u8::from_le_bytes(self.array()?))
    }

    pub(super) fn u32(&mut self) -> Result<u32> {
        Ok(u32::from_le_bytes(self.array()?))
    }

    pub(super) fn u64(&mut self) -> Result<u64> {
        Ok(u64::from_le_bytes(self.array()?))
    }

    #[inline]
    pub(super) fn varint(&mut self) -> Result<u64> {
        match self.unread_bytes {
            [byte @ 0..0x80, rest @ ..] => {
                self.unread_bytes = rest;
                Ok((*byte).into())
            }
            _ => self.long_varint(),
        }
    }

    fn long_varint(&mut self) -> Result<u64> {
        let mut value = 0;
        for shift in (0..64).step_by(7) {
            let byte = self.u8()?;
            let bits = u64::from(byte & 0x7f);
            if bits << shift >> shift != bits {
                break;
            }
            value |= bits << shift;
            if byte < 0x80 {
                return Ok(value);
            }
        }
        Err(corrupt(self.what, "a number of 64 bits", "a longer one"))
    }

    /// Reads a varint as a `usize`.
    #[inline]
    pub(super) fn count(&mut self) -> Result<usize> {
        let value = self.varint()?;
        usize::try_from(value).map_err(|_| corrupt(self.what, "a count", value))
    }

    /// Errors: `Corrupted` if there are trailing bytes.
    pub(super) fn end(self) -> Result<()> {
        if self.unread_bytes.is_empty() {
            Ok(())
        } else {
            Err(corrupt(self.what, "no more bytes", self.unread_bytes.len()))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn varints_round_trip_and_overlong_ones_are_refused() {
        for number in [0, 1, 127, 128, 16_383, 16_384, u64::MAX - 1, u64::MAX] {
            let mut bytes = Vec::new();
            put_varint(&mut bytes, number);
            let mut reader = Reader::new("test", &bytes);
            assert_eq!(reader.varint().ok(), Some(number));
            assert!(reader.end().is_ok());
            let mut cut = Reader::new("test", bytes.get(1..).unwrap_or_default());
            assert!(bytes.len() > 1 || cut.varint().is_err());
        }
        for long in [&[0xff; 10][..], &[0x80; 11]] {
            assert!(Reader::new("test", long).varint().is_err());
        }
    }
}
