//! Attribute index builder. Builds one attribute at a time, using about 12 bytes per value and 24 per distinct value on top of
//! the output.

use arrow_array::cast::AsArray;
use arrow_array::{Array, ArrayRef, RecordBatch};

use super::attribute::{AttributeIndex, Section};
use super::column::ColumnWriter;
use super::dictionary::{DictionaryWriter, StoredList};
use super::term::Key;
use super::{postings, term};
use crate::error::{Error, Result};
use crate::rows::{self, ScalarColumn};
use crate::types::{AttrId, AttributeType, RowMap};

/// A newly built index: its directory and its sections, to be written consecutively.
#[derive(Debug, Clone)]
pub struct AttributeDraft {
    /// The sections and their bytes, in directory order.
    pub sections: Vec<(Section, Vec<u8>)>,
    /// The directory.
    pub index: AttributeIndex,
}

/// Builds the index of an attribute over `chunks`, with sections starting at file offset `start`. Returns `None` if the type is
/// not indexable.
///
/// Errors: `Internal` if the value count overflows `u32`.
pub fn build(
    chunks: &[RecordBatch],
    attr: AttrId,
    kind: AttributeType,
    start: u64,
) -> Result<Option<AttributeDraft>> {
    let columns = Chunks::new(chunks, attr);
    let missing_rows = columns.missing();
    let (n_rows, n_missing) = (
        count_to_u32(columns.n_rows)?,
        count_to_u32(missing_rows.len())?,
    );
    let Some(mut index) = AttributeIndex::empty(kind, n_rows, n_missing) else {
        return Ok(None);
    };
    let mut sections: Vec<(Section, Vec<u8>)> = Vec::new();
    let mut end = start;
    if index.is_list {
        let terms = Terms::from_lists(&columns)?;
        add_dictionary(&mut index, &mut sections, &mut end, &terms)?;
    } else if term::is_number(index.kind) {
        let mut writer = ColumnWriter::default();
        columns.each_number(|number| writer.push(number));
        add_column(&mut index, &mut sections, &mut end, writer);
    } else {
        let terms = Terms::from_scalars(&columns)?;
        let mut writer = ColumnWriter::default();
        for ordinal in terms.ordinals() {
            writer.push(ordinal);
        }
        add_column(&mut index, &mut sections, &mut end, writer);
        add_dictionary(&mut index, &mut sections, &mut end, &terms)?;
    }
    if n_missing > 0 && n_missing < n_rows {
        let mut bytes = Vec::new();
        let list_form = postings::put(&mut bytes, &missing_rows)?;
        index.missing = Some(StoredList {
            form: list_form,
            range: end..end + bytes.len() as u64,
            count: n_missing,
        });
        sections.push((Section::Missing, bytes));
    }
    Ok(Some(AttributeDraft { sections, index }))
}

fn add_column(
    index: &mut AttributeIndex,
    sections: &mut Vec<(Section, Vec<u8>)>,
    end: &mut u64,
    writer: ColumnWriter,
) {
    let (bytes, column) = writer.finish(*end);
    *end += bytes.len() as u64;
    index.column = Some(column);
    sections.push((Section::Column, bytes));
}

fn add_dictionary(
    index: &mut AttributeIndex,
    sections: &mut Vec<(Section, Vec<u8>)>,
    end: &mut u64,
    terms: &Terms<'_>,
) -> Result<()> {
    let mut writer = DictionaryWriter::default();
    terms.each_term(|key, rows| writer.push(key, rows))?;
    let (entries, lists, dictionary) = writer.finish(|entries, lists| {
        let middle = *end + entries;
        let ranges = (*end..middle, middle..middle + lists);
        *end = middle + lists;
        ranges
    });
    index.dictionary = Some(dictionary);
    sections.push((Section::Dictionary, entries));
    sections.push((Section::Lists, lists));
    Ok(())
}

fn count_to_u32(count: usize) -> Result<u32> {
    u32::try_from(count).map_err(|_| Error::internal("too many values for an attribute index"))
}

/// The column of an attribute in each chunk; `None` if all its values are missing.
pub(super) struct Chunks<'a> {
    columns: Vec<(usize, Option<&'a ArrayRef>)>,
    pub(super) n_rows: usize,
}

impl<'a> Chunks<'a> {
    pub(super) fn new(chunks: &'a [RecordBatch], attr: AttrId) -> Self {
        let columns = chunks
            .iter()
            .map(|chunk| (chunk.num_rows(), rows::column(chunk, attr)));
        Self {
            columns: columns.collect(),
            n_rows: chunks.iter().map(RecordBatch::num_rows).sum(),
        }
    }

    /// The rows without a value.
    pub(super) fn missing(&self) -> Vec<u32> {
        let mut missing_rows = Vec::new();
        let mut first_row = 0;
        for (n_rows, column) in &self.columns {
            let is_missing = |row: &usize| column.is_none_or(|column| column.is_null(*row));
            missing_rows.extend(
                (0..*n_rows)
                    .filter(is_missing)
                    .map(|row| (first_row + row) as u32),
            );
            first_row += n_rows;
        }
        missing_rows
    }

    fn each_number(&self, mut visit: impl FnMut(Option<u64>)) {
        for (n_rows, column) in &self.columns {
            let column = column.and_then(|column| ScalarColumn::of(column.as_ref()));
            for row in 0..*n_rows {
                visit(column.and_then(|column| term::number_at(column, row)));
            }
        }
    }

    /// Calls `visit` for every row in order, with its value column and slot range: zero or one slot for a scalar, the elements
    /// for a list.
    pub(super) fn each_row(
        &self,
        mut visit: impl FnMut(usize, Option<ScalarColumn<'a>>, std::ops::Range<usize>) -> Result<()>,
    ) -> Result<()> {
        let mut first_row = 0;
        for (n_rows, column) in &self.columns {
            let column: Option<&'a dyn Array> = column.map(AsRef::as_ref);
            let list = column.and_then(|column| column.as_list_opt::<i32>());
            let scalars = match list {
                Some(list) => ScalarColumn::of(list.values().as_ref()),
                None => column.and_then(ScalarColumn::of),
            };
            for row in 0..*n_rows {
                let is_missing = column.is_none_or(|column| column.is_null(row));
                let slots = match list {
                    _ if is_missing => 0..0,
                    None => row..row + 1,
                    Some(list) => {
                        let offset = |row: usize| {
                            let offset = list.value_offsets().get(row).copied();
                            offset
                                .and_then(|offset| usize::try_from(offset).ok())
                                .unwrap_or(0)
                        };
                        offset(row)..offset(row + 1)
                    }
                };
                visit(first_row + row, scalars, slots)?;
            }
            first_row += n_rows;
        }
        Ok(())
    }
}

/// The term id of rows without a value.
const NO_TERM: u32 = u32::MAX;

/// Distinct terms and the rows that contain them.
struct Terms<'a> {
    /// Sorted keys with their term ids.
    keys: Vec<(Key<'a>, u32)>,
    /// The term id of each slot.
    term_ids: Vec<u32>,
    /// The end offset of each row's slots; `None` if every row has exactly one.
    row_ends: Option<Vec<u32>>,
}

impl<'a> Terms<'a> {
    fn from_scalars(columns: &Chunks<'a>) -> Result<Self> {
        let mut ids_by_key = RowMap::default();
        let mut term_ids = Vec::with_capacity(columns.n_rows);
        columns.each_row(|_, column, slots| {
            let key = slots
                .into_iter()
                .next()
                .and_then(|slot| term::key_at(column?, slot));
            let term_id = match key {
                None => NO_TERM,
                Some(key) => {
                    let next_id = ids_by_key.len() as u32;
                    *ids_by_key.entry(key).or_insert(next_id)
                }
            };
            term_ids.push(term_id);
            Ok(())
        })?;
        Self::sorted(ids_by_key, term_ids, None)
    }

    fn from_lists(columns: &Chunks<'a>) -> Result<Self> {
        let mut ids_by_key = RowMap::default();
        let mut term_ids: Vec<u32> = Vec::new();
        let mut row_ends = Vec::with_capacity(columns.n_rows);
        columns.each_row(|_, column, slots| {
            for key in slots.filter_map(|slot| term::key_at(column?, slot)) {
                let next_id = ids_by_key.len() as u32;
                term_ids.push(*ids_by_key.entry(key).or_insert(next_id));
            }
            row_ends.push(count_to_u32(term_ids.len())?);
            Ok(())
        })?;
        Self::sorted(ids_by_key, term_ids, Some(row_ends))
    }

    fn sorted(
        ids_by_key: RowMap<Key<'a>, u32>,
        term_ids: Vec<u32>,
        row_ends: Option<Vec<u32>>,
    ) -> Result<Self> {
        count_to_u32(term_ids.len())?;
        let mut keys: Vec<(Key<'a>, u32)> = ids_by_key.into_iter().collect();
        keys.sort_unstable();
        Ok(Self {
            keys,
            term_ids,
            row_ends,
        })
    }

    /// Maps term ids to ordinals.
    fn ranks(&self) -> Vec<u32> {
        let mut ranks = vec![0; self.keys.len()];
        for (rank, (_, term_id)) in self.keys.iter().enumerate() {
            if let Some(slot) = ranks.get_mut(*term_id as usize) {
                *slot = rank as u32;
            }
        }
        ranks
    }

    /// The ordinal of each slot's value.
    fn ordinals(&self) -> impl Iterator<Item = Option<u64>> + '_ {
        let ranks = self.ranks();
        let term_ids = self.term_ids.iter();
        term_ids.map(move |term_id| ranks.get(*term_id as usize).map(|rank| u64::from(*rank)))
    }

    /// Calls `visit` for every term in order, with its sorted, distinct rows.
    fn each_term(&self, mut visit: impl FnMut(&[u8], &[u32]) -> Result<()>) -> Result<()> {
        // Counting sort of the rows by term id.
        let mut starts = vec![0_u32; self.keys.len() + 1];
        for term_id in &self.term_ids {
            if let Some(count) = starts
                .get_mut(*term_id as usize + 1)
                .filter(|_| *term_id != NO_TERM)
            {
                *count += 1;
            }
        }
        let mut sum = 0;
        for start in &mut starts {
            sum += *start;
            *start = sum;
        }
        let mut next_offsets = starts.clone();
        let mut rows = vec![0_u32; sum as usize];
        let mut push_row = |row: u32, term_id: u32| {
            if let Some(term_offset) = next_offsets
                .get_mut(term_id as usize)
                .filter(|_| term_id != NO_TERM)
            {
                if let Some(slot) = rows.get_mut(*term_offset as usize) {
                    *slot = row;
                }
                *term_offset += 1;
            }
        };
        match &self.row_ends {
            None => {
                for (row, term_id) in self.term_ids.iter().enumerate() {
                    push_row(row as u32, *term_id);
                }
            }
            Some(row_ends) => {
                let mut slots = self.term_ids.iter();
                let mut start = 0;
                for (row, end) in row_ends.iter().enumerate() {
                    for term_id in slots.by_ref().take((end - start) as usize) {
                        push_row(row as u32, *term_id);
                    }
                    start = *end;
                }
            }
        }
        let mut distinct_terms: Vec<u32> = Vec::new();
        for (key, term_id) in &self.keys {
            let term_offset =
                |term_id: usize| starts.get(term_id).map_or(0, |start| *start as usize);
            let range = term_offset(*term_id as usize)..term_offset(*term_id as usize + 1);
            let rows = rows.get(range).unwrap_or_default();
            distinct_terms.clear();
            distinct_terms.extend(rows);
            distinct_terms.dedup();
            visit(key.bytes(), &distinct_terms)?;
        }
        Ok(())
    }
}
