//! Manifests in the bucket: a state as an immutable object, and the advisory copies of the newest.
//!
//! Owns: loading the newest readable one, writing one, the divergence alarm.
//! Must not know: rows, requests. Read `load.rs` first.

mod load;
pub mod pins;
mod write;

pub use load::{LoadOptions, LoadOutcome, Origin, load_at, load_newest};
pub use write::{WriteStatus, create, put_copies, put_hint, write};
