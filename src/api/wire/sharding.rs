//! The `sharding` of a write, a copy or a metadata update.

use serde_json::Value;

use super::json::fields::{FromJson, object, required};
use super::json::reader::{invalid, wrong_type};
use crate::error::Result;
use crate::types::limits::SHARDS_MAX;

object! {
    /// The division of a namespace's searches among servers.
    pub(crate) struct ShardSettings {
        /// The number of servers, 1 to 256.
        num_shards: Option<ShardCount>,
    }
}

#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(inline))]
struct ShardCount(u32);

impl FromJson<'_> for ShardCount {
    fn from_json(path: &str, value: &Value) -> Result<Self> {
        let number = value
            .as_u64()
            .ok_or_else(|| wrong_type(path, value, "a positive integer"))?;
        let count = u32::try_from(number)
            .ok()
            .filter(|count| (1..=SHARDS_MAX).contains(count));
        count
            .map(Self)
            .ok_or_else(|| invalid(path, format!("expected 1 to {SHARDS_MAX}, found {number}")))
    }
}

/// The number of shards, if `sharding` is given. Errors: `Malformed` if it has none.
pub(crate) fn num_shards(sharding: Option<ShardSettings>) -> Result<Option<u32>> {
    sharding
        .map(|sharding| Ok(required(sharding.num_shards, "sharding", "num_shards")?.0))
        .transpose()
}
