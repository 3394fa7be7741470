//! Adapts the schema file of an export to the arguments of an import. Pure.

use std::sync::Arc;

use elacsym_api::files::Names;
use elacsym_api::files::schema_file::NESTING_KEY;
use serde_json::{Map, Value, json};

/// Moves the declarations of renamed columns to their new names, and drops the declarations of excluded columns.
pub(super) fn with_imported_names(schema: Map<String, Value>, names: &Names) -> Map<String, Value> {
    let mut renamed_schema = Map::new();
    for (name, mut declaration) in schema {
        if name == NESTING_KEY {
            for kind in ["object", "json"] {
                if let Some(Value::Array(paths)) = declaration.get_mut(kind) {
                    paths.retain_mut(|path| rename(path, names));
                }
            }
        } else if let Some(vector_name) = declaration.pointer_mut("/embed/attribute") {
            rename(vector_name, names);
        }
        if let Some(name) = imported_name(&name, names) {
            renamed_schema.insert(name, declaration);
        }
    }
    renamed_schema
}

/// Replaces the name of a column with the name of its attribute. Returns false if the column is excluded.
fn rename(path: &mut Value, names: &Names) -> bool {
    let Some(name) = path.as_str().and_then(|path| imported_name(path, names)) else {
        return false;
    };
    *path = name.into();
    true
}

/// The attribute that a column becomes, unless the column is excluded. A load renames an object before the fields of the object.
fn imported_name(column: &str, names: &Names) -> Option<String> {
    if names.is_excluded(column) {
        return None;
    }
    if let Some(name) = names.renamed.get(column) {
        return Some(name.to_string());
    }
    let Some((parent, field)) = column.rsplit_once('.') else {
        return Some(column.to_owned());
    };
    let name = Arc::from(format!("{}.{field}", imported_name(parent, names)?));
    Some(names.of(&name).to_string())
}

/// An export records the distance metric in the declarations of its vectors, so a vector that is declared anew would lose the metric.
pub(super) fn with_exported_metric(declaration: Value, exported: Option<&Value>) -> Value {
    let Some(metric) = exported.and_then(|exported| exported["ann"].get("distance_metric")) else {
        return declaration;
    };
    let kind = declaration.as_str().or(declaration["type"].as_str());
    let is_vector = kind.is_some_and(|kind| kind.starts_with('[') && !kind.starts_with("[]"));
    let names_no_metric = matches!(declaration["ann"], Value::Null | Value::Bool(true));
    if !is_vector || !names_no_metric {
        return declaration;
    }
    let mut options = match declaration {
        Value::Object(_) => declaration,
        kind => json!({"type": kind}),
    };
    options["ann"] = json!({"distance_metric": metric});
    options
}
