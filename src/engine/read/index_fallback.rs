//! Fallback for unreadable index files: the documents are scanned instead.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::error::{Error, ErrorKind, Result};
use crate::lsm::{Segment, SegmentId};
use crate::namespace::{DueOnRead, Namespace, ReportDue, is_missing};
use crate::types::limits;
use crate::types::lock::Mutex;

/// The segments whose index a read found at least partly unreadable.
#[derive(Debug, Default)]
pub(crate) struct UnreadableIndexes(Mutex<IndexFailures>);

#[derive(Debug, Default)]
struct IndexFailures {
    /// The first error per segment.
    errors: BTreeMap<SegmentId, Error>,
    /// Total live rows of these segments.
    rows: u64,
    /// The errors of vector indexes, whose segments are searched by their own clusters instead.
    vector_index_errors: Vec<Error>,
}

impl UnreadableIndexes {
    /// Unwraps a read of a segment's index file; `None` if the file is corrupt or missing and the documents may be scanned
    /// instead. The row limit is the same as for segments that have no index yet.
    ///
    /// Errors: the read's, if it concerns another object or there are too many rows.
    pub(super) fn or_fall_back<T>(
        &self,
        segment: &Segment,
        outcome: Result<T>,
    ) -> Result<Option<T>> {
        let error = match outcome {
            Ok(value) => return Ok(Some(value)),
            Err(error) => error,
        };
        let is_lost = error.kind() == ErrorKind::Corrupted || is_missing(&error);
        if !is_lost || error.object() != Some(segment.index.path.as_str()) {
            return Err(error);
        }
        let mut failures = self.0.lock();
        if failures.errors.contains_key(&segment.id) {
            return Ok(None);
        }
        let rows = failures.rows.saturating_add(segment.live_rows());
        if rows > limits::UNINDEXED_ROWS_MAX {
            return Err(error);
        }
        failures.rows = rows;
        failures.errors.insert(segment.id, error);
        Ok(None)
    }

    /// Records that a file of a vector index is corrupt or missing.
    pub(super) fn record_vector_index(&self, error: Error) {
        self.0.lock().vector_index_errors.push(error);
    }

    /// Takes the recorded errors.
    fn take_errors(&self) -> Vec<Error> {
        let failures = std::mem::take(&mut *self.0.lock());
        let segment_errors = failures.errors.into_values();
        segment_errors.chain(failures.vector_index_errors).collect()
    }

    /// Reports the recorded indexes as due for repair. Returns whether there were any.
    pub(super) fn report_for_repair(&self, namespace: &Arc<Namespace>, report: ReportDue) -> bool {
        let errors = self.take_errors();
        for error in &errors {
            namespace.shared.report_damage(error);
            report(namespace, DueOnRead::Repair(error));
        }
        !errors.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::error::Fact;
    use crate::types::{Bound, FooterRef, ObjectRef, Stats, WalSeq};

    fn corrupt_read(object: &str) -> Result<u8> {
        Err(Error::corrupted("damaged").with_fact(Fact::Object(object.into())))
    }

    fn test_segment(claim: u64, rows: u64) -> Segment {
        let object = |path| ObjectRef {
            path,
            bytes: 1,
            hash: 1,
        };
        Segment {
            id: SegmentId {
                claim: WalSeq(claim),
                n: 0,
            },
            parquet: object("p".to_owned()),
            index: object(claim.to_string()),
            footer: FooterRef {
                offset: 0,
                bytes: 1,
                hash: 1,
                lead: 0,
            },
            rows,
            logical_bytes: 80,
            stats: Stats {
                id_min: Bound::Uint(1),
                id_max: Bound::Uint(10),
                attributes: Vec::new(),
            },
            unindexed: Vec::new(),
            texts: None,
            tenant: None,
            vector_indexes: Vec::new(),
            deletions: Default::default(),
        }
    }

    #[test]
    fn corrupt_index_falls_back_to_scan_up_to_row_limit() {
        let unreadable = UnreadableIndexes::default();
        let (large_segment, small_segment) = (
            test_segment(1, limits::UNINDEXED_ROWS_MAX),
            test_segment(2, 1),
        );
        assert_eq!(
            unreadable
                .or_fall_back(&large_segment, Ok(7))
                .expect("read"),
            Some(7)
        );
        for _ in 0..2 {
            let outcome =
                unreadable.or_fall_back(&large_segment, corrupt_read(&large_segment.index.path));
            assert_eq!(outcome.expect("as many as may be"), None);
        }
        let error =
            unreadable.or_fall_back(&small_segment, corrupt_read(&small_segment.index.path));
        assert_eq!(error.expect_err("one too many").message(), "damaged");
        assert_eq!(unreadable.take_errors().len(), 1);
        assert_eq!(unreadable.take_errors().len(), 0);
        let missing_error = crate::segment::missing(&small_segment.index.path);
        let outcome = unreadable.or_fall_back::<u8>(&small_segment, Err(missing_error));
        assert_eq!(outcome.expect("another read"), None);
    }

    #[test]
    fn errors_other_than_index_corruption_do_not_fall_back_to_scan() {
        let unreadable = UnreadableIndexes::default();
        let segment = test_segment(1, 1);
        let other_errors = [
            corrupt_read("p"),
            corrupt_read("other"),
            Err(Error::unavailable("busy").with_fact(Fact::Object(segment.index.path.clone()))),
            Err(Error::corrupted("unnamed")),
        ];
        for other_error in other_errors {
            unreadable
                .or_fall_back(&segment, other_error)
                .expect_err("an error");
        }
        assert_eq!(unreadable.take_errors().len(), 0);
    }
}
