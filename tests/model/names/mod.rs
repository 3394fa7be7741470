//! The fourth configuration: one name, its successive namespaces, and servers that delete, restore and reap them.
//!
//! Other configurations cover slot races: here a commit is an atomic compare-and-append. Every entry goes through
//! `State::apply`, and `lsm::naming` identifies incomplete operations. Read `world.rs` first (store and invariants), then
//! `server.rs` and `scenario.rs`.

mod scenario;
mod server;
mod system;
mod world;

pub use scenario::{MUTATIONS, SCENARIOS};
pub use system::{Action, System};
pub use world::World;
