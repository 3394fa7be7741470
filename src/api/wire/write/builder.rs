//! Documents of a typed protocol, under the rules for names and numbers that JSON has.

use std::collections::BTreeMap;

use crate::error::{Error, Result};
use crate::types::document::{Document, RawAttributes, RawValue};
use crate::wire::json::value::Names;

/// The attribute for a document's own vector.
pub const VECTOR: &str = "vector";

/// Builds the documents of one request, which share their names.
#[derive(Default)]
pub struct DocumentBuilder {
    names: Names,
    n_documents: usize,
}

impl DocumentBuilder {
    /// Builds a document; an empty `vector` is none. Errors: `InvalidRequest` for an illegal or repeated name; those of `convert`.
    pub fn build<V>(
        &mut self,
        id: RawValue,
        vector: &[f32],
        values: BTreeMap<String, V>,
        convert: impl Fn(V) -> Result<RawValue>,
    ) -> Result<Document> {
        self.n_documents += 1;
        self.names.intern("id", self.n_documents)?;
        let attribute = |name: &str, value: Result<RawValue>| {
            let name = self.names.intern(name, self.n_documents)?;
            let value = value.map_err(|error| error.within(&format!("`{name}`")))?;
            Ok((name, value))
        };
        let vector = (!vector.is_empty()).then(|| attribute(VECTOR, raw_vector(vector)));
        let attributes = values
            .into_iter()
            .map(|(name, value)| attribute(&name, convert(value)));
        Ok(Document {
            id,
            attributes: vector
                .into_iter()
                .chain(attributes)
                .collect::<Result<_>>()?,
        })
    }

    /// Builds a document from values that include its id. Errors: `InvalidRequest` without one; as [`build`](Self::build).
    pub fn build_with_id(&mut self, values: RawAttributes) -> Result<Document> {
        self.n_documents += 1;
        let (mut id, mut attributes) = (None, Vec::with_capacity(values.len()));
        for (name, value) in values {
            match self.names.intern(&name, self.n_documents)? {
                name if &*name == "id" => id = Some(value),
                name => attributes.push((name, value)),
            }
        }
        let id = id.ok_or_else(|| {
            Error::invalid("missing `id`: expected an unsigned integer or a string")
        })?;
        Ok(Document { id, attributes })
    }
}

/// Converts packed floats. Errors: `InvalidRequest` unless all are finite.
pub fn raw_vector(numbers: &[f32]) -> Result<RawValue> {
    match numbers.iter().find(|number| !number.is_finite()) {
        Some(number) => Err(Error::invalid(format!(
            "expected finite numbers, found {number}"
        ))),
        None if numbers.is_empty() => Ok(RawValue::Array(Vec::new())),
        None => Ok(RawValue::Numbers {
            values: numbers.iter().copied().map(f64::from).collect(),
            integers: false,
        }),
    }
}
