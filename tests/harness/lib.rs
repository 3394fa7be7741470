//! The simulated world of `tests/sim` and `tests/mixed`: virtual time, a store, faulty links to it, and nodes that stall and crash.
//!
//! Read `seeds.rs` first, then `world.rs`; `link.rs` has the faults.

#![allow(missing_docs)]

pub mod link;
pub mod network;
pub mod node;
pub mod random;
pub mod seeds;
pub mod store;
pub mod trap;
pub mod world;
