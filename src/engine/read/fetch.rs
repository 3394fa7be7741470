//! Fetches the attributes of result rows.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

use arrow_array::RecordBatch;
use futures::stream::{self, StreamExt, TryStreamExt};

use super::source::{RowAddress, Source};
use crate::error::cancellation::checkpoint;
use crate::error::{Code, Error, ErrorKind, Fact, Result};
use crate::filter::Columns;
use crate::namespace::{SEGMENT_CONCURRENCY, with_segment_context};
use crate::query::bind::BoundQuery;
use crate::query::compute::BoundCompute;
use crate::query::order::SortKey;
use crate::query::reply::{ComputedValue, Dist, Explanation, Row};
use crate::rows::{self, ComputedColumn};
use crate::runtime::Permit;
use crate::segment::{SegmentBatch, SegmentReader};
use crate::store::cache::Purpose;
use crate::text::Fragment;
use crate::types::limits::HIGHLIGHT_BYTES_MAX;
use crate::types::{AttrId, DocId, Value};

/// Maximum result rows that are sized individually.
const SIZED_ROWS_MAX: usize = 64;

/// Smaller fetches reserve no memory: query permits already bound them.
const RESERVED_BYTES_MIN: u64 = 1 << 20;

/// The list elements that a result may have: so many, and one more for each so many stored bytes, which lists of numbers keep to.
/// A stored bit or a few bytes become a whole value.
const FREE_LIST_ELEMENTS: u64 = 4 << 20;
const STORED_BYTES_PER_ELEMENT: u64 = 8;

/// A result row: its address, id and distance.
#[derive(Debug, Clone)]
pub(super) struct Winner {
    pub(super) address: RowAddress,
    pub(super) id: DocId,
    pub(super) dist: Option<Dist>,
    /// The sort key, unless it ranks by a distance.
    pub(super) key: Option<SortKey>,
}

/// The winners in order, the first `offset` included.
#[derive(Debug)]
pub(super) enum Winners {
    /// Attributes are yet to be fetched.
    Ranked(Vec<Winner>),
    /// Attributes were fetched with the ids.
    Fetched(Vec<Winner>, FetchedRows),
}

impl Winners {
    /// The numbers of their segments, ascending.
    pub(super) fn segments(&self) -> Vec<usize> {
        let (Self::Ranked(winners) | Self::Fetched(winners, _)) = self;
        let numbers = winners.iter().filter_map(|winner| match winner.address {
            RowAddress::Segment { segment, .. } => Some(segment),
            RowAddress::Tail { .. } => None,
        });
        Vec::from_iter(BTreeSet::from_iter(numbers))
    }
}

/// Rows fetched from segments.
#[derive(Debug, Default)]
pub(super) struct FetchedRows {
    batches: Vec<RecordBatch>,
    /// Maps (segment, row) to (batch, offset).
    rows: HashMap<(usize, u32), (usize, usize)>,
    /// Ids of rows for which no attribute was requested.
    ids: HashMap<(usize, u32), DocId>,
}

impl FetchedRows {
    /// The batch number and offset of a row.
    fn batch_position(&self, segment: usize, row: u32) -> Result<(usize, usize)> {
        self.rows.get(&(segment, row)).copied().ok_or_else(|| {
            Error::internal(format!("row {row} of segment {segment} was not fetched"))
        })
    }

    /// The value of a fetched attribute.
    pub(super) fn value(&self, segment: usize, row: u32, attr: AttrId) -> Result<Value> {
        let (batch, batch_row) = self.batch_position(segment, row)?;
        Ok(rows::value_at(&self.batches[batch], attr, batch_row))
    }

    /// The id of a row. Ids must have been fetched.
    pub(super) fn id(&self, segment: usize, row: u32) -> Result<DocId> {
        if let Some(id) = self.ids.get(&(segment, row)) {
            return Ok(id.clone());
        }
        let (batch, batch_row) = self.batch_position(segment, row)?;
        Ok(rows::id_at(
            rows::id_column(&self.batches[batch]),
            batch_row,
        ))
    }
}

/// Reads the ids and `attrs` of segment rows. If `attrs` is empty, the ids come from the index files.
pub(super) async fn with_ids(
    source: &Source,
    mut rows_by_segment: BTreeMap<usize, Vec<u32>>,
    attrs: &[AttrId],
) -> Result<FetchedRows> {
    let mut ids = HashMap::new();
    if attrs.is_empty() {
        let mut lookups = Vec::new();
        for (segment_number, rows) in &mut rows_by_segment {
            lookups.push(take_indexed_ids(source, *segment_number, rows));
        }
        let mut lookups = stream::iter(lookups).buffered(SEGMENT_CONCURRENCY);
        while let Some(indexed_ids) = lookups.try_next().await? {
            ids.extend(indexed_ids);
        }
        drop(lookups);
        rows_by_segment.retain(|_, rows| !rows.is_empty());
    }
    let fetched_rows = from_segments(source, rows_by_segment, attrs, true).await?;
    Ok(FetchedRows {
        ids,
        ..fetched_rows
    })
}

/// Empties `rows` and returns their ids, if the segment's index file has them.
async fn take_indexed_ids(
    source: &Source,
    segment_number: usize,
    rows: &mut Vec<u32>,
) -> Result<Vec<((usize, u32), DocId)>> {
    rows.sort_unstable();
    rows.dedup();
    let Some(reader) = source.segments.get(segment_number) else {
        return Ok(Vec::new());
    };
    let ids = (source.context.unreadable)
        .or_fall_back(reader.segment(), reader.ids_of(rows).await)
        .map_err(|error| with_segment_context(error, reader.segment()))?;
    let Some(ids) = ids.flatten() else {
        return Ok(Vec::new());
    };
    let addresses = rows.drain(..).map(|row| (segment_number, row));
    Ok(addresses.zip(ids).collect())
}

/// Reads rows, keyed by segment number, with one column read per segment.
pub(super) async fn from_segments(
    source: &Source,
    rows_by_segment: BTreeMap<usize, Vec<u32>>,
    attrs: &[AttrId],
    with_id: bool,
) -> Result<FetchedRows> {
    let reads = rows_by_segment
        .into_iter()
        .map(|(segment_number, mut rows)| {
            rows.sort_unstable();
            rows.dedup();
            let reader = source.segments.get(segment_number).cloned();
            async move {
                let reader = reader.ok_or_else(|| {
                    Error::internal(format!("segment {segment_number} is not there"))
                })?;
                let bytes = reader.in_flight_bytes(rows.len(), attrs.len() + usize::from(with_id));
                let _in_flight = source.context.in_flight.take(bytes).await;
                let batches = read_rows(&reader, rows, attrs, with_id).await?;
                Ok::<_, Error>((segment_number, batches))
            }
        });
    let segment_batches: Vec<(usize, Vec<SegmentBatch>)> = stream::iter(reads)
        .buffered(SEGMENT_CONCURRENCY)
        .try_collect()
        .await?;
    let mut fetched_rows = FetchedRows::default();
    for (segment_number, batches) in segment_batches {
        for SegmentBatch { rows, batch } in batches {
            for batch_row in 0..rows.len() {
                if let Some(row) = rows.number(batch_row) {
                    let position = (fetched_rows.batches.len(), batch_row);
                    fetched_rows.rows.insert((segment_number, row), position);
                }
            }
            fetched_rows.batches.push(batch);
        }
    }
    Ok(fetched_rows)
}

pub(super) async fn read_rows(
    reader: &SegmentReader,
    rows: Vec<u32>,
    attrs: &[AttrId],
    with_id: bool,
) -> Result<Vec<SegmentBatch>> {
    let read_result = async {
        let batches = reader
            .columns(attrs, with_id, Some(rows.into()), &Purpose::Rows, Ok)
            .await?;
        batches.try_collect().await
    };
    let read_result: Result<_> = read_result.await;
    read_result.map_err(|error| with_segment_context(error, reader.segment()))
}

/// Builds the result rows.
pub(super) async fn rows(
    source: &Source,
    query: &Arc<BoundQuery>,
    winners: Winners,
) -> Result<Vec<Row>> {
    let mut memory = None;
    let (winners, fetched_rows) = match winners {
        Winners::Fetched(winners, fetched_rows) => (page(query, winners), fetched_rows),
        Winners::Ranked(winners) => {
            let winners = page(query, winners);
            let columns = result_columns(query);
            let attrs = columns.attrs();
            // A computed value may read no column but still needs its rows.
            let with_id = columns.id || (attrs.is_empty() && !query.compute.is_empty());
            let mut rows: BTreeMap<usize, Vec<u32>> = BTreeMap::new();
            for winner in &winners {
                if let RowAddress::Segment { segment, row } = winner.address {
                    rows.entry(segment).or_default().push(row);
                }
            }
            let fetched_rows = if attrs.is_empty() && !with_id {
                FetchedRows::default()
            } else {
                memory = Box::pin(reserve_memory(source, &rows)).await?;
                from_segments(source, rows, &attrs, with_id).await?
            };
            (winners, fetched_rows)
        }
    };
    let (source, query) = (source.clone(), Arc::clone(query));
    let compute = Arc::clone(&source.context.compute);
    let bytes = input_bytes(&source, &query, &winners, &fetched_rows)?;
    let work = move || {
        let _memory = memory;
        build_rows(&source, &query, &winners, &fetched_rows)
    };
    compute.run_sized(bytes, work).await?
}

/// Estimates the bytes of rows, given by the numbers of their segments, from each segment's average.
fn average_bytes(source: &Source, segment_numbers: impl Iterator<Item = usize>) -> u64 {
    let segments = segment_numbers.filter_map(|number| source.segments.get(number));
    let bytes = segments
        .map(SegmentReader::segment)
        .map(|segment| segment.logical_bytes / segment.rows.max(1));
    bytes.fold(0, u64::saturating_add)
}

/// Whether rows, given by the numbers of their segments, may be fetched without reserving memory.
pub(super) fn is_small(source: &Source, segment_numbers: impl Iterator<Item = usize>) -> bool {
    average_bytes(source, segment_numbers) < RESERVED_BYTES_MIN
}

/// Reserves memory for the result documents, which exist twice while columns become rows.
async fn reserve_memory(
    source: &Source,
    rows: &BTreeMap<usize, Vec<u32>>,
) -> Result<Option<Permit>> {
    let numbers = rows
        .iter()
        .flat_map(|(number, rows)| std::iter::repeat_n(*number, rows.len()));
    let bytes = average_bytes(source, numbers);
    if bytes < RESERVED_BYTES_MIN {
        Ok(None)
    } else {
        Ok(Some(
            source
                .context
                .cache
                .reserve_result(bytes.saturating_mul(2))
                .await?,
        ))
    }
}

/// Estimates the input bytes of the result rows; `u64::MAX` if there are too many to size individually.
fn input_bytes(
    source: &Source,
    query: &BoundQuery,
    winners: &[Winner],
    fetched_rows: &FetchedRows,
) -> Result<u64> {
    if query.is_bare() && source.context.work.is_none() {
        return Ok(size_of_val(winners) as u64);
    }
    // Computed values can be arbitrarily expensive.
    if winners.len() > SIZED_ROWS_MAX || !query.compute.is_empty() {
        return Ok(u64::MAX);
    }
    let weights = winners.iter().map(|winner| match winner.address {
        _ if query.is_bare() => Ok(0),
        RowAddress::Tail { chunk, row } => {
            Ok(rows::row_bytes(source.tail.chunks[chunk].rows(), row))
        }
        RowAddress::Segment { segment, row } => {
            let (batch, batch_row) = fetched_rows.batch_position(segment, row)?;
            Ok(rows::row_bytes(&fetched_rows.batches[batch], batch_row))
        }
    });
    weights.sum()
}

/// The columns needed to build the result rows.
pub(super) fn result_columns(query: &BoundQuery) -> Columns {
    let mut columns = Columns::default();
    columns
        .attrs
        .extend(query.include.iter().map(|(_, attr)| *attr));
    for (_, compute) in &query.compute {
        compute.columns(&mut columns);
    }
    columns
}

fn page(query: &BoundQuery, winners: Vec<Winner>) -> Vec<Winner> {
    let page = winners.into_iter().skip(query.offset);
    page.take(query.limit).collect()
}

fn build_rows(
    source: &Source,
    query: &BoundQuery,
    winners: &[Winner],
    fetched_rows: &FetchedRows,
) -> Result<Vec<Row>> {
    let mut rows = Vec::with_capacity(winners.len());
    // Per source batch: the index of each winner and its offset in the batch.
    let mut positions: BTreeMap<(bool, usize), Vec<(usize, u32)>> = BTreeMap::new();
    let mut lists = ListSize::default();
    for (winner_index, winner) in winners.iter().enumerate() {
        checkpoint();
        let attributes = match winner.address {
            _ if query.is_bare() => Vec::new(),
            RowAddress::Tail { chunk, row } => {
                // A chunk's row count fits in a u32.
                positions
                    .entry((true, chunk))
                    .or_default()
                    .push((winner_index, row as u32));
                included_attributes(
                    source,
                    query,
                    source.tail.chunks[chunk].rows(),
                    row,
                    &mut lists,
                )?
            }
            RowAddress::Segment { segment, row } => {
                let (batch_index, row) = fetched_rows.batch_position(segment, row)?;
                positions
                    .entry((false, batch_index))
                    .or_default()
                    .push((winner_index, row as u32));
                included_attributes(
                    source,
                    query,
                    &fetched_rows.batches[batch_index],
                    row,
                    &mut lists,
                )?
            }
        };
        rows.push(Row {
            id: winner.id.clone(),
            dist: winner.dist,
            attributes,
            computed: Vec::new(),
            explained: if source.context.explains_rows() {
                vec![explanation(
                    source,
                    query.offset + winner_index + 1,
                    winner,
                )?]
            } else {
                Vec::new()
            },
        });
    }
    if query.compute.is_empty() {
        return Ok(rows);
    }
    let mut highlight_bytes = 0;
    for ((in_tail, number), positions) in positions {
        let chosen_rows: Vec<u32> = positions.iter().map(|(_, row)| *row).collect();
        let batch = if in_tail {
            rows::align(source.tail.chunks[number].rows(), &source.schema)?
        } else {
            fetched_rows.batches[number].clone()
        };
        let mut batch = rows::take_rows(&batch, &chosen_rows)?;
        let reads_relevance = |(_, compute): &(_, BoundCompute)| matches!(compute, BoundCompute::Score(score) if score.reads_relevance());
        if query.compute.iter().any(reads_relevance) {
            let scores = positions
                .iter()
                .map(|(index, _)| match winners[*index].dist {
                    Some(Dist::Score(score)) => score,
                    _ => 0.0,
                });
            let column = (ComputedColumn::Relevance.id(), scores.collect());
            batch = rows::with_numbers(&batch, vec![column])?;
        }
        if let Some(texts) = &source.texts {
            let addresses = positions
                .iter()
                .map(|(winner_index, _)| winners[*winner_index].address);
            batch = texts.with_scores(&addresses.collect::<Vec<_>>(), &batch)?;
        }
        for (name, compute) in &query.compute {
            checkpoint();
            let values: Vec<_> = match (compute, &source.texts) {
                (BoundCompute::Highlight { .. }, Some(texts)) => texts.highlight(compute, &batch),
                _ => {
                    let scores = compute.eval(&batch).into_iter();
                    scores.map(|score| score.map(ComputedValue::Dist)).collect()
                }
            };
            highlight_bytes += values.iter().flatten().map(fragment_bytes).sum::<usize>();
            check_highlight_size(highlight_bytes)?;
            for ((winner_index, _), value) in positions.iter().zip(values) {
                rows[*winner_index]
                    .computed
                    .extend(value.map(|value| (Arc::clone(name), value)));
            }
        }
    }
    Ok(rows)
}

fn fragment_bytes(value: &ComputedValue) -> usize {
    let ComputedValue::Fragments(fragments) = value else {
        return 0;
    };
    let bytes = |fragment: &Fragment| {
        let matches = fragment.place.as_ref().map(|place| &place.matches[..]);
        size_of::<Fragment>() + fragment.text.len() + matches.map_or(0, size_of_val)
    };
    fragments.iter().map(bytes).sum()
}

fn check_highlight_size(n_bytes: usize) -> Result<()> {
    if n_bytes <= HIGHLIGHT_BYTES_MAX {
        return Ok(());
    }
    let message = format!(
        "the highlights are too large: expected at most {HIGHLIGHT_BYTES_MAX} bytes, found at least {n_bytes}: ask for fewer rows or highlights, or for shorter fragments"
    );
    Err(Error::new(ErrorKind::TooLarge, Code::TooLarge, message)
        .with_fact(Fact::Limit(HIGHLIGHT_BYTES_MAX as u64)))
}

/// Explains a row's rank. The query-level fields are filled in later.
fn explanation(source: &Source, rank: usize, winner: &Winner) -> Result<Explanation> {
    let terms = source
        .texts
        .as_ref()
        .map(|texts| texts.matched_terms(winner.address));
    Ok(Explanation {
        rank,
        dist: winner.dist,
        terms: terms.transpose()?.unwrap_or_default(),
        ..Explanation::default()
    })
}

/// The list elements of a result so far, and the stored bytes of the rows that have them.
#[derive(Default)]
struct ListSize {
    n_elements: u64,
    stored_bytes: u64,
}

impl ListSize {
    fn check(&self) -> Result<()> {
        let max_elements = FREE_LIST_ELEMENTS + self.stored_bytes / STORED_BYTES_PER_ELEMENT;
        if self.n_elements <= max_elements {
            return Ok(());
        }
        let message = format!(
            "the lists of the result are too long: expected at most {max_elements} elements, found at least {}: ask for fewer rows or attributes",
            self.n_elements
        );
        Err(Error::new(ErrorKind::TooLarge, Code::TooLarge, message))
    }
}

fn included_attributes(
    source: &Source,
    query: &BoundQuery,
    batch: &RecordBatch,
    row: usize,
    lists: &mut ListSize,
) -> Result<Vec<(Arc<str>, Value)>> {
    let mut attributes = Vec::new();
    let mut is_sized = false;
    for (name, attr) in query.include.iter() {
        let mut value = rows::value_at(batch, *attr, row);
        source.schema.decode(name, &mut value);
        if let Value::Array(elements) = &value {
            if !std::mem::replace(&mut is_sized, true) {
                lists.stored_bytes += rows::row_bytes(batch, row);
            }
            lists.n_elements += elements.len() as u64;
            // A single document can always be read.
            if query.limit > 1 {
                lists.check()?;
            }
        }
        if value != Value::Null {
            attributes.push((Arc::clone(name), value));
        }
    }
    Ok(attributes)
}
