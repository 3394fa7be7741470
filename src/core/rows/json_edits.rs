//! The edits of JSON values, in a time that grows with the sum of their sizes, and not with the product.

use arrow_array::RecordBatch;
use serde_json::{Map, Value as Json};

use super::build::ColumnBuilder;
use super::json::{of_raw, terms, text, value_at};
use super::layout;
use super::path_tree::PathTree;
use crate::error::cancellation::checkpoint;
use crate::error::{Error, Result};
use crate::types::json::{JsonEdit, JsonPath, Step, terms_name};
use crate::types::{NamespaceSchema, Value, limits};

/// An edit that is ready for many values.
enum Edit<'a> {
    Merge(&'a JsonPath, Fields),
    /// Consecutive removals, whose order does not matter.
    Remove(PathTree),
}

/// The object of a merge.
struct Fields {
    written: Map<String, Json>,
    /// The keys whose value is null.
    removed: PathTree,
    /// The least that each target's text has afterwards.
    written_bytes: usize,
}

impl Fields {
    fn new(object: Json) -> Self {
        let mut written = Map::new();
        let mut removed = PathTree::default();
        let mut written_bytes = 0;
        if let Json::Object(entries) = object {
            for (key, value) in entries {
                if value.is_null() {
                    removed.insert(&JsonPath(vec![Step::Key(key)]));
                } else {
                    written_bytes += key.len() + value.to_string().len();
                    written.insert(key, value);
                }
            }
        }
        Self {
            written,
            removed,
            written_bytes,
        }
    }

    /// Adds the size of each copy to `n_bytes`, before it is made.
    fn merge(&self, value: &mut Json, steps: &[Step], n_bytes: &mut usize) -> Result<()> {
        checkpoint();
        if steps.is_empty() {
            self.removed.remove_from(value);
        }
        let wants_list = matches!(steps.first(), Some(Step::Each | Step::Element(_)));
        match (steps.split_first(), &mut *value) {
            (None, Json::Object(entries)) => {
                *n_bytes += self.written_bytes;
                if *n_bytes > limits::ATTRIBUTE_VALUE_BYTES_MAX {
                    return Err(Error::invalid(format!(
                        "a value has at most {} bytes, found at least {n_bytes} after the edit",
                        limits::ATTRIBUTE_VALUE_BYTES_MAX
                    )));
                }
                entries.extend(self.written.clone());
            }
            (Some((Step::Key(key), rest)), Json::Object(entries)) => {
                self.merge(entries.entry(key).or_insert(Json::Null), rest, n_bytes)?;
            }
            (Some((Step::Each, rest)), Json::Array(items)) => {
                for item in items {
                    self.merge(item, rest, n_bytes)?;
                }
            }
            (Some((Step::Element(position), rest)), Json::Array(items)) => {
                if let Some(item) = items.get_mut(*position) {
                    self.merge(item, rest, n_bytes)?;
                }
            }
            _ if wants_list => *value = Json::Array(Vec::new()),
            _ => {
                *value = Map::new().into();
                self.merge(value, steps, n_bytes)?;
            }
        }
        Ok(())
    }
}

impl<'a> Edit<'a> {
    /// Errors: `InvalidRequest` for an object with too many keys.
    fn prepare(edits: &'a [JsonEdit]) -> Result<Vec<Self>> {
        let mut prepared = Vec::new();
        for edit in edits {
            match (edit, prepared.last_mut()) {
                (JsonEdit::Merge(path, fields), _) => {
                    prepared.push(Self::Merge(path, Fields::new(of_raw(fields)?)))
                }
                (JsonEdit::Remove(path), Some(Self::Remove(paths))) => paths.insert(path),
                (JsonEdit::Remove(path), _) => {
                    let mut paths = PathTree::default();
                    paths.insert(path);
                    prepared.push(Self::Remove(paths));
                }
            }
        }
        Ok(prepared)
    }

    /// Errors: `InvalidRequest` if the value would become too long.
    fn apply(&self, value: &mut Json) -> Result<()> {
        match self {
            Self::Merge(path, fields) => fields.merge(value, &path.0, &mut 0),
            Self::Remove(paths) => {
                paths.remove_from(value);
                Ok(())
            }
        }
    }
}

/// Applies edits to one attribute of all rows, which have the layout of `schema`.
///
/// Errors: `InvalidRequest` if the attribute is not of type `json`, or a result is over a limit.
pub fn edit_rows(
    batch: &RecordBatch,
    schema: &NamespaceSchema,
    name: &str,
    edits: &[JsonEdit],
) -> Result<RecordBatch> {
    let attribute = schema.get(name).filter(|_| schema.nesting.is_json(name));
    let attribute = attribute.ok_or_else(|| {
        Error::invalid(format!(
            "attribute `{name:.200}`: expected type json for an edit"
        ))
    })?;
    let mut texts = ColumnBuilder::new(attribute.kind, batch.num_rows());
    let derived = schema.get(&terms_name(name));
    let mut all_terms = derived.map(|derived| {
        (
            derived.id,
            ColumnBuilder::new(derived.kind, batch.num_rows()),
        )
    });
    let edits = Edit::prepare(edits)?;
    let mut n_bytes = 0;
    for row in 0..batch.num_rows() {
        let mut value = value_at(batch, attribute.id, row).unwrap_or_else(|| Map::new().into());
        edits.iter().try_for_each(|edit| edit.apply(&mut value))?;
        let new_text = text(&value)?;
        n_bytes += new_text.len() as u64;
        texts.push(&Value::String(new_text))?;
        if let Some((_, column)) = &mut all_terms {
            let new_terms = terms(&value)?;
            n_bytes += new_terms.iter().map(|term| term.len() as u64).sum::<u64>();
            column.push(&Value::Array(
                new_terms.into_iter().map(Value::String).collect(),
            ))?;
        }
        if n_bytes > limits::STORED_DOCUMENTS_BYTES_MAX {
            return Err(Error::invalid(format!(
                "the edited values of one write have at most {} bytes, found more: edit fewer documents at once",
                limits::STORED_DOCUMENTS_BYTES_MAX
            )));
        }
    }
    let arrow_error = |error| Error::internal("cannot edit a batch of rows").with_source(error);
    let mut columns = batch.columns().to_vec();
    for (attr, column) in [(attribute.id, texts)].into_iter().chain(all_terms) {
        columns[batch
            .schema_ref()
            .index_of(&layout::column_name(attr))
            .map_err(arrow_error)?] = column.finish()?;
    }
    RecordBatch::try_new(batch.schema(), columns).map_err(arrow_error)
}
