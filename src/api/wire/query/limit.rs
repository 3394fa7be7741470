//! The forms of `limit`.

use serde_json::Value;

use crate::error::Result;
use crate::query::request::LimitPer;
use crate::types::limits::QUERY_LIMIT_MAX;
use crate::wire::json::common::AttributeNames;
use crate::wire::json::fields::{FromJson, Lazy, Object, Optional, object, required};
use crate::wire::json::reader::invalid;

/// A number of rows.
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(inline))]
#[cfg_attr(feature = "schema", schemars(extend("minimum" = 1, "maximum" = QUERY_LIMIT_MAX)))]
pub(crate) struct RowCount(pub(crate) usize);

impl FromJson<'_> for RowCount {
    fn from_json(path: &str, value: &Value) -> Result<Self> {
        match Option::<usize>::from_json(path, value)? {
            Some(count @ 1..=QUERY_LIMIT_MAX) => Ok(Self(count)),
            _ => Err(invalid(
                path,
                format!("expected 1 to {QUERY_LIMIT_MAX}, found {value}"),
            )),
        }
    }
}

/// A number of rows, alone or as the `total` of an object.
#[cfg_attr(
    feature = "schema",
    derive(schemars::JsonSchema),
    schemars(untagged, inline)
)]
pub(crate) enum CountOr<T> {
    Count(RowCount),
    Object(T),
}

impl<'a, T: Object<'a>> FromJson<'a> for CountOr<T> {
    fn from_json(path: &str, value: &'a Value) -> Result<Self> {
        match value {
            Value::Object(entries) => T::read(path, entries).map(Self::Object),
            value => RowCount::from_json(path, value).map(Self::Count),
        }
    }
}

object! {
    #[schemars(inline, extend("required" = ["total"]))]
    struct LimitFields<'a> {
        /// Maximum number of rows.
        total: Lazy<'a, RowCount>,
        /// A cap on rows that share the same attribute values.
        per: Optional<'a, PerFields<'a>>,
    }
}

object! {
    #[schemars(inline, extend("required" = ["attributes", "limit"]))]
    struct PerFields<'a> {
        /// The attributes to compare.
        attributes: Lazy<'a, AttributeNames>,
        /// Maximum number of rows for each combination of values.
        limit: Lazy<'a, RowCount>,
    }
}

/// The maximum number of rows, optionally capped per attribute value.
#[cfg_attr(
    feature = "schema",
    derive(schemars::JsonSchema),
    schemars(with = "CountOr<LimitFields<'a>>")
)]
pub(crate) struct Limit<'a> {
    pub(crate) total: usize,
    per: Optional<'a, PerFields<'a>>,
}

impl From<RowCount> for Limit<'_> {
    fn from(RowCount(total): RowCount) -> Self {
        Self {
            total,
            per: Lazy::default(),
        }
    }
}

impl<'a> FromJson<'a> for Limit<'a> {
    fn from_json(path: &str, value: &'a Value) -> Result<Self> {
        Ok(match CountOr::from_json(path, value)? {
            CountOr::Count(count) => count.into(),
            CountOr::Object(LimitFields { total, per }) => Self {
                total: required(total.parse()?, path, "total")?.0,
                per,
            },
        })
    }
}

impl Limit<'_> {
    pub(crate) fn per(&self) -> Result<Option<LimitPer>> {
        let Some(per) = self.per.get()? else {
            return Ok(None);
        };
        Ok(Some(LimitPer {
            attributes: required(per.attributes.parse()?, "limit.per", "attributes")?.0,
            limit: required(per.limit.parse()?, "limit.per", "limit")?.0,
        }))
    }
}
