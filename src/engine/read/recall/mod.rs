//! The recall of vector searches: `measure.rs` on request, `sample.rs` from live traffic.

pub(super) mod measure;
pub(super) mod sample;
