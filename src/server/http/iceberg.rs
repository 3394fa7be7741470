//! The Iceberg REST catalog, in which each namespace is a read-only table.

use axum::Json;
use axum::extract::RawPathParams;
use axum::http::{Method, StatusCode};
use axum::response::IntoResponse;
use elacsym_api::wire::iceberg::{self, Page, parse_schema};
use elacsym_api::wire::namespace::metadata::ListRequest;
use elacsym_api::wire::parameters::Parameters;
use elacsym_api::{Action, Caller, Tenant};
use serde_json::{Value, json};

use super::error::Reply;
use crate::error::Error;
use crate::types::NamespaceName;

/// The most tables for a client that does not ask for pages.
const UNPAGED_TABLES_MAX: usize = 100_000;

/// `GET /iceberg/v1/config`.
pub(super) async fn config(caller: Caller) -> Reply<Json<Value>> {
    caller.check_any_namespace(Action::Inspect)?;
    Ok(Json(iceberg::config()))
}

/// `GET /iceberg/v1/namespaces`.
pub(super) async fn schemas(caller: Caller, parameters: Parameters) -> Reply<Json<Value>> {
    caller.check_any_namespace(Action::Inspect)?;
    let page = Page::parse(&parameters)?.unwrap_or(Page::FIRST);
    Ok(Json(iceberg::schemas(parameters.text("parent"), page)?))
}

/// `GET /iceberg/v1/namespaces/{name}`.
pub(super) async fn schema(caller: Caller, method: Method, path: RawPathParams) -> Reply {
    caller.check_any_namespace(Action::Inspect)?;
    let name = schema_name(&path);
    parse_schema(name)?;
    if method == Method::HEAD {
        return Ok(StatusCode::NO_CONTENT.into_response());
    }
    Ok(Json(json!({"namespace": [name], "properties": {}})).into_response())
}

/// `GET /iceberg/v1/namespaces/{name}/tables`: the namespaces that the caller may read.
pub(super) async fn tables(
    caller: Caller,
    path: RawPathParams,
    parameters: Parameters,
) -> Reply<Json<Value>> {
    caller.check_any_namespace(Action::Inspect)?;
    let schema = schema_name(&path);
    parse_schema(schema)?;
    let tables = |names: &[NamespaceName], next_token: Option<NamespaceName>| {
        let tables = names
            .iter()
            .map(|name| json!({"namespace": [schema], "name": name.as_str()}));
        Json(json!({"identifiers": Value::from_iter(tables), "next-page-token": next_token}))
    };
    if let Some(wanted_page) = Page::parse(&parameters)? {
        let request = ListRequest {
            prefix: String::new(),
            after: wanted_page.after.map(NamespaceName::parse).transpose()?,
            page_size: wanted_page.size,
        };
        let page = caller.list_namespaces(&request).await?;
        return Ok(tables(&page.names, page.next_after));
    }
    let names = caller.all_namespaces(UNPAGED_TABLES_MAX).await?;
    if names.len() <= UNPAGED_TABLES_MAX {
        return Ok(tables(&names, None));
    }
    let message = format!(
        "there are more than {UNPAGED_TABLES_MAX} tables: send `pageToken`, or load one by its name"
    );
    Err(Error::invalid(message).into())
}

/// `GET /iceberg/v1/namespaces/{name}/tables/{ns}`. `HEAD` only checks that the table exists.
pub(super) async fn table(tenant: Tenant, method: Method, path: RawPathParams) -> Reply {
    let options = parse_schema(schema_name(&path))?;
    if method == Method::HEAD {
        tenant.describe().await?;
        return Ok(StatusCode::NO_CONTENT.into_response());
    }
    Ok(Json(iceberg::table(&tenant.iceberg_table(options).await?)).into_response())
}

fn schema_name(path: &RawPathParams) -> &str {
    path.iter().next().map_or("", |(_, name)| name)
}
