//! Responses to work that may outlast its request: the result if it ends in time, otherwise 202 and an operation to poll.

use std::convert::Infallible;
use std::sync::Arc;

use axum::Json;
use axum::extract::FromRequestParts;
use axum::http::request::Parts;
use axum::http::{HeaderMap, StatusCode, header};
use axum::response::IntoResponse;
use elacsym_api::Tenant;
use elacsym_api::wire::operation::{
    OperationError, OperationHandle, OperationResult, OperationState, OperationStatus, ReportView,
};
use elacsym_api::wire::status::ErrorReply;
use serde_json::{Value, json};

use super::AppState;
use super::error::{Reply, status_code};
use super::extract::{CommandCall, PathName};
use crate::engine::{Operation, OperationOutcome};
use crate::error::Result;
use crate::runtime::clock::within_ms;

/// Longest wait for an operation, milliseconds. The clients of the API time out after a minute.
pub(super) const WAIT_MS_MAX: u64 = 30_000;
const RESPOND_ASYNC: &str = "respond-async";

/// The wait for an operation that a request's `Prefer` header allows.
pub(super) struct Preferences {
    /// Whether the client knows to poll after a 202.
    pub(super) may_poll: bool,
    pub(super) wait_ms: u64,
}

impl FromRequestParts<AppState> for Preferences {
    type Rejection = Infallible;

    async fn from_request_parts(
        parts: &mut Parts,
        state: &AppState,
    ) -> Result<Self, Self::Rejection> {
        let mut preferences = Self::new(state, &parts.headers);
        if CommandCall::may_take_long(&parts.extensions) {
            preferences.wait_ms = u64::MAX;
        }
        Ok(preferences)
    }
}

impl Preferences {
    /// Reads `Prefer: respond-async, wait=SECONDS` (RFC 7240).
    pub(super) fn new(state: &AppState, headers: &HeaderMap) -> Self {
        let values = headers
            .get_all("prefer")
            .iter()
            .filter_map(|value| value.to_str().ok());
        let preferences: Vec<String> = values
            .flat_map(|value| value.split(','))
            .map(|preference| preference.trim().to_ascii_lowercase())
            .collect();
        let seconds = preferences
            .iter()
            .find_map(|preference| preference.strip_prefix("wait=")?.parse::<u64>().ok());
        let max_wait_ms = match state.settings().scale_to_zero {
            // No work may outlast its request.
            true => u64::MAX,
            false => WAIT_MS_MAX.min(state.settings().request_timeout_ms / 2),
        };
        Self {
            may_poll: preferences
                .iter()
                .any(|preference| preference == RESPOND_ASYNC),
            wait_ms: seconds.map_or(max_wait_ms, |seconds| {
                seconds.saturating_mul(1_000).min(max_wait_ms)
            }),
        }
    }
}

/// Waits up to `wait_ms` for an operation. With 0, responds with 202 even if it has ended.
pub(super) async fn respond(tenant: &Tenant, operation: &Arc<Operation>, wait_ms: u64) -> Reply {
    let final_outcome = match wait_ms {
        0 => None,
        wait_ms => within_ms(wait_ms, operation.ended()).await,
    };
    if let Some(final_outcome) = final_outcome {
        return Ok(Json(ReportView::from_outcome(operation, &final_outcome)?).into_response());
    }
    let handle = hand_out(tenant, operation).await?;
    if operation.is_compaction {
        // The clients would poll it, and expect another shape of result.
        return Ok((StatusCode::ACCEPTED, handle).into_response());
    }
    let location = [(
        header::LOCATION,
        format!(
            "/v1/namespaces/{}/operations/{}",
            tenant.name(),
            operation.token()
        ),
    )];
    Ok((
        StatusCode::ACCEPTED,
        location,
        [("preference-applied", RESPOND_ASYNC)],
        handle,
    )
        .into_response())
}

/// Returns the token of an operation, once any server can answer its polls.
pub(super) async fn hand_out(
    tenant: &Tenant,
    operation: &Arc<Operation>,
) -> Reply<Json<OperationHandle>> {
    let render = |operation: &Operation| match render_status(operation) {
        Ok(body) => json!({"status": 200, "body": body}),
        Err(error) => {
            json!({"status": status_code(&error), "body": ErrorReply::new(&error, &operation.token())})
        }
    };
    tenant.share_operation(operation, render).await?;
    Ok(Json(OperationHandle {
        status: OperationState::Running,
        token: operation.token(),
    }))
}

/// `GET /v1/namespaces/{ns}/operations/{token}`: the status of an operation that returned 202.
pub(super) async fn status(tenant: Tenant, PathName(token): PathName) -> Reply {
    if let Ok(operation) = tenant.operation(&token) {
        return Ok(Json(render_status(&operation)?).into_response());
    }
    let response = tenant.shared_operation(&token).await?;
    let status = response["status"]
        .as_u64()
        .and_then(|status| StatusCode::from_u16(status.try_into().ok()?).ok());
    Ok((
        status.unwrap_or(StatusCode::INTERNAL_SERVER_ERROR),
        Json(&response["body"]),
    )
        .into_response())
}

/// Errors: that of a compaction. Other operations report theirs in the status.
fn render_status(operation: &Operation) -> Result<Value> {
    let token = operation.token();
    let final_outcome = operation.has_ended();
    let result = match final_outcome.as_deref() {
        None => None,
        Some(final_outcome) if operation.is_compaction => Some(OperationResult::Compaction(
            ReportView::from_outcome(operation, final_outcome)?,
        )),
        Some(OperationOutcome {
            outcome: Err(error),
            ..
        }) => Some(OperationResult::Failure {
            error: OperationError {
                status_code: status_code(error),
                detail: ErrorReply::new(error, &token),
            },
        }),
        Some(final_outcome) => Some(OperationResult::Success {
            success: ReportView::from_outcome(operation, final_outcome)?,
        }),
    };
    let reply = OperationStatus {
        finish_time: final_outcome
            .as_ref()
            .map(|final_outcome| final_outcome.at.to_rfc3339()),
        status: if result.is_some() {
            OperationState::Finished
        } else {
            OperationState::Running
        },
        progress: (operation.progress.get())
            .filter(|_| result.is_none())
            .map(|progress| progress.stage().into()),
        start_time: operation.began_at.to_rfc3339(),
        result,
    };
    Ok(json!(reply))
}
