//! Verification and repair of a store.

use super::Engine;
use crate::boxed;
use crate::error::Result;
use crate::repair::fsck;
use crate::types::NamespaceName;

pub use super::embedding_check::{EmbeddingCheck, VectorFault, VectorFinding, check_embeddings};
pub use crate::repair::fsck::{CheckReport, Finding, QuarantineStatus, Repair, check};

/// Runs `check`, repairs what it can, and checks again if anything changed.
///
/// `engine` commits the repairs and must run no background work. Returns the summary of the last check. With `accept_loss`,
/// unreadable log slots are discarded. Errors: as `check`; failed repairs are reported to `on_repair`. Cancel safe: completed
/// repairs persist.
#[boxed]
pub async fn check_and_repair(
    engine: &Engine,
    only_name: Option<&NamespaceName>,
    accept_loss: bool,
    on_finding: &mut (dyn FnMut(&Finding) + Send),
    on_repair: &mut (dyn FnMut(&Repair) + Send),
) -> Result<CheckReport> {
    fsck::check_and_repair(
        &engine.catalog,
        only_name,
        accept_loss,
        on_finding,
        on_repair,
    )
    .await
}
