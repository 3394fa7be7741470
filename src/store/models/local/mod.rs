//! Models that run in this process, from ONNX files.
//!
//! Owns: the download, the loaded model and its threads. Must not know: batches, prefixes, meters. Read `LocalModel::load` first.
//! `hub.rs` downloads, `layout.rs` reads a folder's settings, `vocabulary.rs` tokenizes, and `network.rs` computes.

mod hub;
mod layout;
mod network;
mod vocabulary;

use std::path::PathBuf;
use std::sync::Arc;

use futures::stream::{self, StreamExt, TryStreamExt};

use self::layout::Layout;
use self::network::Network;
pub(super) use self::vocabulary::Vocabulary;
use super::failure::Failure;
use super::input::{TokenLimit, UnreadTexts};
use super::texts::TextRole;
use crate::config::ModelSettings;
use crate::error::Error;
use crate::runtime::ComputePool;

/// A loaded model.
#[derive(Debug)]
pub(super) struct LocalModel {
    /// A digest of its files, and of the settings that decide which vector a text gets.
    pub(super) fingerprint: String,
    /// The settings of its files that it does not follow, and those that it has guessed.
    pub(super) warnings: Vec<String>,
    network: Arc<Network>,
    threads: ComputePool,
}

impl LocalModel {
    /// Downloads what is missing, loads the model and tries it. Cancel safe: complete files are kept.
    pub(super) async fn load(settings: &ModelSettings) -> Result<Self, Failure> {
        let threads = ComputePool::for_model(settings.max_concurrent).map_err(internal_failure)?;
        let folder = match &settings.path {
            Some(path) => PathBuf::from(path),
            None => hub::download(settings, &threads).await?,
        };
        let (name, settings) = (&settings.name, settings.clone());
        let load = move || {
            let layout = Layout::read(&folder, &settings)?;
            let network = Network::load(&layout, settings.dims)?;
            let warnings = layout.check(&settings, network.needs_pooling)?;
            Ok((layout.fingerprint(&settings)?, warnings, network))
        };
        let loaded = threads.run(load).await.map_err(internal_failure)?;
        let (fingerprint, warnings, network) = loaded.map_err(Failure::Unusable)?;
        for warning in &warnings {
            tracing::warn!(
                model = name,
                warning,
                "a model may make worse vectors than it could"
            );
        }
        Ok(Self {
            fingerprint,
            warnings,
            network: Arc::new(network),
            threads,
        })
    }

    pub(super) fn token_limit(&self) -> Option<TokenLimit> {
        Some(self.network.limit.clone())
    }

    /// Returns the vector of each text, and the tokens of all. Sets the count of each text that it does not read whole.
    pub(super) async fn embed(
        &self,
        texts: Vec<String>,
        role: TextRole,
        dims: u32,
        unread: &mut [UnreadTexts],
    ) -> Result<(Vec<Vec<f32>>, u64), Failure> {
        let embed = move |network: &Network, text: &str| network.embed(text, dims as usize);
        let results = self.run_each(texts, role, embed).await?;
        for (unread, (.., found)) in unread.iter_mut().zip(&results) {
            unread.n_cut = unread.n_cut.max(found.n_cut);
            unread.n_unknown = found.n_unknown;
        }
        let n_tokens = results
            .iter()
            .map(|(_, n_tokens, _)| *n_tokens as u64)
            .sum();
        Ok((
            results.into_iter().map(|(vector, ..)| vector).collect(),
            n_tokens,
        ))
    }

    /// Returns the score of each document, between 0 and 1.
    pub(super) async fn rerank(
        &self,
        query: &str,
        documents: Vec<String>,
    ) -> Result<Vec<f64>, Failure> {
        let query: Arc<str> = query.into();
        let score = move |network: &Network, document: &str| network.score(&query, document);
        self.run_each(documents, TextRole::Query, score).await
    }

    /// Runs one text in each job. Padded batches would be slower, and a request with few jobs in the queue lets others take turns.
    async fn run_each<T: Send + 'static>(
        &self,
        texts: Vec<String>,
        role: TextRole,
        work: impl Fn(&Network, &str) -> Result<T, String> + Clone + Send + Sync + 'static,
    ) -> Result<Vec<T>, Failure> {
        let run = |text: String| {
            let (network, work) = (Arc::clone(&self.network), work.clone());
            let job = move || work(&network, &text);
            async move {
                let outcome = match role {
                    TextRole::Query => self.threads.run(job).await,
                    TextRole::Document => self.threads.run_background(job).await,
                };
                outcome
                    .map_err(internal_failure)?
                    .map_err(|problem| Failure::BadInput(problem, None))
            }
        };
        let jobs = stream::iter(texts).map(run);
        jobs.buffered(self.threads.n_threads()).try_collect().await
    }
}

fn internal_failure(error: Error) -> Failure {
    Failure::Outage(error.message().to_owned(), None)
}
