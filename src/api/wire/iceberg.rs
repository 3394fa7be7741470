//! The read-only part of Apache Iceberg's REST catalog. Its namespaces are called schemas here, as in SQL.

use serde_json::{Value, json};

use super::status::ErrorReply;
use crate::engine::{IcebergTable, UnsignedValues};
use crate::error::{Code, Error, ErrorKind, Result};

/// The schemas of the catalog. Both have every namespace as a table.
const SCHEMAS: [(&str, UnsignedValues); 2] = [
    ("default", UnsignedValues::Exact),
    ("signed", UnsignedValues::Wrapped),
];

/// Looks up a schema. Errors: `NotFound`.
pub fn parse_schema(name: &str) -> Result<UnsignedValues> {
    let schema = SCHEMAS.into_iter().find(|(schema, _)| *schema == name);
    schema.map(|(_, unsigned)| unsigned).ok_or_else(|| {
        let message = format!("the catalog has no namespace `{name:.200}`: expected `default` or `signed`, as in `default.books`");
        Error::new(ErrorKind::NotFound, Code::ObjectNotFound, message)
    })
}

/// The configuration of a client. It holds nothing about the store: readers bring their own credentials.
pub fn config() -> Value {
    json!({"defaults": {}, "overrides": {}, "endpoints": [
        "GET /v1/{prefix}/namespaces",
        "GET /v1/{prefix}/namespaces/{namespace}",
        "HEAD /v1/{prefix}/namespaces/{namespace}",
        "GET /v1/{prefix}/namespaces/{namespace}/tables",
        "GET /v1/{prefix}/namespaces/{namespace}/tables/{table}",
        "HEAD /v1/{prefix}/namespaces/{namespace}/tables/{table}",
    ]})
}

/// The schemas below `parent`, of which only the root has any. Errors: `NotFound`.
pub fn schemas(parent: Option<&str>) -> Result<Value> {
    let names = match parent.filter(|parent| !parent.is_empty()) {
        Some(parent) => parse_schema(parent).map(|_| Vec::new())?,
        None => SCHEMAS.map(|(name, _)| [name]).to_vec(),
    };
    Ok(json!({"namespaces": names}))
}

/// The response to loading a table.
pub fn table(table: &IcebergTable) -> Value {
    json!({"metadata-location": table.location, "metadata": table.metadata, "config": {}})
}

/// An error response as Iceberg's clients expect it, with the other fields of any error.
pub fn error(error: &Error, status: u16, request_id: &str) -> Value {
    let kind = match (error.code(), status) {
        (Code::NamespaceNotFound, _) => "NoSuchTableException",
        (Code::ObjectNotFound, _) => "NoSuchNamespaceException",
        (_, 401) => "NotAuthorizedException",
        (_, 403) => "ForbiddenException",
        (_, 400..500) => "BadRequestException",
        _ => "ServiceFailureException",
    };
    let mut body = json!(ErrorReply::new(error, request_id));
    body["error"] = json!({"message": error.message(), "type": kind, "code": status});
    body
}
