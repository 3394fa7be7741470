//! The standard health service. A server is serving while it is ready, as at `/ready`.

use axum::body::Body;
use axum::extract::Request;
use axum::http::Uri;
use axum::response::Response;
use elacsym_api::Service;
use futures::future::BoxFuture;
use futures::stream::{self, BoxStream};
use futures::{FutureExt, StreamExt};
use tonic::Status;
use tonic::codec::CompressionEncoding;
use tonic_health::pb::health_check_response::ServingStatus;
use tonic_health::pb::health_server::{Health, HealthServer};
use tonic_health::pb::{HealthCheckRequest, HealthCheckResponse};
use tower::ServiceExt;

use super::shape::FILES;
use crate::error::Result;
use crate::runtime::clock::sleep_ms;

/// A request has only a name, and is outside the memory budget.
const REQUEST_BYTES_MAX: usize = 4 << 10;

/// Time between two looks at the status for a watcher, milliseconds. Models load without a signal.
const WATCH_INTERVAL_MS: u64 = 200;

#[derive(Clone)]
struct Readiness(Service);

impl Readiness {
    /// The status of a service, or with an empty name of the server.
    fn status(&self, name: &str) -> ServingStatus {
        let mut names = FILES.file.iter().flat_map(|file| {
            file.service
                .iter()
                .map(|service| (file.package(), service.name()))
        });
        if !name.is_empty() && !names.any(|known_name| name.rsplit_once('.') == Some(known_name)) {
            ServingStatus::ServiceUnknown
        } else if self.0.is_ready() && self.0.check_models().is_ok() {
            ServingStatus::Serving
        } else {
            ServingStatus::NotServing
        }
    }
}

fn response(status: ServingStatus) -> HealthCheckResponse {
    HealthCheckResponse {
        status: status.into(),
    }
}

#[tonic::async_trait]
impl Health for Readiness {
    type WatchStream = BoxStream<'static, Result<HealthCheckResponse, Status>>;

    async fn check(
        &self,
        request: tonic::Request<HealthCheckRequest>,
    ) -> Result<tonic::Response<HealthCheckResponse>, Status> {
        match self.status(&request.get_ref().service) {
            ServingStatus::ServiceUnknown => Err(Status::not_found(
                "unknown service: expected a name such as `elacsym.v1.SearchService`, or none",
            )),
            status => Ok(response(status).into()),
        }
    }

    async fn watch(
        &self,
        request: tonic::Request<HealthCheckRequest>,
    ) -> Result<tonic::Response<Self::WatchStream>, Status> {
        let service = self.0.clone();
        let last_status = stream::once(async move {
            service.draining().await;
            ServingStatus::NotServing
        });
        let first_status = self.status(&request.get_ref().service);
        let (readiness, name) = (self.clone(), request.into_inner().service);
        let once_ready = stream::once(async move {
            while first_status == ServingStatus::NotServing && readiness.0.is_ready() {
                sleep_ms(WATCH_INTERVAL_MS).await;
                if readiness.status(&name) == ServingStatus::Serving {
                    return Some(ServingStatus::Serving);
                }
            }
            None
        });
        let once_ready = once_ready.filter_map(std::future::ready);
        let statuses = stream::iter([first_status])
            .chain(once_ready)
            .chain(last_status);
        Ok(statuses.map(response).map(Ok).boxed().into())
    }
}

pub(super) fn serve(service: Service, request: Request) -> BoxFuture<'static, Result<Response>> {
    let server = HealthServer::new(Readiness(service))
        .accept_compressed(CompressionEncoding::Gzip)
        .max_decoding_message_size(REQUEST_BYTES_MAX);
    server
        .oneshot(request)
        .map(|Ok(response)| Ok(response.map(Body::new)))
        .boxed()
}

/// VecStore's messages are encoded as the standard ones are.
pub(super) fn serve_vecstore(
    service: Service,
    mut request: Request,
) -> BoxFuture<'static, Result<Response>> {
    *request.uri_mut() = Uri::from_static("/grpc.health.v1.Health/Check");
    serve(service, request)
}
