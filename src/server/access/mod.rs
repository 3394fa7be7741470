//! Authentication: API keys and their principals.
//!
//! Must not know: HTTP, status codes, where keys are configured. Read `auth.rs` first.

pub mod auth;

pub use auth::{Keyring, Principal};
