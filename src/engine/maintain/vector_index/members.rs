//! The rows of a build, segment by segment: their numbers, and those whose vectors it must read.

use std::sync::Arc;

use super::files::{NO_NUMBER, discarded_error};
use crate::error::Result;
use crate::filter::RowMask;
use crate::format::segment::Footer;
use crate::lsm::vector_policy::IndexJob;
use crate::lsm::{Segment, VectorIndex};
use crate::namespace::{Namespace, with_segment_context};
use crate::segment::{SegmentReader, VectorPiece};
use crate::types::AttrId;

/// A segment's share of the index.
pub(super) struct Member {
    pub(super) reader: SegmentReader,
    footer: Arc<Footer>,
    /// The number of each row; `NO_NUMBER` for one that another index covers.
    pub(super) row_numbers: Arc<[u32]>,
    /// The numbered rows that are not deleted.
    pub(super) live_rows: RowMask,
    /// The number of those that have a vector.
    pub(super) n_vectors: usize,
}

impl Member {
    /// Numbers the rows of a segment that no remaining index covers, from `next_number` on.
    ///
    /// Committed deletions hold in every state that will have the index, so their rows need no entry. Deletions in the tail do not.
    pub(super) async fn open(
        namespace: &Namespace,
        segment: &Arc<Segment>,
        job: &IndexJob,
        next_number: &mut u32,
    ) -> Result<Arc<Self>> {
        let (shared, attribute) = (&namespace.shared, job.attribute);
        // A segment's row count fits in a u32.
        let n_rows = segment.rows as u32;
        let mut covered_rows = RowMask::all(n_rows as usize);
        for indexed in &segment.vector_indexes {
            let is_replaced = job.replaced.iter().any(|key| key == indexed.index.key());
            if indexed.index.attribute == attribute && !is_replaced {
                let other_rows = shared
                    .index_storage()
                    .member_rows(indexed, segment.rows)
                    .await?;
                other_rows.for_each(n_rows, |entry| covered_rows.set(entry.row as usize, false));
            }
        }
        let first_number = *next_number;
        *next_number = first_number
            .checked_add(covered_rows.count() as u32)
            .ok_or_else(|| discarded_error(namespace, "its segments have more than 2^32 rows"))?;
        let reader = shared.reader(segment).in_background();
        let in_segment = |error| with_segment_context(error, segment);
        let deleted_rows = namespace
            .read_deletions(segment)
            .await
            .map_err(in_segment)?;
        let footer = reader.footer().await.map_err(in_segment)?;
        let number_rows = move || {
            let mut row_numbers = vec![NO_NUMBER; n_rows as usize];
            for (row, row_number) in covered_rows.iter().zip(first_number..) {
                row_numbers[row] = row_number;
            }
            let mut live_rows = covered_rows;
            deleted_rows
                .iter()
                .for_each(|row| live_rows.set(row as usize, false));
            Arc::new(Self {
                reader,
                n_vectors: vectors_among(&footer, attribute, &live_rows),
                footer,
                row_numbers: row_numbers.into(),
                live_rows,
            })
        };
        shared.compute.run_background(number_rows).await
    }

    /// The numbers and the vectors of the live rows on some pages.
    pub(super) fn extract(&self, pieces: &[VectorPiece], dims: usize) -> (Vec<u32>, Vec<f32>) {
        let (mut row_numbers, mut vectors) = (Vec::new(), Vec::new());
        for piece in pieces {
            let page_vectors = piece.vectors();
            vectors.reserve(page_vectors.len());
            for row in piece
                .rows()
                .filter(|row| self.live_rows.contains(*row as usize))
            {
                let vector = piece
                    .at(row)
                    .and_then(|position| page_vectors.get(position * dims..(position + 1) * dims));
                if let Some(vector) = vector {
                    row_numbers.push(self.row_numbers[row as usize]);
                    vectors.extend_from_slice(vector);
                }
            }
        }
        (row_numbers, vectors)
    }
}

fn vectors_among(footer: &Footer, attribute: AttrId, rows: &RowMask) -> usize {
    let pages = footer.vector_pages(attribute);
    let has_vector = |row: &usize| pages.is_some_and(|pages| pages.value_of(*row as u32).is_some());
    rows.iter().filter(has_vector).count()
}

/// The live rows of all members that have a vector. They are no more than there are numbers.
pub(super) fn count_vectors(members: &[Arc<Member>]) -> u32 {
    members.iter().map(|member| member.n_vectors as u32).sum()
}

/// Returns the members without the rows that `base` covers, and for each number of `base` the row's new one: `NO_NUMBER` if it is
/// deleted or gone.
pub(super) async fn split_off_indexed(
    namespace: &Namespace,
    members: &[Arc<Member>],
    base: &VectorIndex,
) -> Result<(Vec<Arc<Member>>, Vec<u32>)> {
    let (shared, attribute) = (&namespace.shared, base.attribute);
    let (mut new_members, mut new_numbers) = (Vec::new(), Vec::new());
    for member in members.iter().cloned() {
        let segment = member.reader.segment();
        let mut indexes = segment.vector_indexes.iter();
        let Some(indexed) = indexes.find(|indexed| indexed.index.key() == base.key()) else {
            new_members.push(member);
            continue;
        };
        let base_rows = shared
            .index_storage()
            .member_rows(indexed, segment.rows)
            .await?;
        let split = move || {
            let (mut live_rows, n_rows) =
                (member.live_rows.clone(), member.row_numbers.len() as u32);
            new_numbers.resize(
                new_numbers.len().max(base_rows.end(n_rows) as usize),
                NO_NUMBER,
            );
            base_rows.for_each(n_rows, |entry| {
                let row = entry.row as usize;
                if live_rows.contains(row) {
                    new_numbers[entry.number as usize] = member.row_numbers[row];
                    live_rows.set(row, false);
                }
            });
            let new_member = Member {
                reader: member.reader.clone(),
                footer: Arc::clone(&member.footer),
                row_numbers: Arc::clone(&member.row_numbers),
                n_vectors: vectors_among(&member.footer, attribute, &live_rows),
                live_rows,
            };
            (new_member, new_numbers)
        };
        let new_member;
        (new_member, new_numbers) = shared.compute.run_background(split).await?;
        new_members.push(Arc::new(new_member));
    }
    Ok((new_members, new_numbers))
}
