//! The Elacsym search engine as a library.

pub mod background;
pub mod config;
pub mod manifest;
pub mod namespace;
pub mod runtime;
pub mod segment;
pub mod store;
pub mod telemetry;
pub mod wal;

pub use elacsym_core::{error, filter, format, index, lsm, query, rows, text, types, vector};
