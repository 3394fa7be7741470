//! Sends one file, with a progress bar, and again after a transient failure.

use std::time::Duration;

use backon::{Backoff, Retryable};
use bytes::Bytes;
use elacsym_api::wire::byte_stream::ByteStream;
use elacsym_api::wire::parameters::Parameters;
use elacsym_client::retry::sleep;
use elacsym_client::{Load, Namespace};
use futures::{StreamExt, TryStreamExt};
use indicatif::{ProgressBar, ProgressStyle};
use serde_json::Value;

use super::attempt::Attempt;
use super::input::Input;
use super::location::Content;
use crate::error::{Error, ErrorKind, Result};
use crate::types::lock::Mutex;

/// A file on its way to a namespace.
pub(super) struct Transfer<'a> {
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
        backoff: impl Backoff,
    ) -> Result<Value, Failure> {
        let idempotency_key = attempt.map(|attempt| attempt.key.as_str());
        let send = || self.send_once(idempotency_key);
        send.retry(backoff)
            .sleep(sleep)
            .when(|failure: &Failure| {
                self.is_repeatable
                    && matches!(failure, Failure::Request(error) if error.kind() == ErrorKind::Unavailable)
            })
            .notify(|failure: &Failure, _: Duration| {
                let (Failure::Reopen(error) | Failure::Request(error)) = failure;
                eprintln!("elacsym: {}; trying again", error.message());
            })
            .await
    }

    async fn send_once(&self, idempotency_key: Option<&str>) -> Result<Value, Failure> {
        let open_content = self.content.lock().take();
        let content = match open_content {
            Some(content) => content,
            None => self.input.location.open().await.map_err(Failure::Reopen)?,
        };
        let bar = progress_bar(content.size_bytes, &self.input.label);
        let load = Load {
            parameters: self.parameters.pairs(),
            compression: self.input.compression,
            idempotency_key,
        };
        let stream = with_progress(
            content.stream,
            bar.clone(),
            self.input.compression.is_none(),
        );
        let outcome = self.namespace.load(load, stream).await;
        bar.finish_and_clear();
        outcome.map_err(Failure::Request)
    }
}

fn progress_bar(bytes: Option<u64>, label: &str) -> ProgressBar {
    let template = match bytes {
        Some(_) => {
            "{prefix} {bar:30} {bytes}/{total_bytes} {binary_bytes_per_sec} {msg} {eta} left"
        }
        None => "{prefix} {bytes} {binary_bytes_per_sec} {msg}",
    };
    // The bar is drawn only on a terminal.
    let bar = match bytes {
        Some(bytes) => ProgressBar::new(bytes),
        None => ProgressBar::no_length(),
    };
    if let Ok(style) = ProgressStyle::with_template(template) {
        bar.set_style(style);
    }
    bar.set_prefix(label.to_owned());
    bar
}

/// Advances a bar as a stream is consumed.
fn with_progress(stream: ByteStream, bar: ProgressBar, counts_lines: bool) -> ByteStream {
    let mut n_lines = 0;
    let advance = move |frame: &Bytes| {
        bar.inc(frame.len() as u64);
        if counts_lines && !bar.is_hidden() {
            n_lines += frame.iter().filter(|byte| **byte == b'\n').count();
            let seconds = bar.elapsed().as_secs_f64().max(0.001);
            bar.set_message(format!("{:.0} rows/s", n_lines as f64 / seconds));
        }
    };
    stream.inspect_ok(advance).boxed()
}
