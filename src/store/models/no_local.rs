//! The place of local models in a build without them.

use super::failure::Failure;
use super::input::{TokenLimit, UnreadTexts};
use super::texts::TextRole;
use crate::config::ModelSettings;

/// A model that never loads.
#[derive(Debug)]
pub(super) struct LocalModel {
    pub(super) fingerprint: String,
    pub(super) warnings: Vec<String>,
}

fn refusal<T>() -> Result<T, Failure> {
    Err(Failure::Unusable(
        "this build lacks the feature `local-models`".to_owned(),
    ))
}

impl LocalModel {
    pub(super) async fn load(_: &ModelSettings) -> Result<Self, Failure> {
        refusal()
    }

    pub(super) fn token_limit(&self) -> Option<TokenLimit> {
        None
    }

    pub(super) async fn embed(
        &self,
        _: Vec<String>,
        _: TextRole,
        _: u32,
        _: &mut [UnreadTexts],
    ) -> Result<(Vec<Vec<f32>>, u64), Failure> {
        refusal()
    }

    pub(super) async fn rerank(&self, _: &str, _: Vec<String>) -> Result<Vec<f64>, Failure> {
        refusal()
    }
}

/// The place of a tokenizer, which estimates the tokens of a server's model.
#[derive(Debug)]
pub(super) struct Vocabulary {
    max_tokens: usize,
}

impl Vocabulary {
    pub(super) fn untruncated(limit: &TokenLimit) -> Result<Self, String> {
        Ok(Self {
            max_tokens: limit.max_tokens,
        })
    }

    pub(super) fn share(&self, text: &str) -> f64 {
        super::texts::n_tokens(text.len()) as f64 / self.max_tokens as f64
    }

    pub(super) fn is_unknown(&self, _: &str) -> bool {
        false
    }
}
