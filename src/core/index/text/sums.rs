//! Score accumulators.

use crate::error::Result;

/// Rows per window; their accumulators fit the L1 cache.
pub(super) const WINDOW_ROWS: u32 = 4_096;
pub(super) const WINDOW_WORDS: usize = WINDOW_ROWS as usize / 64;

/// The partial scores of a window's rows; all 0 between windows.
pub(super) struct Sums {
    sums: [f64; WINDOW_ROWS as usize],
    /// The offsets of the non-zero scores, in insertion order.
    offsets: [u16; WINDOW_ROWS as usize],
    n_offsets: usize,
}

impl Default for Sums {
    fn default() -> Self {
        Self {
            sums: [0.0; WINDOW_ROWS as usize],
            offsets: [0; WINDOW_ROWS as usize],
            n_offsets: 0,
        }
    }
}

impl Sums {
    #[inline]
    pub(super) fn has_score(&self, row_offset: usize) -> bool {
        self.sums.get(row_offset).is_some_and(|sum| *sum > 0.0)
    }

    /// Adds to the score at window offset `row_offset`.
    #[inline]
    pub(super) fn add(&mut self, row_offset: usize, score: f64) {
        if let Some(sum) = self.sums.get_mut(row_offset) {
            let is_first_score = *sum == 0.0;
            *sum += score;
            // Write unconditionally, even for a row already seen: cheaper than a branch.
            if let Some(offset) = self.offsets.get_mut(self.n_offsets) {
                *offset = row_offset as u16;
            }
            self.n_offsets += usize::from(is_first_score);
        }
    }

    /// Resets the scores that fail `keep`; returns how many are left.
    #[inline]
    pub(super) fn retain(&mut self, keep: impl Fn(f64) -> bool) -> usize {
        let mut n_kept = 0;
        for position in 0..self.n_offsets {
            let offset = self.offsets.get(position).copied().unwrap_or(0);
            if let Some(sum) = self.sums.get_mut(usize::from(offset))
                && let Some(kept_offset) = self.offsets.get_mut(n_kept)
            {
                // Without a branch, which would often be mispredicted.
                let is_kept = keep(*sum);
                *sum = f64::from_bits(sum.to_bits() * u64::from(is_kept));
                *kept_offset = offset;
                n_kept += usize::from(is_kept);
            }
        }
        self.n_offsets = n_kept;
        n_kept
    }

    /// Calls `visit` with each window offset that has a score, in ascending order, and resets the scores. Errors: from `visit`.
    #[inline]
    pub(super) fn drain(&mut self, mut visit: impl FnMut(usize, f64) -> Result<()>) -> Result<()> {
        let n_offsets = std::mem::take(&mut self.n_offsets);
        if n_offsets == 0 {
            return Ok(());
        }
        let mut words = [0_u64; WINDOW_WORDS];
        for offset in self.offsets.iter().take(n_offsets) {
            if let Some(word) = words.get_mut(usize::from(*offset) / 64) {
                *word |= 1 << (offset % 64);
            }
        }
        for (word_index, mut word) in words.into_iter().enumerate() {
            while word != 0 {
                let offset = word_index * 64 + word.trailing_zeros() as usize;
                visit(
                    offset,
                    self.sums.get_mut(offset).map_or(0.0, std::mem::take),
                )?;
                word &= word - 1;
            }
        }
        Ok(())
    }
}

pub(super) fn each_bit(mut word: u64, mut visit: impl FnMut(usize)) {
    while word != 0 {
        visit(word.trailing_zeros() as usize);
        word &= word - 1;
    }
}
