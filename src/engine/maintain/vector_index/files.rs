//! Uploads of the files of vector indexes, numbered under one claim.

use bytes::Bytes;

use crate::error::{Error, Result};
use crate::format::path::{self, SegmentFile};
use crate::format::segment::object_ref;
use crate::format::vector_index::{NumberedRow, encode_row_map};
use crate::lsm::{RowNumbers, TreeFiles};
use crate::maintain::upload::put_new;
use crate::namespace::Namespace;
use crate::runtime::{FailPoint, failpoint};
use crate::types::{ObjectRef, WalSeq};

/// The entry of a table by row for a row that has no number in the index.
pub(super) const NO_NUMBER: u32 = u32::MAX;

/// The uploaded files of an index.
pub(super) struct WrittenIndex {
    pub(super) directory: ObjectRef,
    pub(super) leaves: Vec<ObjectRef>,
    /// `None` if no row has a vector.
    pub(super) tree: Option<TreeFiles>,
    /// The vectors that were appended to its base; `None` if it was trained on all.
    pub(super) n_appended: Option<u64>,
}

/// The files that one claim uploads.
pub(super) struct IndexFiles<'a> {
    namespace: &'a Namespace,
    claim: WalSeq,
    n_files: u32,
}

impl<'a> IndexFiles<'a> {
    pub(super) fn new(namespace: &'a Namespace, claim: WalSeq) -> Self {
        Self {
            namespace,
            claim,
            n_files: 0,
        }
    }

    /// Numbers the files from a random start, since other tasks, and earlier attempts of this one, upload under the same claim.
    pub(super) fn beside_others(namespace: &'a Namespace, claim: WalSeq) -> Self {
        const FIRST_SHARED_NUMBER: u32 = 1 << 24;
        Self {
            n_files: FIRST_SHARED_NUMBER + namespace.shared.entropy.next_u128() as u32 / 2,
            ..Self::new(namespace, claim)
        }
    }

    /// Gives bytes the next key, without uploading them.
    pub(super) async fn name(&mut self, bytes: Vec<u8>) -> Result<(ObjectRef, Bytes)> {
        let (namespace, bytes) = (self.namespace, Bytes::from(bytes));
        let key = path::segment_file(
            namespace.id(),
            self.claim,
            self.n_files,
            SegmentFile::VectorIndex,
        );
        self.n_files += 1;
        let describe = move || (object_ref(key, &bytes), bytes);
        namespace.shared.compute.run_background(describe).await
    }

    pub(super) async fn upload(&mut self, bytes: Vec<u8>) -> Result<ObjectRef> {
        let (file, bytes) = self.name(bytes).await?;
        let upload_failpoint = failpoint::reach(FailPoint::UploadMerge);
        if upload_failpoint.before().await.is_some() {
            return Err(Error::unavailable("failpoint of an upload"));
        }
        put_new(self.namespace, &file.path, bytes).await?;
        match upload_failpoint.after().await {
            Some(_) => Err(Error::outcome_unknown("failpoint of an upload")),
            None => Ok(file),
        }
    }

    /// Stores the numbers of a segment's rows, given by row. Returns how many rows have one, and their numbering; `None` if no row
    /// has one. Only rows that are not numbered consecutively need a file.
    pub(super) async fn store_numbers(
        &mut self,
        row_numbers: Vec<u32>,
    ) -> Result<Option<(u64, RowNumbers)>> {
        let is_consecutive = row_numbers
            .windows(2)
            .all(|pair| pair[0].checked_add(1) == Some(pair[1]));
        let n_numbered = row_numbers
            .iter()
            .filter(|row_number| **row_number != NO_NUMBER)
            .count();
        if n_numbered == 0 {
            return Ok(None);
        }
        let numbering = if is_consecutive && n_numbered == row_numbers.len() {
            RowNumbers::From(row_numbers[0])
        } else {
            let encode = move || {
                let rows = row_numbers.into_iter().zip(0..);
                let rows = rows.filter(|(row_number, _)| *row_number != NO_NUMBER);
                encode_row_map(
                    rows.map(|(row_number, row)| NumberedRow {
                        number: row_number,
                        row,
                    })
                    .collect(),
                )
            };
            let bytes = self.namespace.shared.compute.run_background(encode).await?;
            RowNumbers::Mapped(self.upload(bytes).await?)
        };
        Ok(Some((n_numbered as u64, numbering)))
    }
}

/// The error of a build that cannot be committed.
pub(super) fn discarded_error(namespace: &Namespace, reason: &str) -> Error {
    Error::unavailable(format!(
        "vector index build of namespace `{}` was discarded: {reason}",
        namespace.name
    ))
}
