//! A bitmap over the rows of one batch.

/// A bitmap with one bit per row. Bits beyond the length are zero.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RowMask {
    bits: Vec<u64>,
    len: usize,
    /// Cached number of set bits: read more often than the bits change.
    count: usize,
}

impl RowMask {
    /// Creates a mask with every row set.
    pub fn all(len: usize) -> Self {
        Self::from_words(vec![u64::MAX; len.div_ceil(64)], len)
    }

    /// Creates a mask with no row set.
    pub fn none(len: usize) -> Self {
        Self {
            bits: vec![0; len.div_ceil(64)],
            len,
            count: 0,
        }
    }

    /// Creates a mask with the first `count` rows set.
    pub fn first(count: usize, len: usize) -> Self {
        let word = |word_index: usize| match count.saturating_sub(word_index * 64) {
            0 => 0,
            rest @ 1..64 => (1 << rest) - 1,
            _ => u64::MAX,
        };
        Self::from_words((0..len.div_ceil(64)).map(word).collect(), len)
    }

    /// Creates a mask of the rows for which `test` is true; it is called once per row, in order.
    pub fn from_fn(len: usize, mut test: impl FnMut(usize) -> bool) -> Self {
        let mut bits = Vec::with_capacity(len.div_ceil(64));
        for start in (0..len).step_by(64) {
            let count = (len - start).min(64);
            let word = (0..count).fold(0, |word, bit| word | u64::from(test(start + bit)) << bit);
            bits.push(word);
        }
        Self::from_words(bits, len)
    }

    /// Creates a mask from words, lowest bit first; bits beyond the length are cleared, missing words are zero.
    pub fn from_words(mut bits: Vec<u64>, len: usize) -> Self {
        bits.resize(len.div_ceil(64), 0);
        let mut mask = Self {
            bits,
            len,
            count: 0,
        };
        mask.trim_and_recount();
        mask
    }

    /// Number of rows covered, set or not.
    pub fn len(&self) -> usize {
        self.len
    }

    /// Whether the mask has length zero.
    pub fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// Number of set rows.
    pub fn count(&self) -> usize {
        self.count
    }

    /// The underlying words, lowest bit first.
    pub fn words(&self) -> &[u64] {
        &self.bits
    }

    /// Whether a row is set; false beyond the length.
    #[inline]
    pub fn contains(&self, row: usize) -> bool {
        self.bits
            .get(row / 64)
            .is_some_and(|word| word >> (row % 64) & 1 == 1)
    }

    /// Sets or clears a row; rows beyond the length are ignored.
    #[inline]
    pub fn set(&mut self, row: usize, is_selected: bool) {
        if row >= self.len {
            return;
        }
        let bit = 1 << (row % 64);
        let word = &mut self.bits[row / 64];
        let was_set = *word & bit != 0;
        *word = if is_selected {
            *word | bit
        } else {
            *word & !bit
        };
        self.count = self.count + usize::from(is_selected) - usize::from(was_set);
    }

    /// Intersects with `other`. Masks of one batch have the same length; a shorter one is zero-extended.
    pub fn and(&mut self, other: &Self) {
        for (word_index, word) in self.bits.iter_mut().enumerate() {
            *word &= other.bits.get(word_index).copied().unwrap_or(0);
        }
        self.trim_and_recount();
    }

    /// Adds the other's rows.
    pub fn or(&mut self, other: &Self) {
        for (word, other_word) in self.bits.iter_mut().zip(&other.bits) {
            *word |= other_word;
        }
        self.trim_and_recount();
    }

    /// Inverts the mask.
    pub fn not(&mut self) {
        for word in &mut self.bits {
            *word = !*word;
        }
        self.trim_and_recount();
    }

    /// Iterates over the set rows in ascending order.
    pub fn iter(&self) -> impl Iterator<Item = usize> + '_ {
        self.bits.iter().enumerate().flat_map(|(word_index, word)| {
            let mut remaining_bits = *word;
            std::iter::from_fn(move || {
                let bit =
                    (remaining_bits != 0).then(|| remaining_bits.trailing_zeros() as usize)?;
                remaining_bits &= remaining_bits - 1;
                Some(word_index * 64 + bit)
            })
        })
    }

    /// Clears bits beyond the length and recomputes `count`.
    fn trim_and_recount(&mut self) {
        let n_used_bits = self.len % 64;
        if let Some(last) = self.bits.last_mut().filter(|_| n_used_bits != 0) {
            *last &= (1 << n_used_bits) - 1;
        }
        let counts = self.bits.iter().map(|word| word.count_ones() as usize);
        self.count = counts.sum();
    }
}
