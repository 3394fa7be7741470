//! Posting lists: the sorted rows that have a value, as delta varints or a portable roaring bitmap, whichever is shorter.

use roaring::RoaringBitmap;

use super::cursor::{Reader, corrupt, put_varint};
use crate::error::{Error, Result};

/// Lists shorter than this are inlined in the dictionary.
pub(super) const INLINE_ROWS: usize = 16;
/// Maximum cardinality of a roaring array container.
const ARRAY_CONTAINER_MAX: usize = 4_096;
/// Size of a bitmap container.
const BITMAP_BYTES: usize = 8_192;
/// Roaring cookies, without and with run containers.
const COOKIE_WITHOUT_RUNS: u32 = 12_346;
const COOKIE_WITH_RUNS: u32 = 12_347;
/// A bitmap with runs has an offset header if it has at least this many containers.
const OFFSET_HEADER_CONTAINERS_MIN: usize = 4;

/// The encoding of a posting list.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum ListForm {
    Varints,
    Roaring,
}

/// Appends sorted rows as deltas.
pub(super) fn put_varints(out: &mut Vec<u8>, rows: &[u32]) {
    let mut previous_row = 0;
    for row in rows {
        put_varint(out, u64::from(row - previous_row));
        previous_row = *row;
    }
}

/// Appends sorted rows in the shorter encoding and returns it. Errors: `Internal` if they are unsorted.
pub(super) fn put(out: &mut Vec<u8>, rows: &[u32]) -> Result<ListForm> {
    let start = out.len();
    let bitmap = RoaringBitmap::from_sorted_iter(rows.iter().copied());
    let mut bitmap =
        bitmap.map_err(|error| Error::internal("posting list is not sorted").with_source(error))?;
    bitmap.optimize();
    put_varints(out, rows);
    if out.len() - start <= bitmap.serialized_size() {
        return Ok(ListForm::Varints);
    }
    out.truncate(start);
    // Writing to memory does not fail.
    let _ = bitmap.serialize_into(&mut *out);
    Ok(ListForm::Roaring)
}

/// A row bitmap under construction.
#[derive(Debug)]
pub(super) struct Rows<'a> {
    pub(super) words: &'a mut [u64],
    pub(super) n_rows: usize,
}

impl Rows<'_> {
    #[inline]
    fn add(&mut self, row: usize) -> Result<()> {
        match self.words.get_mut(row / 64) {
            Some(word) if row < self.n_rows => {
                *word |= 1 << (row % 64);
                Ok(())
            }
            _ => Err(row_out_of_range(self.n_rows, row)),
        }
    }

    /// Adds a run of rows.
    fn add_run(&mut self, first: usize, last: usize) -> Result<()> {
        if last >= self.n_rows || first > last {
            return Err(row_out_of_range(self.n_rows, last));
        }
        let words = self.words.get_mut(first / 64..=last / 64);
        let words = words.ok_or_else(|| row_out_of_range(self.n_rows, last))?;
        let n_words = words.len();
        for (word_index, word) in words.iter_mut().enumerate() {
            let mut bits = u64::MAX;
            if word_index == 0 {
                bits &= u64::MAX << (first % 64);
            }
            if word_index + 1 == n_words {
                bits &= u64::MAX >> (63 - last % 64);
            }
            *word |= bits;
        }
        Ok(())
    }

    /// ORs in whole words, starting at the word-aligned row `first`.
    fn add_words(&mut self, first: usize, bytes: &[u8]) -> Result<()> {
        let mut remaining_words = bytes
            .as_chunks::<8>()
            .0
            .iter()
            .map(|word| u64::from_le_bytes(*word));
        let word_index = first / 64;
        for (word_index, word) in self.words.iter_mut().enumerate().skip(word_index) {
            let Some(bits) = remaining_words.next() else {
                return Ok(());
            };
            // The last word has rows up to `n_rows`.
            let valid_bits = match self.n_rows.saturating_sub(word_index * 64) {
                n_valid if n_valid >= 64 => u64::MAX,
                n_valid => (1 << n_valid) - 1,
            };
            if bits & !valid_bits != 0 {
                return Err(row_out_of_range(self.n_rows, word_index * 64 + 63));
            }
            *word |= bits;
        }
        if remaining_words.all(|bits| bits == 0) {
            Ok(())
        } else {
            Err(row_out_of_range(self.n_rows, self.n_rows))
        }
    }
}

fn row_out_of_range(n_rows: usize, row: usize) -> Error {
    corrupt("row of a value", format_args!("below {n_rows}"), row)
}

/// Adds the `count` rows of a varint list. Errors: `Corrupted`.
pub(super) fn add_varints(bytes: &[u8], count: u32, rows: &mut Rows<'_>) -> Result<()> {
    each_varint(bytes, count, |row| rows.add(row))
}

/// Calls `visit` for the `count` rows of a varint list. Errors: `Corrupted`; from `visit`.
pub(super) fn each_varint(
    bytes: &[u8],
    count: u32,
    mut visit: impl FnMut(usize) -> Result<()>,
) -> Result<()> {
    let mut reader = Reader::new("rows of a value", bytes);
    let mut row = 0_u64;
    for position in 0..count {
        let delta = reader.varint()?;
        if position > 0 && delta == 0 {
            return Err(corrupt("row of a value", "a later one", row));
        }
        row = row.saturating_add(delta);
        visit(usize::try_from(row).unwrap_or(usize::MAX))?;
    }
    reader.end()
}

/// Adds the `count` rows of a stored list. Errors: `Corrupted`.
pub(super) fn add(form: ListForm, bytes: &[u8], count: u32, rows: &mut Rows<'_>) -> Result<()> {
    match form {
        ListForm::Varints => add_varints(bytes, count, rows),
        ListForm::Roaring => add_roaring(bytes, count, rows),
    }
}

/// Reads a serialized roaring bitmap in place; deserializing it first is many times slower.
fn add_roaring(bytes: &[u8], count: u32, rows: &mut Rows<'_>) -> Result<()> {
    const ERROR_SUBJECT: &str = "roaring bitmap of a value";
    let mut reader = Reader::new(ERROR_SUBJECT, bytes);
    let cookie = reader.u32()?;
    let (n_containers, runs) = if cookie == COOKIE_WITHOUT_RUNS {
        (reader.u32()? as usize, None)
    } else if cookie & 0xffff == COOKIE_WITH_RUNS {
        let n_containers = (cookie >> 16) as usize + 1;
        (n_containers, Some(reader.bytes(n_containers.div_ceil(8))?))
    } else {
        return Err(corrupt(ERROR_SUBJECT, "its first bytes", cookie));
    };
    if n_containers > 1 << 16 {
        return Err(corrupt(
            ERROR_SUBJECT,
            "at most 65536 containers",
            n_containers,
        ));
    }
    let headers = reader.bytes(4 * n_containers)?;
    if runs.is_none() || n_containers >= OFFSET_HEADER_CONTAINERS_MIN {
        reader.bytes(4 * n_containers)?;
    }
    let u16_at = |pair: &[u8; 2]| usize::from(u16::from_le_bytes(*pair));
    let mut total_rows = 0;
    let mut previous_key = None;
    for (container_index, header) in headers.as_chunks::<4>().0.iter().enumerate() {
        let [a, b, c, d] = *header;
        let (key, n_rows) = (u16_at(&[a, b]), u16_at(&[c, d]) + 1);
        if previous_key.is_some_and(|previous_key| key <= previous_key) {
            return Err(corrupt(ERROR_SUBJECT, "containers in order", key));
        }
        previous_key = Some(key);
        total_rows += n_rows;
        let base = key << 16;
        let is_runs = runs
            .and_then(|runs| runs.get(container_index / 8))
            .is_some_and(|byte| byte >> (container_index % 8) & 1 == 1);
        if is_runs {
            let pair = reader.bytes(2)?.first_chunk::<2>().map(u16_at);
            for run in reader.bytes(4 * pair.unwrap_or(0))?.as_chunks::<4>().0 {
                let [a, b, c, d] = *run;
                let run_start = base + u16_at(&[a, b]);
                rows.add_run(run_start, run_start + u16_at(&[c, d]))?;
            }
        } else if n_rows > ARRAY_CONTAINER_MAX {
            rows.add_words(base, reader.bytes(BITMAP_BYTES)?)?;
        } else {
            for low in reader.bytes(2 * n_rows)?.as_chunks::<2>().0 {
                rows.add(base + u16_at(low))?;
            }
        }
    }
    if total_rows != count as usize {
        return Err(corrupt("number of rows of a value", count, total_rows));
    }
    reader.end()
}

#[cfg(test)]
#[allow(clippy::indexing_slicing, reason = "tests index what they made")]
mod tests {
    use super::*;

    fn read(form: ListForm, bytes: &[u8], count: usize, n_rows: usize) -> Result<Vec<u32>> {
        let mut words = vec![0; n_rows.div_ceil(64)];
        let mut rows = Rows {
            words: &mut words,
            n_rows,
        };
        add(form, bytes, count as u32, &mut rows)?;
        let set_rows =
            (0..n_rows as u32).filter(|row| words[*row as usize / 64] >> (row % 64) & 1 == 1);
        Ok(set_rows.collect())
    }

    /// Lists of each form: scattered, dense, runs, one and all containers.
    fn lists() -> Vec<(Vec<u32>, ListForm)> {
        vec![
            (vec![0], ListForm::Varints),
            ((0..300).map(|at| at * 1_000).collect(), ListForm::Varints),
            ((0..200_000).step_by(3).collect(), ListForm::Roaring),
            ((5_000..199_999).collect(), ListForm::Roaring),
            (
                (0..200_000).filter(|row| row % 500 < 40).collect(),
                ListForm::Roaring,
            ),
            ((0..60_000).collect(), ListForm::Roaring),
        ]
    }

    #[test]
    fn posting_lists_round_trip_in_the_smaller_encoding() {
        for (rows, expected) in lists() {
            let mut bytes = vec![7];
            let form = put(&mut bytes, &rows).expect("ascending");
            assert_eq!(form, expected, "{} rows", rows.len());
            let n_rows = rows[rows.len() - 1] as usize + 1;
            for n_rows in [n_rows, n_rows + 63, 300_000] {
                let read_rows = read(form, &bytes[1..], rows.len(), n_rows).expect("reads");
                assert!(read_rows == rows, "{} rows of {n_rows}", rows.len());
            }
            let error = read(form, &bytes[1..], rows.len(), n_rows - 1);
            assert!(error.is_err(), "{} rows", rows.len());
        }
    }

    #[test]
    fn corrupt_posting_list_never_panics_and_truncated_one_is_refused() {
        for (rows, _) in lists() {
            let rows = &rows[..rows.len().min(6_000)];
            let mut bytes = Vec::new();
            let form = put(&mut bytes, rows).expect("ascending");
            let step = bytes.len().div_ceil(300);
            for at in (0..bytes.len()).step_by(step) {
                let mut damaged_bytes = bytes.clone();
                damaged_bytes[at] ^= 0x81;
                let _ = read(form, &damaged_bytes, rows.len(), 300_000);
                assert!(read(form, &bytes[..at], rows.len(), 300_000).is_err());
            }
        }
    }
}
