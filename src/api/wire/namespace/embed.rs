//! The option `embed` of a text attribute, in requests and responses.

use serde::Serialize;
use serde_json::Value;

use crate::error::Result;
use crate::types::embedding::{EmbedChange, EmbedSpec};
use crate::types::{NamespaceSchema, limits};
use crate::wire::json::fields::{Lazy, Object, Optional, child_path, object, required};
use crate::wire::json::reader::{invalid, wrong_type};

object! {
    struct EmbedFields<'a> {
        /// The name of an embedding model in the server's settings.
        model: Lazy<'a, &'a str>,
        /// The vector attribute to fill. Defaults to `embed_` and the name of the text attribute.
        attribute: Optional<'a, String>,
        /// The dimensions. Defaults to those of that attribute, or else the model's.
        dims: Optional<'a, usize>,
        /// The fingerprint that the model must have, as in the schema of the namespace that the vectors come from.
        fingerprint: Optional<'a, String>,
    }
}

/// Parses the option of the attribute at `path`. Errors: `Malformed` for a wrong shape, `InvalidRequest` for a wrong value.
pub(super) fn parse_embed(path: &str, value: &Value) -> Result<EmbedChange> {
    let path = &child_path(path, "embed");
    let spec = match value {
        Value::Null | Value::Bool(false) => return Ok(EmbedChange::Remove),
        Value::String(model) => EmbedSpec::new(model),
        Value::Object(entries) => {
            let fields = EmbedFields::read(path, entries)?;
            let dims = fields.dims.get()?.map(|dims| check_dims(path, dims));
            EmbedSpec {
                attribute: fields.attribute.get()?,
                dims: dims.transpose()?,
                fingerprint: fields.fingerprint.get()?,
                ..EmbedSpec::new(required(fields.model.parse()?, path, "model")?)
            }
        }
        Value::Bool(true) => {
            return Err(invalid(path, "expected the name of a model, found `true`"));
        }
        other => return Err(wrong_type(path, other, "the name of a model or a map")),
    };
    Ok(EmbedChange::Declare(spec))
}

pub(super) fn check_dims(path: &str, dims: usize) -> Result<u32> {
    let max = limits::VECTOR_DIMS_MAX;
    let valid_dims = u32::try_from(dims)
        .ok()
        .filter(|_| (1..=max).contains(&dims));
    valid_dims.ok_or_else(|| {
        invalid(
            &child_path(path, "dims"),
            format!("expected 1 to {max}, found {dims}"),
        )
    })
}

/// The embedding of a text attribute.
#[derive(Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub(super) struct EmbedConfig {
    /// The vector attribute that it fills.
    attribute: String,
    /// The dimensions of that attribute.
    dims: u32,
    /// A digest of the model's weights or name, and of its prefixes. Vectors of another fingerprint are not comparable.
    fingerprint: String,
    /// The name of the model.
    model: String,
}

impl EmbedConfig {
    /// Describes the embedding of `source`, if it has one.
    pub(super) fn new(schema: &NamespaceSchema, source: &str) -> Option<Self> {
        let (target, embedding) = schema.embedding_of(source)?;
        Some(Self {
            attribute: target.to_owned(),
            dims: schema.dims_of(target)?,
            fingerprint: embedding.fingerprint.clone(),
            model: embedding.model.clone(),
        })
    }
}
