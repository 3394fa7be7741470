//! The Elacsym search engine as a library.
//!
#![doc = include_str!("../../docs/embedding.md")]

pub mod background;
mod catalog;
pub mod config;
pub mod db;
pub mod engine;
mod history;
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

pub use db::{
    Attribute, Document, Elacsym, Filter, Hit, Literal, Namespace, Options, Query, Write, asc,
    bm25, desc, hybrid, nearest, order_by, search,
};
pub use error::{Code, Error, ErrorKind, Result};
pub use query::request::Consistency;
pub use types::{DistanceMetric, DocId, IdKind, Language, ScalarType, Value};

pub use elacsym_core::{error, filter, format, index, lsm, query, rows, text, types, vector};
