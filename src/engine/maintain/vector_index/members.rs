//! The rows of a build, segment by segment: their numbers, and their vectors.

use std::ops::Range;
use std::sync::Arc;

use futures::stream::{BoxStream, TryStreamExt};
use roaring::RoaringBitmap;

use super::files::{NO_NUMBER, discarded_error};
use crate::error::Result;
use crate::filter::RowMask;
use crate::lsm::tree_build::BuildInput;
use crate::lsm::{IndexedRows, Segment};
use crate::namespace::{Namespace, with_segment_context};
use crate::segment::{Addresses, OpenVectorIndex, SegmentReader, VectorIndexReader, VectorPiece};
use crate::store::cache::{Purpose, ScanShare};

/// The numbers of a segment's rows in the new index.
#[derive(Debug, Clone)]
pub(super) enum Numbers {
    /// All rows are covered, and numbered consecutively from this number.
    From(u32),
    /// The number of each row; `NO_NUMBER` for one that another index covers.
    Listed(Arc<[u32]>),
}

impl Numbers {
    #[inline]
    pub(super) fn of(&self, row: u32) -> u32 {
        match self {
            Self::From(first_number) => first_number + row,
            Self::Listed(numbers) => numbers[row as usize],
        }
    }
}

/// A segment's share of the index.
#[derive(Clone)]
pub(super) struct Member {
    pub(super) reader: SegmentReader,
    pub(super) numbers: Numbers,
    /// The count of the numbered rows that are not deleted.
    pub(super) n_live: u64,
    /// The live ones that have a vector.
    pub(super) vector_rows: RowMask,
}

/// The numbers and the vectors of some rows.
pub(super) type Window = (Vec<u32>, Vec<f32>);

/// The indexes of a segment that stay beside the new one.
fn remaining_indexes<'a>(
    input: &'a BuildInput,
    segment: &'a Segment,
) -> impl Iterator<Item = &'a IndexedRows> {
    segment.vector_indexes.iter().filter(|indexed| {
        indexed.index.attribute == input.attribute
            && !input.replaced.iter().any(|key| key == indexed.index.key())
    })
}

/// The first number of each segment, followed by the count of all. Errors: `Unavailable` if they are too many.
pub(super) fn first_numbers(namespace: &Namespace, input: &BuildInput) -> Result<Vec<u32>> {
    let (mut numbers, mut end) = (vec![0], 0_u64);
    for segment in &input.segments {
        end += remaining_indexes(input, segment)
            .fold(segment.rows, |rest, other| rest.saturating_sub(other.rows));
        numbers
            .push(u32::try_from(end).map_err(|_| {
                discarded_error(namespace, "its segments have more than 2^32 rows")
            })?);
    }
    Ok(numbers)
}

/// Numbers the rows of a segment that no remaining index covers.
async fn number_rows(
    namespace: &Namespace,
    input: &BuildInput,
    segment: &Segment,
    first_number: u32,
) -> Result<Numbers> {
    let mut other_rows = Vec::new();
    for indexed in remaining_indexes(input, segment) {
        other_rows.push(
            namespace
                .shared
                .index_storage()
                .member_rows(indexed, segment.rows)
                .await?,
        );
    }
    if other_rows.is_empty() {
        return Ok(Numbers::From(first_number));
    }
    // A segment's row count fits in a u32.
    let n_rows = segment.rows as u32;
    let list = move || {
        let mut numbers = vec![0; n_rows as usize];
        for rows in other_rows {
            rows.for_each(n_rows, |entry| numbers[entry.row as usize] = NO_NUMBER);
        }
        let covered = numbers.iter_mut().filter(|number| **number != NO_NUMBER);
        covered
            .zip(first_number..)
            .for_each(|(number, next_number)| *number = next_number);
        Numbers::Listed(numbers.into())
    };
    namespace.shared.compute.run_background(list).await
}

impl Member {
    /// Opens the segments at some positions of the input.
    ///
    /// Committed deletions hold in every state that will have the index, so their rows need no entry. Deletions in the tail do not.
    pub(super) async fn open_all(
        namespace: &Namespace,
        input: &BuildInput,
        positions: Range<usize>,
    ) -> Result<Vec<Arc<Self>>> {
        let (shared, attribute, mut members) = (&namespace.shared, input.attribute, Vec::new());
        let segments = input.segments.iter().zip(first_numbers(namespace, input)?);
        for (segment, first_number) in segments.skip(positions.start).take(positions.len()) {
            let numbers = number_rows(namespace, input, segment, first_number).await?;
            let reader = shared.reader(segment).in_background();
            let in_segment = |error| with_segment_context(error, segment);
            let deleted_rows = namespace
                .read_deletions(segment)
                .await
                .map_err(in_segment)?;
            let footer = reader.footer_alone().await.map_err(in_segment)?;
            let find_rows = move || {
                let mut rows = RowMask::from_fn(footer.rows() as usize, |row| {
                    numbers.of(row as u32) != NO_NUMBER
                });
                deleted_rows
                    .iter()
                    .for_each(|row| rows.set(row as usize, false));
                let pages = footer.vector_pages(attribute);
                let has_vector =
                    |row| pages.is_some_and(|pages| pages.value_of(row as u32).is_some());
                Arc::new(Self {
                    reader,
                    numbers,
                    n_live: rows.count() as u64,
                    vector_rows: RowMask::from_fn(rows.len(), |row| {
                        rows.contains(row) && has_vector(row)
                    }),
                })
            };
            members.push(shared.compute.run_background(find_rows).await?);
        }
        Ok(members)
    }

    /// Returns the members without the vectors that the input's base has.
    pub(super) async fn beyond_base(
        namespace: &Namespace,
        input: &BuildInput,
        members: &[Arc<Self>],
    ) -> Result<Vec<Arc<Self>>> {
        let (shared, mut new_members) = (&namespace.shared, members.to_vec());
        for member in &mut new_members {
            let segment = member.reader.segment();
            let mut indexes = segment.vector_indexes.iter();
            let Some(indexed) = indexes.find(|indexed| {
                input
                    .base
                    .as_ref()
                    .is_some_and(|base| base.key() == indexed.index.key())
            }) else {
                continue;
            };
            let base_rows = shared
                .index_storage()
                .member_rows(indexed, segment.rows)
                .await?;
            let (mut new_member, n_rows) = (Self::clone(member), segment.rows as u32);
            let remove = move || {
                base_rows.for_each(n_rows, |entry| {
                    new_member.vector_rows.set(entry.row as usize, false)
                });
                Arc::new(new_member)
            };
            *member = shared.compute.run_background(remove).await?;
        }
        Ok(new_members)
    }

    /// Reads its vectors, a window at a time. Errors: from the reader.
    pub(super) async fn windows(
        self: &Arc<Self>,
        input: &BuildInput,
    ) -> Result<BoxStream<'static, Result<Window>>> {
        let (member, dims) = (Arc::clone(self), input.dims);
        let extract = move |pieces: &[VectorPiece]| Ok(member.extract(pieces, dims));
        let uncached_scan = Purpose::Scan(ScanShare::new(0));
        (self.reader)
            .vectors(
                input.attribute,
                dims,
                &self.vector_rows,
                &uncached_scan,
                extract,
            )
            .await
    }

    fn extract(&self, pieces: &[VectorPiece], dims: usize) -> Window {
        let (mut row_numbers, mut vectors) = (Vec::new(), Vec::new());
        for piece in pieces {
            let page_vectors = piece.vectors();
            vectors.reserve(page_vectors.len());
            for row in piece
                .rows()
                .filter(|row| self.vector_rows.contains(*row as usize))
            {
                let vector = piece
                    .at(row)
                    .and_then(|position| page_vectors.get(position * dims..(position + 1) * dims));
                if let Some(vector) = vector {
                    row_numbers.push(self.numbers.of(row));
                    vectors.extend_from_slice(vector);
                }
            }
        }
        (row_numbers, vectors)
    }
}

/// The live rows of all members that have a vector. They are no more than there are numbers.
pub(super) fn count_vectors(members: &[Arc<Member>]) -> u32 {
    members
        .iter()
        .map(|member| member.vector_rows.count() as u32)
        .sum()
}

/// Gives a receiver the numbers of some rows, and their vectors.
type Push<T> = fn(&mut T, &[u32], &[f32]);

/// Passes the vectors of members to `push`, in one short job for each window so that flushes get their turn. `after_window` runs
/// between them.
///
/// Errors: from the readers, naming the segment; `Unavailable` once the claim has ended.
pub(super) async fn push_vectors<T: Send + 'static, F: Future<Output = Result<T>> + Send>(
    namespace: &Namespace,
    input: &BuildInput,
    members: &[Arc<Member>],
    (mut receiver, push): (T, Push<T>),
    after_window: impl Fn(T) -> F + Send + Sync,
) -> Result<T> {
    for member in members
        .iter()
        .filter(|member| member.vector_rows.count() > 0)
    {
        let in_segment = |error| with_segment_context(error, member.reader.segment());
        let mut windows = member.windows(input).await.map_err(in_segment)?;
        while let Some((numbers, vectors)) = windows.try_next().await.map_err(in_segment)? {
            check_claim(namespace, input)?;
            let push_window = move || {
                push(&mut receiver, &numbers, &vectors);
                receiver
            };
            receiver =
                after_window(namespace.shared.compute.run_background(push_window).await?).await?;
        }
    }
    Ok(receiver)
}

/// Errors: `Unavailable` if this node knows that the claim has ended.
pub(super) fn check_claim(namespace: &Namespace, input: &BuildInput) -> Result<()> {
    match namespace.view().state.claims.contains_key(&input.claim) {
        true => Ok(()),
        false => Err(discarded_error(namespace, "its claim was revoked")),
    }
}

/// The new number of each row that the base of a build has.
pub(super) struct NewNumbers {
    addresses: Arc<Addresses>,
    /// For each member of the base, its new numbers and its deleted rows.
    members: Vec<(Numbers, RoaringBitmap)>,
}

impl NewNumbers {
    /// `base` must be open over the segments of the input.
    pub(super) async fn new(
        namespace: &Namespace,
        input: &BuildInput,
        base: &OpenVectorIndex,
    ) -> Result<Arc<Self>> {
        let (first_numbers, mut members) = (first_numbers(namespace, input)?, Vec::new());
        for member in base.reader.members() {
            let segment = &input.segments[member.position];
            let numbers =
                number_rows(namespace, input, segment, first_numbers[member.position]).await?;
            let deleted_rows = namespace.read_deletions(segment).await;
            members.push((
                numbers,
                deleted_rows.map_err(|error| with_segment_context(error, segment))?,
            ));
        }
        Ok(Arc::new(Self {
            addresses: Arc::clone(&base.addresses),
            members,
        }))
    }

    /// The new number; `None` if the row is deleted or gone.
    #[inline]
    pub(super) fn get(&self, number: u32) -> Option<u32> {
        let (member, row) = self.addresses.get(number)?;
        let (numbers, deleted_rows) = &self.members[member];
        Some(numbers.of(row)).filter(|number| *number != NO_NUMBER && !deleted_rows.contains(row))
    }
}

/// The reader of the input's base over its segments, if it has one.
pub(super) fn base_reader(namespace: &Namespace, input: &BuildInput) -> Option<VectorIndexReader> {
    let storage = namespace.shared.index_storage();
    Some(storage.reader(
        input.base.as_ref()?,
        &input.segments,
        (input.metric, input.dims),
    ))
}
