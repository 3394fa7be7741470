//! Embedding and reranking models, behind HTTP APIs or in this process.
//!
//! Owns: prefixes, batches, the bound on concurrent calls, retries, and the checks of what a provider returns. Must not know:
//! schemas, documents, namespaces. Read `model.rs` first. `api.rs` has the providers' JSON, `failure.rs` the meaning of their
//! statuses, `transport.rs` the HTTP client, and `local/` the models that need none.

// Without the HTTP client, nothing sends a request or reads a status.
#![cfg_attr(not(feature = "cloud"), allow(dead_code))]

mod api;
mod endpoint;
mod failure;
mod input;
#[cfg(feature = "local-models")]
mod local;
mod meter;
mod model;
#[cfg(not(feature = "local-models"))]
mod no_local;
mod texts;
mod transport;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

pub use self::endpoint::ModelEndpoint;
pub use self::failure::refuses_input;
pub use self::input::{InputGauge, InputLimits, TokenLimit, UnreadTexts};
pub use self::meter::{ModelMeter, TokenEstimate, TokenQuota};
pub use self::model::{Model, ModelContext, ModelState, PartialEmbedding};
pub use self::texts::TextRole;
use crate::config::ModelSettings;
use crate::error::{Code, Error, ErrorKind, Result};
use crate::runtime::Backoff;
use crate::runtime::clock::sleep_ms;
use crate::types::embedding::{Embedding, ModelIdentity};
pub use crate::types::quota::exceeds_whole_quota;

/// Limits of the wait between two attempts to load a model, milliseconds.
const LOAD_BACKOFF: Backoff = Backoff {
    first_ms: 1_000,
    max_ms: 60_000,
};

/// The models of a node, by name.
#[derive(Debug)]
pub struct Models {
    by_name: BTreeMap<String, Model>,
    /// Whether the local ones are loaded ahead of their use.
    are_required: AtomicBool,
}

impl Models {
    /// Creates the models of validated settings. Calls none of them.
    pub fn new(settings: &[ModelSettings], context: ModelContext) -> Self {
        let context = Arc::new(context);
        let entry = |settings: &ModelSettings| {
            (
                settings.name.clone(),
                Model::new(settings.clone(), Arc::clone(&context)),
            )
        };
        Self {
            by_name: settings.iter().map(entry).collect(),
            are_required: AtomicBool::new(false),
        }
    }

    /// Whether the settings name no model.
    pub fn is_empty(&self) -> bool {
        self.by_name.is_empty()
    }

    /// Makes the node's readiness wait for the local models, which [`Self::load_all`] must then load.
    pub fn require_all(&self) {
        self.are_required.store(true, Ordering::Relaxed);
    }

    /// The first local model that is required and does not run yet.
    pub fn first_unready(&self) -> Option<(&str, ModelState)> {
        let mut states = self
            .states()
            .filter(|_| self.are_required.load(Ordering::Relaxed));
        states.find(|(_, state)| !matches!(state, ModelState::Ready(_)))
    }

    /// The states of the local models.
    pub fn states(&self) -> impl Iterator<Item = (&str, ModelState)> {
        let models = self.by_name.iter();
        models.filter_map(|(name, model)| Some((name.as_str(), model.state()?)))
    }

    /// Loads the local models, so that no request has to wait for a download. Tries until all run, since a node that is not ready
    /// gets no request that would. Cancel safe.
    pub async fn load_all(&self) {
        for n_failures in 1.. {
            let mut has_failed = false;
            for (name, model) in &self.by_name {
                if let Err(error) = model.load().await {
                    tracing::warn!(model = name, error = error.chain(), "cannot load a model");
                    has_failed = true;
                }
            }
            if !has_failed {
                return;
            }
            sleep_ms(LOAD_BACKOFF.pause_ms(n_failures)).await;
        }
    }

    /// Finds an embedding model. The fingerprint of a local one is provisional until [`Model::load`].
    ///
    /// Errors: `InvalidRequest` with code `model_not_found`.
    pub fn embedder(&self, name: &str) -> Result<(&Model, ModelIdentity)> {
        let model = self.by_name.get(name);
        model
            .and_then(|model| Some((model, model.identity()?)))
            .ok_or_else(|| self.not_found(name, true))
    }

    /// Finds the model that has made the vectors of an embedding.
    ///
    /// Errors: `InvalidRequest` with code `model_not_found`, or `model_changed` if its name now means another; those of
    /// [`Model::load`].
    pub async fn embedder_for(&self, embedding: &Embedding) -> Result<&Model> {
        self.embedder(&embedding.model)?.0.load().await?;
        let (model, identity) = self.embedder(&embedding.model)?;
        if identity.fingerprint == embedding.fingerprint {
            return Ok(model);
        }
        let message = format!(
            "model `{}` is not the one that embedded `{}`: expected fingerprint {}, found {}: restore its `model`, `revision` and \
             prefixes in the server's settings, and give the other model a name of its own",
            embedding.model, embedding.source, embedding.fingerprint, identity.fingerprint
        );
        Err(Error::new(
            ErrorKind::InvalidRequest,
            Code::ModelChanged,
            message,
        ))
    }

    /// Finds a reranking model. Errors: `InvalidRequest` with code `model_not_found`.
    pub fn reranker(&self, name: &str) -> Result<&Model> {
        let model = self
            .by_name
            .get(name)
            .filter(|model| model.identity().is_none());
        model.ok_or_else(|| self.not_found(name, false))
    }

    fn not_found(&self, name: &str, embeds: bool) -> Error {
        let models = self
            .by_name
            .iter()
            .filter(|(_, model)| model.identity().is_some() == embeds);
        let names: Vec<String> = models.map(|(name, _)| format!("`{name}`")).collect();
        let advice = if embeds && name == ModelSettings::DEFAULT_NAME && names.is_empty() {
            "start the server with --embed".to_owned()
        } else if names.is_empty() {
            "an operator can add it to `[[models]]` in the server's settings".to_owned()
        } else {
            format!("expected {}", names.join(" or "))
        };
        let message = format!(
            "unknown {} model `{}`: {advice}",
            if embeds { "embedding" } else { "reranking" },
            name.chars().take(200).collect::<String>()
        );
        Error::new(ErrorKind::InvalidRequest, Code::ModelNotFound, message)
    }
}
