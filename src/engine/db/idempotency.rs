//! The digests by which the log recognises a repeated write. They are the same in every process, machine and release.

use serde_json::Value as Json;
use sha2::{Digest, Sha256};

use super::canonical::{self, Encode, Entries};
use super::validate::check_range;
use crate::engine::IdempotencyKey;
use crate::error::Result;
use crate::types::DistanceMetric;
use crate::types::condition::Condition;
use crate::types::digest::shorten;
use crate::types::document::WriteBatch;
use crate::types::limits::IDEMPOTENCY_KEY_BYTES;

/// Hashes a key, as the server does, and the write that it came with. `json_condition` is the source of the batch's conditions, if
/// they were parsed from JSON. Errors: `InvalidRequest` for the key's length.
pub(super) fn digests(
    key: &str,
    batch: &WriteBatch,
    json_condition: Option<&Json>,
) -> Result<IdempotencyKey> {
    check_range(
        "bytes of an idempotency key",
        IDEMPOTENCY_KEY_BYTES,
        key.len(),
    )?;
    Ok(IdempotencyKey {
        key: shorten(Sha256::digest(key.as_bytes()).into()),
        body: canonical::digest(&Content {
            batch,
            json_condition,
        }),
    })
}

/// The parts of a write that a retry must repeat.
struct Content<'a> {
    batch: &'a WriteBatch,
    json_condition: Option<&'a Json>,
}

impl Encode for Content<'_> {
    fn encode(&self, out: &mut Sha256) {
        let batch = self.batch;
        let delete = batch.delete_by_filter.as_ref();
        let patch = batch.patch_by_filter.as_ref();
        (&batch.upserts, &batch.patches, &batch.deletes).encode(out);
        Entries(patch.map_or(&[][..], |patch| &patch.attributes[..])).encode(out);
        options_text(batch).encode(out);
        // Only if there are any, so that the digests of other writes equal those that stores already hold.
        if batch.reads_documents() || batch.schema.is_some() {
            delete
                .map(|delete| (&delete.filter, delete.allow_partial))
                .encode(out);
            patch
                .map(|patch| (&patch.filter, patch.allow_partial))
                .encode(out);
            for condition in [
                &batch.upsert_condition,
                &batch.patch_condition,
                &batch.delete_condition,
            ] {
                match condition {
                    None => "none".encode(out),
                    Some(Condition::Fixed(filter)) => ("fixed", filter).encode(out),
                    Some(Condition::Referring(_)) => ("referring", self.json_condition).encode(out),
                }
            }
            batch.schema.encode(out);
        }
    }
}

/// Spells the scalar options. Stored digests depend on every character, including the constant ones.
fn options_text(batch: &WriteBatch) -> String {
    let metric = batch.distance_metric.map(|metric| match metric {
        DistanceMetric::Cosine => "Cosine",
        DistanceMetric::EuclideanSquared => "EuclideanSquared",
        DistanceMetric::DotProduct => "DotProduct",
    });
    format!(
        "(None, None, None, None, None)([{}, {}, {}], None, {}, {}, {}, {})",
        batch.has_upserts,
        batch.has_patches,
        batch.has_deletes,
        option_text(metric),
        option_text(batch.ttl_seconds),
        option_text(batch.create_namespace),
        batch.return_affected_ids,
    )
}

fn option_text(option: Option<impl std::fmt::Display>) -> String {
    option.map_or_else(|| "None".to_owned(), |value| format!("Some({value})"))
}
