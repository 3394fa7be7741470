//! Verifies a suspect index file, and records its repair.

use std::sync::Arc;

use crate::error::{Error, ErrorKind, Result};
use crate::format::segment::{self as codec, Footer};
use crate::lsm::Segment;
use crate::namespace::{MissingObject, Namespace};
use crate::segment::missing;

/// Time for which a verified index file is not suspected again, in milliseconds.
const VERIFIED_INDEX_TTL_MS: u64 = 60 * 1_000;
/// Read attempts before a file is declared corrupt, since corruption may happen in transit.
const READ_ATTEMPTS_MAX: u32 = 2;

/// Whether a suspect index file is corrupt or missing. If so, logs and marks it. Errors: `Unavailable`.
pub(super) async fn is_index_damaged(
    namespace: &Namespace,
    segment: &Arc<Segment>,
) -> Result<bool> {
    let verdict = verify_index(namespace, segment).await?;
    match &verdict {
        Some(damage) => namespace.shared.report_damage(damage),
        None => {
            let now = namespace.shared.clock.monotonic_ms();
            let until_ms = now.saturating_add(VERIFIED_INDEX_TTL_MS);
            namespace
                .builder
                .suspects
                .mark_intact_until(segment, until_ms);
        }
    }
    Ok(verdict.is_some())
}

async fn verify_index(namespace: &Namespace, segment: &Arc<Segment>) -> Result<Option<Error>> {
    let file = &segment.index;
    let mut reads = 0;
    loop {
        let object = namespace.shared.bucket.get(&file.path).await?.into_bytes();
        reads += 1;
        let Some(bytes) = object else {
            return Ok(
                match namespace.diagnose_missing(missing(&file.path)).await? {
                    MissingObject::Lost(damage) => Some(damage),
                    MissingObject::Replaced(_) => None,
                },
            );
        };
        let segment = Arc::clone(segment);
        let verify = move || {
            let file = &segment.index;
            codec::verify_object(file, &bytes)?;
            let start = usize::try_from(segment.footer.offset).unwrap_or(usize::MAX);
            let footer = bytes.get(start..).unwrap_or_default();
            Footer::open(&file.path, &segment.footer, footer).map(drop)
        };
        match namespace.shared.compute.run_background(verify).await? {
            Ok(()) => return Ok(None),
            Err(error) if reads < READ_ATTEMPTS_MAX => {
                tracing::debug!(namespace = %namespace.name, error = %error.chain(), "verification failed, rereading index");
            }
            Err(error) if error.kind() == ErrorKind::Corrupted => return Ok(Some(error)),
            Err(error) => return Err(error),
        }
    }
}

/// Records that a segment's corrupt index file was replaced.
pub(super) fn record_repair(namespace: &Namespace, damaged_segment: &Segment) {
    namespace.builder.suspects.clear(damaged_segment);
    namespace.compactor.forget_damaged(damaged_segment.id);
    namespace.shared.metrics.index_build.repairs_total.inc();
    tracing::warn!(
        namespace = %namespace.name,
        segment = %damaged_segment.id,
        object_key = %damaged_segment.index.path,
        "rebuilt unreadable index from the documents"
    );
}
