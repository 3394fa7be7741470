//! The number of clusters to probe for a miss rate, which `calibration.rs` calibrates.

/// The default miss rate (1 - recall).
pub const DEFAULT_MISS_RATE: f64 = 0.02;
/// The share of the miss rate that calibration queries may lose in unprobed clusters. Short queries, which are unlike the rows, lose two and a
/// half times as much in a large index of text embeddings; quantization loses next to nothing.
pub(super) const CALIBRATION_MISS_SHARE: f64 = 0.4;

/// Calibrated neighbour counts; other counts follow a power law.
pub(super) const NEIGHBOUR_COUNTS: [usize; 2] = [10, 100];
/// Number of calibrated miss rates: 1/2, 1/4 and so on.
const MISS_RATE_STEPS: usize = 8;

/// Probe counts by neighbour count and miss rate.
#[derive(Debug, Clone, Copy, PartialEq, Default)]
pub struct Reach {
    /// Probe counts for 10 and 100 neighbours, at miss rates of 1/2, 1/4 and so on.
    pub clusters: [[u32; MISS_RATE_STEPS]; 2],
}

impl Reach {
    /// The number of clusters to probe for `neighbours` rows at `miss_rate`.
    pub(super) fn clusters(&self, neighbours: f64, miss_rate: f64) -> usize {
        let logarithms = self
            .clusters
            .map(|clusters| interpolate_miss_rate(clusters.map(|n| f64::from(n).ln()), miss_rate));
        interpolate_neighbours(logarithms, neighbours).exp().ceil() as usize
    }
}

/// Interpolates between the values for the calibrated miss rates.
fn interpolate_miss_rate(values: [f64; MISS_RATE_STEPS], miss_rate: f64) -> f64 {
    let halvings = -miss_rate.log2() - 1.0;
    let step = (halvings.max(0.0) as usize).min(MISS_RATE_STEPS - 2);
    values[step] + (halvings - step as f64) * (values[step + 1] - values[step])
}

/// Interpolates between the values for [`NEIGHBOUR_COUNTS`].
fn interpolate_neighbours([few, many]: [f64; 2], neighbours: f64) -> f64 {
    let [low, high] = NEIGHBOUR_COUNTS.map(|neighbours| (neighbours as f64).ln());
    few + (neighbours.ln() - low) / (high - low) * (many - few)
}
