//! The core of Elacsym: types, file formats, indexes, query evaluation and the commit protocol, without IO, clocks or randomness.
//!
//! Programs that embed Elacsym depend on `elacsym-engine`. The protocol is in `lsm/apply.rs`, `lsm/append.rs` and `lsm/advance.rs`.

pub mod error;
pub mod filter;
pub mod format;
pub mod index;
pub mod lsm;
pub mod query;
pub mod rows;
pub mod sequence;
pub mod text;
pub mod types;
pub mod vector;
