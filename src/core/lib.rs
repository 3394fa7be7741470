//! The core of Elacsym: file formats, indexes, query evaluation and the commit protocol, without IO, clocks or randomness.
//!
//! Programs that embed Elacsym depend on `elacsym-engine`. The protocol is in `lsm/apply.rs`, `lsm/append.rs` and `lsm/advance.rs`.

pub mod filter;
pub mod fleet;
pub mod format;
pub mod index;
pub mod lsm;
pub mod query;
pub mod rows;
pub mod text;

pub use elacsym_types::{error, sequence, types};
pub use elacsym_vector as vector;
