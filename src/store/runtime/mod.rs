//! Runtime services: time, randomness, CPU threads, memory permits, shutdown, and failpoints for tests.
//!
//! Owns: all reads of clocks, OS randomness and memory size; the compute and connection threads.
//! Must not know: namespaces, queries, HTTP.
//! Read `compute.rs` first.

pub mod allocator;
mod backoff;
pub mod clock;
pub mod compute;
pub mod defer;
pub mod event_loops;
pub mod failpoint;
pub mod fairness;
pub mod fork;
pub mod in_place;
pub mod memory;
pub mod memory_limit;
pub mod meter;
pub mod open_files;
pub mod periodic;
pub mod permit;
pub mod request_times;
mod scheduler;
pub mod semaphore;
pub mod shutdown;
pub mod tasks;
mod work_class;

pub use backoff::Backoff;
pub use clock::{ManualClock, OsEntropy, SeededEntropy, SystemClock};
pub use compute::ComputePool;
pub use event_loops::EventLoops;
pub use failpoint::FailPoint;
pub use fairness::{CpuShare, Fairness};
pub use memory_limit::JobClaim;
pub use meter::Meter;
pub use permit::{Lease, MemoryBudget, Permit};
pub use request_times::{RequestTimes, Wait};
pub use semaphore::{FairPermit, FairSemaphore, Rejection, SemaphoreLimits};
pub use shutdown::Shutdown;
pub use work_class::WorkClass;

/// Whether this is not a release build. Defined here, because Cargo's profile `dev` gives debug assertions to this crate alone.
pub const IS_QUICK_BUILD: bool = cfg!(debug_assertions);
