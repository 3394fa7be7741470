//! Validates documents one at a time, so that an invalid one leaves no trace in the schema.

use std::collections::BTreeMap;

use super::infer::{self, Integers};
use super::normalize::Normalizer;
use super::{rows, schema};
use crate::error::Result;
use crate::types::document::{Document, RawAttributes, RawValue, WriteBatch};
use crate::types::{DocId, NamespaceSchema, Timestamp};

/// The label of a document in error messages.
const DOCUMENT: &str = "document";

/// A schema that grows with each valid document of a write.
#[derive(Debug)]
pub(crate) struct Validator<'a> {
    pub(crate) schema: NamespaceSchema,
    write: &'a WriteBatch,
    integers: Integers,
    normalizer: Normalizer,
}

impl<'a> Validator<'a> {
    /// Applies the write's schema declarations. Errors: `InvalidRequest`.
    pub(crate) fn new(
        current: &NamespaceSchema,
        write: &'a WriteBatch,
        now: Timestamp,
    ) -> Result<Self> {
        let mut grown = schema::declare(current, write.schema.as_ref(), false)?;
        settle(current, &mut grown, write)?;
        Ok(Self {
            schema: grown,
            write,
            integers: Integers::default(),
            normalizer: Normalizer::new(write.ttl_seconds, now)?,
        })
    }

    /// Returns the attributes of an upsert or patch in stored form. Errors: `InvalidRequest`, with the schema unchanged.
    pub(crate) fn validate(
        &mut self,
        id: &DocId,
        mut attributes: RawAttributes,
        is_patch: bool,
    ) -> Result<RawAttributes> {
        let (mut grown, mut integers) = (self.schema.clone(), self.integers.clone());
        grown.id_kind = Some(id.kind());
        self.normalizer
            .apply(&mut grown, &mut attributes, is_patch)?;
        let documents = [Document {
            id: RawValue::Null,
            attributes,
        }];
        infer::infer(&mut grown, DOCUMENT, &documents, &mut integers)?;
        settle(&self.schema, &mut grown, self.write)?;
        let mut given = is_patch.then(BTreeMap::new);
        rows::build_rows(
            &grown,
            DOCUMENT,
            &documents,
            vec![id.clone()],
            given.as_mut(),
        )?;
        (self.schema, self.integers) = (grown, integers);
        let [document] = documents;
        Ok(document.attributes)
    }
}

fn settle(
    current: &NamespaceSchema,
    grown: &mut NamespaceSchema,
    write: &WriteBatch,
) -> Result<()> {
    // The first vector may come with a later document.
    let metric = write
        .metric_for(grown)
        .filter(|_| !grown.vectors().is_empty());
    schema::settle(current, grown, write.schema.as_ref(), metric)
}
