//! Chooses how the columns of `--search` are indexed, from the first rows of the table, as an import does from those of a file.

use std::collections::BTreeMap;

use elacsym_api::files::language::TextSample;
use elacsym_api::files::plan::FILTERABLE_TEXT_BYTES_MAX;
use serde_json::Value;

use super::changes::Field;
use super::guard::giving_way;
use super::session::{Source, next_row};
use crate::error::Result;
use crate::types::Language;

const SAMPLE_ROWS: usize = 500;

#[derive(Default)]
struct ColumnSample {
    texts: TextSample,
    has_long_text: bool,
}

impl ColumnSample {
    /// Adds a text or a list of texts, in JSON.
    fn add(&mut self, json: &str) {
        let value: Value = json.parse().unwrap_or_default();
        let items = value
            .as_array()
            .map_or(std::slice::from_ref(&value), Vec::as_slice);
        for text in items.iter().filter_map(Value::as_str) {
            self.texts.add(text);
            self.has_long_text |= text.len() > FILTERABLE_TEXT_BYTES_MAX;
        }
    }
}

/// The samples of the searched attributes, by their names. They are no part of the mapping, so other rows cause no new copy.
#[derive(Default)]
pub(super) struct Samples(BTreeMap<String, ColumnSample>);

impl Samples {
    /// Errors: those of the database; `Unavailable` if a migration waits for the table.
    pub(super) async fn read(source: &mut Source<'_>) -> Result<Self> {
        let mapping = &source.mapping;
        let mut samples = BTreeMap::new();
        for attribute in &mapping.attributes {
            if attribute.is_searched && attribute.kind.is_text() {
                samples.insert(attribute.name.clone(), ColumnSample::default());
            }
        }
        if samples.is_empty() {
            return Ok(Self::default());
        }
        let sql = mapping.sample_sql(&source.table, SAMPLE_ROWS);
        let connection = &mut source.database.connection;
        let reading = async {
            connection.start(&sql).await?;
            while let Some(row) = next_row(connection, mapping).await? {
                for (attribute, field) in mapping.attributes.iter().zip(row.fields.iter().flatten())
                {
                    if let (Some(sample), Field::Json(json)) =
                        (samples.get_mut(&attribute.name), field)
                    {
                        sample.add(json);
                    }
                }
            }
            Ok(())
        };
        let backend = &source.database.backend;
        giving_way(source.follower, backend, "the sample of the table", reading).await?;
        Ok(Self(samples))
    }

    /// Adds the choices to the write that creates a namespace, except where an older copy has given its options. Returns the notes on them.
    pub(super) fn complete(&self, creation: &mut Value) -> Vec<String> {
        let mut notes = Vec::new();
        for (name, sample) in &self.0 {
            let declaration = &mut creation["schema"][name];
            if declaration["full_text_search"] != true {
                continue;
            }
            // A table may be empty yet, and wrong stems do little harm.
            let choice = sample.texts.choose(Some(Language::English));
            declaration["full_text_search"] = choice.to_json();
            declaration["filterable"] = (!sample.has_long_text).into();
            notes.push(choice.summary(name));
            if sample.has_long_text {
                notes.push(format!(
                    "`{name}` is not filterable, since it has long texts"
                ));
            }
        }
        notes
    }
}
