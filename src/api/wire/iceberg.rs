//! The read-only part of Apache Iceberg's REST catalog. Its namespaces are called schemas here, as in SQL.

use serde_json::{Value, json};

use super::parameters::Parameters;
use super::status::ErrorReply;
use crate::engine::{Float16Columns, IcebergOptions, IcebergTable, UnsignedValues};
use crate::error::{Code, Error, ErrorKind, Result};

/// The schemas of the catalog. Each has every namespace as a table. In the order of their names, by which they are paged.
const SCHEMAS: [(&str, UnsignedValues, Float16Columns); 4] = [
    ("default", UnsignedValues::Exact, Float16Columns::Omitted),
    ("float16", UnsignedValues::Exact, Float16Columns::Widened),
    ("signed", UnsignedValues::Wrapped, Float16Columns::Omitted),
    (
        "signed_float16",
        UnsignedValues::Wrapped,
        Float16Columns::Widened,
    ),
];

/// The most names of a page.
const PAGE_SIZE_MAX: usize = 1_000;

/// The part of a listing that a client asks for.
#[derive(Debug, Clone, Copy)]
pub struct Page<'a> {
    /// The last name of the page before; `None` for the first page.
    pub after: Option<&'a str>,
    /// The most names.
    pub size: usize,
}

impl<'a> Page<'a> {
    /// The largest first page.
    pub const FIRST: Self = Self {
        after: None,
        size: PAGE_SIZE_MAX,
    };

    /// Returns `None` without a `pageToken`: such a client expects all names. Errors: `InvalidRequest`.
    pub fn parse(parameters: &'a Parameters) -> Result<Option<Self>> {
        let size = parameters.number("pageSize", 1..=i32::MAX as usize)?;
        Ok(parameters.text("pageToken").map(|token| Self {
            after: Some(token).filter(|token| !token.is_empty()),
            size: size.unwrap_or(PAGE_SIZE_MAX).min(PAGE_SIZE_MAX),
        }))
    }
}

/// Looks up a schema. Errors: `NotFound`.
pub fn parse_schema(name: &str) -> Result<IcebergOptions> {
    let schema = SCHEMAS.into_iter().find(|(schema, ..)| *schema == name);
    schema.map(|(_, unsigned, float16)| IcebergOptions { unsigned, float16 }).ok_or_else(|| {
        let message = format!("the catalog has no namespace `{name:.200}`: expected `default`, `signed`, `float16` or `signed_float16`, as in `default.books`");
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
pub fn schemas(parent: Option<&str>, page: Page<'_>) -> Result<Value> {
    let mut names = match parent.filter(|parent| !parent.is_empty()) {
        Some(parent) => parse_schema(parent).map(|_| Vec::new())?,
        None => SCHEMAS.map(|(name, ..)| [name]).to_vec(),
    };
    names.retain(|[name]| page.after.is_none_or(|after| *name > after));
    let has_more = names.len() > page.size;
    names.truncate(page.size);
    let next_token = names.last().filter(|_| has_more).map(|[name]| name);
    Ok(json!({"namespaces": names, "next-page-token": next_token}))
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
