//! Bulk loads: hands the body of a request to the importer.

use axum::Json;
use axum::extract::Request;
use axum::http::header;
use elacsym_api::Tenant;
use elacsym_api::import::{ImportOptions, LoadReply, Upload};
use elacsym_api::wire::parameters::Parameters;

use super::body::byte_stream;
use super::error::Problem;
use super::extract::idempotency_text;

/// `POST /v1/namespaces/{ns}/bulk`.
pub(super) async fn load(
    tenant: Tenant,
    parameters: Parameters,
    request: Request,
) -> Result<Json<LoadReply>, Problem> {
    let options = ImportOptions::parse(&parameters)?;
    let (parts, body) = request.into_parts();
    let content_type = parts.headers.get(header::CONTENT_TYPE);
    let content_encoding = parts.headers.get(header::CONTENT_ENCODING);
    let upload = Upload {
        stream: byte_stream(body),
        content_type: content_type
            .and_then(|value| value.to_str().ok())
            .map(str::to_owned),
        // An unreadable encoding is an unsupported one, not an absent one.
        content_encoding: content_encoding.map(|value| value.to_str().unwrap_or("?").to_owned()),
        idempotency_key: idempotency_text(&parts.headers)?,
    };
    Ok(Json(tenant.import(options, upload).await?))
}
