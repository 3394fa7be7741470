//! Classifies a missing or corrupt object of a view: concurrently replaced, or lost.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::errors::{is_missing, with_segment_context};
use super::handle::Namespace;
use super::past::not_retained;
use super::view::View;
use crate::boxed;
use crate::error::{Error, Fact, Result};
use crate::lsm::state::Lifecycle;
use crate::lsm::{Segment, SegmentId};
use crate::query::reply::Degradation;
use crate::types::WalSeq;

/// Maximum times a read restarts on a newer state because an object is missing.
pub(crate) const RESTARTS_MAX: u32 = 2;

/// The reason an object is missing.
#[derive(Debug)]
pub(crate) enum MissingObject {
    /// The newer state no longer references it: restart on this view.
    Replaced(Arc<View>),
    /// The newer state still references it: data is lost.
    Lost(Error),
}

impl Namespace {
    /// Refreshes the state to classify a missing object.
    ///
    /// Objects are created before any state references them and deleted only after none does, so a missing object that a later
    /// state references is lost. Errors: as `refresh`. Cancel safe.
    #[boxed]
    pub(crate) async fn diagnose_missing(&self, error: Error) -> Result<MissingObject> {
        self.shared
            .store_health
            .memory_indexes
            .record_damage(&error);
        let newest_view = self.refresh().await?;
        Ok(classify_missing(error, &newest_view))
    }

    /// Explains the failure of a read from position `seq` on: an object that is missing and no longer live was not retained.
    pub(crate) async fn explain_past_read(&self, error: Error, seq: WalSeq) -> Error {
        if !is_missing(&error) {
            return error;
        }
        match self.diagnose_missing(error).await {
            Ok(MissingObject::Replaced(newest)) => {
                self.with_oldest_position(not_retained(&self.name, seq, newest.seq), &newest.state)
                    .await
            }
            Ok(MissingObject::Lost(error)) | Err(error) => error,
        }
    }
}

/// Like `Namespace::diagnose_missing`, given a view that was read after the object was found missing.
pub(crate) fn classify_missing(error: Error, newest_view: &Arc<View>) -> MissingObject {
    // Dropping a namespace deletes all its objects, and the newest state reports the drop.
    if newest_view.state.life != Lifecycle::Live {
        return MissingObject::Replaced(Arc::clone(newest_view));
    }
    let Some(object) = error.object() else {
        return MissingObject::Replaced(Arc::clone(newest_view));
    };
    let mut segments = newest_view.state.segments.iter();
    let has_object = |segment: &&Arc<Segment>| segment.objects().any(|file| file.path == object);
    let Some(segment) = segments.find(has_object) else {
        return MissingObject::Replaced(Arc::clone(newest_view));
    };
    let lost_error = Error::corrupted(format!(
        "object `{object}` is missing: the state at {} refers to it",
        newest_view.seq
    ))
    .with_fact(Fact::Object(object.into()))
    .with_fact(Fact::Expected("the object".into()))
    .with_fact(Fact::Found("none".into()))
    .with_source(error);
    MissingObject::Lost(with_segment_context(lost_error, segment))
}

/// The segment of a view that an error is about.
pub(crate) fn segment_in(error: &Error, view: &View) -> Option<SegmentId> {
    let segment_id = error.segment()?;
    let mut ids = view.state.segments.iter().map(|segment| segment.id);
    ids.find(|id| *id == segment_id)
}

/// Describes the data missing from a response that skips the segments in `skipped_segments`.
pub(crate) fn degraded(view: &View, skipped_segments: &BTreeSet<SegmentId>) -> Option<Degradation> {
    let segments = view.state.segments.iter();
    let lost_segments: Vec<&Arc<Segment>> = segments
        .filter(|segment| skipped_segments.contains(&segment.id))
        .collect();
    (!lost_segments.is_empty()).then(|| Degradation {
        segments: lost_segments
            .iter()
            .map(|segment| segment.id.to_string())
            .collect(),
        rows_missing: lost_segments
            .iter()
            .map(|segment| segment.live_rows())
            .sum(),
    })
}
