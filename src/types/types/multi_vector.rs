//! Attributes with a list of vectors, `[][128]f32`, as late-interaction models make for the tokens of a text.
//!
//! A list is stored as `bytes`: its numbers as little-endian `f32`. An indexed one also has a hidden vector, its fixed-size encoding.

use std::fmt;

use serde::{Deserialize, Serialize};

use super::{AttributeType, Value, VectorElement};

/// The start of the name of a hidden vector. No user's attribute can have it.
const ENCODING_PREFIX: &str = "$encoding:";
/// The dimensions of a hidden vector.
pub const ENCODING_DIMS: usize = 4_096;
/// Maximum dimensions of the vectors in a list.
pub(super) const DIMS_MAX: u32 = 4_096;

/// The shape of a list of vectors.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct MultiVector {
    /// The dimensions of each vector.
    pub dims: u32,
    /// Whether approximate searches have an index.
    pub is_indexed: bool,
}

impl MultiVector {
    /// Parses the API's spelling of the type, which says nothing of an index.
    pub fn parse(text: &str) -> Option<Self> {
        match AttributeType::parse(text.strip_prefix("[]")?)? {
            AttributeType::Vector {
                dims,
                element: VectorElement::F32,
            } => Some(Self {
                dims,
                is_indexed: false,
            }),
            _ => None,
        }
    }

    /// Converts stored bytes to their list of vectors.
    pub(super) fn decode(self, bytes: &[u8]) -> Value {
        let vectors = bytes.chunks_exact(self.dims as usize * size_of::<f32>());
        Value::Array(
            vectors
                .map(|bytes| Value::Vector(numbers_of(bytes).collect()))
                .collect(),
        )
    }
}

impl fmt::Display for MultiVector {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "[][{}]f32", self.dims)
    }
}

/// The numbers of a stored list.
pub fn numbers_of(bytes: &[u8]) -> impl Iterator<Item = f32> {
    bytes
        .as_chunks()
        .0
        .iter()
        .map(|number| f32::from_le_bytes(*number))
}

/// The name of the hidden vector of an indexed list.
pub fn encoding_name(list: &str) -> String {
    format!("{ENCODING_PREFIX}{list}")
}

/// The name of the list that a hidden vector encodes; `None` for any other attribute.
pub fn encoded_list(name: &str) -> Option<&str> {
    name.strip_prefix(ENCODING_PREFIX)
}
