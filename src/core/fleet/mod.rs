//! The rules among the servers of one bucket: their records, their messages, and who is preferred for what.
//!
//! Owns: the keys under `fleet/`, the encoding of calls, rendezvous hashing, the tickets of forwarded writes. Must not know: sockets,
//! clocks. Read `messages.rs` first. Only `tickets.rs` matters for safety: a wrong view of the rest costs time.

mod binary;
mod decoder;
pub mod messages;
mod placement;
pub mod records;
pub mod report;
pub mod scans;
mod tickets;

pub use placement::{
    Balance, Loads, Placement, STRIPE_ROWS, name_key, rendezvous_weight, stripe_key,
};
pub use records::{ServerId, ServerRecord};
pub use tickets::{Approval, Intent, Proposal, Tickets};
