//! Sends one file, with a progress bar, and again after a transient failure.

use std::time::Duration;

use backon::{Backoff, ExponentialBuilder, Retryable};
use bytes::Bytes;
use elacsym_api::wire::byte_stream::ByteStream;
use elacsym_api::wire::parameters::Parameters;
use futures::stream;
use indicatif::{ProgressBar, ProgressStyle};
use parking_lot::Mutex;
use serde_json::Value;
use tokio::fs::File;
use tokio::io::AsyncReadExt;

use super::attempt::Attempt;
use super::input::{Input, open};
use crate::cli::client::{Client, ImportCall, sleep};
use crate::error::{Error, ErrorKind, Result};
use crate::types::NamespaceName;

/// Bytes read and sent per frame.
const FRAME_BYTES: usize = 1 << 20;
/// Waits 0.5, 1, 2 and 4 seconds.
pub(super) const BACKOFF: ExponentialBuilder = ExponentialBuilder::new()
    .with_min_delay(Duration::from_millis(500))
    .with_max_times(4);

/// A file on its way to a namespace.
pub(super) struct Transfer<'a> {
    pub(super) client: &'a Client,
    pub(super) namespace: &'a NamespaceName,
    pub(super) parameters: &'a Parameters,
    pub(super) input: &'a Input,
    /// The size of a regular file. A pipe has none, and cannot be sent again.
    pub(super) size_bytes: Option<u64>,
    /// The open file, until the first request takes it.
    pub(super) file: Mutex<Option<File>>,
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
                self.size_bytes.is_some()
                    && matches!(failure, Failure::Request(error) if error.kind() == ErrorKind::Unavailable)
            })
            .notify(|failure: &Failure, _: Duration| {
                let (Failure::Reopen(error) | Failure::Request(error)) = failure;
                eprintln!("elacsym: {}; trying again", error.message());
            })
            .await
    }

    async fn send_once(&self, idempotency_key: Option<&str>) -> Result<Value, Failure> {
        let open_file = self.file.lock().take();
        let file = match open_file {
            Some(file) => file,
            None => open(&self.input.path).await.map_err(Failure::Reopen)?,
        };
        let bar = progress_bar(self.size_bytes, &self.input.label());
        let import = ImportCall {
            namespace: self.namespace,
            parameters: self.parameters,
            compression: self.input.compression,
            idempotency_key,
            stream: frames(file, bar.clone(), self.input.compression.is_none()),
        };
        let outcome = self.client.import(import).await;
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

/// Streams a file at the consumer's pace.
fn frames(file: File, bar: ProgressBar, counts_lines: bool) -> ByteStream {
    let state = (file, bar, 0_u64);
    Box::pin(stream::try_unfold(
        state,
        move |(mut file, bar, mut lines)| async move {
            let mut buffer = vec![0; FRAME_BYTES];
            let n_read = file.read(&mut buffer).await?;
            if n_read == 0 {
                return Ok(None);
            }
            buffer.truncate(n_read);
            bar.inc(n_read as u64);
            if counts_lines && !bar.is_hidden() {
                lines += buffer.iter().filter(|byte| **byte == b'\n').count() as u64;
                let seconds = bar.elapsed().as_secs_f64().max(0.001);
                bar.set_message(format!("{:.0} rows/s", lines as f64 / seconds));
            }
            Ok(Some((Bytes::from(buffer), (file, bar, lines))))
        },
    ))
}

#[cfg(test)]
mod tests {
    use backon::BackoffBuilder;

    use super::BACKOFF;

    #[test]
    fn import_retry_backoff_doubles_to_four_seconds_then_gives_up() {
        let waits_ms: Vec<u128> = BACKOFF.build().map(|wait| wait.as_millis()).collect();
        assert_eq!(waits_ms, [500, 1_000, 2_000, 4_000]);
    }
}
