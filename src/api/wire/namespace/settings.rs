//! Namespace metadata updates: `read_only`, `pinning` and `sharding`.

use std::num::NonZeroU32;

use serde_json::Value;

use crate::error::Result;
use crate::runtime::Meter;
use crate::types::settings::{Pinning, SettingsChange};
use crate::wire::json::fields::{Explicit, FromJson, Lazy, Object, object};
use crate::wire::json::reader::{invalid, parse_object, wrong_type};
use crate::wire::sharding::{ShardSettings, num_shards};

object! {
    /// A change to a namespace's settings. Omitted fields stay as they are.
    pub struct MetadataUpdate {
        /// Whether to reject writes.
        read_only: Explicit<bool>,
        /// Pins the namespace; null or false unpins it.
        pinning: Explicit<PinningUpdate>,
        /// Changes the number of shards at once; null removes it (extension).
        sharding: Explicit<ShardingUpdate>,
    }
}

object! {
    #[schemars(inline)]
    struct PinningFields<'a> {
        /// Number of replicas. Defaults to 1.
        replicas: Lazy<'a, NonZeroU32>,
    }
}

/// Default replica count for pinning.
const DEFAULT_REPLICAS: u32 = 1;

/// Parses a metadata update. Errors: `Malformed` for wrong shapes; `InvalidRequest` for unknown fields or zero replicas.
pub fn parse_settings(body: &[u8], meter: &Meter) -> Result<SettingsChange> {
    Ok(parse_metadata_update(body, meter)?.0)
}

/// Like [`parse_settings`], and returns the new sharding if there is one.
pub fn parse_metadata_update(
    body: &[u8],
    meter: &Meter,
) -> Result<(SettingsChange, Option<ShardingUpdate>)> {
    let update = MetadataUpdate::read("", &parse_object(body, meter)?)?;
    let change = SettingsChange {
        read_only: update.read_only.0,
        pinning: update.pinning.0.map(|pinning| pinning.0),
        ..SettingsChange::default()
    };
    Ok((change, update.sharding.0))
}

/// The new number of shards, if any.
#[cfg_attr(
    feature = "schema",
    derive(schemars::JsonSchema),
    schemars(inline, with = "Option<ShardSettings>")
)]
pub struct ShardingUpdate(pub Option<u32>);

impl FromJson<'_> for ShardingUpdate {
    fn from_json(path: &str, value: &Value) -> Result<Self> {
        num_shards(
            (!value.is_null())
                .then(|| ShardSettings::from_json(path, value))
                .transpose()?,
        )
        .map(Self)
    }
}

/// The new pinning, if any.
#[cfg_attr(
    feature = "schema",
    derive(schemars::JsonSchema),
    schemars(
        inline,
        with = "Option<crate::wire::json::common::BoolOr<PinningFields<'static>>>"
    )
)]
struct PinningUpdate(Option<Pinning>);

impl FromJson<'_> for PinningUpdate {
    fn from_json(path: &str, value: &Value) -> Result<Self> {
        let replicas = match value {
            Value::Null | Value::Bool(false) => return Ok(Self(None)),
            Value::Bool(true) => None,
            Value::Object(entries) => PinningFields::read(path, entries)?.replicas.parse()?,
            other => return Err(wrong_type(path, other, "a boolean, null or a map")),
        };
        let replicas = replicas.map_or(DEFAULT_REPLICAS, NonZeroU32::get);
        Ok(Self(Some(Pinning { replicas })))
    }
}

impl FromJson<'_> for NonZeroU32 {
    fn from_json(path: &str, value: &Value) -> Result<Self> {
        let Some(number) = value.as_u64() else {
            return Err(wrong_type(path, value, "a positive integer"));
        };
        let nonzero_count = u32::try_from(number).ok().and_then(Self::new);
        nonzero_count
            .ok_or_else(|| invalid(path, format!("expected 1 to {}, found {number}", u32::MAX)))
    }
}
