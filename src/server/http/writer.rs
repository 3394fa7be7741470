//! The context that every route for operations shares: the idempotency key and the memory of the body.

use axum::extract::FromRequestParts;
use axum::http::request::Parts;
use elacsym_api::wire::idempotency::{idempotency_key, short_digest};
use elacsym_api::{Payload, Reservation, Tenant};

use super::AppState;
use super::error::Problem;
use super::extract::idempotency_text;
use crate::engine::IdempotencyKey;
use crate::error::Result;
use crate::runtime::Meter;
use crate::types::write::{WriteBatch, WriteOutcome};

/// An extractor that parses and commits one write.
pub(super) struct Writer {
    /// Covers method and URL as well as the body: on these routes they say what is written.
    key: Option<IdempotencyKey>,
    body_bytes: usize,
    _reservation: Option<Reservation>,
}

impl FromRequestParts<AppState> for Writer {
    type Rejection = Problem;

    async fn from_request_parts(parts: &mut Parts, _: &AppState) -> Result<Self, Problem> {
        let key = idempotency_text(&parts.headers)?;
        Ok(Self {
            key: key.map(|text| {
                idempotency_key(&text, format!("{} {}", parts.method, parts.uri).as_bytes())
            }),
            body_bytes: 0,
            _reservation: None,
        })
    }
}

impl Writer {
    /// Parses the body, and holds its memory until the writer is dropped.
    pub(super) async fn parse<T: Send + 'static>(
        &mut self,
        payload: Payload,
        parse: impl FnOnce(&[u8], &Meter) -> Result<T> + Send + 'static,
    ) -> Result<T> {
        let key = self.key;
        let parse = move |bytes: &[u8], meter: &Meter| {
            let key = key.map(|key| IdempotencyKey {
                body: key.body ^ short_digest(bytes),
                ..key
            });
            Ok((parse(bytes, meter)?, key, bytes.len()))
        };
        let ((parsed_body, key, body_bytes), reservation) = payload.parse(parse).await?;
        (self.key, self.body_bytes, self._reservation) = (key, body_bytes, Some(reservation));
        Ok(parsed_body)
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

    /// Commits VecStore's records, which have one type of number. Errors: as `Tenant::write_records`.
    pub(super) async fn commit_records(
        &self,
        tenant: &Tenant,
        mut batch: WriteBatch,
    ) -> Result<WriteOutcome> {
        batch.bytes = self.body_bytes;
        tenant.write_records(batch, self.key).await
    }
}
