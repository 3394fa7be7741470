//! Write conditions: filters on the current document that may reference values of the new one.

use std::fmt::Debug;
use std::sync::Arc;

use super::document::RawValue;
use super::filter::Filter;
use crate::error::Result;

/// The condition of an upsert, patch or delete, evaluated against the current document with the same id.
#[derive(Debug, Clone)]
pub enum Condition {
    /// The same filter for every document.
    Fixed(Filter),
    /// A filter with placeholders for values of the new document.
    Referring(Arc<dyn Template>),
}

impl From<Filter> for Condition {
    fn from(filter: Filter) -> Self {
        Self::Fixed(filter)
    }
}

/// A filter with placeholders that are filled from a new document.
pub trait Template: Debug + Send + Sync {
    /// The referenced attributes, possibly including `id`.
    fn references(&self) -> &[String];

    /// Instantiates the filter for one new document; `new` returns its values, or null for missing ones.
    ///
    /// Errors: `Malformed` or `InvalidRequest` if a value is invalid for its placeholder.
    fn filter(&self, new: &dyn Fn(&str) -> RawValue) -> Result<Filter>;

    /// The path in the request and the JSON that it was parsed from, if it was.
    fn source(&self) -> Option<(&str, &serde_json::Value)> {
        None
    }
}
