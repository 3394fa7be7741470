//! Reflection, in both versions that clients use. Like `/openapi.json`, it needs no key.

use std::sync::LazyLock;

use axum::Router;
use axum::extract::Request;
use axum::response::Response;
use elacsym_api::Service;
use futures::FutureExt;
use futures::future::BoxFuture;
use tonic_reflection::server::Builder;
use tower::ServiceExt;

use super::proto::DESCRIPTORS;
use crate::error::Result;

/// A request has only a name, and is outside the memory budget.
const REQUEST_BYTES_MAX: usize = 4 << 10;

static V1: LazyLock<Router> = LazyLock::new(|| {
    let server = builder().build_v1().expect("generated descriptors");
    Router::new().fallback_service(server.max_decoding_message_size(REQUEST_BYTES_MAX))
});
static V1ALPHA: LazyLock<Router> = LazyLock::new(|| {
    let server = builder().build_v1alpha().expect("generated descriptors");
    Router::new().fallback_service(server.max_decoding_message_size(REQUEST_BYTES_MAX))
});

fn builder() -> Builder<'static> {
    Builder::configure()
        .register_encoded_file_descriptor_set(DESCRIPTORS)
        .register_encoded_file_descriptor_set(tonic_health::pb::FILE_DESCRIPTOR_SET)
}

fn serve(router: &Router, request: Request) -> BoxFuture<'static, Result<Response>> {
    router
        .clone()
        .oneshot(request)
        .map(|Ok(response)| Ok(response))
        .boxed()
}

pub(super) fn serve_v1(_: Service, request: Request) -> BoxFuture<'static, Result<Response>> {
    serve(&V1, request)
}

pub(super) fn serve_v1alpha(_: Service, request: Request) -> BoxFuture<'static, Result<Response>> {
    serve(&V1ALPHA, request)
}
