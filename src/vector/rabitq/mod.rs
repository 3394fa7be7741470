//! Vector quantization with error bounds (RaBitQ, Gao and Long 2024; multi-bit extension: Gao et al. 2025).
//!
//! Owns: the rotated space, the codes of a cluster's rows, the query that is compared with them.
//! Must not know: clustering, files, deletions. Read first: `space.rs`, then `encode.rs`.
//!
//! A row `y` near a centroid `c` has the residual `r = y - c`, which is stored as
//! - a *scan code*, the sign of each component, in blocks of 64 rows (`kernel/codes/mod.rs` has their bytes):
//!   read for every row of a cluster to select candidates;
//! - a *row code*, 4 or 8 bits per component: read only for candidates, to estimate their distance.
//!
//! Both are unbiased: over random rotations the mean of their estimates is the distance.
//!
//! Distances are comparable only within one query. They are squared euclidean distances: of the normalised vectors under
//! cosine, and minus the row's squared norm under dot product, which leaves `-2 x.q` plus a per-query constant. An estimate
//! near 0 may be negative.

mod encode;
mod origin;
mod query;
mod rotation;
mod round;
mod single;
mod space;

pub use encode::{RowCodeBits, encode_cluster, scan_bytes, step};
pub use query::{CodeQuery, Estimate, ROUNDING};
pub use space::Space;

pub(crate) use encode::{add_biases, clear_block, decode as decode_around_zero, signs};
pub(crate) use origin::Correction;
pub(crate) use round::{from_bf16, nearest_bf16};
pub(crate) use single::{
    ScanEncoder, copy_scan_code, decode_point, has_scan_code, put_scan_code, scan_code_bytes,
    scan_error, snap,
};
pub(crate) use space::scaled_to;

pub use super::kernel::codes::BLOCK_ROWS;

#[cfg(test)]
mod tests;
