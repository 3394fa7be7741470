//! Looks up whole documents in one view, for comparison with another.

use std::sync::Arc;

use crate::error::Result;
use crate::filter::RowMask;
use crate::lsm::{Chunk, Segment, TailView};
use crate::namespace::{Namespace, View};
use crate::read::by_id;
use crate::rows::{self, FieldReader, Fields};
use crate::runtime::ComputePool;
use crate::types::system::Cutoffs;
use crate::types::{DocId, NamespaceSchema};

/// Limits on the documents read at a time, in ids and in estimated bytes. They bound memory.
const BATCH_IDS_MAX: usize = 1_024;
const BATCH_BYTES_MAX: u64 = 8 << 20;

/// The documents of a view that some cutoffs leave visible.
#[derive(Debug, Clone)]
pub(crate) struct Documents {
    pub(crate) view: Arc<View>,
    pub(in crate::read) live_masks: Arc<[Arc<RowMask>]>,
    pub(in crate::read) cutoffs: Cutoffs,
    /// Documents that the cutoffs hide as expired.
    pub(in crate::read) n_expired: u64,
    reader: FieldReader,
    pub(in crate::read) compute: Arc<ComputePool>,
}

impl Documents {
    /// All documents of a view, hidden ones included. Errors: from the readers. Cancel safe.
    pub(crate) async fn including_hidden(namespace: &Namespace, view: Arc<View>) -> Result<Self> {
        Self::visible(namespace, view, Cutoffs::default()).await
    }

    pub(in crate::read) async fn visible(
        namespace: &Namespace,
        view: Arc<View>,
        cutoffs: Cutoffs,
    ) -> Result<Self> {
        let visibility = namespace.visibility(&view, cutoffs).await?;
        Ok(Self {
            live_masks: visibility.segments,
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
        let (tail, cutoffs, reader, sorted_ids) = (
            self.view.tail.clone(),
            self.cutoffs,
            self.reader.clone(),
            ids.to_vec(),
        );
        let scan = move || {
            let mut documents = vec![None; sorted_ids.len()];
            for (chunk, row) in visible_in_tail(&tail, cutoffs) {
                let id = rows::id_ref_at(rows::id_column(chunk.rows()), row);
                if let Ok(id_index) =
                    sorted_ids.binary_search_by(|sorted_id| sorted_id.as_id_ref().cmp(&id))
                {
                    documents[id_index] = Some(reader.read(chunk.rows(), row));
                }
            }
            documents
        };
        let mut documents = self
            .compute
            .run_sized(self.view.tail.memory_bytes, scan)
            .await?;
        let (attrs, batch_size) = (self.reader.attrs(), ids_at_once(&self.view));
        for (ids, documents) in ids.chunks(batch_size).zip(documents.chunks_mut(batch_size)) {
            let ids_of_kind: Vec<DocId> = ids
                .iter()
                .filter(|id| Some(id.kind()) == self.view.schema.id_kind)
                .cloned()
                .collect();
            let stored_documents =
                by_id::documents(&self.view.segments, &self.live_masks, &ids_of_kind, &attrs)
                    .await?;
            for (id, document) in ids.iter().zip(documents) {
                if let Some(row) = stored_documents.get(id) {
                    *document = Some(self.reader.read(row, 0));
                }
            }
        }
        Ok(documents)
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
    let (all_rows, attrs, mut documents) = (
        [Arc::new(RowMask::all(segment.rows as usize))],
        reader.attrs(),
        Vec::new(),
    );
    for (chunk, first_index) in ids.chunks(BATCH_IDS_MAX).zip((0..).step_by(BATCH_IDS_MAX)) {
        let stored_documents = by_id::documents(&segments, &all_rows, chunk, &attrs).await?;
        documents.extend(
            chunk
                .iter()
                .zip(first_index..)
                .filter_map(|(id, id_index)| {
                    Some((id_index, reader.read(stored_documents.get(id)?, 0)))
                }),
        );
    }
    Ok(documents)
}

/// The rows of a tail that are live and not hidden.
pub(in crate::read) fn visible_in_tail(
    tail: &TailView,
    cutoffs: Cutoffs,
) -> impl Iterator<Item = (&Chunk, usize)> {
    tail.chunks.iter().flat_map(move |chunk| {
        let mut visible_rows = RowMask::from_fn(chunk.len(), |row| chunk.is_visible(row, tail.seq));
        for row in cutoffs
            .iter()
            .flat_map(|cutoff| rows::due(chunk.rows(), cutoff))
        {
            visible_rows.set(row, false);
        }
        (0..chunk.len())
            .filter(move |row| visible_rows.contains(*row))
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
    let n_fitting = BATCH_BYTES_MAX / document_bytes(view).max(1);
    usize::try_from(n_fitting).map_or(BATCH_IDS_MAX, |n_fitting| n_fitting.clamp(1, BATCH_IDS_MAX))
}
