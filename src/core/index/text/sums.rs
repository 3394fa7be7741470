//! Score accumulators.

/// Rows per window; their accumulators fit the L1 cache.
pub(super) const WINDOW_ROWS: u32 = 4_096;
pub(super) const WINDOW_WORDS: usize = WINDOW_ROWS as usize / 64;

/// The partial scores of a window's rows; all 0 between windows.
pub(super) struct Sums {
    sums: [f64; WINDOW_ROWS as usize],
    /// The offsets of the non-zero scores, in insertion order.
    places: [u16; WINDOW_ROWS as usize],
    n_places: usize,
}

impl Default for Sums {
    fn default() -> Self {
        Self {
            sums: [0.0; WINDOW_ROWS as usize],
            places: [0; WINDOW_ROWS as usize],
            n_places: 0,
        }
    }
}

impl Sums {
    #[inline]
    pub(super) fn has(&self, at: usize) -> bool {
        self.sums.get(at).is_some_and(|sum| *sum > 0.0)
    }

    /// Adds to the score at window offset `at`.
    #[inline]
    pub(super) fn add(&mut self, at: usize, more: f64) {
        if let Some(sum) = self.sums.get_mut(at) {
            let is_new = *sum == 0.0;
            *sum += more;
            // Write unconditionally, even for a row already seen: cheaper than a branch.
            if let Some(place) = self.places.get_mut(self.n_places) {
                *place = at as u16;
            }
            self.n_places += usize::from(is_new);
        }
    }

    /// Calls `each` in row order for scores above `worst`, and resets all scores.
    pub(super) fn take(&mut self, worst: f64, mut each: impl FnMut(usize, f64)) {
        let mut enough = [0_u64; WINDOW_WORDS];
        let mut any = false;
        for place in self.places.iter().take(std::mem::take(&mut self.n_places)) {
            let at = usize::from(*place);
            if let Some((sum, word)) = self.sums.get_mut(at).zip(enough.get_mut(at / 64)) {
                // Rarely true after the first window or two.
                match *sum > worst {
                    true => {
                        *word |= 1 << (at % 64);
                        any = true;
                    }
                    false => *sum = 0.0,
                }
            }
        }
        if any {
            for (at, word) in enough.into_iter().enumerate() {
                each_bit(word, |bit| {
                    let at = at * 64 + bit;
                    each(at, self.sums.get_mut(at).map_or(0.0, std::mem::take));
                });
            }
        }
    }
}

pub(super) fn each_bit(mut word: u64, mut each: impl FnMut(usize)) {
    while word != 0 {
        each(word.trailing_zeros() as usize);
        word &= word - 1;
    }
}
