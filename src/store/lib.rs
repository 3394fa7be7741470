//! The effects of Elacsym: object stores and their cache, models, clocks and threads, metrics and spans, and the settings.
//!
//! Programs that embed Elacsym depend on `elacsym-engine`. Read the `Bucket` trait in `store/mod.rs` first.

pub mod config;
pub mod models;
pub mod runtime;
pub mod store;
pub mod telemetry;

use elacsym_macros::{ThreadSafe, boxed};
use elacsym_types::{error, types};
