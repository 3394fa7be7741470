//! Responses to work that may outlast its request: the result if it ends in time, otherwise 202 and an operation to poll.

use axum::Json;
use axum::extract::{FromRequestParts, State};
use axum::http::request::Parts;
use axum::http::{HeaderMap, StatusCode, header};
use axum::response::{IntoResponse, Response};
use futures::FutureExt;

use super::AppState;
use super::dto::operation::{
    OperationError, OperationHandle, OperationResult, OperationState, OperationStatus, ReportView,
};
use super::dto::status::ErrorReply;
use super::error::Problem;
use super::extract::NamedPath;
use crate::engine::{Engine, Operation, OperationOutcome, Report};
use crate::error::Result;
use crate::runtime::clock::within_ms;
use crate::types::NamespaceName;

/// Longest wait for an operation, milliseconds. The clients of the API time out after a minute.
pub(super) const WAIT_MS_MAX: u64 = 30_000;
const RESPOND_ASYNC: &str = "respond-async";

/// An extractor that runs an operation and waits as long as the request's `Prefer` header allows.
pub(super) struct Runner {
    pub(super) state: AppState,
    /// Whether the client knows to poll after a 202.
    pub(super) may_poll: bool,
    pub(super) wait_ms: u64,
}

impl FromRequestParts<AppState> for Runner {
    type Rejection = std::convert::Infallible;

    async fn from_request_parts(
        parts: &mut Parts,
        state: &AppState,
    ) -> Result<Self, Self::Rejection> {
        Ok(Self::new(state, &parts.headers))
    }
}

impl Runner {
    /// Reads `Prefer: respond-async, wait=SECONDS` (RFC 7240).
    pub(super) fn new(state: &AppState, headers: &HeaderMap) -> Self {
        let values = headers
            .get_all("prefer")
            .iter()
            .filter_map(|value| value.to_str().ok());
        let preferences: Vec<String> = values
            .flat_map(|value| value.split(','))
            .map(|one| one.trim().to_ascii_lowercase())
            .collect();
        let seconds = preferences
            .iter()
            .find_map(|one| one.strip_prefix("wait=")?.parse::<u64>().ok());
        let longest = WAIT_MS_MAX.min(state.settings.request_timeout_ms / 2);
        Self {
            state: AppState::clone(state),
            may_poll: preferences.iter().any(|one| one == RESPOND_ASYNC),
            wait_ms: seconds.map_or(longest, |seconds| {
                seconds.saturating_mul(1_000).min(longest)
            }),
        }
    }

    /// Starts `work` and responds. Errors: those of the work, if it ends in time.
    pub(super) async fn run<F>(
        &self,
        name: &NamespaceName,
        work: impl FnOnce(Engine, NamespaceName) -> F + Send,
    ) -> Result<Response, Problem>
    where
        F: Future<Output = Result<Report>> + Send + 'static,
    {
        let engine = &self.state.engine;
        let operation = engine.begin(name, work(engine.clone(), name.clone()).boxed())?;
        respond(name, &operation, self.wait_ms).await
    }
}

/// Waits up to `wait_ms` for an operation. With 0, responds with 202 even if it has ended.
pub(super) async fn respond(
    name: &NamespaceName,
    operation: &Operation,
    wait_ms: u64,
) -> Result<Response, Problem> {
    let ended = match wait_ms {
        0 => None,
        wait_ms => within_ms(wait_ms, operation.ended()).await,
    };
    if let Some(ended) = ended {
        return Ok(Json(report_of(operation, &ended)?).into_response());
    }
    let handle = Json(OperationHandle {
        status: OperationState::Running,
        token: operation.token(),
    });
    if operation.is_compaction {
        // The clients would poll it, and expect another shape of result.
        return Ok((StatusCode::ACCEPTED, handle).into_response());
    }
    let location = [(
        header::LOCATION,
        format!("/v1/namespaces/{name}/operations/{}", operation.token()),
    )];
    Ok((
        StatusCode::ACCEPTED,
        location,
        [("preference-applied", RESPOND_ASYNC)],
        handle,
    )
        .into_response())
}

/// `GET /v1/namespaces/{ns}/operations/{token}`: the status of an operation that returned 202.
pub(super) async fn status(
    State(state): State<AppState>,
    NamedPath(name, token): NamedPath,
) -> Result<Response, Problem> {
    let operation = state.engine.operation(&name, &token)?;
    let ended = operation.has_ended();
    let result = match ended.as_deref() {
        None => None,
        Some(ended) if operation.is_compaction => {
            Some(OperationResult::Compaction(report_of(&operation, ended)?))
        }
        Some(OperationOutcome {
            outcome: Err(error),
            ..
        }) => Some(OperationResult::Failure {
            error: OperationError {
                status_code: Problem::from(error.duplicate()).status().as_u16(),
                detail: ErrorReply::new(error, &token),
            },
        }),
        Some(ended) => Some(OperationResult::Success {
            success: report_of(&operation, ended)?,
        }),
    };
    let reply = OperationStatus {
        finish_time: ended.as_ref().map(|ended| ended.at.to_rfc3339()),
        status: if result.is_some() {
            OperationState::Finished
        } else {
            OperationState::Running
        },
        start_time: operation.began_at.to_rfc3339(),
        result,
    };
    Ok(Json(reply).into_response())
}

fn report_of<'a>(operation: &Operation, ended: &'a OperationOutcome) -> Result<ReportView<'a>> {
    let duration_ms = u64::try_from(ended.at.0.saturating_sub(operation.began_at.0)).unwrap_or(0);
    match &ended.outcome {
        Ok(report) => Ok(ReportView::new(report, duration_ms)),
        Err(error) => Err(error.duplicate()),
    }
}
