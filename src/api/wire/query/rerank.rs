//! `rerank_by` with a model.

use serde_json::Value;

use crate::error::{Error, Result};
use crate::query::rerank::Rerank;
use crate::wire::json::fields::{FromJson, Lazy, Object, object, required};

object! {
    #[schemars(inline, extend("required" = ["model", "attribute", "query"]))]
    struct RerankFields<'a> {
        /// The name of a reranking model in the server's settings.
        model: Lazy<'a, String>,
        /// The string attribute to score, which every query must return.
        attribute: Lazy<'a, String>,
        /// The text to score it against.
        query: Lazy<'a, String>,
    }
}

/// A model that scores all rows. They are returned with its score as `$dist`, highest first.
#[cfg_attr(
    feature = "schema",
    derive(schemars::JsonSchema),
    schemars(rename = "RerankModel", with = "RerankFields<'static>")
)]
pub(crate) struct ModelRerank(pub(crate) Rerank);

impl FromJson<'_> for ModelRerank {
    fn from_json(path: &str, value: &Value) -> Result<Self> {
        let fields = match value {
            Value::Object(entries) => RerankFields::read(path, entries)?,
            _ => {
                return Err(Error::invalid(format!(
                    "`{path}` needs `queries`, or else a map with `model`, `attribute` and `query`"
                )));
            }
        };
        Ok(Self(Rerank {
            model: required(fields.model.parse()?, path, "model")?,
            attribute: required(fields.attribute.parse()?, path, "attribute")?,
            query: required(fields.query.parse()?, path, "query")?,
            limit: None,
            offset: 0,
        }))
    }
}
