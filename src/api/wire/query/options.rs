//! Options that apply to a whole query request, with one query or several.

use serde_json::Value;

use super::point::PointExpr;
use crate::error::Result;
use crate::query::plan::Plan;
use crate::query::request::Consistency;
use crate::types::limits::{OTHER_NAMESPACES_MAX, TARGET_RECALLS};
use crate::types::position::Lsn;
use crate::types::{NamespaceName, WalSeq};
use crate::wire::json::common::{Keyword, VectorEncoding};
use crate::wire::json::fields::{FromJson, Object, Optional, as_object, object, required};
use crate::wire::json::reader::{clip, invalid, unknown_variant};

/// Default maximum staleness for `eventual`.
const DEFAULT_STALENESS_SECONDS: u64 = 60;

object! {
    pub(crate) struct QueryOptions<'a> {
        /// The required freshness. Defaults to strong consistency.
        pub(crate) consistency: Optional<'a, ReadConsistency>,
        /// Reads a historical state instead of the current one.
        pub(crate) as_of: Optional<'a, PointExpr>,
        /// Returns only the rows that were added, changed or left since this state; without `rank_by`, all changes (extension).
        pub(crate) since: Optional<'a, PointExpr>,
        /// More namespaces to query together with this one, as if it had their rows. Each row then has `$namespace` (extension).
        pub(crate) namespaces: Optional<'a, OtherNamespaces>,
        /// The encoding of returned vectors. With `base64`, their elements have the stored type. Defaults to `float`.
        pub(crate) vector_encoding: Optional<'a, Keyword<VectorEncoding>>,
        /// Whether to return nested attributes under their paths, such as `address.city`, instead of as objects.
        pub(crate) flatten: Optional<'a, bool>,
        /// Whether to skip unreadable segments instead of failing.
        pub(crate) allow_degraded: Optional<'a, bool>,
        /// Forces a search plan, for comparisons. Defaults to the cheapest.
        pub(crate) plan: Optional<'a, Keyword<Plan>>,
        /// The average recall that ANN search aims for. Defaults to 0.98.
        pub(crate) target_recall: Optional<'a, TargetRecall>,
        /// Whether each row explains its rank in `$explain`.
        pub(crate) explain: Optional<'a, bool>,
    }
}

#[cfg_attr(
    feature = "schema",
    derive(schemars::JsonSchema),
    schemars(inline, with = "Vec<String>")
)]
pub(crate) struct OtherNamespaces(pub(crate) Vec<NamespaceName>);

impl FromJson<'_> for OtherNamespaces {
    fn from_json(path: &str, value: &Value) -> Result<Self> {
        let names = <&Vec<Value>>::from_json(path, value)?;
        if names.len() > OTHER_NAMESPACES_MAX {
            let message = format!(
                "expected at most {OTHER_NAMESPACES_MAX}, found {}",
                names.len()
            );
            return Err(invalid(path, message));
        }
        let parse = |name| {
            let name = NamespaceName::parse(<&str>::from_json(path, name)?);
            name.map_err(|error| error.within(&format!("`{path}`")))
        };
        names.iter().map(parse).collect::<Result<_>>().map(Self)
    }
}

#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(inline))]
#[cfg_attr(feature = "schema", schemars(extend("minimum" = 0.5, "maximum" = 0.999)))]
pub(crate) struct TargetRecall(pub(crate) f64);

impl FromJson<'_> for TargetRecall {
    fn from_json(path: &str, value: &Value) -> Result<Self> {
        match f64::from_json(path, value)? {
            recall if TARGET_RECALLS.contains(&recall) => Ok(Self(recall)),
            other => Err(invalid(
                path,
                format!("expected 0.5 to 0.999, found {other}"),
            )),
        }
    }
}

object! {
    #[schemars(inline)]
    struct ConsistencyFields<'a> {
        /// The consistency level. Defaults to `strong`.
        level: Option<Level>,
        /// Maximum age of the state that `eventual` reads. Defaults to 60.
        max_staleness_seconds: Optional<'a, u64>,
        /// The oldest sequence number that `session` may read; required at that level.
        min_seq: Optional<'a, u64>,
        /// Waits until a followed table is applied up to this position of PostgreSQL, such as `0/16B3748` (extension).
        postgres_lsn: Optional<'a, String>,
    }
}

#[cfg_attr(
    feature = "schema",
    derive(schemars::JsonSchema),
    schemars(inline, rename_all = "lowercase")
)]
enum Level {
    Strong,
    Eventual,
    Session,
}

impl FromJson<'_> for Level {
    fn from_json(path: &str, value: &Value) -> Result<Self> {
        match <&str>::from_json(path, value)? {
            "strong" => Ok(Self::Strong),
            "eventual" => Ok(Self::Eventual),
            "session" => Ok(Self::Session),
            // The message mirrors turbopuffer's, so it omits the `session` extension.
            other => Err(unknown_variant(path, other, &["strong", "eventual"])),
        }
    }
}

/// The freshness of a read.
#[cfg_attr(
    feature = "schema",
    derive(schemars::JsonSchema),
    schemars(rename = "Consistency", with = "ConsistencyFields<'static>")
)]
pub(crate) struct ReadConsistency(pub(crate) Consistency);

impl FromJson<'_> for ReadConsistency {
    fn from_json(path: &str, value: &Value) -> Result<Self> {
        let entries = as_object(path, value, "struct Consistency")?;
        let (fields, _) = ConsistencyFields::read_known(path, entries)?;
        let (consistency, level, level_field) = match fields.level {
            None | Some(Level::Strong) => {
                let consistency = match fields.postgres_lsn.get()? {
                    None => Consistency::Strong,
                    Some(text) => Consistency::PostgresLsn(Lsn::parse(&text).ok_or_else(|| {
                        let message = format!(
                            "expected a position such as `0/16B3748`, found `{}`",
                            clip(&text)
                        );
                        invalid("consistency.postgres_lsn", message)
                    })?),
                };
                (consistency, "strong", "postgres_lsn")
            }
            Some(Level::Eventual) => {
                let seconds = fields.max_staleness_seconds.get()?;
                let eventual = Consistency::Eventual {
                    max_staleness_seconds: seconds.unwrap_or(DEFAULT_STALENESS_SECONDS),
                };
                (eventual, "eventual", "max_staleness_seconds")
            }
            Some(Level::Session) => {
                // Null is a type error at this level only.
                let min_seq = required(fields.min_seq.raw(), path, "min_seq")?;
                let min_seq = WalSeq(u64::from_json("consistency.min_seq", min_seq)?);
                (Consistency::Session { min_seq }, "session", "min_seq")
            }
        };
        for (name, value) in entries {
            if name != "level" && name != level_field && !value.is_null() {
                let message = format!("unknown field `{}` of level `{level}`", clip(name));
                return Err(invalid(path, message));
            }
        }
        Ok(Self(consistency))
    }
}
