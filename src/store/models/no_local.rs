//! The place of local models in a build without them.

use super::failure::Failure;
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

    pub(super) async fn embed(
        &self,
        _: Vec<String>,
        _: TextRole,
        _: u32,
    ) -> Result<(Vec<Vec<f32>>, u64), Failure> {
        refusal()
    }

    pub(super) async fn rerank(&self, _: &str, _: Vec<String>) -> Result<Vec<f64>, Failure> {
        refusal()
    }
}
