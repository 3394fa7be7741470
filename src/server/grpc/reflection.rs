//! Reflection, in both versions that clients use. Like `/openapi.json`, it needs no key.

use std::sync::LazyLock;

use axum::Router;
use axum::body::Body;
use axum::extract::Request;
use axum::http::Uri;
use axum::response::Response;
use elacsym_api::Service;
use futures::future::BoxFuture;
use futures::stream::{self, BoxStream};
use futures::{FutureExt, StreamExt, TryStreamExt};
use tonic::{Status, Streaming};
use tonic_reflection::pb::v1::server_reflection_client::ServerReflectionClient;
use tonic_reflection::pb::v1::server_reflection_response::MessageResponse;
use tonic_reflection::pb::v1::server_reflection_server::{
    ServerReflection, ServerReflectionServer,
};
use tonic_reflection::pb::v1::{ErrorResponse, ServerReflectionRequest, ServerReflectionResponse};
use tonic_reflection::server::Builder;
use tower::ServiceExt;

use super::proto::DESCRIPTORS;
use crate::error::Result;
use crate::runtime::clock::within_ms;

/// A request has only a name, and is outside the memory budget.
const REQUEST_BYTES_MAX: usize = 4 << 10;
/// The messages of both versions are encoded alike, so only the path tells them apart.
const V1_PATH: &str = "/grpc.reflection.v1.ServerReflection/ServerReflectionInfo";
const V1ALPHA_PATH: &str = "/grpc.reflection.v1alpha.ServerReflection/ServerReflectionInfo";

static V1: LazyLock<Router> = LazyLock::new(|| {
    Router::new().fallback_service(builder().build_v1().expect("generated descriptors"))
});
static V1ALPHA: LazyLock<Router> = LazyLock::new(|| {
    let server = builder().build_v1alpha().expect("generated descriptors");
    Router::new().fallback_service(server.map_request(|request| with_path(request, V1ALPHA_PATH)))
});

fn builder() -> Builder<'static> {
    Builder::configure()
        .register_encoded_file_descriptor_set(DESCRIPTORS)
        .register_encoded_file_descriptor_set(tonic_health::pb::FILE_DESCRIPTOR_SET)
}

fn with_path(mut request: Request, path: &'static str) -> Request {
    *request.uri_mut() = Uri::from_static(path);
    request
}

/// Puts each question to the library's service in a call of its own, because that ends its stream at the first unknown name. The
/// protocol asks for an `error_response`, after which the stream goes on.
struct Reflection {
    library: &'static Router,
    idle_timeout_ms: u64,
}

#[tonic::async_trait]
impl ServerReflection for Reflection {
    type ServerReflectionInfoStream = BoxStream<'static, Result<ServerReflectionResponse, Status>>;

    async fn server_reflection_info(
        &self,
        request: tonic::Request<Streaming<ServerReflectionRequest>>,
    ) -> Result<tonic::Response<Self::ServerReflectionInfoStream>, Status> {
        let (library, idle_timeout_ms) = (self.library, self.idle_timeout_ms);
        // The connection takes a pending response for a running request, also while this waits for the client.
        let questions = stream::unfold(request.into_inner(), move |mut questions| async move {
            Some((
                within_ms(idle_timeout_ms, questions.next()).await??,
                questions,
            ))
        });
        let answers = questions.and_then(move |question| answer(library, question).map(Ok));
        Ok(answers.boxed().into())
    }
}

async fn answer(library: &Router, question: ServerReflectionRequest) -> ServerReflectionResponse {
    let mut client = ServerReflectionClient::new(library.clone());
    let questions = stream::iter([question.clone()]);
    let outcome = async {
        let mut answers = client.server_reflection_info(questions).await?.into_inner();
        let answer = answers.message().await?;
        answer.ok_or_else(|| Status::internal("reflection gave no answer"))
    };
    outcome
        .await
        .unwrap_or_else(|status| ServerReflectionResponse {
            valid_host: question.host.clone(),
            original_request: Some(question),
            message_response: Some(MessageResponse::ErrorResponse(ErrorResponse {
                error_code: status.code().into(),
                error_message: status.message().to_owned(),
            })),
        })
}

fn serve(
    library: &'static Router,
    service: &Service,
    request: Request,
) -> BoxFuture<'static, Result<Response>> {
    let idle_timeout_ms = service.settings().idle_timeout_ms;
    ServerReflectionServer::new(Reflection {
        library,
        idle_timeout_ms,
    })
    .max_decoding_message_size(REQUEST_BYTES_MAX)
    .oneshot(with_path(request, V1_PATH))
    .map(|Ok(response)| Ok(response.map(Body::new)))
    .boxed()
}

pub(super) fn serve_v1(service: Service, request: Request) -> BoxFuture<'static, Result<Response>> {
    serve(&V1, &service, request)
}

pub(super) fn serve_v1alpha(
    service: Service,
    request: Request,
) -> BoxFuture<'static, Result<Response>> {
    serve(&V1ALPHA, &service, request)
}
