//! The simulated world of `tests/sim` and `tests/mixed`: virtual time, a store, faulty links to it, and nodes that stall and crash.
//!
//! Read `seeds.rs` first, then `world.rs`; `link.rs` has the faults. `scan.rs` searches the stored bytes, and `vectors.rs` reads the
//! vector indexes for it.

#![allow(missing_docs)]

mod blocking;
pub mod keys;
pub mod link;
pub mod network;
pub mod node;
pub mod random;
pub mod scan;
pub mod seeds;
pub mod store;
pub mod trap;
pub mod vectors;
pub mod world;

/// The system's allocator would take a sixth of these tests' time.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;
