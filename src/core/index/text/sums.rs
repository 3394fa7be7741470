//! Score accumulators.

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

    /// Calls `visit` in row order for scores above `threshold`, and resets all scores.
    pub(super) fn drain(&mut self, threshold: f64, mut visit: impl FnMut(usize, f64)) {
        let mut competitive_bits = [0_u64; WINDOW_WORDS];
        let mut has_competitive = false;
        for offset in self
            .offsets
            .iter()
            .take(std::mem::take(&mut self.n_offsets))
        {
            let position = usize::from(*offset);
            if let Some((sum, word)) = self
                .sums
                .get_mut(position)
                .zip(competitive_bits.get_mut(position / 64))
            {
                // Rarely true after the first window or two.
                if *sum > threshold {
                    *word |= 1 << (position % 64);
                    has_competitive = true;
                } else {
                    *sum = 0.0
                }
            }
        }
        if has_competitive {
            for (position, word) in competitive_bits.into_iter().enumerate() {
                each_bit(word, |bit| {
                    let position = position * 64 + bit;
                    visit(
                        position,
                        self.sums.get_mut(position).map_or(0.0, std::mem::take),
                    );
                });
            }
        }
    }
}

pub(super) fn each_bit(mut word: u64, mut visit: impl FnMut(usize)) {
    while word != 0 {
        visit(word.trailing_zeros() as usize);
        word &= word - 1;
    }
}
