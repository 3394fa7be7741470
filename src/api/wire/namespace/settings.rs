//! Namespace metadata updates: `read_only` and `pinning`.

use std::num::NonZeroU32;

use serde_json::Value;

use crate::error::Result;
use crate::runtime::Meter;
use crate::types::settings::{Pinning, SettingsChange};
use crate::wire::json::fields::{Explicit, FromJson, Lazy, Object, object};
use crate::wire::json::reader::{invalid, parse_object, wrong_type};

object! {
    /// A change to a namespace's settings. Omitted fields stay as they are.
    pub struct MetadataUpdate {
        /// Whether to reject writes.
        read_only: Explicit<bool>,
        /// Pins the namespace; null or false unpins it. The setting is only stored and reported.
        pinning: Explicit<PinningUpdate>,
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
    let update = MetadataUpdate::read("", &parse_object(body, meter)?)?;
    Ok(SettingsChange {
        read_only: update.read_only.0,
        pinning: update.pinning.0.map(|pinning| pinning.0),
        ..SettingsChange::default()
    })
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
