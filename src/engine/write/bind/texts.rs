//! Finds the texts of a write that need vectors, and puts the vectors into its documents. Pure.

use std::borrow::Cow;
use std::sync::Arc;

use super::embedding::{embeddings_of, value_of};
use super::infer::with_row_context;
use super::normalize::Normalizer;
use super::row_list::RowList;
use super::schema;
use crate::error::{Error, Result};
use crate::rows::raw;
use crate::types::document::{Document, RawAttributes, RawValue};
use crate::types::embedding::{Embedding, is_blank};
use crate::types::operation::OperationKind;
use crate::types::write::{WriteBatch, WriteChanges};
use crate::types::{DocId, NamespaceSchema, Timestamp};

/// The vectors that a write lacks.
#[derive(Debug)]
pub(crate) struct EmbeddingPlan {
    /// The schema with the write's declarations.
    pub(crate) schema: NamespaceSchema,
    pub(crate) targets: Vec<TargetPlan>,
}

/// The vectors that a write lacks in one attribute.
#[derive(Debug)]
pub(crate) struct TargetPlan {
    pub(crate) name: Arc<str>,
    pub(crate) embedding: Embedding,
    pub(crate) dims: u32,
    pub(crate) texts: Vec<PendingText>,
    /// The positions of the patches that remove the text.
    removals: Vec<usize>,
}

/// A text without its vector.
#[derive(Debug)]
pub(crate) struct PendingText {
    /// The position of its document among all those of the write.
    position: usize,
    pub(crate) text: Arc<str>,
    /// The document whose stored vector will do if it has the same text. A null in place of the vector asks for a new one.
    pub(crate) stored_id: Option<DocId>,
}

impl PendingText {
    /// The list that holds the text, the index there, and the document; `None` for a patch by filter.
    fn place<'a>(&self, write: &'a WriteBatch) -> Option<(RowList, usize, &'a Document)> {
        let mut row = self.position;
        for (row_list, documents) in [
            (RowList::Upserts, write.upserts()),
            (RowList::Patches, write.patches()),
        ] {
            match documents.get(row) {
                Some(document) => return Some((row_list, row, document)),
                None => row -= documents.len(),
            }
        }
        Some((
            RowList::Operations,
            row,
            &write.operations()?.get(row)?.document,
        ))
    }

    /// The id of its document; `None` for a patch by filter.
    pub(crate) fn id<'a>(&self, write: &'a WriteBatch) -> Option<&'a RawValue> {
        self.place(write).map(|(_, _, document)| &document.id)
    }

    /// Names its row and id in an error.
    pub(crate) fn locate(&self, write: &WriteBatch, error: Error) -> Error {
        match self.place(write) {
            Some((row_list, row, document)) => {
                let facts = error.facts().iter().cloned();
                facts.fold(
                    with_row_context(row_list, row, document, &error),
                    Error::with_fact,
                )
            }
            None => error.within("`patch_by_filter`"),
        }
    }
}

impl TargetPlan {
    /// A vector that stands in for one of the model's, to validate a write.
    pub(crate) fn placeholder(&self) -> RawValue {
        raw::of_vector(&vec![0.0; self.dims as usize])
    }
}

impl EmbeddingPlan {
    /// Looks through a write. Invalid documents are left for binding to report. Errors: `InvalidRequest` for a declaration.
    pub(crate) fn new(
        current_schema: &NamespaceSchema,
        write: &WriteBatch,
        now: Timestamp,
    ) -> Result<Self> {
        // A schema alone may also cast attributes.
        let schema = schema::declare(
            current_schema,
            write.schema.as_ref(),
            write.distance_metric,
            !write.has_values(),
        )?;
        let target_plan = |(name, embedding): (&str, &Embedding)| TargetPlan {
            name: name.into(),
            embedding: embedding.clone(),
            dims: schema.dims_of(name).unwrap_or(0),
            texts: Vec::new(),
            removals: Vec::new(),
        };
        let mut targets: Vec<TargetPlan> = schema.embeddings().map(target_plan).collect();
        for_each_document(&schema, write, now, |position, id, attributes, is_patch| {
            for target in &mut targets {
                let vector = value_of(attributes, &target.name);
                match (value_of(attributes, &target.embedding.source), vector) {
                    (Some(RawValue::String(text)), None | Some(RawValue::Null))
                        if !is_blank(text) =>
                    {
                        let id = id.filter(|_| vector.is_none());
                        target.texts.push(PendingText {
                            position,
                            text: Arc::clone(text),
                            stored_id: id.and_then(|id| raw::lenient_id(schema.id_kind, id).ok()),
                        });
                    }
                    (Some(_), None) if is_patch => target.removals.push(position),
                    _ => {}
                }
            }
        })?;
        Ok(Self { schema, targets })
    }

    /// The most texts that any attribute has.
    pub(crate) fn n_texts(&self) -> usize {
        let counts = self.targets.iter().map(|target| target.texts.len());
        counts.max().unwrap_or(0)
    }

    /// The bytes of all vectors, as a model returns them.
    pub(crate) fn vector_bytes(&self) -> usize {
        let numbers = self
            .targets
            .iter()
            .map(|target| target.texts.len() * target.dims as usize);
        numbers.sum::<usize>() * size_of::<f32>()
    }

    /// Returns the write with `vectors`, which has one from [`raw::of_vector`] for each text of each target.
    pub(crate) fn fill(&self, mut write: WriteBatch, vectors: Vec<Vec<RawValue>>) -> WriteBatch {
        let mut documents = documents_mut(&mut write);
        for (target, vectors) in self.targets.iter().zip(vectors) {
            let positions = target.texts.iter().map(|text| text.position);
            let removals = target
                .removals
                .iter()
                .map(|position| (*position, RawValue::Null));
            for (position, vector) in positions.zip(vectors).chain(removals) {
                documents[position].retain(|(name, _)| *name != target.name);
                documents[position].push((Arc::clone(&target.name), vector));
            }
        }
        write.bytes += self.vector_bytes();
        write.embeddings = embeddings_of(&self.schema);
        write
    }

    /// Returns the write with zeros for vectors, to validate it before any model is paid.
    pub(crate) fn draft(&self, write: WriteBatch) -> WriteBatch {
        let zeros = |target: &TargetPlan| vec![target.placeholder(); target.texts.len()];
        self.fill(write, self.targets.iter().map(zeros).collect())
    }
}

/// Visits the position and the parts of each of the [`documents`], with embedded texts and their vectors under their paths. Skips
/// the documents that cannot be flattened.
pub(super) fn for_each_document(
    schema: &NamespaceSchema,
    write: &WriteBatch,
    now: Timestamp,
    mut visit: impl FnMut(usize, Option<&RawValue>, &RawAttributes, bool),
) -> Result<()> {
    // Only a name with a dot can lie inside an object.
    let may_be_nested = |(target, embedding): (&str, &Embedding)| {
        target.contains('.') || embedding.source.contains('.')
    };
    let must_flatten = !write.origin.is_derived() && schema.embeddings().any(may_be_nested);
    let mut normalizer = Normalizer::new(None, now)?;
    let mut flat_schema = schema.clone();
    for (position, (id, attributes, is_patch)) in documents(write).enumerate() {
        let mut attributes = Cow::Borrowed(attributes);
        if must_flatten
            && normalizer
                .apply(&mut flat_schema, attributes.to_mut(), is_patch)
                .is_err()
        {
            continue;
        }
        visit(position, id, &attributes, is_patch);
    }
    Ok(())
}

/// The id, if any, and the attributes of each document of a write, and whether it is a patch.
fn documents(
    write: &WriteBatch,
) -> impl Iterator<Item = (Option<&RawValue>, &RawAttributes, bool)> {
    fn parts(document: &Document, is_patch: bool) -> (Option<&RawValue>, &RawAttributes, bool) {
        (Some(&document.id), &document.attributes, is_patch)
    }
    let upserts = write.upserts().iter().map(|upsert| parts(upsert, false));
    let patches = write.patches().iter().map(|patch| parts(patch, true));
    let operations = write.operations().into_iter().flatten();
    let operations = operations
        .map(|operation| parts(&operation.document, operation.kind == OperationKind::Patch));
    let by_filter = write.documents().patch_by_filter.iter();
    let by_filter = by_filter.map(|patch| (None, &patch.attributes, true));
    upserts.chain(patches).chain(operations).chain(by_filter)
}

/// The attributes of [`documents`], in the same order.
pub(super) fn documents_mut(write: &mut WriteBatch) -> Vec<&mut RawAttributes> {
    match &mut write.changes {
        WriteChanges::Documents(changes) => {
            let documents = changes.upserts.iter_mut().chain(&mut changes.patches);
            let by_id = documents.flatten().map(|document| &mut document.attributes);
            let by_filter = changes.patch_by_filter.iter_mut();
            by_id
                .chain(by_filter.map(|patch| &mut patch.attributes))
                .collect()
        }
        WriteChanges::Operations(operations) => operations
            .iter_mut()
            .map(|operation| &mut operation.document.attributes)
            .collect(),
        WriteChanges::Purge(_) => Vec::new(),
    }
}
