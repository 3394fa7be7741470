//! An authenticated call, as its handler sees it.

use axum::http::HeaderMap;
use bytes::Bytes;
use elacsym_api::wire::idempotency::{idempotency_key, short_digest};
use elacsym_api::{Caller, Payload, Reservation, Tenant};
use futures::stream::BoxStream;
use prost::Message;
use serde_json::Value as Json;

use super::frames::{self, Frames};
use super::shape::Shape;
use crate::engine::IdempotencyKey;
use crate::error::{Error, Result};
use crate::http::{LogLabel, Permission, StartTime, idempotency_text};
use crate::runtime::Meter;
use crate::types::NamespaceName;
use crate::types::write::WriteBatch;

/// The metadata that may name the namespace, so that a load balancer can route by it.
const NAMESPACE_HEADER: &str = "elacsym-namespace";

/// Memory for each byte of a message whose fields may be written as JSON: an escape has six bytes, and a buffer doubles.
const JSON_TEXT_EXPANSION: u64 = 12;

/// The framed messages of a response.
pub(super) enum Reply {
    Whole(Bytes),
    Stream(BoxStream<'static, Result<Bytes>>),
}

pub(super) struct Call {
    pub(super) caller: Caller,
    pub(super) path: &'static str,
    pub(super) permission: Permission,
    /// The type of the request's messages.
    pub(super) shape: &'static Shape,
    pub(super) headers: HeaderMap,
    pub(super) frames: Frames,
    pub(super) start_time: StartTime,
    pub(super) namespace_label: LogLabel,
    /// The memory of the last message.
    pub(super) reservation: Option<Reservation>,
}

/// A write that is ready to be committed.
pub(super) struct Write {
    pub(super) namespace: String,
    pub(super) batch: WriteBatch,
    pub(super) key: Option<IdempotencyKey>,
}

impl Call {
    /// Receives the only message, of a call that carries no documents or queries.
    pub(super) async fn message<M: Message + Default + 'static>(&mut self) -> Result<M> {
        let payload = self.frames.only(&self.caller).await?;
        let charge = |message: M, meter: &Meter| {
            meter.charge(JSON_TEXT_EXPANSION * message.encoded_len() as u64)?;
            Ok(message)
        };
        self.decode(payload, charge).await
    }

    /// Receives the only message and converts it, on the compute pool if it is large.
    pub(super) async fn convert<M: Message + Default, T: Send + 'static>(
        &mut self,
        convert: impl FnOnce(M) -> Result<T> + Send + 'static,
    ) -> Result<T> {
        let payload = self.frames.only(&self.caller).await?;
        self.decode(payload, |message, _| convert(message)).await
    }

    /// Like `convert`, for the next message of a stream; `None` at its end. `convert` charges the meter for what it adds.
    pub(super) async fn convert_next<M: Message + Default, T: Send + 'static>(
        &mut self,
        convert: impl FnOnce(M, &Meter) -> Result<T> + Send + 'static,
    ) -> Result<Option<T>> {
        self.reservation = None;
        match self.frames.next(&self.caller).await? {
            Some(payload) => self.decode(payload, convert).await.map(Some),
            None => Ok(None),
        }
    }

    /// Receives a write. `convert` returns its namespace and its batch.
    pub(super) async fn write<M: Message + Default>(
        &mut self,
        convert: impl FnOnce(M) -> Result<(String, WriteBatch)> + Send + 'static,
    ) -> Result<Write> {
        let key = idempotency_text(&self.headers)?
            .map(|text| idempotency_key(&text, self.path.as_bytes()));
        self.convert(move |message: M| {
            // Encoded again, since a client may order the entries of a map differently in each attempt.
            let key = key.map(|key| IdempotencyKey {
                body: key.body ^ short_digest(&message.encode_to_vec()),
                ..key
            });
            let bytes = message.encoded_len();
            let (namespace, batch) = convert(message)?;
            Ok(Write {
                namespace,
                batch: WriteBatch { bytes, ..batch },
                key,
            })
        })
        .await
    }

    async fn decode<M: Message + Default, T: Send + 'static>(
        &mut self,
        payload: Payload,
        convert: impl FnOnce(M, &Meter) -> Result<T> + Send + 'static,
    ) -> Result<T> {
        let shape = self.shape;
        let (value, reservation) = payload
            .parse(move |bytes, meter| convert(shape.decode(bytes, meter)?, meter))
            .await?;
        self.reservation = Some(reservation);
        Ok(value)
    }

    /// Checks the fields of a small request with the parser of its HTTP route.
    pub(super) async fn parse<T: Send + 'static>(
        &self,
        body: Json,
        parser: fn(&[u8], &Meter) -> Result<T>,
    ) -> Result<T> {
        Ok(self.caller.parse(&body, parser).await?.0)
    }

    pub(super) fn namespace_in_metadata(&self) -> Option<&str> {
        self.headers
            .get(NAMESPACE_HEADER)
            .map(|value| value.to_str().unwrap_or("?"))
    }

    /// The namespace that the message or the metadata names.
    pub(super) fn namespace(&self, in_message: &str) -> Result<NamespaceName> {
        let name = match (in_message, self.namespace_in_metadata()) {
            ("", None) => {
                return Err(Error::invalid(format!(
                    "no namespace: expected one in the message, or in the metadata `{NAMESPACE_HEADER}`"
                )));
            }
            ("", Some(name)) | (name, None) => name,
            (name, Some(in_metadata)) if name == in_metadata => name,
            (name, Some(in_metadata)) => {
                return Err(Error::invalid(format!(
                    "the metadata `{NAMESPACE_HEADER}`: expected `{name:.128}` as in the message, found `{in_metadata:.128}`"
                )));
            }
        };
        NamespaceName::parse(name).inspect(|name| self.namespace_label.set(name.as_str()))
    }

    /// Admits the call to its namespace, for the action of its method.
    pub(super) async fn admit(&self, in_message: &str) -> Result<Tenant> {
        let Permission::InBody(action) = self.permission else {
            return Err(Error::internal("the method has no action"));
        };
        self.caller.enter(self.namespace(in_message)?, action).await
    }

    pub(super) fn elapsed_ms(&self) -> u64 {
        self.start_time.elapsed_ms(self.caller.service())
    }

    pub(super) fn reply<M: Message>(&self, message: M) -> Result<Reply> {
        encode(&self.caller, [message]).map(Reply::Whole)
    }
}

fn frame_all(messages: impl IntoIterator<Item = impl Message>) -> Result<Vec<u8>> {
    let mut bytes = Vec::new();
    for message in messages {
        frames::append(&mut bytes, &message)?;
    }
    Ok(bytes)
}

/// Frames messages, and charges them to the memory budget until they are sent.
pub(super) fn encode(
    caller: &Caller,
    messages: impl IntoIterator<Item = impl Message>,
) -> Result<Bytes> {
    caller.charge_response(frame_all(messages)?)
}

/// Like `encode`, for the messages that `convert` makes of a result of `result_bytes`. A large result is converted on the compute pool.
pub(super) async fn encode_result<I: IntoIterator<Item: Message>>(
    caller: &Caller,
    result_bytes: u64,
    convert: impl FnOnce() -> Result<I> + Send + 'static,
) -> Result<Bytes> {
    let framing = caller.encode_result(result_bytes, move || frame_all(convert()?));
    caller.charge_response(framing.await?)
}
