//! The options that somebody has given the attributes of a copy, as part of the next copy's schema. Pure.

use serde_json::Value;
use xxhash_rust::xxh3::xxh3_64;

/// The options that have the same form in metadata and in a write.
const PLAIN_OPTIONS: [&str; 7] = [
    "filterable",
    "full_text_search",
    "regex",
    "glob",
    "fuzzy",
    "tenant",
    "sparse_knn",
];

/// A hash that is short enough for a cursor to hold one for each attribute.
fn digest(name: &str, declaration: &Value) -> String {
    let hash = xxh3_64(format!("{name}={declaration}").as_bytes());
    format!("{:06x}", hash >> 40)
}

/// The hashes of the declarations that the columns and flags give, with spaces between them.
pub(super) fn digests(creation: &Value) -> String {
    let declarations = creation["schema"].as_object().into_iter().flatten();
    Vec::from_iter(declarations.map(|(name, declaration)| digest(name, declaration))).join(" ")
}

/// Whether an attribute could have come from a declaration. It stands in for the hashes, which a restore removes with the cursor.
fn could_come_from(attribute: &Value, declaration: &Value) -> bool {
    let is_converted = declaration["type"] == "[]float" && !attribute["ann"].is_null();
    let has_features = ["full_text_search", "embed"]
        .iter()
        .all(|option| declaration[option].is_null() || !attribute[option].is_null());
    (attribute["type"] == declaration["type"] || is_converted) && has_features
}

/// Adds the options of an attribute to its declaration. Returns the name of a vector attribute that this adds.
fn add_options<'a>(
    name: &'a str,
    declaration: &mut Value,
    attribute: &'a Value,
) -> Option<&'a str> {
    for option in PLAIN_OPTIONS {
        if !attribute[option].is_null() {
            declaration[option] = attribute[option].clone();
        }
    }
    // Metadata does not show an option that is turned off.
    if attribute["full_text_search"].is_null() && declaration["full_text_search"] == true {
        declaration["full_text_search"] = false.into();
    }
    let is_converted = declaration["type"] != attribute["type"];
    declaration["type"] = attribute["type"].clone();
    if is_converted && !attribute["ann"].is_null() {
        declaration["ann"] = attribute["ann"].clone();
        declaration["optional"] = true.into();
        declaration["filterable"] = false.into();
        return Some(name);
    }
    if declaration["embed"].is_null() && !attribute["embed"].is_null() {
        for field in ["model", "attribute", "dims"] {
            declaration["embed"][field] = attribute["embed"][field].clone();
        }
        return attribute["embed"]["attribute"].as_str();
    }
    None
}

/// The write that creates a copy, with the options of an older copy's `schema`. An attribute whose type or flags have changed since the
/// older copy's `digests` starts anew.
pub(super) fn inherit(creation: &Value, schema: &Value, digests: Option<&str>) -> Value {
    let mut creation = creation.clone();
    let mut metric = creation["distance_metric"].clone();
    for (name, declaration) in creation["schema"].as_object_mut().into_iter().flatten() {
        let attribute = &schema[name];
        if name == "id" || attribute.is_null() {
            continue;
        }
        let is_unchanged = match digests {
            Some(digests) => digests.contains(&digest(name, declaration)),
            None => could_come_from(attribute, declaration),
        };
        if is_unchanged
            && let Some(vector) = add_options(name, declaration, attribute)
            && metric.is_null()
        {
            metric = schema[vector]["ann"]["distance_metric"].clone();
        }
    }
    if !metric.is_null() {
        creation["distance_metric"] = metric;
    }
    creation
}
