//! A single-hash Bloom filter over integers: one bit test rejects most non-members.

/// Minimum bits per member, for a false positive rate of at most 1/16.
const BITS_PER_MEMBER: usize = 16;
/// Size cap, to fit the L1 cache. Larger sets get more false positives.
const BITS_MAX: usize = 1 << 17;

/// An approximate membership filter.
#[derive(Debug)]
pub(super) struct Sieve {
    bits: Box<[u64]>,
    /// The right shift that turns a hash into a bit position.
    shift: u32,
}

impl Sieve {
    /// Builds a filter over `numbers`.
    pub(super) fn new(numbers: &[u64]) -> Self {
        let n_bits = (BITS_PER_MEMBER * numbers.len())
            .next_power_of_two()
            .clamp(64, BITS_MAX);
        let mut sieve = Self {
            bits: vec![0; n_bits / 64].into(),
            shift: 64 - n_bits.trailing_zeros(),
        };
        for number in numbers {
            let bit_index = sieve.bit_index(*number);
            if let Some(word) = sieve.bits.get_mut(bit_index / 64) {
                *word |= 1 << (bit_index % 64);
            }
        }
        sieve
    }

    /// Whether `number` may be in the set. No false negatives.
    #[inline]
    pub(super) fn may_contain(&self, number: u64) -> bool {
        let bit_index = self.bit_index(number);
        let word = self.bits.get(bit_index / 64);
        word.is_some_and(|word| word >> (bit_index % 64) & 1 == 1)
    }

    fn bit_index(&self, number: u64) -> usize {
        // Fibonacci hashing spreads adjacent values.
        (number.wrapping_mul(0x9e37_79b9_7f4a_7c15) >> self.shift) as usize
    }
}

#[cfg(test)]
mod tests {
    use super::Sieve;

    #[test]
    fn sieve_has_no_false_negatives_and_bounded_false_positives() {
        for (count, step) in [(1, 1), (5, 1), (20, 1_000), (3_000, 7), (40_000, 1 << 40)] {
            let numbers: Vec<u64> = (0..count).map(|n| n * step).collect();
            let sieve = Sieve::new(&numbers);
            assert!(numbers.iter().all(|number| sieve.may_contain(*number)));
            let others = (0..100_000).map(|n| n * step + count * step + 1);
            let passed = others.filter(|number| sieve.may_contain(*number)).count();
            let most = if count > 8_000 { 50_000 } else { 13_000 };
            assert!(passed < most, "{count} {step}: {passed}");
        }
    }
}
