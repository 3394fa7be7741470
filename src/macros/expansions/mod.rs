//! The code that each macro generates.
//!
//! Owns: parsing and tokens. Must not know: any other crate of Elacsym. Read the macros' documentation in `lib.rs` first.

pub(crate) mod boxed;
pub(crate) mod thread_safe;
