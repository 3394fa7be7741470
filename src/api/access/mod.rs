//! Authentication: operator keys, stored keys and tokens, and the principals they stand for.
//!
//! Owns: the access log in the bucket, which also holds the tenants. Must not know: HTTP routes, status codes, the engine. Read
//! `authenticator.rs` first, then `principal.rs` and `log.rs`.

mod authenticator;
mod claim_lookup;
mod claims;
mod directory;
mod identity;
mod jwks;
mod keyring;
mod keys;
mod log;
mod moment;
mod pacer;
mod principal;
mod signatures;
mod token_policy;

pub use authenticator::Authenticator;
pub use directory::Directory;
pub use keys::{KeySpec, NewKey};
pub use log::AccessLog;
pub use principal::{Grant, Pattern, Principal, forbidden, parse_role};

use crate::error::{Code, Error, ErrorKind};

fn unauthenticated(message: impl Into<String>) -> Error {
    Error::new(ErrorKind::Unauthenticated, Code::Unauthenticated, message)
}
pub use self::identity::Identity;
