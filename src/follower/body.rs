//! A batch as the fields of a write. Pure.

use std::collections::BTreeMap;

use serde_json::{Map, Value};

use super::changes::{Batch, Field, Key, Version};
use super::mapping::ColumnMap;
use super::values::quote;
use crate::error::{Code, Error, ErrorKind, Fact};

/// The rows to upsert, or with `is_partial` those to patch, in the order of the write.
pub(super) fn versions(batch: &Batch, is_partial: bool) -> impl Iterator<Item = (&Key, &Version)> {
    let versions = batch
        .rows
        .iter()
        .filter_map(|(key, version)| Some((key, version.as_ref()?)));
    versions.filter(move |(_, version)| version.is_partial() == is_partial)
}

fn push_list<T>(
    output: &mut String,
    name: &str,
    items: impl Iterator<Item = T>,
    push: impl Fn(&mut String, T),
) {
    let mut items = items.peekable();
    if items.peek().is_some() {
        output.extend([",\"", name, "\":["]);
        for item in items {
            push(output, item);
            output.push(',');
        }
        output.pop();
        output.push(']');
    }
}

fn push_row(
    output: &mut String,
    mapping: &ColumnMap,
    key: &Key,
    version: &Version,
    is_patch: bool,
) {
    output.extend(["{\"id\":", &key.id]);
    for (attribute, field) in mapping.attributes.iter().zip(&version.fields) {
        match field {
            Field::Json(value) => output.extend([",", &attribute.label, ":", value]),
            Field::Absent if is_patch => output.extend([",", &attribute.label, ":null"]),
            Field::Absent | Field::Unchanged => {}
        }
    }
    for (name, vector) in &version.vectors {
        output.extend([",", &quote(name), ":", vector]);
    }
    output.push('}');
}

/// For the place of an attribute, a row whose text there is too long for a filter.
pub(super) type LongTexts = BTreeMap<usize, Key>;

pub(super) fn long_texts(mapping: &ColumnMap, batch: &Batch) -> LongTexts {
    let mut long_texts = LongTexts::new();
    for (key, version) in &batch.rows {
        let fields = version.iter().flat_map(|version| &version.fields);
        for (place, field) in fields.enumerate() {
            if let Field::Json(value) = field
                && !long_texts.contains_key(&place)
                && mapping.attributes[place].kind.has_long_text(value)
            {
                long_texts.insert(place, key.clone());
            }
        }
    }
    long_texts
}

/// The fields, each after a comma. A row with unchanged fields becomes a patch, and the attributes of `long_texts` become unfilterable.
pub(super) fn encode(mapping: &ColumnMap, batch: &Batch, long_texts: &LongTexts) -> String {
    let mut output = String::with_capacity(batch.size.bytes);
    let unfilterable = Map::from_iter(long_texts.keys().map(|&place| {
        let attribute = &mapping.attributes[place];
        let mut declaration = attribute.kind.declaration();
        declaration["filterable"] = false.into();
        (attribute.name.clone(), declaration)
    }));
    if !unfilterable.is_empty() {
        output.extend([",\"schema\":", &Value::from(unfilterable).to_string()]);
    }
    if batch.is_truncated {
        output.push_str(r#","delete_by_filter":["id","NotEq",null]"#);
    }
    for (name, is_patch) in [("upsert_rows", false), ("patch_rows", true)] {
        push_list(
            &mut output,
            name,
            versions(batch, is_patch),
            |output, (key, version)| push_row(output, mapping, key, version, is_patch),
        );
    }
    let deleted = batch.rows.iter().filter(|(_, version)| version.is_none());
    push_list(&mut output, "deletes", deleted, |output, (key, _)| {
        output.push_str(&key.id)
    });
    output
}

/// The row to which the refusal of a write is due, if it names one.
pub(super) fn refused_row(batch: &Batch, error: &Error) -> Option<Key> {
    if error.code() == Code::TooLarge && batch.size.rows == 1 {
        let (key, _) = batch.rows.iter().find(|(_, version)| version.is_some())?;
        return Some(key.clone());
    }
    let is_patch = error.facts().contains(&Fact::PATCHES);
    let is_upsert = error.facts().contains(&Fact::UPSERTS);
    if error.kind() != ErrorKind::InvalidRequest || !(is_patch || is_upsert) {
        return None;
    }
    let (key, _) = versions(batch, is_patch).nth(error.row()?)?;
    Some(key.clone())
}
