//! Splits a stream of documents into the batches of a bulk load.

use std::mem;
use std::sync::Arc;

use super::document::{Document, document_bytes};
use super::write::Write;
use crate::engine::BulkLoad;
use crate::error::{Error, Result};
use crate::rows::raw;
use crate::types::{DocId, RowSet, limits};

/// Size at which a batch is written. The bulk load combines batches into segments.
const BATCH_BYTES: usize = 1 << 20;

#[derive(Default)]
struct Batch {
    documents: Vec<Document>,
    ids: RowSet<DocId>,
    bytes: usize,
}

/// Passes all documents to the load and returns their count.
pub(super) async fn write_batches<D, E>(
    bulk: &mut BulkLoad,
    documents: impl IntoIterator<Item = Result<D, E>>,
) -> Result<u64>
where
    D: Into<Document>,
    E: std::error::Error + Send + Sync + 'static,
{
    let (mut batch, mut count) = (Batch::default(), 0);
    for document in documents {
        let read_error =
            |error| Error::invalid(format!("document {count} cannot be read")).with_source(error);
        let document: Document = document.map_err(read_error)?.into();
        // The write reports an invalid id. It would also reject a repeated one, which therefore starts the next batch.
        let id = raw::doc_id(None, &document.0.id).ok();
        let is_full =
            batch.bytes >= BATCH_BYTES || batch.documents.len() >= limits::WIDE_BATCH_ROWS;
        if is_full || id.as_ref().is_some_and(|id| batch.ids.contains(id)) {
            mem::take(&mut batch).write(bulk, count).await?;
        }
        batch.ids.extend(id);
        batch.bytes += document_bytes(&document.0);
        batch.documents.push(document);
        count += 1;
    }
    if count > 0 {
        batch.write(bulk, count).await?;
    }
    Ok(count)
}

impl Batch {
    /// Writes the batch that ends before document `end` of the load.
    async fn write(self, bulk: &mut BulkLoad, end: u64) -> Result<()> {
        let start = end - self.documents.len() as u64;
        let locate = |error: Error| error.within(&format!("batch from document {start}"));
        let batch = Write::from(self.documents).into_batch().map_err(locate)?;
        bulk.write(&Arc::new(batch), None).await.map_err(locate)
    }
}
