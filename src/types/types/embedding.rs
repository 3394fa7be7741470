//! Embeddings: the rule by which a model fills a vector attribute from a text attribute.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::DocId;

/// The origin of a vector attribute's values. Every document with a text in `source` has the vector, unless a backfill is left.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Embedding {
    /// The name of the text attribute.
    pub source: String,
    /// The name of the model in the settings.
    pub model: String,
    /// The model's fingerprint when the embedding was declared.
    pub fingerprint: String,
    /// Whether queries on the text attribute use another of its embeddings.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_secondary: bool,
    /// Present while documents from before the embedding may lack the vector.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub backfill: Option<Backfill>,
}

impl Embedding {
    /// Whether both give a document the same vector.
    pub fn is_equivalent(&self, other: &Self) -> bool {
        (&self.source, &self.model, &self.fingerprint)
            == (&other.source, &other.model, &other.fingerprint)
    }
}

/// The state of the work that embeds stored texts.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(
    tag = "state",
    content = "error",
    rename_all = "snake_case",
    deny_unknown_fields
)]
pub enum Backfill {
    /// Servers work on it.
    Running,
    /// A user has paused it.
    Paused,
    /// An error that would recur has stopped it.
    Failed(String),
}

/// The texts that a backfill has made vectors of. A vector is stored only if its document has none, and still has that text.
#[derive(Debug)]
pub struct BackfillTexts {
    /// The vector attribute.
    pub attribute: String,
    /// The text of each document.
    pub texts: BTreeMap<DocId, Arc<str>>,
}

/// A change to one embedding.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum EmbeddingUpdate {
    /// Pauses, resumes or stops its backfill. Resuming a complete one looks again for texts without a vector.
    SetBackfill(Backfill),
    /// Makes queries on the text attribute use it.
    MakePrimary,
    /// Ends it. The vectors stay.
    Remove,
}

/// The option `embed` of a text attribute in a request.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum EmbedChange {
    /// Ends the embeddings of the text. The vectors stay.
    Remove,
    /// Starts the embedding, or repeats its declaration.
    Declare(EmbedSpec),
    /// Like `Declare`, also beside another embedding of the text.
    Add(EmbedSpec),
    /// Changes the embedding that fills this vector attribute.
    Update(String, EmbeddingUpdate),
}

impl EmbedChange {
    /// The declaration, if it is one.
    pub fn spec(&self) -> Option<&EmbedSpec> {
        match self {
            Self::Declare(spec) | Self::Add(spec) => Some(spec),
            Self::Remove | Self::Update(..) => None,
        }
    }

    /// Whether it ends an embedding, if there is one.
    pub fn is_removal(&self) -> bool {
        matches!(
            self,
            Self::Remove | Self::Update(_, EmbeddingUpdate::Remove)
        )
    }
}

/// The declaration of an embedding.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct EmbedSpec {
    /// The name of the model.
    pub model: String,
    /// The vector attribute to fill; by default `embed_` and the name of the text attribute.
    pub attribute: Option<String>,
    /// The dimensions; by default those of that attribute, or else the model's.
    pub dims: Option<u32>,
    /// The fingerprint that the model must have, if the declaration comes with its vectors. The server that gets it checks it.
    #[serde(skip)]
    pub fingerprint: Option<String>,
    /// The model, once the engine has found it in its settings.
    pub identity: Option<ModelIdentity>,
}

impl EmbedSpec {
    /// Declares a model with its defaults.
    pub fn new(model: &str) -> Self {
        Self {
            model: model.to_owned(),
            attribute: None,
            dims: None,
            fingerprint: None,
            identity: None,
        }
    }
}

/// The properties of an embedding model that a schema depends on.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ModelIdentity {
    /// A digest of the settings that decide which vector a text gets.
    pub fingerprint: String,
    /// The dimensions of its vectors.
    pub dims: u32,
    /// The fewest dimensions to which it can shorten them.
    pub min_dims: u32,
}

impl ModelIdentity {
    /// Checks that the model makes vectors of `dims` dimensions. Errors: a description of the mismatch.
    pub fn check_dims(&self, dims: u32) -> Result<(), String> {
        match (self.min_dims, self.dims) {
            (min, max) if (min..=max).contains(&dims) => Ok(()),
            (min, max) if min == max => Err(format!("expected {max} dimensions, found {dims}")),
            (min, max) => Err(format!("expected {min} to {max} dimensions, found {dims}")),
        }
    }
}

/// The work of embedding models for one request.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct EmbeddingUsage {
    /// Tokens, as the providers count them.
    pub tokens: u64,
    /// The time that the request waited for them, milliseconds.
    pub elapsed_ms: u64,
    /// Whether a query has searched vectors that a backfill has yet to complete.
    pub is_incomplete: bool,
}

impl EmbeddingUsage {
    /// The usage of a query that has searched incomplete vectors, and has called no model.
    pub const INCOMPLETE_WITHOUT_CALL: Self = Self {
        tokens: 0,
        elapsed_ms: 0,
        is_incomplete: true,
    };
}

/// Whether a text has nothing for a model to read. Providers refuse such texts.
pub fn is_blank(text: &str) -> bool {
    text.trim_start().is_empty()
}
