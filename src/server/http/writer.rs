//! The context that every route for operations shares: the idempotency key and the start time.

use std::sync::Arc;

use axum::extract::FromRequestParts;
use axum::http::request::Parts;

use super::AppState;
use super::body::{Payload, Reservation};
use super::dto::documents::{BatchReply, labels};
use super::error::Problem;
use super::extract::{StartTime, half_digest, idempotency_key, idempotency_text};
use super::tenant::Tenant;
use crate::engine::IdempotencyKey;
use crate::error::Result;
use crate::runtime::Meter;
use crate::types::document::{WriteBatch, WriteOutcome};

/// An extractor that parses and commits one write.
pub(super) struct Writer {
    pub(super) state: AppState,
    started: StartTime,
    /// Covers method and URL as well as the body: on these routes they say what is written.
    key: Option<IdempotencyKey>,
    body_bytes: usize,
    _reservation: Option<Reservation>,
}

impl FromRequestParts<AppState> for Writer {
    type Rejection = Problem;

    async fn from_request_parts(parts: &mut Parts, state: &AppState) -> Result<Self, Problem> {
        let key = idempotency_text(&parts.headers)?;
        Ok(Self {
            key: key.map(|text| {
                idempotency_key(&text, format!("{} {}", parts.method, parts.uri).as_bytes())
            }),
            started: StartTime::from_request_parts(parts, state).await?,
            state: Arc::clone(state),
            body_bytes: 0,
            _reservation: None,
        })
    }
}

impl Writer {
    /// Parses the body, and holds its memory until the writer is dropped.
    pub(super) async fn parse<T: Send + 'static>(
        &mut self,
        sent: Payload,
        parse: impl FnOnce(&[u8], &Meter) -> Result<T> + Send + 'static,
    ) -> Result<T> {
        let key = self.key;
        let parse = move |bytes: &[u8], meter: &Meter| {
            let key = key.map(|key| IdempotencyKey {
                body: key.body ^ half_digest(bytes),
                ..key
            });
            Ok((parse(bytes, meter)?, key, bytes.len()))
        };
        let ((parsed, key, body_bytes), reservation) = sent.parse(&self.state, parse).await?;
        (self.key, self.body_bytes, self._reservation) = (key, body_bytes, Some(reservation));
        Ok(parsed)
    }

    /// Commits a write. Errors: as `Tenant::write`.
    pub(super) async fn commit(
        &self,
        tenant: &Tenant,
        mut batch: WriteBatch,
    ) -> Result<WriteOutcome> {
        batch.bytes = self.body_bytes;
        tenant.write(batch, self.key).await
    }

    /// Commits operations and reports on each.
    pub(super) async fn commit_batch(
        &self,
        tenant: &Tenant,
        batch: WriteBatch,
    ) -> Result<BatchReply> {
        let labels = labels(&batch);
        let outcome = self.commit(tenant, batch).await?;
        Ok(BatchReply::new(
            &labels,
            outcome,
            self.started.elapsed_ms(&self.state),
        ))
    }
}
