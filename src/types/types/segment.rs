//! Segment metadata stored in log entries and manifests: object references and statistics.

use serde::{Deserialize, Serialize};
use uuid::Uuid;

use super::sequence::hex16;
use super::{AttrId, DocId, Timestamp, Value};

/// A reference to an immutable object: key, length and hash.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ObjectRef {
    /// The key, relative to the store's prefix.
    pub path: String,
    /// The object's length.
    pub bytes: u64,
    /// XXH3-128 of the whole object.
    #[serde(with = "hex16")]
    pub hash: u128,
}

/// The location of an index file's footer or schedule: fetched with one ranged read and verified by the hash.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct FooterRef {
    /// Byte offset in the file.
    pub offset: u64,
    /// The length. A footer extends to the end of the file.
    pub bytes: u64,
    /// XXH3-128 of these bytes.
    #[serde(with = "hex16")]
    pub hash: u128,
    /// Bytes before the footer, from a block boundary, that the first query also needs; prefetched in the same request.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub lead: u64,
}

fn is_zero(number: &u64) -> bool {
    *number == 0
}

/// Segment statistics for pruning. Bounded in size.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Stats {
    /// The smallest id.
    pub id_min: Bound,
    /// The largest id, never truncated: ids are short.
    pub id_max: Bound,
    /// Filterable scalar attributes, ascending by id; nothing is known about unlisted ones.
    pub attributes: Vec<AttributeStats>,
}

impl Stats {
    /// The smallest value of a system attribute; `None` if no row has one.
    pub fn earliest(&self, attr: AttrId) -> Option<Timestamp> {
        match self.attribute(attr)?.min {
            Some(Bound::Datetime(ms)) => Some(Timestamp(ms)),
            _ => None,
        }
    }

    /// Looks up an attribute's statistics.
    pub fn attribute(&self, attr: AttrId) -> Option<&AttributeStats> {
        let position = self
            .attributes
            .binary_search_by_key(&attr, |stats| stats.attr);
        self.attributes.get(position.ok()?)
    }
}

/// Statistics of one scalar attribute in a segment.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct AttributeStats {
    /// The attribute's id.
    pub attr: AttrId,
    /// Rows without a value.
    pub nulls: u64,
    /// Lower bound. `None` if all rows are null.
    pub min: Option<Bound>,
    /// Upper bound. `None` if all rows are null, or if no short string is an upper bound (`min` is then set).
    pub max: Option<Bound>,
    /// All distinct values, ascending and untruncated, if they are few and short; `None` if unknown.
    pub values: Option<Vec<Bound>>,
    /// The location of the schedule in the index file, for a system attribute with values.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub schedule: Option<FooterRef>,
}

impl AttributeStats {
    /// The smallest and the largest value of a number or datetime.
    pub fn numbers(&self) -> Option<(f64, f64)> {
        Some((
            self.min.as_ref()?.to_value().as_number()?,
            self.max.as_ref()?.to_value().as_number()?,
        ))
    }
}

/// A range bound. Text may be truncated, so a bound need not occur as a value.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(
    tag = "type",
    content = "value",
    rename_all = "snake_case",
    deny_unknown_fields
)]
pub enum Bound {
    /// Boolean.
    Bool(bool),
    /// Signed integer.
    Int(i64),
    /// Unsigned integer.
    Uint(u64),
    /// A float as raw bits, because decimal text may lose precision.
    Float(u64),
    /// UTC milliseconds.
    Datetime(i64),
    /// UUID.
    Uuid(Uuid),
    /// Text.
    String(String),
}

impl Bound {
    /// Converts an id to a bound.
    pub fn of_id(id: &DocId) -> Self {
        match id {
            DocId::Uint(id) => Self::Uint(*id),
            DocId::Uuid(id) => Self::Uuid(*id),
            DocId::String(id) => Self::String(id.to_string()),
        }
    }

    /// Converts to an id; `None` if this is not an id type.
    pub fn to_id(&self) -> Option<DocId> {
        match self {
            Self::Uint(id) => Some(DocId::Uint(*id)),
            Self::Uuid(id) => Some(DocId::Uuid(*id)),
            Self::String(id) => Some(DocId::String(id.as_str().into())),
            _ => None,
        }
    }

    /// Converts to a value, for comparison with `Value::total_cmp`.
    pub fn to_value(&self) -> Value {
        match self {
            Self::Bool(value) => Value::Bool(*value),
            Self::Int(value) => Value::Int(*value),
            Self::Uint(value) => Value::Uint(*value),
            Self::Float(bits) => Value::Float(f64::from_bits(*bits)),
            Self::Datetime(ms) => Value::Datetime(Timestamp(*ms)),
            Self::Uuid(value) => Value::Uuid(*value),
            Self::String(text) => Value::String(text.as_str().into()),
        }
    }
}
