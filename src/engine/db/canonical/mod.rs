//! The canonical bytes of writes and queries, from which idempotency digests and the fingerprints of cursors are made.
//!
//! Digests outlive a release, so tags and the order of fields must never change. Numbers are little-endian; a text or list starts
//! with its length as a `u64`, an option with the byte 0 or 1, and a variant with a tag. Hence different values have different bytes.

mod filter;
mod query;
mod schema;
mod value;

use std::sync::Arc;

use sha2::{Digest, Sha256};

use crate::types::digest::shorten;

pub(super) use self::value::Entries;

/// A value with canonical bytes.
pub(super) trait Encode {
    /// Feeds the bytes to a hasher, so that a large write is never copied.
    fn encode(&self, out: &mut Sha256);
}

/// Hashes the canonical bytes of a value.
pub(super) fn digest(value: &impl Encode) -> u128 {
    let mut out = Sha256::new();
    value.encode(&mut out);
    shorten(out.finalize().into())
}

macro_rules! encode_numbers {
    ($($number:ty),*) => {$(
        impl Encode for $number {
            fn encode(&self, out: &mut Sha256) {
                out.update(self.to_le_bytes());
            }
        }
    )*};
}

encode_numbers!(u8, u32, u64, u128, i64, f64);

macro_rules! encode_pointers {
    ($($pointer:ty),*) => {$(
        impl<T: Encode + ?Sized> Encode for $pointer {
            fn encode(&self, out: &mut Sha256) {
                T::encode(self, out);
            }
        }
    )*};
}

encode_pointers!(&T, Box<T>, Arc<T>);

macro_rules! encode_tuple {
    ($($part:ident $at:tt),*) => {
        impl<$($part: Encode),*> Encode for ($($part,)*) {
            fn encode(&self, out: &mut Sha256) {
                $(self.$at.encode(out);)*
            }
        }
    };
}

encode_tuple!(A 0, B 1);
encode_tuple!(A 0, B 1, C 2);
encode_tuple!(A 0, B 1, C 2, D 3);
encode_tuple!(A 0, B 1, C 2, D 3, E 4);

impl Encode for bool {
    fn encode(&self, out: &mut Sha256) {
        u8::from(*self).encode(out);
    }
}

impl Encode for usize {
    fn encode(&self, out: &mut Sha256) {
        (*self as u64).encode(out);
    }
}

impl Encode for str {
    fn encode(&self, out: &mut Sha256) {
        self.len().encode(out);
        out.update(self.as_bytes());
    }
}

impl Encode for String {
    fn encode(&self, out: &mut Sha256) {
        self.as_str().encode(out);
    }
}

impl<T: Encode> Encode for Vec<T> {
    fn encode(&self, out: &mut Sha256) {
        self.len().encode(out);
        for item in self {
            item.encode(out);
        }
    }
}

impl<T: Encode> Encode for Option<T> {
    fn encode(&self, out: &mut Sha256) {
        self.is_some().encode(out);
        if let Some(value) = self {
            value.encode(out);
        }
    }
}
