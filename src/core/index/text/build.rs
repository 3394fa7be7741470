//! Text index builder. Uses about twice the size of the lists and positions, plus 100 bytes per distinct token.

use arrow_array::RecordBatch;
use xxhash_rust::xxh3::xxh3_64;

use super::list::{put_list, put_varints};
use super::positions::{entry, put_positions};
use super::terms::PositionSections;
use super::verify::position_hash;
use super::{TextIndex, TextSection};
use crate::error::{Error, Result};
use crate::index::build::Chunks;
use crate::index::cursor::{Reader, put_varint};
use crate::index::dictionary::DictionaryWriter;
use crate::index::postings::ListForm;
use crate::rows::ScalarColumn;
use crate::types::tokens::{Derivation, Occurrence};
use crate::types::{AttrId, RowMap};

/// A newly built text index: its directory and its sections, to be written consecutively.
#[derive(Debug, Clone)]
pub struct TextDraft {
    /// The sections and their bytes, in directory order.
    pub sections: Vec<(TextSection, Vec<u8>)>,
    /// The directory.
    pub index: TextIndex,
    /// The sum of each row's token hashes, for verifying the posting lists.
    pub sums: Vec<u64>,
    /// The sum of the hashes of all occurrences, for verifying the positions.
    pub position_sum: u64,
}

/// The facts about each token in each row that a search loads.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TextDetail {
    /// The number of its occurrences.
    Frequencies,
    /// Their positions too.
    Positions,
}

/// A token's postings, buffered as varints and decoded once at the end.
#[derive(Debug, Default)]
struct PostingsBuffer {
    bytes: Vec<u8>,
    n_rows: u32,
    /// The current row and its term frequency so far.
    row: u32,
    count: u32,
    /// Each position as a varint, counted from the one before it in its row.
    deltas: Vec<u8>,
    last_position: usize,
}

impl PostingsBuffer {
    fn add(&mut self, row: u32, Occurrence { position, symbols }: Occurrence) {
        if self.count == 0 || self.row != row {
            self.close();
            (self.row, self.last_position) = (row, 0);
        }
        self.count += 1;
        // If positions did not ascend, their verification fails.
        let delta = position.saturating_sub(self.last_position);
        put_varint(&mut self.deltas, entry(delta, symbols));
        self.last_position = position;
    }

    fn close(&mut self) {
        if self.count > 0 {
            put_varint(&mut self.bytes, u64::from(self.row));
            put_varint(&mut self.bytes, u64::from(self.count));
            self.n_rows += 1;
        }
        self.count = 0;
    }

    fn drain_into(&mut self, rows: &mut Vec<u32>, counts: &mut Vec<u32>) -> Result<()> {
        self.close();
        rows.clear();
        counts.clear();
        let mut reader = Reader::new("rows of a token", &self.bytes);
        for _ in 0..self.n_rows {
            // Both were u32.
            rows.push(reader.varint()? as u32);
            counts.push(reader.varint()? as u32);
        }
        Ok(())
    }
}

/// Builds the text index of an attribute over `chunks`, with sections starting at file offset `start`. `tokenize` yields the
/// tokens of a row's texts with their positions.
///
/// Errors: `Internal` if the row or token count overflows `u32`.
pub fn build_text(
    chunks: &[RecordBatch],
    attr: AttrId,
    start: u64,
    mut tokenize: impl FnMut(&[&str], &mut dyn FnMut(&str, Occurrence)),
) -> Result<TextDraft> {
    let columns = Chunks::new(chunks, attr);
    let overflow_error = || Error::internal("too many rows or tokens for a text index");
    let n_rows = u32::try_from(columns.n_rows).map_err(|_| overflow_error())?;
    // Maps each token to its id and hash.
    let mut token_ids: RowMap<Box<str>, (u32, u64)> = RowMap::default();
    let mut buffers: Vec<PostingsBuffer> = Vec::new();
    let mut lengths: Vec<u32> = Vec::with_capacity(columns.n_rows);
    let mut sums: Vec<u64> = Vec::with_capacity(columns.n_rows);
    let (mut position_sum, mut row_texts) = (0_u64, Vec::new());
    columns.each_row(|row, column, slots| {
        let (mut length, mut sum) = (0_u32, 0_u64);
        let mut add_token = |token: &str, occurrence: Occurrence| {
            length = length.saturating_add(Derivation::of(token).is_none().into());
            let (token_id, hash) = match token_ids.get(token) {
                Some(entry) => *entry,
                None => {
                    let new_entry = (buffers.len() as u32, xxh3_64(token.as_bytes()));
                    token_ids.insert(token.into(), new_entry);
                    buffers.push(PostingsBuffer::default());
                    new_entry
                }
            };
            sum = sum.wrapping_add(hash);
            position_sum = position_sum.wrapping_add(position_hash(hash, row as u32, occurrence));
            if let Some(buffer) = buffers.get_mut(token_id as usize) {
                buffer.add(row as u32, occurrence);
            }
        };
        if let Some(ScalarColumn::String(texts)) = column {
            row_texts.clear();
            row_texts.extend(slots.map(|slot| texts.value(slot)));
            tokenize(&row_texts, &mut add_token);
        }
        lengths.push(length);
        sums.push(sum);
        Ok(())
    })?;
    u32::try_from(buffers.len()).map_err(|_| overflow_error())?;
    let mut tokens: Vec<(Box<str>, (u32, u64))> = token_ids.into_iter().collect();
    tokens.sort_unstable();
    let mut writer = DictionaryWriter::default();
    let length = |row: u32| lengths.get(row as usize).copied().unwrap_or(0);
    let (mut rows, mut counts) = (Vec::new(), Vec::new());
    let (mut positions, mut offsets) = (Vec::new(), 0_u32.to_le_bytes().to_vec());
    for (token, (token_id, _)) in tokens {
        if let Some(buffer) = buffers.get_mut(token_id as usize) {
            buffer.drain_into(&mut rows, &mut counts)?;
            put_positions(&mut positions, &counts, &std::mem::take(buffer).deltas);
        }
        offsets.extend((positions.len() as u32).to_le_bytes());
        writer.push_list(token.as_bytes(), rows.len(), |out, is_inline| {
            if is_inline {
                put_varints(out, None, &rows, &counts)
            } else {
                put_list(out, &rows, &counts, length)
            }
            Ok(ListForm::Varints)
        })?;
    }
    let mut sections = Vec::new();
    let offsets_start = start + positions.len() as u64;
    // Without them, phrases are read from the texts.
    let position_sections = u32::try_from(positions.len())
        .is_ok()
        .then(|| PositionSections {
            positions: start..offsets_start,
            offsets: offsets_start..offsets_start + offsets.len() as u64,
        });
    if position_sections.is_some() {
        sections.extend([
            (TextSection::Positions, positions),
            (TextSection::Offsets, offsets),
        ]);
    }
    let start = position_sections
        .as_ref()
        .map_or(start, |sections| sections.offsets.end);
    let mut middle = start;
    let (entries, lists, dictionary) = writer.finish(|entries, lists| {
        middle = start + entries + lists;
        (start + lists..middle, start..start + lists)
    });
    let texts = lengths.iter().filter(|length| **length > 0).count();
    let tokens = lengths.iter().map(|length| u64::from(*length)).sum();
    let (width, lengths) = put_lengths(&lengths);
    let index = TextIndex {
        n_rows,
        texts: texts as u32,
        tokens,
        width,
        lengths: middle..middle + lengths.len() as u64,
        dictionary,
        positions: position_sections,
    };
    sections.extend([
        (TextSection::Lists, lists),
        (TextSection::Dictionary, entries),
        (TextSection::Lengths, lengths),
    ]);
    Ok(TextDraft {
        sections,
        index,
        sums,
        position_sum,
    })
}

/// Encodes field lengths in the narrowest width that fits the largest.
fn put_lengths(lengths: &[u32]) -> (u8, Vec<u8>) {
    let width = match lengths.iter().copied().max().unwrap_or(0) {
        0..=0xff => 1,
        0x100..=0xffff => 2,
        _ => 4,
    };
    let bytes = lengths.iter().flat_map(|length| {
        let bytes = length.to_le_bytes().into_iter();
        bytes.take(usize::from(width))
    });
    (width, bytes.collect())
}
