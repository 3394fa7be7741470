//! The numbers that a score takes from a path into JSON.

use arrow_array::RecordBatch;
use serde_json::Value as Json;

use crate::index::TermOrder;
use crate::rows::json::{microseconds, tag, term_prefix, value_at};
use crate::types::AttrId;
use crate::types::geo::GeoPoint;
use crate::types::json::JsonPath;

/// The reading of the values at a path.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) enum Measure {
    /// The largest number.
    Number,
    /// The metres from the nearest point to this one.
    Distance(GeoPoint),
    /// A score that sorts by the first number or time in this direction. A missing value counts as the smallest.
    Order { descending: bool },
}

/// A number for each row.
#[derive(Debug, Clone, PartialEq)]
pub(super) struct PathScore {
    pub(super) attr: AttrId,
    /// The attribute with the terms, if the JSON is filterable.
    pub(super) terms_attr: Option<AttrId>,
    pub(super) path: JsonPath,
    pub(super) measure: Measure,
}

impl PathScore {
    /// The same order by the terms of an attribute; `None` if it is no order, or the path has no terms.
    pub(super) fn by_terms(&self) -> Option<(AttrId, TermOrder)> {
        let Measure::Order { descending } = self.measure else {
            return None;
        };
        let prefix = term_prefix(&self.path)?;
        let prefixes = [tag::NUMBER, tag::TIME]
            .map(|tag| format!("{prefix}{tag}"))
            .into();
        Some((
            self.terms_attr?,
            TermOrder {
                prefixes,
                descending,
            },
        ))
    }

    /// NaN stands for a missing value.
    pub(super) fn eval(&self, batch: &RecordBatch) -> Vec<f64> {
        let score = |row| self.of(&value_at(batch, self.attr, row).unwrap_or_default());
        (0..batch.num_rows()).map(score).collect()
    }

    fn of(&self, root: &Json) -> f64 {
        let elements = self.path.elements(root);
        match self.measure {
            Measure::Number => elements.filter_map(Json::as_f64).fold(f64::NAN, f64::max),
            Measure::Distance(origin) => elements
                .filter_map(GeoPoint::of)
                .map(|point| point.distance(origin))
                .fold(f64::NAN, f64::min),
            Measure::Order { descending } => {
                let sign = if descending { 1.0 } else { -1.0 };
                let number = |value: &Json| {
                    value
                        .as_f64()
                        .or_else(|| Some(microseconds(value.as_str()?)? as f64))
                };
                let best = elements
                    .filter_map(number)
                    .map(|number| sign * number)
                    .reduce(f64::max);
                best.unwrap_or(sign * f64::MIN)
            }
        }
    }
}
