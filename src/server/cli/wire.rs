//! Builds the parts that commands need around an engine: the runtime and the state of the HTTP API.

use std::sync::Arc;

use crate::config::Settings;
use crate::db::Node;
use crate::error::{Code, Error, ErrorKind, Result};
use crate::http::App;
use crate::runtime::MemoryBudget;
use crate::store::open;
use crate::tenancy::Tenancy;

/// Maximum wait for memory to hold a request body.
const BODY_WAIT_MS: u64 = 2_000;

/// Builds the runtime for all commands.
pub(super) fn runtime() -> Result<tokio::runtime::Runtime> {
    tokio::runtime::Builder::new_multi_thread()
        .enable_all()
        .build()
        .map_err(|error| Error::internal("cannot start the async runtime").with_source(error))
}

/// Builds the state of the HTTP API, and reads keys and tenants. Errors: `InvalidRequest` for the settings of tokens.
pub(super) async fn app(node: &Node, settings: &Settings) -> Result<App> {
    let (world, tenancy) = (node.world(), Tenancy::new(node.engine(), settings)?);
    tenancy.load().await?;
    Ok(App {
        engine: node.engine().clone(),
        tenancy: Arc::new(tenancy),
        metrics: Arc::clone(&world.metrics),
        budget: MemoryBudget::new(
            "request bodies",
            settings.server.max_inflight_body_bytes,
            BODY_WAIT_MS,
        ),
        compute: Arc::clone(&world.compute),
        settings: Arc::new(settings.server.clone()),
        clock: Arc::clone(&world.clock),
        entropy: Arc::clone(&world.entropy),
    })
}

/// Checks that the store exists. Opening creates a missing directory, which suits a server but would hide a mistyped path.
///
/// Errors: `NotFound`.
pub(super) async fn must_exist(url: &str) -> Result<()> {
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
