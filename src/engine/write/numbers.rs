//! Finds the numbers of a document that an integer or a float cannot hold. Pure.

use std::collections::BTreeSet;

use crate::rows::cast::is_exact;
use crate::types::document::{Document, RawValue};

/// The paths at which a document has a number with a fraction.
pub(crate) fn fractional_paths(document: &Document) -> BTreeSet<String> {
    paths_where(document, |value| match value {
        RawValue::Float(number) => number.fract() != 0.0,
        RawValue::Numbers { values, .. } => values.iter().any(|number| number.fract() != 0.0),
        _ => false,
    })
}

/// The paths at which a document has an integer that a float cannot hold.
pub(crate) fn inexact_integers(document: &Document) -> BTreeSet<String> {
    paths_where(document, |value| match value {
        RawValue::Int(number) => !is_exact(*number),
        RawValue::Uint(_) => true,
        _ => false,
    })
}

fn paths_where(document: &Document, predicate: fn(&RawValue) -> bool) -> BTreeSet<String> {
    let mut paths = BTreeSet::new();
    for (name, value) in &document.attributes {
        collect_paths(name, value, predicate, &mut paths);
    }
    paths
}

/// The parser's limit on depth bounds the recursion.
fn collect_paths(
    path: &str,
    value: &RawValue,
    predicate: fn(&RawValue) -> bool,
    paths: &mut BTreeSet<String>,
) {
    match value {
        RawValue::Object(entries) => {
            for (key, value) in entries {
                collect_paths(&format!("{path}.{key}"), value, predicate, paths);
            }
        }
        RawValue::Array(items) => items
            .iter()
            .for_each(|item| collect_paths(path, item, predicate, paths)),
        leaf => paths.extend(predicate(leaf).then(|| path.to_owned())),
    }
}
