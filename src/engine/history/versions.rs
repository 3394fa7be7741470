//! The versions of one document, as far back as the log is retained.

use std::collections::VecDeque;
use std::sync::Arc;

use super::reader::{Conversion, PastReader};
use super::replay::{self, Replay, Step, is_model, is_too_early};
use crate::error::Result;
use crate::maintain;
use crate::namespace::{Namespace, View};
use crate::query::request::Point;
use crate::rows::fields::fields_bytes;
use crate::rows::{Fields, raw};
use crate::types::document::RawValue;
use crate::types::multi_vector::encoded_list;
use crate::types::nesting::Containers;
use crate::types::{DocId, Timestamp, WalSeq};

/// The memory of the versions in one response. Older ones are left out.
const RESPONSE_BYTES_MAX: usize = 32 << 20;

/// A write of a document.
#[derive(Debug, Clone, PartialEq)]
pub struct Version {
    /// The position of the commit.
    pub seq: WalSeq,
    /// The time of the commit, by its writer's clock.
    pub written_at: Timestamp,
    /// The name of the API key; `None` if the server had no keys, or a backfill wrote it.
    pub key: Option<Arc<str>>,
    /// The document afterwards; `None` if it was deleted.
    pub fields: Option<Fields>,
}

/// The recent history of a document.
#[derive(Debug, Clone, PartialEq)]
pub struct Versions {
    /// The document's id.
    pub id: DocId,
    /// The position of `before`. The list is complete from here on.
    pub since: WalSeq,
    /// The document ahead of the first version.
    pub before: Option<Fields>,
    /// The versions, oldest first.
    pub versions: VecDeque<Version>,
    /// The paths of the attributes that belong to objects.
    pub nesting: Containers,
}

/// Lists the last `limit` versions of a document after `since_point`. Errors: `InvalidRequest`; `Gone`; `Unavailable`. Cancel safe.
pub(crate) async fn versions(
    namespace: &Arc<Namespace>,
    id: &RawValue,
    since_point: Option<&Point>,
    limit: usize,
) -> Result<Versions> {
    let mut newest_view = namespace.live_view().await?;
    let id = raw::lenient_id(newest_view.schema.id_kind, id)?;
    let mut failure = maintain::contended_error(namespace);
    for _ in 0..replay::START_LISTINGS_MAX {
        for start in replay::start_points(namespace, since_point, &newest_view).await? {
            let start = match namespace.view_of(&start, Arc::clone(&newest_view)).await {
                Ok(start) => start,
                Err(error) if is_too_early(&error) => {
                    failure = error;
                    continue;
                }
                Err(error) => return Err(error),
            };
            match read(namespace, &id, &start, &newest_view, limit).await {
                Err(error) if is_too_early(&error) => {
                    failure = namespace.explain_past_read(error, start.seq).await
                }
                versions => return versions,
            }
        }
        match replay::view_with_later_starts(namespace, since_point, &newest_view).await? {
            Some(later_view) => newest_view = later_view,
            None => break,
        }
    }
    Err(failure)
}

async fn read(
    namespace: &Arc<Namespace>,
    id: &DocId,
    start: &Arc<View>,
    newest_view: &View,
    limit: usize,
) -> Result<Versions> {
    let (history, conversions) =
        read_with_conversions(namespace, id, start, newest_view, limit, &[]).await?;
    if conversions.is_empty() {
        return Ok(history);
    }
    // Only now is it known under which numbers the older rows hold their values.
    let (history, _) =
        read_with_conversions(namespace, id, start, newest_view, limit, &conversions).await?;
    Ok(history)
}

/// Reads the versions, given the conversions after `start`. Also returns those that it found.
async fn read_with_conversions(
    namespace: &Arc<Namespace>,
    id: &DocId,
    start: &Arc<View>,
    newest_view: &View,
    limit: usize,
    conversions: &[Conversion],
) -> Result<(Versions, Vec<Conversion>)> {
    let ids = std::slice::from_ref(id);
    let reader = PastReader::new(&newest_view.schema, conversions);
    let mut history = Versions {
        id: id.clone(),
        since: start.seq,
        before: reader
            .find_in_view(namespace, start, ids)
            .await?
            .pop()
            .flatten(),
        versions: VecDeque::new(),
        nesting: newest_view.schema.nesting.clone(),
    };
    let (mut replay, mut last_load) = (Replay::after(namespace, start).await?, None);
    while let Some((header, step)) = replay.next(newest_view.seq).await? {
        match &step {
            Step::Load(_) => last_load = Some(header.seq),
            Step::Receipt(key) => {
                let load = last_load.take();
                history
                    .versions
                    .iter_mut()
                    .filter(|version| Some(version.seq) == load)
                    .for_each(|version| version.key = Some(Arc::clone(key)));
            }
            Step::Write(..) => {}
        }
        for edit in step.versions(namespace, ids, &reader).await? {
            if step.purges(&edit, history.newest_fields(), header.written_at) {
                continue;
            }
            // An undo also writes the documents whose values it leaves.
            if step.undo().is_some() && edit.fields.as_ref() == history.newest_fields() {
                continue;
            }
            history.push(
                Version {
                    seq: header.seq,
                    written_at: header.written_at,
                    key: edit.key.filter(|key| !is_model(Some(key))),
                    fields: edit.fields,
                },
                limit,
            );
        }
    }
    let versions = history
        .versions
        .iter_mut()
        .map(|version| &mut version.fields);
    for fields in versions.chain([&mut history.before]).flatten() {
        fields.retain(|name, _| encoded_list(name).is_none());
        fields
            .iter_mut()
            .for_each(|(name, value)| newest_view.schema.decode(name, value));
    }
    Ok((history, replay.conversions))
}

impl Versions {
    fn newest_fields(&self) -> Option<&Fields> {
        let last_version = self.versions.back().map(|version| &version.fields);
        last_version.unwrap_or(&self.before).as_ref()
    }

    fn push(&mut self, version: Version, limit: usize) {
        self.versions.push_back(version);
        let bytes = |versions: &VecDeque<Version>| {
            versions
                .iter()
                .flat_map(|version| &version.fields)
                .map(fields_bytes)
                .sum::<usize>()
        };
        while (self.versions.len() > limit
            || (self.versions.len() > 1 && bytes(&self.versions) > RESPONSE_BYTES_MAX))
            && let Some(oldest_version) = self.versions.pop_front()
        {
            (self.since, self.before) = (oldest_version.seq, oldest_version.fields);
        }
    }
}
