//! Schedules (TTL indexes): the rows of a segment in the order of a system attribute.
//!
//! The index file stores the earliest rows with their ids, and the log references them directly. A few hidden rows thus cost one
//! small read and no footer. Format: `docs/format/schedule.md`.

use arrow_array::RecordBatch;
use xxhash_rust::xxh3::xxh3_128;

use super::footer_draft::FooterDraft;
use crate::error::{Error, Result};
use crate::format::frame::corrupt;
use crate::format::json;
use crate::rows;
use crate::types::{AttrId, Bound, DocId, FooterRef, Timestamp};

/// Rows of a stored schedule. A full segment has about as many Parquet pages, so beyond it the column is worth reading.
const STORED_ROWS_MAX: usize = 1_024;
/// Upper bound on the JSON of a stored schedule, even if every byte of every id is escaped.
const JSON_BYTES_MAX: usize = 512 * STORED_ROWS_MAX;

/// A stored row: time, row number and id.
type StoredRow = (Timestamp, u32, Bound);

/// Rows in ascending order of time: all that have a value, or the earliest.
#[derive(Debug)]
pub struct Schedule {
    rows: Vec<(Timestamp, u32)>,
    /// The id of each row, if the schedule is the stored one.
    ids: Option<Vec<DocId>>,
}

impl Schedule {
    /// Builds the complete schedule from the values of a column.
    pub fn of_column(mut rows: Vec<(Timestamp, u32)>) -> Self {
        rows.sort_unstable();
        rows.shrink_to_fit();
        Self { rows, ids: None }
    }

    /// Verifies and decodes a stored schedule. Errors: `Corrupted` naming the index file `key`.
    pub fn decode(key: &str, schedule_ref: &FooterRef, bytes: &[u8]) -> Result<Self> {
        let hash = xxh3_128(bytes);
        if hash != schedule_ref.hash {
            return Err(corrupt(key, "hash of a schedule", schedule_ref.hash, hash));
        }
        let text = zstd::bulk::decompress(bytes, JSON_BYTES_MAX)
            .map_err(|error| corrupt(key, "schedule", "zstd", error))?;
        let stored_rows: Vec<StoredRow> = json::decode(key, "schedule", &text)?;
        let ids: Option<Vec<DocId>> = stored_rows.iter().map(|(.., id)| id.to_id()).collect();
        Ok(Self {
            rows: stored_rows
                .iter()
                .map(|(time, row, _)| (*time, *row))
                .collect(),
            ids: Some(ids.ok_or_else(|| corrupt(key, "schedule", "ids", "another type"))?),
        })
    }

    /// Whether the schedule lists every row up to `until`, and the next one if there is any.
    pub fn covers(&self, until: Timestamp) -> bool {
        self.ids.is_none() || self.rows.len() < STORED_ROWS_MAX || self.next_after(until).is_some()
    }

    /// The rows whose time is at most `until`.
    pub fn due(&self, until: Timestamp) -> impl ExactSizeIterator<Item = u32> {
        let n_due = self.rows.partition_point(|(time, _)| *time <= until);
        self.rows.iter().take(n_due).map(|(_, row)| *row)
    }

    /// The first time after `until`.
    pub fn next_after(&self, until: Timestamp) -> Option<Timestamp> {
        self.rows.get(self.due(until).len()).map(|(time, _)| *time)
    }

    /// The ids, in the order of [`Self::due`]; `None` for the schedule of a column.
    pub fn ids(&self) -> Option<&[DocId]> {
        self.ids.as_deref()
    }

    /// Approximate memory usage in bytes.
    pub fn memory_bytes(&self) -> u64 {
        let ids = self.ids().map_or(0, |ids| 4 * size_of_val(ids));
        (size_of_val(&self.rows[..]) + ids) as u64
    }
}

/// Appends the schedule of a system attribute that has values, and references it in the statistics.
pub(super) fn append(
    draft: &mut FooterDraft,
    index: &mut Vec<u8>,
    chunks: &[RecordBatch],
    attr: AttrId,
) -> Result<()> {
    let (mut entries, mut first_row) = (Vec::new(), 0);
    for chunk in chunks {
        entries.extend(
            rows::times(chunk, attr).map(|(at, time)| (time, (first_row + at) as u32, chunk, at)),
        );
        first_row += chunk.num_rows();
    }
    if entries.is_empty() {
        return Ok(());
    }
    entries.sort_unstable_by_key(|(time, row, ..)| (*time, *row));
    let earliest_rows = entries.into_iter().take(STORED_ROWS_MAX);
    let stored_rows: Vec<StoredRow> = earliest_rows
        .map(|(time, row, chunk, at)| {
            (
                time,
                row,
                Bound::of_id(&rows::id_at(rows::id_column(chunk), at)),
            )
        })
        .collect();
    let bytes = zstd::bulk::compress(
        &json::encode(&stored_rows)?,
        zstd::DEFAULT_COMPRESSION_LEVEL,
    )
    .map_err(|error| Error::internal("cannot compress a schedule").with_source(error))?;
    let stats = draft
        .head
        .stats
        .attributes
        .iter_mut()
        .find(|stats| stats.attr == attr);
    let stats = stats.ok_or_else(|| Error::internal("a system attribute has no statistics"))?;
    stats.schedule = Some(FooterRef {
        offset: index.len() as u64,
        bytes: bytes.len() as u64,
        hash: xxh3_128(&bytes),
        lead: 0,
    });
    draft.section(format!("schedule.{}", attr.0), index, &bytes);
    Ok(())
}
