//! The third configuration: two compactors, a flusher, an index builder, a pinner and garbage collectors.
//!
//! Other configurations cover slot races: here an append is atomic and only its timing matters. Every entry goes through
//! `State::apply`, in the ground truth and again in each node that catches up. Read `world.rs` first (store, ground truth and
//! invariants), then `actor.rs`, `worker.rs`, `collector.rs` and `scenario.rs`; `broken.rs` holds the test-only mutations of
//! the state machine.

mod actor;
mod broken;
mod collector;
mod files;
mod scenario;
mod system;
mod worker;
mod world;

pub use scenario::{MUTATIONS, SCENARIOS};
pub use system::{Action, System};
pub use world::World;
