//! Reads the texts of an embedding and their vectors, hidden documents included.

use std::sync::Arc;

use crate::error::Result;
use crate::filter::{BoundFilter, Comparison, Target};
use crate::maintain;
use crate::namespace::{Namespace, View};
use crate::read::{self, Documents};
use crate::rows::Fields;
use crate::types::embedding::is_blank;
use crate::types::system::Cutoffs;
use crate::types::{DocId, NamespaceSchema, Value};

/// Ids that one scan of the namespace keeps.
const IDS_PER_SCAN: usize = 1 << 18;
/// Documents among which the first text without a vector is looked for, and how many of them are read at once.
const SEARCHED_DOCUMENTS_MAX: usize = 4_096;
const SEARCHED_DOCUMENTS_AT_ONCE: usize = 64;

/// A text that is not blank.
pub(crate) struct StoredText {
    pub(crate) id: DocId,
    pub(crate) text: Arc<str>,
    pub(crate) vector: Option<Arc<[f32]>>,
}

/// The documents that have the text of an embedding, which may be blank.
pub(crate) fn text_filter(schema: &NamespaceSchema, target: &str) -> Option<BoundFilter> {
    let text = schema.get(&schema.get(target)?.embedding.as_ref()?.source)?;
    Some(BoundFilter::Not(Box::new(BoundFilter::Missing(text.id))))
}

/// The documents that have such a text and lack its vector.
pub(crate) fn unembedded_filter(schema: &NamespaceSchema, target: &str) -> Option<BoundFilter> {
    let lacks_vector = BoundFilter::Missing(schema.get(target)?.id);
    let has_text = text_filter(schema, target)?;
    Some(BoundFilter::And(vec![lacks_vector, has_text]))
}

/// The first ids after `last_id` that match a filter, and whether there are more.
pub(crate) async fn ids_after(
    namespace: &Arc<Namespace>,
    view: &View,
    filter: BoundFilter,
    last_id: Option<&DocId>,
) -> Result<(Vec<DocId>, bool)> {
    let is_later = last_id.map(|id| BoundFilter::Compare {
        target: Target::Id,
        comparison: Comparison::Gt,
        operand: match id {
            DocId::Uint(id) => Value::Uint(*id),
            DocId::Uuid(id) => Value::Uuid(*id),
            DocId::String(id) => Value::String(Arc::from(&**id)),
        },
    });
    let filter = BoundFilter::And(is_later.into_iter().chain([filter]).collect());
    let all_documents = Cutoffs::default();
    let report = maintain::on_read;
    read::matching_ids(
        namespace,
        view,
        &filter,
        all_documents,
        IDS_PER_SCAN,
        report,
    )
    .await
}

/// The first document whose text in `source` is not blank and lacks its vector in `target`, unless many blank texts precede it.
pub(crate) async fn first_unembedded(
    namespace: &Arc<Namespace>,
    view: &Arc<View>,
    (source, target): (&str, &str),
) -> Result<Option<DocId>> {
    let Some(filter) = unembedded_filter(&view.schema, target) else {
        return Ok(None);
    };
    let (mut ids, _) = ids_after(namespace, view, filter, None).await?;
    ids.truncate(SEARCHED_DOCUMENTS_MAX);
    for chunk in ids.chunks(SEARCHED_DOCUMENTS_AT_ONCE) {
        let texts = read_texts(namespace, view, (source, target), chunk).await?;
        if let Some(stored) = texts.into_iter().next() {
            return Ok(Some(stored.id));
        }
    }
    Ok(None)
}

/// Reads the texts that the ascending `ids` have in `source`, with their vectors in `target`.
pub(crate) async fn read_texts(
    namespace: &Namespace,
    view: &Arc<View>,
    (source, target): (&str, &str),
    ids: &[DocId],
) -> Result<Vec<StoredText>> {
    let mut pair = NamespaceSchema::clone(&view.schema);
    pair.attributes
        .retain(|name, _| name == target || name == source);
    let documents = Documents::including_hidden(namespace, Arc::clone(view)).await?;
    let documents = documents.with_schema(&pair).get(ids).await?;
    let stored_text = |(id, fields): (&DocId, Option<Fields>)| {
        let mut fields = fields?;
        let vector = match fields.remove(target) {
            Some(Value::Vector(vector)) => Some(vector),
            _ => None,
        };
        match fields.remove(source) {
            Some(Value::String(text)) if !is_blank(&text) => Some(StoredText {
                id: id.clone(),
                text,
                vector,
            }),
            _ => None,
        }
    };
    Ok(ids.iter().zip(documents).filter_map(stored_text).collect())
}
