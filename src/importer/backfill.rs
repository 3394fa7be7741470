//! Follows the backfill in which a local model embeds the chunks, whose words are searchable meanwhile.

use elacsym_api::wire::namespace::embeddings::ModelInput;
use elacsym_client::Namespace;
use serde::Deserialize;

use super::context::Context;
use super::destination::if_readable;
use super::events::{RunningWork, Work};
use crate::error::{Error, Result};
use crate::models::InputLimits;
use crate::runtime::SystemClock;
use crate::runtime::clock::sleep_ms;
use crate::types::{Clock, NamespaceName};

/// The pause between two looks at the progress, each of which counts the chunks, milliseconds.
const PAUSE_MS: u64 = 250;
/// The time without progress after which nobody is taken to work on it, as on a server that scales to zero, milliseconds.
const STALL_MS: u64 = 120_000;

#[derive(Default, Deserialize)]
struct Embeddings {
    embeddings: Vec<Embedding>,
}

#[derive(Deserialize)]
struct Embedding {
    source: String,
    model: String,
    primary: bool,
    backfill: String,
    remaining_rows: u64,
    error: Option<String>,
}

/// A running backfill.
pub(super) struct Backfill<'a> {
    context: Context<'a>,
    namespace: Namespace,
    work: RunningWork,
    /// The chunks without a vector when it was found, and at the last look.
    n_chunks: u64,
    n_remaining: u64,
    clock: SystemClock,
    progressed_ms: u64,
}

/// The embedding that `--embed` names, if the namespace has one and the key may see it.
async fn embedding(context: Context<'_>, namespace: &Namespace) -> Result<Option<Embedding>> {
    let list = if_readable(namespace.embeddings::<Embeddings>().await)?;
    let mut embeddings = list.into_iter().flat_map(|list| list.embeddings);
    Ok(embeddings.find(|embedding| {
        embedding.primary && context.args.embed.as_ref() == Some(&embedding.source)
    }))
}

impl<'a> Backfill<'a> {
    /// Finds the backfill of the chunks. That of a provider may take days within its rate limit, and does not count. Errors: those of the server.
    pub(super) async fn find(context: Context<'a>, name: &NamespaceName) -> Result<Option<Self>> {
        if context.args.embed.is_none() || context.args.dry_run {
            return Ok(None);
        }
        let namespace = context.client.with_retries().namespace(name);
        let found = embedding(context, &namespace).await?;
        let Some(embedding) = found.filter(|embedding| embedding.backfill == "running") else {
            return Ok(None);
        };
        let input = namespace
            .model_input::<ModelInput>(&embedding.model)
            .await?;
        let clock = SystemClock::default();
        Ok(InputLimits::from(input).tokens.map(|_| Self {
            context,
            namespace,
            work: RunningWork::begin(context.observer, Work::Vectors(embedding.remaining_rows)),
            n_chunks: embedding.remaining_rows,
            n_remaining: embedding.remaining_rows,
            progressed_ms: clock.monotonic_ms(),
            clock,
        }))
    }

    /// Waits for the backfill of the chunks, if there is one. Errors: as [`Self::is_running`].
    pub(super) async fn wait(context: Context<'a>, name: &NamespaceName) -> Result<()> {
        let Some(mut backfill) = Self::find(context, name).await? else {
            return Ok(());
        };
        let n_chunks = backfill.n_chunks;
        context.note(&format!(
            "all words are searchable; chunks that are now being embedded: {n_chunks}"
        ));
        while backfill.is_running().await? {
            sleep_ms(PAUSE_MS).await;
        }
        Ok(())
    }

    /// Reports the progress, and returns whether there may be more. Errors: `InvalidRequest` if the backfill has failed; those of the server.
    pub(super) async fn is_running(&mut self) -> Result<bool> {
        let Some(embedding) = embedding(self.context, &self.namespace).await? else {
            return Ok(false);
        };
        let n_remaining = embedding.remaining_rows;
        let now_ms = self.clock.monotonic_ms();
        if std::mem::replace(&mut self.n_remaining, n_remaining) != n_remaining {
            self.progressed_ms = now_ms;
        }
        self.work
            .update(self.n_chunks.saturating_sub(n_remaining), 0);
        let cause = match (embedding.backfill.as_str(), embedding.error) {
            ("complete", _) => return Ok(false),
            ("failed", error) => {
                return Err(Error::invalid(format!(
                    "{n_remaining} chunks are found only by their words, since their backfill has failed: {}",
                    error.unwrap_or_default()
                )));
            }
            ("running", None) if now_ms - self.progressed_ms < STALL_MS => return Ok(true),
            ("running", None) => {
                "no server works on it; one that scales to zero leaves that to `elacsym maintain`"
                    .to_owned()
            }
            (state, error) => error.unwrap_or_else(|| format!("it is {state}")),
        };
        self.context.note(&format!("{n_remaining} chunks are found only by their words until their backfill goes on: {cause}"));
        Ok(false)
    }
}
