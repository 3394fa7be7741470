//! Reads the rows of earlier states under a later schema.

use std::sync::Arc;

use arrow_array::RecordBatch;

use crate::error::Result;
use crate::lsm::Segment;
use crate::namespace::{Namespace, View};
use crate::read::{self, Documents};
use crate::rows::{FieldReader, Fields, convert};
use crate::types::{AttrId, AttributeSchema, DocId, NamespaceSchema};

/// A change of type that kept the values of an attribute under a new number.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Conversion {
    name: Arc<str>,
    old_attribute: AttributeSchema,
    new_id: AttrId,
}

impl Conversion {
    /// The conversions of the entry that replaced one schema with the other.
    pub(super) fn between(old_schema: &NamespaceSchema, new_schema: &NamespaceSchema) -> Vec<Self> {
        if convert::skips_a_number(old_schema, new_schema) {
            return Vec::new();
        }
        let conversions =
            convert::retyped(old_schema, new_schema).map(|(name, old_attribute, new_attribute)| {
                Self {
                    name: name.into(),
                    old_attribute: old_attribute.clone(),
                    new_id: new_attribute.id,
                }
            });
        conversions.collect()
    }
}

/// A reader that finds each attribute under its earlier numbers too.
#[derive(Debug)]
pub(super) struct PastReader {
    schema: Arc<NamespaceSchema>,
    /// The schema and the converted attributes, under aliases that no attribute can have.
    stored_schema: NamespaceSchema,
    /// The alias and the name of each converted attribute.
    aliases: Vec<(String, Arc<str>)>,
    reader: FieldReader,
}

impl PastReader {
    /// Creates a reader for `schema` and the conversions that led to it, oldest first.
    pub(super) fn new(schema: &Arc<NamespaceSchema>, conversions: &[Conversion]) -> Self {
        let (mut stored_schema, mut aliases) = (NamespaceSchema::clone(schema), Vec::new());
        for Conversion {
            name,
            old_attribute,
            new_id,
        } in conversions.iter().rev()
        {
            if stored_schema.by_id(*new_id).is_some() {
                let alias = format!("${}", old_attribute.id.0);
                stored_schema
                    .attributes
                    .insert(alias.clone(), old_attribute.clone());
                aliases.push((alias, Arc::clone(name)));
            }
        }
        Self {
            schema: Arc::clone(schema),
            reader: FieldReader::new(&stored_schema),
            stored_schema,
            aliases,
        }
    }

    /// Reads a row of the log.
    pub(super) fn row(&self, batch: &RecordBatch, row: usize) -> Fields {
        self.convert_fields(self.reader.read(batch, row))
    }

    /// Looks up the ascending `ids` in a view, hidden documents included. Errors: from the readers.
    pub(super) async fn find_in_view(
        &self,
        namespace: &Namespace,
        view: &Arc<View>,
        ids: &[DocId],
    ) -> Result<Vec<Option<Fields>>> {
        let documents = Documents::including_hidden(namespace, Arc::clone(view)).await?;
        let rows = documents.with_schema(&self.stored_schema).get(ids).await?;
        let convert_fields =
            |fields: Option<Fields>| fields.map(|fields| self.convert_fields(fields));
        Ok(rows.into_iter().map(convert_fields).collect())
    }

    /// Looks up the ascending `ids` in a segment, as `read::documents_in` does.
    pub(super) async fn find_in_segment(
        &self,
        namespace: &Namespace,
        segment: &Segment,
        ids: &[DocId],
    ) -> Result<Vec<(usize, Fields)>> {
        let rows = read::documents_in(namespace, segment, ids, &self.reader).await?;
        let convert_fields = |(index, fields)| (index, self.convert_fields(fields));
        Ok(rows.into_iter().map(convert_fields).collect())
    }

    fn convert_fields(&self, mut fields: Fields) -> Fields {
        for (alias, name) in &self.aliases {
            if let Some(value) = fields.remove(alias.as_str()) {
                fields.entry(Arc::clone(name)).or_insert(value);
            }
        }
        convert::convert(&self.schema, &mut fields);
        fields
    }
}
