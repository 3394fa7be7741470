//! The commit protocol and its visibility rules, as pure functions.
//!
//! Owns: log entries, the state they produce, the append, advance and probe state machines, the tail.
//! Must not know: IO, clocks, byte formats. The server, the simulator and the model run this same code. Read `state.rs`
//! first, then `apply.rs` and `append.rs`.

pub mod advance;
pub mod append;
mod apply;
pub mod chain;
pub mod checkpoint;
pub mod entry;
pub mod erasure;
pub mod erasure_notes;
pub mod erasure_rules;
mod id_index;
pub mod indexing;
pub mod invariant;
pub mod load;
pub mod load_job;
pub mod merge;
pub mod naming;
pub mod notes;
pub mod pick;
pub mod probe;
mod proof;
mod receipt;
pub mod segment;
mod segment_list;
pub mod settings;
pub mod shared_erasures;
pub mod state;
pub mod tail;
#[cfg(test)]
mod tests;
pub mod tree_build;
pub mod truncate;
mod types;
pub mod vector_index;
pub mod vector_policy;
mod weight;

pub use advance::{Advance, AdvanceEvent, AdvanceStep};
pub use append::{Append, AppendEvent, AppendStep};
pub use checkpoint::{Checkpoint, Parent, RestoreSource, Snapshot};
pub use entry::{Entry, SlotHeader};
pub use load::Load;
pub use load_job::LoadJob;
pub use pick::{Job, Policy};
pub use probe::{Probe, ProbeEvent, ProbeStep};
pub use proof::Proof;
pub use segment::{
    BitmapLocation, DeletionUpdate, Deletions, IndexUpdate, IndexedRows, RowNumbers, Segment,
    SegmentId, TreeFiles, VectorIndex,
};
pub use state::{Anchor, ApplyOutcome, State};
pub use tail::{Chunk, Tail, TailLookup, TailView, TouchedIds, UNMERGED_TEXT_CHUNK_ROWS_MIN};
pub use types::{Link, MergeInput, Rotation};
