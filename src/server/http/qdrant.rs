//! Qdrant's REST interface, for a listener of its own: its routes and its envelope.

use axum::extract::{FromRequest, FromRequestParts, RawPathParams, Request, State};
use axum::http::request::Parts;
use axum::http::{HeaderMap, HeaderValue, Method, StatusCode, Uri, header};
use axum::middleware::from_fn_with_state;
use axum::response::{IntoResponse, Response};
use axum::routing::{MethodFilter, on};
use axum::{Json, Router};
use elacsym_api::wire::parameters::Parameters;
use elacsym_api::{Action, Caller, Payload, Service, Tenant};
use elacsym_qdrant::{self as qdrant, Form, Matrix, Operation, Reply as Results, UpdateKind};
use serde_json::{Value, json};
use tower::ServiceExt as _;

use super::authorize::{ANONYMOUS_BYTES_MAX, describe_rate, refuse};
use super::body::json_bytes;
use super::error::{Problem, Reply};
use super::headers::{api_key, check_headers};
use super::observe::{NO_ROUTE, Observation, RouteKind};
use super::permission::Permission;
use super::{AppState, browser, compression};
use crate::error::{Code, Error, ErrorKind, Result};

/// The reply names Qdrant where clients demand that, so this header tells what is really there.
const SERVER: &str = concat!("elacsym/", env!("CARGO_PKG_VERSION"));

/// The path below which the server's own port has these routes too, for programs that know only that port.
pub(crate) const PREFIX: &str = "/qdrant";

/// The query parameters of a request that changes data. Only `wait` has an effect, and the others change no result.
const CHANGE_PARAMETERS: [&str; 4] = ["wait", "ordering", "timeout", "consistency"];

/// The work behind a route.
#[derive(Debug, Clone, Copy)]
enum Endpoint {
    Version,
    /// Answers with this text while the server runs, or while it is ready.
    Probe(&'static str),
    Cluster,
    Call(Operation),
    Unknown,
}

const READY: &str = "all shards are ready";

const fn update(kind: UpdateKind) -> Endpoint {
    Endpoint::Call(Operation::Update(kind))
}

const fn search(form: Form, results: Results) -> Endpoint {
    Endpoint::Call(Operation::Query(form, results))
}

#[rustfmt::skip]
const ROUTES: &[(Method, &str, Endpoint)] = &[
    (Method::GET,    "/",                                          Endpoint::Version),
    (Method::GET,    "/healthz",                                   Endpoint::Probe("healthz check passed")),
    (Method::GET,    "/livez",                                     Endpoint::Probe("healthz check passed")),
    (Method::GET,    "/readyz",                                    Endpoint::Probe(READY)),
    (Method::GET,    "/cluster",                                   Endpoint::Cluster),
    (Method::GET,    "/aliases",                                   Endpoint::Call(Operation::ListAliases)),
    (Method::GET,    "/collections",                               Endpoint::Call(Operation::ListCollections)),
    (Method::POST,   "/collections/aliases",                       Endpoint::Call(Operation::ChangeAliases)),
    (Method::GET,    "/collections/{ns}",                          Endpoint::Call(Operation::Describe)),
    (Method::PUT,    "/collections/{ns}",                          Endpoint::Call(Operation::Create)),
    (Method::PATCH,  "/collections/{ns}",                          Endpoint::Call(Operation::Configure)),
    (Method::DELETE, "/collections/{ns}",                          Endpoint::Call(Operation::Delete)),
    (Method::GET,    "/collections/{ns}/exists",                   Endpoint::Call(Operation::Exists)),
    (Method::GET,    "/collections/{ns}/aliases",                  Endpoint::Call(Operation::CollectionAliases)),
    (Method::PUT,    "/collections/{ns}/index",                    Endpoint::Call(Operation::CreateIndex)),
    (Method::DELETE, "/collections/{ns}/index/{item}",             Endpoint::Call(Operation::DeleteIndex)),
    (Method::PUT,    "/collections/{ns}/vectors/{item}",           Endpoint::Call(Operation::AddVector)),
    (Method::DELETE, "/collections/{ns}/vectors/{item}",           Endpoint::Call(Operation::RemoveVector)),
    (Method::POST,   "/collections/{ns}/facet",                    Endpoint::Call(Operation::Facet)),
    (Method::POST,   "/collections/{ns}/points",                   Endpoint::Call(Operation::Retrieve)),
    (Method::GET,    "/collections/{ns}/points/{item}",            Endpoint::Call(Operation::Point)),
    (Method::POST,   "/collections/{ns}/points/scroll",            Endpoint::Call(Operation::Scroll)),
    (Method::POST,   "/collections/{ns}/points/count",             Endpoint::Call(Operation::Count)),
    (Method::POST,   "/collections/{ns}/points/batch",             Endpoint::Call(Operation::UpdateBatch)),
    (Method::PUT,    "/collections/{ns}/points",                   update(UpdateKind::Upsert)),
    (Method::POST,   "/collections/{ns}/points/delete",            update(UpdateKind::Delete)),
    (Method::POST,   "/collections/{ns}/points/payload",           update(UpdateKind::SetPayload)),
    (Method::PUT,    "/collections/{ns}/points/payload",           update(UpdateKind::OverwritePayload)),
    (Method::POST,   "/collections/{ns}/points/payload/delete",    update(UpdateKind::DeletePayload)),
    (Method::POST,   "/collections/{ns}/points/payload/clear",     update(UpdateKind::ClearPayload)),
    (Method::PUT,    "/collections/{ns}/points/vectors",           update(UpdateKind::UpdateVectors)),
    (Method::POST,   "/collections/{ns}/points/vectors/delete",    update(UpdateKind::DeleteVectors)),
    (Method::POST,   "/collections/{ns}/points/query",             search(Form::Query, Results::Points)),
    (Method::POST,   "/collections/{ns}/points/query/batch",       search(Form::Query, Results::Batch)),
    (Method::POST,   "/collections/{ns}/points/query/groups",      search(Form::Query, Results::Groups)),
    (Method::POST,   "/collections/{ns}/points/search",            search(Form::Search, Results::Points)),
    (Method::POST,   "/collections/{ns}/points/search/batch",      search(Form::Search, Results::Batch)),
    (Method::POST,   "/collections/{ns}/points/search/groups",     search(Form::Search, Results::Groups)),
    (Method::POST,   "/collections/{ns}/points/search/matrix/pairs",   Endpoint::Call(Operation::Matrix(Matrix::Pairs))),
    (Method::POST,   "/collections/{ns}/points/search/matrix/offsets", Endpoint::Call(Operation::Matrix(Matrix::Offsets))),
    (Method::POST,   "/collections/{ns}/points/recommend",         search(Form::Recommend, Results::Points)),
    (Method::POST,   "/collections/{ns}/points/recommend/batch",   search(Form::Recommend, Results::Batch)),
    (Method::POST,   "/collections/{ns}/points/recommend/groups",  search(Form::Recommend, Results::Groups)),
];

/// Builds the router of Qdrant's REST port, for [`serve`](super::serve).
pub fn router(service: Service) -> Router {
    let state = AppState(service);
    let handler = |route: &'static str, endpoint| {
        move |State(state): State<AppState>, request: Request| {
            respond(state, route, endpoint, request)
        }
    };
    let mut router = Router::new();
    for (method, route, endpoint) in ROUTES {
        let filter = MethodFilter::try_from(method.clone()).expect("a standard method");
        router = router.route(route, on(filter, handler(route, *endpoint)));
    }
    let unknown = handler(NO_ROUTE, Endpoint::Unknown);
    router = router
        .fallback(unknown)
        .method_not_allowed_fallback(unknown)
        .layer(compression());
    if !state.settings().allowed_origins.is_empty() {
        router = router.layer(from_fn_with_state(state.clone(), browser::share_response));
    }
    // A layer of a router runs after its routing, so an outer router mends the path.
    let routes: Router = router.with_state(state);
    Router::new().fallback_service(routes.map_request(drop_extra_slashes))
}

/// Qdrant ignores doubled and final slashes, which come from an address that ends in a slash.
fn drop_extra_slashes(mut request: Request) -> Request {
    let path = request.uri().path();
    if path.contains("//") || path.ends_with('/') {
        let segments = Vec::from_iter(path.split('/').filter(|segment| !segment.is_empty()));
        let query = request.uri().query().map(|query| format!("?{query}"));
        let target = format!("/{}{}", segments.join("/"), query.unwrap_or_default());
        let mut parts = request.uri().clone().into_parts();
        parts.path_and_query = target.parse().ok();
        if let Ok(uri) = Uri::from_parts(parts) {
            *request.uri_mut() = uri;
        }
    }
    request
}

/// The permission and the kind of a call, for its log and its time limit.
pub(crate) fn classify(operation: Operation) -> (Permission, RouteKind) {
    match (operation, operation.action()) {
        (Operation::ChangeAliases, _) => (Permission::InBody(Action::Manage), RouteKind::Change),
        (_, None) => (Permission::Key, RouteKind::Repeatable),
        (Operation::Update(_) | Operation::UpdateBatch, Some(action)) => {
            (Permission::InPath(action), RouteKind::Write)
        }
        (_, Some(Action::Read)) => (Permission::InPath(Action::Read), RouteKind::Query),
        (_, Some(action)) => (Permission::InPath(action), RouteKind::Change),
    }
}

async fn respond(
    state: AppState,
    route: &'static str,
    endpoint: Endpoint,
    request: Request,
) -> Response {
    let (permission, kind) = match endpoint {
        Endpoint::Version | Endpoint::Probe(_) => (Permission::Public, RouteKind::Repeatable),
        Endpoint::Cluster | Endpoint::Unknown => (Permission::Key, RouteKind::Repeatable),
        Endpoint::Call(operation) => classify(operation),
    };
    let observation = Observation::begin(&state, &request, route, permission, kind);
    let exchange = Exchange {
        state: &state,
        observation: &observation,
        permission,
        start_us: state.clock().monotonic_us(),
    };
    let limit_ms = observation.time_limit_ms();
    let mut response = match observation
        .run(limit_ms, Box::pin(exchange.serve(endpoint, request)))
        .await
    {
        Some(Ok(response)) => response,
        Some(Err(error)) => Problem::from(error).into_response(),
        None => Problem::from(observation.timeout_error(limit_ms)).into_response(),
    };
    if let Some(problem) = response.extensions_mut().remove::<Problem>() {
        observation.report(&problem);
        response = problem.render(
            &observation.request_id,
            std::mem::take(response.headers_mut()),
        );
        let body = json!({"status": {"error": qdrant::describe_error(problem.error())}, "type": problem.error().code().name(), "time": exchange.seconds()});
        *response.body_mut() = body.to_string().into();
    }
    response
        .headers_mut()
        .insert(header::SERVER, HeaderValue::from_static(SERVER));
    observation.end(response.status(), response.headers_mut());
    response
}

fn has_parameter(uri: &Uri, wanted: &str) -> bool {
    uri.query().is_some_and(|query| {
        query
            .split('&')
            .any(|pair| pair.eq_ignore_ascii_case(wanted))
    })
}

/// A request and its reply.
struct Exchange<'a> {
    state: &'a AppState,
    observation: &'a Observation<'a>,
    permission: Permission,
    start_us: u64,
}

impl Exchange<'_> {
    fn seconds(&self) -> f64 {
        self.state.clock().seconds_since(self.start_us)
    }

    async fn serve(&self, endpoint: Endpoint, request: Request) -> Response {
        if let Err(error) = check_headers(request.headers()) {
            return Problem::new(StatusCode::REQUEST_HEADER_FIELDS_TOO_LARGE, error)
                .into_response();
        }
        let origin = browser::check(self.state, &request, self.permission);
        match endpoint {
            _ if origin.is_err() => {}
            _ if browser::is_preflight(&request) => return browser::preflight(request.headers()),
            Endpoint::Version => return Json(qdrant::version()).into_response(),
            Endpoint::Probe(READY) if !self.state.is_ready() => {
                return Problem::from(Error::unavailable("the node is not ready to serve"))
                    .into_response();
            }
            Endpoint::Probe(text) => return text.into_response(),
            _ => {}
        }
        let (mut parts, body) = request.into_parts();
        let caller = match self.authenticate(origin, &parts.headers).await {
            Ok(caller) => caller,
            Err(error) => return refuse(error, &parts.headers, body, ANONYMOUS_BYTES_MAX).await,
        };
        let admission = self.admit(&caller, endpoint, &mut parts).await;
        let admission = admission.and_then(|admitted| {
            if matches!(endpoint, Endpoint::Call(_)) && self.permission.exceeds_reading() {
                let query = parts.uri.query().unwrap_or_default();
                Parameters::from_query(query).only(&CHANGE_PARAMETERS)?;
            }
            Ok(admitted)
        });
        let mut response = match admission {
            Ok((tenant, item)) => self
                .call(
                    caller.clone(),
                    endpoint,
                    (tenant, item),
                    Request::from_parts(parts, body),
                )
                .await
                .into_response(),
            Err(error) => {
                refuse(
                    error,
                    &parts.headers,
                    body,
                    self.state.settings().max_body_bytes,
                )
                .await
            }
        };
        if let Some(rate) = caller.rate() {
            describe_rate(response.headers_mut(), &rate);
        }
        response
    }

    async fn authenticate(&self, origin: Result<()>, headers: &HeaderMap) -> Result<Caller> {
        origin?;
        let caller = self.state.authenticate(api_key(headers)).await?;
        self.observation.caller.set(caller.name());
        Ok(caller)
    }

    /// Checks the permission before the body is read. Returns the collection and the item of the path.
    async fn admit(
        &self,
        caller: &Caller,
        endpoint: Endpoint,
        parts: &mut Parts,
    ) -> Result<(Option<Tenant>, String)> {
        match (endpoint, self.permission) {
            (Endpoint::Unknown, _) => {
                let message = format!(
                    "Elacsym does not serve `{} {:.200}` of Qdrant's API; it lacks snapshots, shards, peers and telemetry",
                    parts.method,
                    parts.uri.path()
                );
                Err(Error::new(ErrorKind::NotFound, Code::NoSuchRoute, message))
            }
            _ if has_parameter(&parts.uri, "timeout=0") => Err(Error::malformed(
                "[timeout: value 0 invalid, must be 1 or larger]",
            )),
            (_, Permission::InPath(action)) => {
                let parameters = RawPathParams::from_request_parts(parts, &()).await;
                let parameters = parameters
                    .map_err(|_| Error::invalid("expected percent-encoded UTF-8 in the path"))?;
                let find = |wanted: &str| {
                    parameters
                        .iter()
                        .find(|(name, _)| *name == wanted)
                        .map_or("", |(_, value)| value)
                };
                let name = qdrant::namespace_of(find("ns"))
                    .map_err(|error| Error::malformed(error.message()))?;
                self.observation.namespace.set(name.as_str());
                Ok((
                    Some(caller.enter(name, action).await?),
                    find("item").to_owned(),
                ))
            }
            (_, Permission::InBody(action)) => caller
                .check_any_namespace(action)
                .map(|()| (None, String::new())),
            _ => Ok((None, String::new())),
        }
    }

    async fn call(
        &self,
        caller: Caller,
        endpoint: Endpoint,
        (tenant, item): (Option<Tenant>, String),
        mut request: Request,
    ) -> Reply {
        let Endpoint::Call(operation) = endpoint else {
            return Ok(Json(
                json!({"result": {"status": "disabled"}, "status": "ok", "time": self.seconds()}),
            )
            .into_response());
        };
        request.extensions_mut().insert(caller.clone());
        if let Some(tenant) = &tenant {
            request.extensions_mut().insert(tenant.clone());
        }
        let waits = has_parameter(request.uri(), "wait=true");
        let payload = Payload::from_request(request, self.state).await?;
        let ((body, n_bytes), _reservation) = payload
            .parse(move |bytes, meter| {
                Ok((operation.parse_body(bytes, meter)?, bytes.len() as u64))
            })
            .await?;
        let request = qdrant::Request {
            caller: caller.clone(),
            tenant,
            item,
            body,
            n_bytes,
            waits,
        };
        let service = self.state.0.clone();
        let start_us = self.start_us;
        let encode = move |result| {
            let reply = Value::from_iter([
                ("result", result),
                ("status", "ok".into()),
                ("time", service.clock().seconds_since(start_us).into()),
            ]);
            serde_json::to_vec(&reply)
                .map_err(|error| Error::internal("cannot encode the response").with_source(error))
        };
        let text = operation.run(request, encode).await?;
        Ok(json_bytes(caller.charge_response(text)?))
    }
}
