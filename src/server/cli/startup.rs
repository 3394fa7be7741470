//! The steps that commands share before their work: building the runtime, and checking that the store exists.

use crate::error::{Code, Error, ErrorKind, Result};
use crate::store::open;

/// Builds the runtime for all commands.
pub(super) fn runtime() -> Result<tokio::runtime::Runtime> {
    tokio::runtime::Builder::new_multi_thread()
        .enable_all()
        .build()
        .map_err(|error| Error::internal("cannot start the async runtime").with_source(error))
}

/// Checks that the store exists. Opening creates a missing directory, which suits a server but would hide a mistyped path.
///
/// Errors: `NotFound`.
pub(super) async fn check_store_exists(url: &str) -> Result<()> {
    if open::exists(url).await? {
        return Ok(());
    }
    let message = format!("directory `{url}` was not found");
    Err(Error::new(
        ErrorKind::NotFound,
        Code::ObjectNotFound,
        message,
    ))
}
