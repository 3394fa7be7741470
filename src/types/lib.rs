//! The vocabulary of Elacsym: errors, names, ids, values, schemas and limits, without IO.
//!
//! Programs that embed Elacsym depend on `elacsym-engine`.

pub mod error;
pub mod sequence;
pub mod types;
