//! The search for a question in plain words.

use serde_json::{Value, json};

use crate::error::{Error, Result};
use crate::types::NamespaceName;

/// The options of a search box for a question in plain words, which uses meaning if the schema allows it.
///
/// Errors: `InvalidRequest` if there is nothing to search.
pub fn search_options(name: &NamespaceName, schema: &Value) -> Result<Value> {
    let attributes = || schema.as_object().into_iter().flatten();
    let has = |option: &str| attributes().any(|(_, options)| !options[option].is_null());
    let has_json =
        attributes().any(|(_, options)| options["type"] == "json" && options["filterable"] == true);
    match (has("embed"), has("full_text_search") || has_json) {
        (true, _) => Ok(json!({"syntax": false, "semantic": true})),
        (false, true) => Ok(json!({"syntax": false})),
        (false, false) => Err(Error::invalid(format!(
            "no attribute of `{name}` has full-text search: enable it with `full_text_search`"
        ))),
    }
}
