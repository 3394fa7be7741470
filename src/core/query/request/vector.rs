//! The ways in which a request gives a query vector.

use std::sync::Arc;

use serde::{Deserialize, Deserializer, Serialize, Serializer, ser};

use crate::error::{Error, Result};
use crate::types::document::RawValue;

/// A query vector, or what stands for one. The engine resolves each to its values before it runs the query.
#[derive(Debug, Clone, PartialEq, Hash)]
#[non_exhaustive]
pub enum VectorInput {
    /// `Numbers`, a `String` holding base64 of little-endian f32, or a list of these.
    Values(RawValue),
    /// A text to embed.
    Text(Embed),
    /// The ids of stored rows, for the mean of their vectors. A search leaves these rows out.
    Rows(Vec<RawValue>),
}

/// A text in place of a query vector.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub struct Embed {
    /// The text.
    pub text: Arc<str>,
    /// A model of the settings, in place of that in the schema.
    pub model: Option<Arc<str>>,
}

impl Embed {
    /// Stands for the embedding of `text` by the model in the schema. The query may then name the text attribute or its vector.
    pub fn new(text: &str) -> Self {
        Self {
            text: text.into(),
            model: None,
        }
    }
}

impl VectorInput {
    /// The values. Errors: `Internal` if it was not resolved.
    pub fn values(&self) -> Result<&RawValue> {
        match self {
            Self::Values(values) => Ok(values),
            Self::Text(_) | Self::Rows(_) => {
                Err(Error::internal("a query ran before its vector was known"))
            }
        }
    }

    /// The text, if it is one.
    pub fn text(&self) -> Option<&Embed> {
        match self {
            Self::Values(_) | Self::Rows(_) => None,
            Self::Text(text) => Some(text),
        }
    }
}

impl From<RawValue> for VectorInput {
    fn from(values: RawValue) -> Self {
        Self::Values(values)
    }
}

impl From<Embed> for VectorInput {
    fn from(text: Embed) -> Self {
        Self::Text(text)
    }
}

// Servers send each other only values.
impl Serialize for VectorInput {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.values()
            .map_err(ser::Error::custom)?
            .serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for VectorInput {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        RawValue::deserialize(deserializer).map(Self::Values)
    }
}
