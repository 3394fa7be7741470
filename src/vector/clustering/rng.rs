//! Deterministic sampling.

/// A seeded splitmix64 generator.
#[derive(Debug)]
pub(crate) struct SplitMix64(u64);

impl SplitMix64 {
    pub(crate) fn new(seed: u64) -> Self {
        Self(seed)
    }

    /// Draws a number below `end`, which must be positive. The bias is at most `end / 2^32`.
    pub(crate) fn next_below(&mut self, end: usize) -> usize {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let bits = (self.0 ^ (self.0 >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let bits = (bits ^ (bits >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        let high_bits = (bits ^ (bits >> 31)) >> 32;
        ((high_bits * end as u64) >> 32) as usize
    }

    /// Draws `min(count, end)` distinct numbers below `end`, in ascending order.
    ///
    /// The sample is stratified, one number from each of `count` equal ranges, so it covers ordered data evenly.
    pub(crate) fn stratified_sample(&mut self, count: usize, end: usize) -> Vec<u32> {
        let count = count.min(end);
        let bound = |stratum: usize| (stratum as u64 * end as u64 / count as u64) as usize;
        (0..count)
            .map(|stratum| {
                let start = bound(stratum);
                (start + self.next_below(bound(stratum + 1) - start)) as u32
            })
            .collect()
    }
}
