//! A run: the buffered batches of a bulk load that become one segment.

use std::sync::Arc;

use arrow_array::RecordBatch;

use crate::error::Result;
use crate::lsm::entry::{Author, Id16, KeyedRequest, WriteEntry};
use crate::namespace::IdempotencyKey;
use crate::rows;
use crate::runtime::Permit;
use crate::types::document::{Document, RawValue};
use crate::types::write::{CreateMode, WriteBatch, WriteOrigin, WriteOutcome};
use crate::types::{DocId, NamespaceSchema, RowSet, Value, WalSeq};
use crate::write::bind::BoundWrite;

/// Validated upserts with distinct ids.
#[derive(Debug)]
pub(crate) struct Batch {
    rows: RecordBatch,
    pub(crate) ids: Vec<DocId>,
    pub(crate) key: Option<IdempotencyKey>,
    pub(crate) logical_bytes: u64,
    pub(crate) memory_bytes: u64,
}

impl Batch {
    pub(crate) fn new(bound_write: BoundWrite, key: Option<IdempotencyKey>) -> Self {
        Self {
            memory_bytes: (rows::memory_bytes(&bound_write.rows)
                + size_of_val(&bound_write.ids[..])) as u64,
            logical_bytes: bound_write.bytes,
            rows: bound_write.rows,
            ids: bound_write.ids,
            key,
        }
    }
}

/// Batches of one schema, in the order of the load.
#[derive(Debug)]
pub(crate) struct Run {
    pub(crate) schema: Arc<NamespaceSchema>,
    pub(crate) author: Option<Arc<str>>,
    pub(crate) batches: Vec<Batch>,
    /// Monotonic time of its first batch.
    pub(crate) began_ms: u64,
    /// The bytes of rows that its memory is reserved for.
    pub(crate) bytes_max: u64,
    _memory: Permit,
}

impl Run {
    pub(crate) fn new(
        schema: Arc<NamespaceSchema>,
        author: Option<Arc<str>>,
        began_ms: u64,
        bytes_max: u64,
        memory: Permit,
    ) -> Self {
        Self {
            schema,
            author,
            batches: Vec::new(),
            began_ms,
            bytes_max,
            _memory: memory,
        }
    }

    pub(crate) fn bytes(&self) -> u64 {
        self.batches.iter().map(|batch| batch.memory_bytes).sum()
    }

    pub(crate) fn n_rows(&self) -> u64 {
        self.batches
            .iter()
            .map(|batch| batch.ids.len() as u64)
            .sum()
    }

    /// The outcome of its commit at `seq`.
    pub(crate) fn outcome(&self, seq: WalSeq) -> WriteOutcome {
        WriteOutcome {
            seq,
            rows_upserted: Some(self.n_rows()),
            bytes_written: self.batches.iter().map(|batch| batch.logical_bytes).sum(),
            ..WriteOutcome::default()
        }
    }

    /// An entry without rows that records the run's idempotency keys and API key; `None` if it has neither.
    pub(crate) fn receipt(&self, id: Id16) -> Option<WriteEntry> {
        let keyed_requests = self.batches.iter().filter_map(|batch| {
            batch.key.map(|key| KeyedRequest {
                key: Id16(key.key),
                body: Id16(key.body),
                rows_upserted: Some(batch.ids.len() as u64),
                rows_patched: None,
                rows_deleted: None,
                rows_remaining: Default::default(),
                bytes_written: batch.logical_bytes,
            })
        });
        let author = self.author.clone().map(|key| Author {
            key,
            rows: 0,
            deletes: 0,
        });
        let entry = WriteEntry {
            batch: id,
            keyed: keyed_requests.collect(),
            schema: None,
            authors: author.into_iter().collect(),
            load: None,
            positions: Default::default(),
        };
        (!entry.keyed.is_empty() || !entry.authors.is_empty()).then_some(entry)
    }

    /// Turns a batch back into a write, which is checked against the newest schema like any other.
    pub(crate) fn upserts(&self, index: usize) -> WriteBatch {
        let batch = &self.batches[index];
        let attributes = self.schema.attributes.iter();
        let attributes: Vec<_> = attributes
            .map(|(name, attribute)| (Arc::<str>::from(name.as_str()), attribute.id))
            .collect();
        let document = |(row, id): (usize, &DocId)| {
            let values = attributes.iter().map(|(name, attr)| {
                (
                    Arc::clone(name),
                    to_raw_value(&rows::value_at(&batch.rows, *attr, row)),
                )
            });
            Document {
                id: rows::raw::of_id(id),
                attributes: values
                    .filter(|(_, value)| *value != RawValue::Null)
                    .collect(),
            }
        };
        WriteBatch {
            origin: WriteOrigin::Rewrite,
            // A namespace that was deleted meanwhile would come back without its schema.
            create_mode: CreateMode::Never,
            bytes: batch.memory_bytes as usize,
            author: self.author.clone(),
            ..WriteBatch::upsert(batch.ids.iter().enumerate().map(document).collect())
        }
    }
}

/// The last row of each id in some batches.
pub(crate) fn last_rows(all_batches: &[Batch]) -> Result<Vec<RecordBatch>> {
    let are_unique = all_batches
        .iter()
        .flat_map(|batch| &batch.ids)
        .is_sorted_by(|a, b| a < b);
    let (mut later_ids, mut batches) = (RowSet::default(), Vec::with_capacity(all_batches.len()));
    for batch in all_batches.iter().rev() {
        let last_rows = batch
            .ids
            .iter()
            .zip(0..)
            .filter(|(id, _)| are_unique || later_ids.insert(*id));
        let last_rows: Vec<u32> = last_rows.map(|(_, row)| row).collect();
        let rows = match last_rows.len() {
            0 => continue,
            n if n == batch.ids.len() => batch.rows.clone(),
            _ => rows::take_rows(&batch.rows, &last_rows)?,
        };
        batches.push(rows);
    }
    batches.reverse();
    Ok(batches)
}

/// Converts a value back to its request representation.
fn to_raw_value(value: &Value) -> RawValue {
    match value {
        Value::Null => RawValue::Null,
        Value::Bool(value) => RawValue::Bool(*value),
        Value::Int(value) => RawValue::Int(*value),
        Value::Uint(value) => i64::try_from(*value).map_or(RawValue::Uint(*value), RawValue::Int),
        Value::Float(value) => RawValue::Float(*value),
        Value::Datetime(time) => RawValue::String(time.to_rfc3339().into()),
        Value::Uuid(uuid) => RawValue::String(uuid.to_string().into()),
        Value::String(text) => RawValue::String(Arc::clone(text)),
        Value::Bytes(bytes) => {
            RawValue::String(base64_simd::STANDARD.encode_to_string(bytes).into())
        }
        Value::Sparse(weights) => {
            let entries = weights
                .iter()
                .map(|(name, weight)| (Arc::clone(name), RawValue::Float(f64::from(*weight))));
            RawValue::Object(entries.collect())
        }
        Value::Array(values) => RawValue::Array(values.iter().map(to_raw_value).collect()),
        Value::Vector(values) => RawValue::Numbers {
            values: values.iter().copied().map(f64::from).collect(),
            integers: false,
        },
    }
}
