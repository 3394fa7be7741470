//! Points in a namespace's history, as in `as_of`, `since` and `until`.

use serde::Serialize;
use serde_json::Value;

use crate::engine::parse_datetime;
use crate::error::Result;
use crate::query::request::{AsOf, Point};
use crate::types::id::validate_name;
use crate::types::{NamespaceId, WalSeq};
use crate::wire::json::fields::{Explicit, FromJson, child_path, object};
use crate::wire::json::reader::{clip, invalid, malformed};

object! {
    #[schemars(inline)]
    struct PointFields<'a> {
        /// The sequence number of a commit, as returned by a write.
        seq: Explicit<u64>,
        /// The id of the namespace that `seq` belongs to, as in `next_since`. Guards against a name that was used again.
        namespace_id: Option<&'a str>,
        /// A time in ISO 8601 format: the last commit at or before it.
        timestamp: Option<&'a str>,
        /// The name of a snapshot.
        snapshot: Option<&'a str>,
    }
}

/// A state of the namespace, by one of `seq`, `timestamp` and `snapshot`.
#[cfg_attr(
    feature = "schema",
    derive(schemars::JsonSchema),
    schemars(rename = "AsOf", with = "PointFields<'static>")
)]
pub(crate) struct PointExpr(pub(crate) Point);

impl FromJson<'_> for PointExpr {
    fn from_json(path: &str, value: &Value) -> Result<Self> {
        let PointFields {
            seq,
            namespace_id,
            timestamp,
            snapshot,
        } = PointFields::from_json(path, value)?;
        let invalid_field = |field, expected_form: &str, field_text: &str| {
            invalid(
                &child_path(path, field),
                format!("expected {expected_form}, found `{}`", clip(field_text)),
            )
        };
        Ok(Self(match (seq.0, namespace_id, timestamp, snapshot) {
            (Some(seq), id, None, None) => Point::Seq(AsOf {
                seq: WalSeq(seq),
                namespace: id
                    .map(|id| {
                        id.parse()
                            .map(NamespaceId)
                            .map_err(|_| invalid_field("namespace_id", "a UUID", id))
                    })
                    .transpose()?,
            }),
            (None, None, Some(text), None) => {
                Point::Time(parse_datetime(text.trim()).ok_or_else(|| {
                    invalid_field("timestamp", "a time such as 2026-03-01T12:00:00Z", text)
                })?)
            }
            (None, None, None, Some(name)) => {
                validate_name("snapshot", name).map(|()| Point::Snapshot(name.into()))?
            }
            (None, _, None, None) => {
                return Err(malformed(
                    path,
                    "missing field `seq`, `timestamp` or `snapshot`",
                ));
            }
            _ => {
                return Err(invalid(
                    path,
                    "expected only one of `seq`, `timestamp` and `snapshot`",
                ));
            }
        }))
    }
}

/// The position at which a change feed resumes.
#[derive(Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub(crate) struct Position {
    /// The sequence number of the state that was read.
    seq: u64,
    /// The id of the namespace.
    #[serde(skip_serializing_if = "Option::is_none")]
    namespace_id: Option<String>,
}

impl From<AsOf> for Position {
    fn from(as_of: AsOf) -> Self {
        Self {
            seq: as_of.seq.0,
            namespace_id: as_of.namespace.map(|id| id.to_string()),
        }
    }
}
