//! The Elacsym search engine as a library.

pub mod background;
mod catalog;
pub mod config;
pub mod engine;
mod maintain;
pub mod manifest;
mod namespace;
mod read;
mod repair;
pub mod runtime;
pub mod segment;
pub mod store;
pub mod telemetry;
pub mod wal;
mod write;

pub use elacsym_core::{error, filter, format, index, lsm, query, rows, text, types, vector};
