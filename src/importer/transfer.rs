//! Sends one file, and again after a transient failure.

use std::sync::Arc;

use bytes::Bytes;
use elacsym_api::wire::byte_stream::ByteStream;
use elacsym_api::wire::parameters::Parameters;
use elacsym_client::retry::Retries;
use elacsym_client::{Load, Namespace};
use futures::{StreamExt, TryStreamExt};
use serde_json::Value;

use super::attempt::Attempt;
use super::context::Context;
use super::events::{Progress, RunningWork, Work};
use super::input::Input;
use super::location::Content;
use crate::error::{Error, ErrorKind, Result};
use crate::types::lock::Mutex;

/// A file on its way to a namespace.
pub(super) struct Transfer<'a> {
    pub(super) context: Context<'a>,
    pub(super) namespace: &'a Namespace,
    pub(super) parameters: &'a Parameters,
    pub(super) input: &'a Input,
    /// Whether the file can be sent again, which a pipe cannot.
    pub(super) is_repeatable: bool,
    /// The open file, until the first request takes it.
    pub(super) content: Mutex<Option<Content>>,
}

/// The cause of a failed transfer.
pub(super) enum Failure {
    Reopen(Error),
    Request(Error),
}

impl Transfer<'_> {
    /// Sends the file, with retries. The idempotency key lets the server skip pieces it already has.
    pub(super) async fn send(
        &self,
        attempt: Option<&Attempt>,
        retries: &mut Retries,
    ) -> Result<Value, Failure> {
        let idempotency_key = attempt.map(|attempt| attempt.key.as_str());
        let send = || self.send_once(idempotency_key);
        let announce_retry = |failure: &Failure| match failure {
            Failure::Request(error)
                if self.is_repeatable && error.kind() == ErrorKind::Unavailable =>
            {
                self.context
                    .note(&format!("{}; trying again", error.message()));
                true
            }
            _ => false,
        };
        retries.run(send, announce_retry).await
    }

    async fn send_once(&self, idempotency_key: Option<&str>) -> Result<Value, Failure> {
        let open_content = self.content.lock().take();
        let content = match open_content {
            Some(content) => content,
            None => self.input.location.open().await.map_err(Failure::Reopen)?,
        };
        let work = Work::File(&self.input.label, content.size_bytes);
        let work = RunningWork::begin(self.context.observer, work);
        let load = Load {
            parameters: self.parameters.pairs(),
            compression: self.input.compression,
            idempotency_key,
        };
        let stream = match work.progress() {
            Some(progress) => {
                with_progress(content.stream, progress, self.input.compression.is_none())
            }
            None => content.stream,
        };
        let outcome = self.namespace.load(load, stream).await;
        outcome.map_err(Failure::Request)
    }
}

/// Reports the bytes and the lines of a stream as it is consumed.
fn with_progress(
    stream: ByteStream,
    progress: Arc<dyn Progress>,
    counts_lines: bool,
) -> ByteStream {
    let mut n_bytes = 0;
    let mut n_lines = 0;
    let advance = move |frame: &Bytes| {
        n_bytes += frame.len() as u64;
        if counts_lines {
            n_lines += frame.iter().filter(|byte| **byte == b'\n').count() as u64;
        }
        progress.update(n_bytes, n_lines);
    };
    stream.inspect_ok(advance).boxed()
}
