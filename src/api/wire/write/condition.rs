//! The condition of a write.

use serde_json::Value;

use crate::error::Result;
use crate::filter::parse_condition;
use crate::types::condition::Condition;
use crate::wire::json::fields::FromJson;

/// A filter on the stored document, in which `{"$ref_new": attribute}` stands for a value of the new one.
#[cfg_attr(
    feature = "schema",
    derive(schemars::JsonSchema),
    schemars(rename = "Condition", with = "crate::wire::json::common::FilterExpr")
)]
pub(crate) struct ConditionExpr(pub(crate) Condition);

impl FromJson<'_> for ConditionExpr {
    fn from_json(path: &str, value: &Value) -> Result<Self> {
        parse_condition(path, value).map(Self)
    }
}
