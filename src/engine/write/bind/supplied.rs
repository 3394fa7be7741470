//! Finds the vectors that a write brings for embedded texts, and removes the stale ones. Pure.
//!
//! A vector is stale if its document has it already, for another text: a client has read the document, and edited only the text.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::embedding::value_of;
use super::texts::{documents_mut, for_each_document};
use crate::error::Result;
use crate::rows::{Fields, derived, raw};
use crate::types::document::{RawAttributes, RawValue};
use crate::types::embedding::{EmbedChange, Embedding, is_blank};
use crate::types::write::WriteBatch;
use crate::types::{DocId, NamespaceSchema, Timestamp, Value};

/// The vectors that a write brings in one attribute, for documents whose texts it also sets.
#[derive(Debug)]
pub(crate) struct SuppliedVectors {
    pub(crate) target: String,
    pub(crate) source: String,
    vectors: Vec<SuppliedVector>,
}

#[derive(Debug)]
struct SuppliedVector {
    /// The position of its document among all those of the write.
    position: usize,
    id: DocId,
    /// The text beside it, unless that is missing or blank.
    text: Option<Arc<str>>,
    numbers: Vec<f32>,
}

impl SuppliedVectors {
    /// Looks through a write, for the embeddings of the stored `schema` that it keeps. Invalid documents are left for binding to report.
    pub(crate) fn find(
        schema: &NamespaceSchema,
        write: &WriteBatch,
        now: Timestamp,
    ) -> Result<Vec<Self>> {
        let is_ended = |embedding: &Embedding| {
            let spec = write.schema.as_ref();
            let attribute = spec.and_then(|spec| spec.attributes.get(&embedding.source));
            let change = attribute.and_then(|attribute| attribute.embed.as_ref());
            change.is_some_and(EmbedChange::is_removal)
        };
        let mut all: Vec<Self> = schema
            .embeddings()
            .filter(|(_, embedding)| !is_ended(embedding))
            .map(|(target, embedding)| Self {
                target: target.to_owned(),
                source: embedding.source.clone(),
                vectors: Vec::new(),
            })
            .collect();
        for_each_document(schema, write, now, |position, id, attributes, is_patch| {
            for supplied in &mut all {
                let vector = supplied.read(schema, position, id, attributes, is_patch);
                supplied.vectors.extend(vector);
            }
        })?;
        all.retain(|supplied| !supplied.is_empty());
        Ok(all)
    }

    /// The vector of one document, if the write could do without it.
    fn read(
        &self,
        schema: &NamespaceSchema,
        position: usize,
        id: Option<&RawValue>,
        attributes: &RawAttributes,
        is_patch: bool,
    ) -> Option<SuppliedVector> {
        let vector = value_of(attributes, &self.target)?;
        let text = match value_of(attributes, &self.source) {
            Some(RawValue::String(text)) if !is_blank(text) => Some(Arc::clone(text)),
            None if is_patch => return None,
            _ if schema.get(&self.target)?.is_required() => return None,
            _ => None,
        };
        let id = raw::lenient_id(schema.id_kind, id?).ok()?;
        let mut numbers = Vec::new();
        raw::vector(vector, &mut numbers).ok()?;
        // The size of the request then bounds that of the stored vectors which are read.
        let is_valid = numbers.len() == schema.dims_of(&self.target)? as usize;
        is_valid.then_some(SuppliedVector {
            position,
            id,
            text,
            numbers,
        })
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.vectors.is_empty()
    }

    /// The ids of their documents.
    pub(crate) fn ids(&self) -> impl Iterator<Item = &DocId> {
        self.vectors.iter().map(|vector| &vector.id)
    }

    /// Keeps the stale vectors, given the stored `documents`.
    #[must_use]
    pub(crate) fn into_stale(mut self, documents: &BTreeMap<DocId, Fields>) -> Self {
        self.vectors.retain(|supplied| {
            let stored = |name: &str| documents.get(&supplied.id)?.get(name);
            let Some(Value::Vector(stored_vector)) = stored(&self.target) else {
                return false;
            };
            let stored_text = match stored(&self.source) {
                Some(Value::String(text)) if !is_blank(text) => Some(text),
                _ => None,
            };
            stored_text != supplied.text.as_ref()
                && derived::is_copy(stored_vector, &supplied.numbers)
        });
        self
    }

    /// Removes them from the write in which they were found.
    pub(crate) fn remove_from(&self, write: &mut WriteBatch) {
        let mut documents = documents_mut(write);
        for vector in &self.vectors {
            remove_value(documents[vector.position], &self.target);
        }
    }
}

/// Removes the value at a path, also from inside objects. The length of the path bounds the recursion.
fn remove_value(attributes: &mut RawAttributes, path: &str) {
    attributes.retain(|(name, _)| **name != *path);
    for (name, value) in attributes {
        let rest = path.strip_prefix(&**name);
        if let Some(rest) = rest.and_then(|rest| rest.strip_prefix('.'))
            && let RawValue::Object(entries) = value
        {
            remove_value(entries, rest);
        }
    }
}
