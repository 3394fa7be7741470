//! The digests by which the log recognises a repeated write. They are the same in every process and on every machine.

use std::collections::BTreeMap;
use std::fmt::{self, Debug, Formatter};
use std::sync::Arc;

use sha2::{Digest, Sha256};

use super::validate::check_range;
use crate::engine::IdempotencyKey;
use crate::error::Result;
use crate::types::digest::shorten;
use crate::types::document::{AttributeSpec, RawValue, SchemaSpec};
use crate::types::limits::IDEMPOTENCY_KEY_BYTES;
use crate::types::write::WriteBatch;

/// Hashes a key, as the server does, and the write that it came with. Errors: `InvalidRequest` for the key's length.
pub(super) fn digests(key: &str, batch: &WriteBatch) -> Result<IdempotencyKey> {
    check_range(
        "bytes of an idempotency key",
        IDEMPOTENCY_KEY_BYTES,
        key.len(),
    )?;
    let mut hasher = ContentHasher::default();
    hasher.add_batch(batch);
    Ok(IdempotencyKey {
        key: shorten(Sha256::digest(key.as_bytes()).into()),
        body: shorten(hasher.0.finalize().into()),
    })
}

/// The text of a schema change in a digest. Stores hold such digests, so it names each field itself.
struct SchemaText<'a>(&'a SchemaSpec);

impl Debug for SchemaText<'_> {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let SchemaSpec {
            id_kind,
            attributes,
            drops,
            // The library sets none.
            annotations: _,
        } = self.0;
        let attributes: BTreeMap<_, _> = attributes
            .iter()
            .map(|(name, spec)| (name, AttributeText(spec)))
            .collect();
        f.debug_struct("SchemaSpec")
            .field("id_kind", id_kind)
            .field("attributes", &attributes)
            .field("drops", drops)
            .finish()
    }
}

struct AttributeText<'a>(&'a AttributeSpec);

impl Debug for AttributeText<'_> {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let AttributeSpec {
            kind,
            filterable,
            regex,
            glob,
            fuzzy,
            full_text,
            metric,
            sparse_knn,
            embed,
            multi_vector,
            tenant,
            is_json,
            optional,
            idf,
        } = self.0;
        let mut text = f.debug_struct("AttributeSpec");
        text.field("kind", kind)
            .field("filterable", filterable)
            .field("regex", regex)
            .field("glob", glob)
            .field("fuzzy", fuzzy)
            .field("full_text", full_text)
            .field("metric", metric)
            .field("sparse_knn", sparse_knn);
        // These came later, and are written only up to the last one that is set. A new option goes at their end.
        let later_options: [(&str, &dyn Debug, bool); 6] = [
            ("embed", embed, embed.is_some()),
            ("multi_vector", multi_vector, multi_vector.is_some()),
            ("tenant", tenant, tenant.is_some()),
            ("is_json", is_json, *is_json),
            ("optional", optional, *optional),
            ("idf", idf, idf.is_some()),
        ];
        let last_set = later_options.iter().rposition(|(.., is_set)| *is_set);
        for (name, value, _) in &later_options[..last_set.map_or(0, |last| last + 1)] {
            text.field(name, value);
        }
        text.finish()
    }
}

/// Hashes values with their types and lengths, so that different writes have different input.
#[derive(Default)]
struct ContentHasher(Sha256);

impl ContentHasher {
    fn add_batch(&mut self, batch: &WriteBatch) {
        let changes = batch.documents();
        for documents in [batch.upserts(), batch.patches()] {
            self.add_length(documents.len());
            for document in documents {
                self.add_value(&document.id);
                self.add_entries(&document.attributes);
            }
        }
        self.add_values(batch.deletes());
        let patch = changes.patch_by_filter.as_ref();
        self.add_entries(patch.map_or(&[][..], |patch| &patch.attributes[..]));
        // The small parts go by their `Debug` form. A change of that form would refuse retries across an upgrade, so a test pins
        // some digests.
        let selection = (
            &changes.delete_by_filter,
            patch.map(|patch| (&patch.filter, patch.allow_partial)),
            &changes.upsert_condition,
            &changes.patch_condition,
            &changes.delete_condition,
        );
        let options = (
            [
                changes.upserts.is_some(),
                changes.patches.is_some(),
                changes.deletes.is_some(),
            ],
            batch.schema.as_ref().map(SchemaText),
            batch.distance_metric,
            batch.ttl_seconds,
            batch.create_mode.flag(),
            batch.return_affected_ids,
        );
        self.add_text(&format!("{selection:?}{options:?}"));
        if let Some(change) = &batch.position {
            self.add_text(&serde_json::json!(change).to_string());
        }
    }

    /// Sorts by name: a document that is built from a hash map has another order in each process.
    fn add_entries(&mut self, entries: &[(Arc<str>, RawValue)]) {
        let mut sorted_entries: Vec<_> = entries.iter().collect();
        sorted_entries.sort_by(|a, b| a.0.cmp(&b.0));
        self.add_length(sorted_entries.len());
        for (name, value) in sorted_entries {
            self.add_text(name);
            self.add_value(value);
        }
    }

    fn add_values(&mut self, values: &[RawValue]) {
        self.add_length(values.len());
        for value in values {
            self.add_value(value);
        }
    }

    fn add_value(&mut self, value: &RawValue) {
        match value {
            RawValue::Null => self.0.update([0_u8]),
            RawValue::Bool(flag) => self.0.update([1, u8::from(*flag)]),
            RawValue::Int(number) => self.add_number(2, number.to_le_bytes()),
            RawValue::Uint(number) => self.add_number(3, number.to_le_bytes()),
            RawValue::Float(number) => self.add_number(4, number.to_le_bytes()),
            RawValue::String(text) => {
                self.0.update([5_u8]);
                self.add_text(text);
            }
            RawValue::Numbers { values, integers } => {
                self.0.update([6, u8::from(*integers)]);
                self.add_length(values.len());
                for number in values {
                    self.0.update(number.to_le_bytes());
                }
            }
            RawValue::Array(items) => {
                self.0.update([7_u8]);
                self.add_values(items);
            }
            RawValue::Object(entries) => {
                self.0.update([8_u8]);
                self.add_entries(entries);
            }
        }
    }

    fn add_number(&mut self, tag: u8, bytes: [u8; 8]) {
        self.0.update([tag]);
        self.0.update(bytes);
    }

    fn add_text(&mut self, text: &str) {
        self.add_length(text.len());
        self.0.update(text.as_bytes());
    }

    fn add_length(&mut self, length: usize) {
        self.0.update((length as u64).to_le_bytes());
    }
}
