//! Qdrant's gRPC interface, for a listener of its own. A message becomes the body of its REST route, so that one parser checks both.
//!
//! Owns: the method table, and the differences between the two forms. Must not know: what a call does. Read `requests.rs` first.

mod decode;
mod encode;
mod replies;
mod requests;
mod schema;

use axum::Router;
use axum::extract::Request;
use axum::response::Response;
use elacsym_api::Service;
use elacsym_qdrant::{self as qdrant, Form, Matrix, Operation, Reply as Results, UpdateKind};
use serde_json::Value;

use super::dispatch::{observe, router_for, whole_response};
use super::frames::{self, Frames};
use crate::error::{Code, Error, ErrorKind, Result};
use crate::http::qdrant::classify;
use crate::http::{
    NO_ROUTE, Observation, Permission, RouteKind, api_key, byte_stream, check_headers, check_proxy,
};

const HEALTH_CHECK: &str = "/qdrant.Qdrant/HealthCheck";

#[rustfmt::skip]
const METHODS: &[(&str, Operation)] = &[
    ("/qdrant.Collections/Get",                   Operation::Describe),
    ("/qdrant.Collections/List",                  Operation::ListCollections),
    ("/qdrant.Collections/Create",                Operation::Create),
    ("/qdrant.Collections/Update",                Operation::Configure),
    ("/qdrant.Collections/Delete",                Operation::Delete),
    ("/qdrant.Collections/UpdateAliases",         Operation::ChangeAliases),
    ("/qdrant.Collections/ListCollectionAliases", Operation::CollectionAliases),
    ("/qdrant.Collections/ListAliases",           Operation::ListAliases),
    ("/qdrant.Collections/CollectionExists",      Operation::Exists),
    ("/qdrant.Points/Upsert",                     Operation::Update(UpdateKind::Upsert)),
    ("/qdrant.Points/Delete",                     Operation::Update(UpdateKind::Delete)),
    ("/qdrant.Points/UpdateVectors",              Operation::Update(UpdateKind::UpdateVectors)),
    ("/qdrant.Points/DeleteVectors",              Operation::Update(UpdateKind::DeleteVectors)),
    ("/qdrant.Points/SetPayload",                 Operation::Update(UpdateKind::SetPayload)),
    ("/qdrant.Points/OverwritePayload",           Operation::Update(UpdateKind::OverwritePayload)),
    ("/qdrant.Points/DeletePayload",              Operation::Update(UpdateKind::DeletePayload)),
    ("/qdrant.Points/ClearPayload",               Operation::Update(UpdateKind::ClearPayload)),
    ("/qdrant.Points/UpdateBatch",                Operation::UpdateBatch),
    ("/qdrant.Points/CreateFieldIndex",           Operation::CreateIndex),
    ("/qdrant.Points/DeleteFieldIndex",           Operation::DeleteIndex),
    ("/qdrant.Points/CreateVectorName",           Operation::AddVector),
    ("/qdrant.Points/DeleteVectorName",           Operation::RemoveVector),
    ("/qdrant.Points/Get",                        Operation::Retrieve),
    ("/qdrant.Points/Scroll",                     Operation::Scroll),
    ("/qdrant.Points/Count",                      Operation::Count),
    ("/qdrant.Points/Facet",                      Operation::Facet),
    ("/qdrant.Points/Query",                      Operation::Query(Form::Query, Results::Points)),
    ("/qdrant.Points/QueryBatch",                 Operation::Query(Form::Query, Results::Batch)),
    ("/qdrant.Points/QueryGroups",                Operation::Query(Form::Query, Results::Groups)),
    ("/qdrant.Points/Search",                     Operation::Query(Form::Search, Results::Points)),
    ("/qdrant.Points/SearchBatch",                Operation::Query(Form::Search, Results::Batch)),
    ("/qdrant.Points/SearchGroups",               Operation::Query(Form::Search, Results::Groups)),
    ("/qdrant.Points/SearchMatrixPairs",          Operation::Matrix(Matrix::Pairs)),
    ("/qdrant.Points/SearchMatrixOffsets",        Operation::Matrix(Matrix::Offsets)),
    ("/qdrant.Points/Recommend",                  Operation::Query(Form::Recommend, Results::Points)),
    ("/qdrant.Points/RecommendBatch",             Operation::Query(Form::Recommend, Results::Batch)),
    ("/qdrant.Points/RecommendGroups",            Operation::Query(Form::Recommend, Results::Groups)),
];

/// Builds the router of Qdrant's gRPC port, for [`crate::http::serve`].
pub fn router(service: Service) -> Router {
    router_for(service, respond)
}

async fn respond(service: Service, request: Request) -> Response {
    let method = METHODS
        .iter()
        .find(|(path, _)| *path == request.uri().path());
    let (path, (permission, kind)) = match method {
        Some((path, operation)) => (*path, classify(*operation)),
        None if request.uri().path() == HEALTH_CHECK => {
            (HEALTH_CHECK, (Permission::Public, RouteKind::Repeatable))
        }
        None => (NO_ROUTE, (Permission::Public, RouteKind::Repeatable)),
    };
    let observation = Observation::begin(&service, &request, path, permission, kind);
    let operation = method.map(|(_, operation)| *operation);
    let call = |request, _| Box::pin(run(&service, operation, permission, request, &observation));
    observe(&observation, request, call).await
}

async fn run(
    service: &Service,
    operation: Option<Operation>,
    permission: Permission,
    request: Request,
    observation: &Observation<'_>,
) -> Result<Response> {
    check_headers(request.headers())?;
    check_proxy(service, &request)?;
    let start_us = service.clock().monotonic_us();
    let (parts, body) = request.into_parts();
    let (request_type, reply_type) = schema::method(parts.uri.path()).ok_or_else(|| {
        let message = format!(
            "Elacsym does not serve `{:.200}` of Qdrant's API",
            parts.uri.path()
        );
        Error::new(ErrorKind::NotFound, Code::NoSuchRoute, message)
    })?;
    let Some(operation) = operation else {
        return Ok(whole_response(
            frames::single(&encode::message(reply_type, qdrant::version()))?.into(),
        ));
    };
    let caller = service.authenticate(api_key(&parts.headers)).await?;
    observation.caller.set(caller.name());
    if let Permission::InPath(action) | Permission::InBody(action) = permission {
        caller.check_any_namespace(action)?;
    }
    let payload = Frames::new(&parts.headers, byte_stream(body))?
        .only(&caller)
        .await?;
    let parse = move |bytes: &[u8], meter: &_| {
        Ok((
            decode::message(request_type, bytes, meter)?,
            bytes.len() as u64,
        ))
    };
    let ((body, n_bytes), _reservation) = payload.parse(parse).await?;
    let text = |name: &str| body.get(name).and_then(Value::as_str);
    let tenant = match operation.action() {
        Some(action) => {
            let name = qdrant::namespace_of(text("collection_name").unwrap_or_default())?;
            observation.namespace.set(name.as_str());
            Some(caller.enter(name, action).await?)
        }
        None => None,
    };
    let item = text("field_name")
        .or(text("vector_name"))
        .unwrap_or_default()
        .to_owned();
    let request = qdrant::Request {
        caller: caller.clone(),
        tenant,
        item,
        waits: body["wait"] == true,
        body,
        n_bytes,
    };
    let service = service.clone();
    let encode = move |result| {
        let reply = replies::envelope(reply_type, result, service.clock().seconds_since(start_us));
        frames::single(&encode::message(reply_type, reply))
    };
    let frame = operation.run(request, encode).await.map_err(|error| {
        match error.kind() {
            // Clients tell these errors by their first words.
            ErrorKind::NotFound | ErrorKind::InvalidRequest | ErrorKind::Conflict => {
                Error::new(error.kind(), error.code(), qdrant::describe_error(&error))
            }
            _ => error,
        }
    })?;
    Ok(whole_response(caller.charge_response(frame)?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn method_table_has_every_method_of_the_proto_files() {
        let mut paths = Vec::from_iter(METHODS.iter().map(|(path, _)| *path).chain([HEALTH_CHECK]));
        paths.sort_unstable();
        assert_eq!(paths, Vec::from_iter(schema::paths()));
    }
}
