//! Validates documents one at a time, so that an invalid one leaves no trace in the schema.

use std::collections::BTreeMap;

use super::infer::{self, InferredIntegers};
use super::normalize::Normalizer;
use super::row_list::RowList;
use super::vectors::NewVectors;
use super::{long_text, rows, schema};
use crate::error::Result;
use crate::types::document::{Document, RawAttributes, RawValue};
use crate::types::write::WriteBatch;
use crate::types::{AttributeType, DocId, FullText, NamespaceSchema, ScalarType, Timestamp};

/// A schema that grows with each valid document of a write.
#[derive(Debug)]
pub(crate) struct Validator<'a> {
    pub(crate) schema: NamespaceSchema,
    write: &'a WriteBatch,
    integers: InferredIntegers,
    normalizer: Normalizer,
    new_vectors: NewVectors,
}

impl<'a> Validator<'a> {
    /// Applies the write's schema declarations. Errors: `InvalidRequest`.
    pub(crate) fn new(
        current_schema: &NamespaceSchema,
        write: &'a WriteBatch,
        now: Timestamp,
    ) -> Result<Self> {
        let mut new_schema = schema::declare(
            current_schema,
            write.schema.as_ref(),
            write.distance_metric,
            false,
        )?;
        let new_vectors = NewVectors::new(current_schema);
        new_vectors.admit(current_schema, &mut new_schema)?;
        finalize(&mut new_schema, write)?;
        Ok(Self {
            schema: new_schema,
            write,
            integers: InferredIntegers::default(),
            normalizer: Normalizer::new(write.ttl_seconds, now)?,
            new_vectors,
        })
    }

    /// Returns the attributes of an upsert or patch in stored form. Errors: `InvalidRequest`, with the schema unchanged.
    pub(crate) fn validate(
        &mut self,
        id: &DocId,
        mut attributes: RawAttributes,
        is_patch: bool,
    ) -> Result<RawAttributes> {
        let (mut new_schema, mut integers) = (self.schema.clone(), self.integers.clone());
        new_schema.id_kind = Some(id.kind());
        self.normalizer
            .apply(&mut new_schema, &mut attributes, is_patch)?;
        let documents = [Document {
            id: RawValue::Null,
            attributes,
        }];
        infer::infer(
            &mut new_schema,
            RowList::Document,
            &documents,
            &mut integers,
        )?;
        if self.write.indexes_new_text {
            index_new_text(&self.schema, &mut new_schema);
        }
        long_text::unfilter(&mut new_schema, self.write, &documents);
        self.new_vectors.admit(&self.schema, &mut new_schema)?;
        finalize(&mut new_schema, self.write)?;
        let mut set_rows = is_patch.then(BTreeMap::new);
        rows::build_rows(
            &new_schema,
            RowList::Document,
            &documents,
            vec![id.clone()],
            set_rows.as_mut(),
        )?;
        (self.schema, self.integers) = (new_schema, integers);
        let [document] = documents;
        Ok(document.attributes)
    }
}

/// Gives full-text search to the text attributes that were inferred just now. They stay filterable.
pub(super) fn index_new_text(old_schema: &NamespaceSchema, new_schema: &mut NamespaceSchema) {
    for (name, attribute) in &mut new_schema.attributes {
        if attribute.kind == AttributeType::Scalar(ScalarType::String)
            && old_schema.get(name).is_none()
        {
            attribute.full_text = Some(FullText::default());
        }
    }
}

fn finalize(new_schema: &mut NamespaceSchema, write: &WriteBatch) -> Result<()> {
    // The first vector may come with a later document.
    let metric = write
        .metric_for(new_schema)
        .filter(|_| new_schema.needs_metric());
    schema::finalize(new_schema, write.schema.as_ref(), metric)
}
