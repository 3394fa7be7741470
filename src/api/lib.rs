//! The rules of a request to Elacsym, for every protocol: authentication, scopes, row policies, quotas, metering, the JSON format
//! and the importer.
//!
//! An adapter authenticates a [`Caller`], has it admitted to a namespace as a [`Tenant`], and calls one method, which checks its
//! own [`Action`]:
//!
//! ```
//! use elacsym_api::wire::query::body::parse_query;
//! use elacsym_api::{Action, Service};
//! use elacsym_engine::Result;
//! use elacsym_engine::query::reply::QueryResponse;
//! use elacsym_engine::types::NamespaceName;
//!
//! async fn query(service: &Service, key: &str, name: &str, json: Vec<u8>) -> Result<QueryResponse> {
//!     let caller = service.authenticate(Some(key)).await?;
//!     let tenant = caller.admit(NamespaceName::parse(name)?, Action::Read)?;
//!     let (mut body, _memory) = caller.payload(json.into()).await?.parse(parse_query).await?;
//!     tenant.run_query(&mut body).await
//! }
//! ```
//!
//! A [`Tenant`] also takes the library's requests:
//!
//! ```
//! async fn search(tenant: &elacsym_api::Tenant) -> elacsym_engine::Result<()> {
//!     let mut request = elacsym_engine::search("sea").into_request()?;
//!     tenant.estimate(&request).await?;
//!     tenant.query(&mut request).await?;
//!     tenant.explain(request).await.map(drop)
//! }
//! ```
//!
//! The engine is private to the [`Service`], so no adapter can skip a rule:
//!
//! ```compile_fail,E0624
//! fn skip_the_rules(service: &elacsym_api::Service) {
//!     service.engine();
//! }
//! ```
//!
//! ```compile_fail,E0624
//! fn skip_the_rules(tenant: &elacsym_api::Tenant) {
//!     tenant.engine();
//! }
//! ```

#[doc(hidden)]
pub mod access;
#[doc(hidden)]
pub mod files;
pub mod import;
mod service;
#[doc(hidden)]
pub mod tenancy;
#[doc(hidden)]
#[expect(
    missing_debug_implementations,
    reason = "requests hold keys and documents, which must stay out of logs"
)]
pub mod wire;

use elacsym_engine::{
    access_log, config, engine, error, filter, fleet, format, models, node, query, rows, runtime,
    store, telemetry, text, types,
};
use elacsym_macros::ThreadSafe;

pub use elacsym_engine::types::quota::Quotas;
pub use service::{
    Action, Body, Caller, EmbeddedService, Feed, Namespaces, NodeHealth, Operator, Owner, Payload,
    PeerCaller, Reservation, Service, ServiceParts, Tenant,
};
