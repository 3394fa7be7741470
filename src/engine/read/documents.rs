//! Looks up whole documents in one view, for comparison with another.

use std::sync::Arc;

use super::fetch;
use crate::error::Result;
use crate::filter::RowMask;
use crate::lsm::{Chunk, Segment, TailView};
use crate::namespace::{Namespace, View};
use crate::rows::{self, FieldReader, Fields};
use crate::runtime::ComputePool;
use crate::types::system::Cutoffs;
use crate::types::{DocId, NamespaceSchema};

/// Limits on the documents read at a time, in ids and in estimated bytes. They bound memory.
const IDS_AT_ONCE: usize = 1_024;
const BYTES_AT_ONCE: u64 = 8 << 20;

/// The documents of a view that some cutoffs leave visible.
#[derive(Debug, Clone)]
pub(crate) struct Documents {
    pub(crate) view: Arc<View>,
    pub(super) live: Arc<[Arc<RowMask>]>,
    pub(super) cutoffs: Cutoffs,
    /// Documents that the cutoffs hide as expired.
    pub(super) n_expired: u64,
    reader: FieldReader,
    pub(super) compute: Arc<ComputePool>,
}

impl Documents {
    /// All documents of a view, hidden ones included. Errors: from the readers. Cancel safe.
    pub(crate) async fn all(namespace: &Namespace, view: Arc<View>) -> Result<Self> {
        Self::visible(namespace, view, Cutoffs::default()).await
    }

    pub(super) async fn visible(
        namespace: &Namespace,
        view: Arc<View>,
        cutoffs: Cutoffs,
    ) -> Result<Self> {
        let visibility = namespace.visibility(&view, cutoffs).await?;
        Ok(Self {
            live: visibility.segments,
            n_expired: visibility.expired,
            reader: FieldReader::new(&view.schema),
            compute: Arc::clone(&namespace.shared.compute),
            cutoffs,
            view,
        })
    }

    /// Reads the attributes of a later schema instead, under its names.
    pub(crate) fn with_schema(self, schema: &NamespaceSchema) -> Self {
        Self {
            reader: FieldReader::new(schema),
            ..self
        }
    }

    /// Returns the document of each of the ascending `ids`. Errors: from the readers. Cancel safe.
    pub(crate) async fn get(&self, ids: &[DocId]) -> Result<Vec<Option<Fields>>> {
        let (tail, cutoffs, reader, wanted) = (
            self.view.tail.clone(),
            self.cutoffs,
            self.reader.clone(),
            ids.to_vec(),
        );
        let scan = move || {
            let mut found = vec![None; wanted.len()];
            for (chunk, row) in visible_in_tail(&tail, cutoffs) {
                let id = rows::id_ref_at(rows::id_column(chunk.rows()), row);
                if let Ok(at) = wanted.binary_search_by(|one| one.as_id_ref().cmp(&id)) {
                    found[at] = Some(reader.read(chunk.rows(), row));
                }
            }
            found
        };
        let mut found = self
            .compute
            .run_sized(self.view.tail.memory_bytes, scan)
            .await?;
        let (attrs, at_once) = (self.reader.attrs(), ids_at_once(&self.view));
        for (ids, found) in ids.chunks(at_once).zip(found.chunks_mut(at_once)) {
            let of_kind: Vec<DocId> = ids
                .iter()
                .filter(|id| Some(id.kind()) == self.view.schema.id_kind)
                .cloned()
                .collect();
            let stored =
                fetch::documents(&self.view.segments, &self.live, &of_kind, &attrs).await?;
            for (id, found) in ids.iter().zip(found) {
                if let Some(row) = stored.get(id) {
                    *found = Some(self.reader.read(row, 0));
                }
            }
        }
        Ok(found)
    }
}

/// Looks up the ascending `ids` in one segment as it was written. Returns the documents with the indexes of their ids.
pub(crate) async fn documents_in(
    namespace: &Namespace,
    segment: &Segment,
    ids: &[DocId],
    reader: &FieldReader,
) -> Result<Vec<(usize, Fields)>> {
    let segments = [namespace.shared.reader(&Arc::new(segment.clone()))];
    let (all, attrs, mut found) = (
        [Arc::new(RowMask::all(segment.rows as usize))],
        reader.attrs(),
        Vec::new(),
    );
    for (chunk, first) in ids.chunks(IDS_AT_ONCE).zip((0..).step_by(IDS_AT_ONCE)) {
        let stored = fetch::documents(&segments, &all, chunk, &attrs).await?;
        found.extend(
            chunk
                .iter()
                .zip(first..)
                .filter_map(|(id, at)| Some((at, reader.read(stored.get(id)?, 0)))),
        );
    }
    Ok(found)
}

/// The rows of a tail that are live and not hidden.
pub(super) fn visible_in_tail(
    tail: &TailView,
    cutoffs: Cutoffs,
) -> impl Iterator<Item = (&Chunk, usize)> {
    tail.chunks.iter().flat_map(move |chunk| {
        let mut visible = RowMask::from_fn(chunk.len(), |row| chunk.is_visible(row, tail.seq));
        for row in cutoffs
            .iter()
            .flat_map(|cutoff| rows::due(chunk.rows(), cutoff))
        {
            visible.set(row, false);
        }
        (0..chunk.len())
            .filter(move |row| visible.contains(*row))
            .map(move |row| (&**chunk, row))
    })
}

/// The largest average size of a document in the segments of a view.
pub(crate) fn document_bytes(view: &View) -> u64 {
    let average = |segment: &Arc<Segment>| segment.logical_bytes / segment.rows.max(1);
    view.state.segments.iter().map(average).max().unwrap_or(0)
}

/// The number of documents to read at a time: fewer if they are large.
pub(crate) fn ids_at_once(view: &View) -> usize {
    let fit = BYTES_AT_ONCE / document_bytes(view).max(1);
    usize::try_from(fit).map_or(IDS_AT_ONCE, |fit| fit.clamp(1, IDS_AT_ONCE))
}
