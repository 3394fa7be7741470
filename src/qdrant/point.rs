//! The ids of points, and their stored form.

use serde_json::Value;
use uuid::Uuid;

use super::field::Field;
use crate::error::{Code, Error, ErrorKind, Result};
use crate::types::DocId;
use crate::types::document::RawValue;
use crate::types::filter::{CompareOp, Filter};

/// Begins the text of an integer id, and sorts before every UUID.
const INTEGER_MARK: char = '#';

/// The id of a point as the text that its namespace stores. Integers come first, by value, as in Qdrant.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct PointId(Box<str>);

impl PointId {
    pub(super) fn parse(field: &Field<'_>) -> Result<Self> {
        Self::of(field.value).ok_or_else(|| {
            field.expected("the ID of a point, which is an unsigned integer or a UUID")
        })
    }

    pub(super) fn of(value: &Value) -> Option<Self> {
        let text = match value {
            Value::String(text) => Uuid::parse_str(text).ok()?.to_string(),
            other => format!("{INTEGER_MARK}{:020}", other.as_u64()?),
        };
        Some(Self(text.into()))
    }

    /// Another protocol may have written any text, which is then shown as it is.
    pub(super) fn stored(id: &DocId) -> Self {
        Self(id.to_string().into())
    }

    pub(super) fn to_json(&self) -> Value {
        let integer = self
            .0
            .strip_prefix(INTEGER_MARK)
            .and_then(|digits| digits.parse::<u64>().ok());
        integer.map_or_else(|| (*self.0).into(), Value::from)
    }

    pub(super) fn to_raw(&self) -> RawValue {
        RawValue::String((*self.0).into())
    }

    pub(super) fn compare(&self, op: CompareOp) -> Filter {
        Filter::Compare {
            attribute: "id".to_owned(),
            op,
            value: self.to_raw(),
        }
    }

    pub(super) fn not_found(&self) -> Error {
        let id = self.to_json().to_string().replace('"', "");
        Error::new(
            ErrorKind::NotFound,
            Code::DocumentNotFound,
            format!("No point with id {id} found"),
        )
    }
}

/// The filter for these points.
pub(super) fn has_id<'a>(ids: impl IntoIterator<Item = &'a PointId>) -> Filter {
    Filter::In {
        attribute: "id".to_owned(),
        values: ids.into_iter().map(PointId::to_raw).collect(),
        negated: false,
    }
}
