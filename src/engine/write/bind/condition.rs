//! Write conditions: bound to a schema and evaluated per document.

use std::sync::Arc;

use arrow_array::RecordBatch;

use crate::error::{Error, Result};
use crate::filter::{self, BoundFilter};
use crate::rows;
use crate::rows::cast::is_exact;
use crate::types::condition::{Condition, Template};
use crate::types::document::{Document, RawValue};
use crate::types::embedding::BackfillTexts;
use crate::types::{AttrId, AttributeType, NamespaceSchema, ScalarType, Value};

/// A condition whose names and values are typed, except for values taken from the new documents.
#[derive(Debug, Clone)]
pub enum BoundCondition {
    /// The same for every document.
    Fixed(BoundFilter),
    /// Rebound for each new document.
    Referring(Arc<dyn Template>),
    /// The document lacks a vector, and has the text that its new vector was made of.
    Backfill {
        /// The texts.
        texts: Arc<BackfillTexts>,
        /// The text attribute.
        text: AttrId,
        /// The vector attribute.
        vector: AttrId,
    },
}

/// Binds the condition of a backfill's patches. Errors: `InvalidRequest` if no model fills their attribute.
pub(super) fn bind_backfill(
    texts: &Arc<BackfillTexts>,
    schema: &NamespaceSchema,
) -> Result<BoundCondition> {
    let condition = schema.get(&texts.attribute).and_then(|vector| {
        let text = schema.get(&vector.embedding.as_ref()?.source)?;
        Some(BoundCondition::Backfill {
            texts: Arc::clone(texts),
            text: text.id,
            vector: vector.id,
        })
    });
    condition.ok_or_else(|| {
        Error::invalid(format!(
            "attribute `{}`: no model fills it",
            texts.attribute
        ))
    })
}

/// Binds a condition. `first_document` is a new document to validate it with; a delete has none.
///
/// Errors: as `filter::bind`; `InvalidRequest` for a reference to an attribute that is not in the schema.
pub(super) fn bind(
    condition: &Condition,
    schema: &NamespaceSchema,
    first_document: Option<&Document>,
) -> Result<BoundCondition> {
    match condition {
        Condition::Fixed(filter) => filter::bind(filter, schema).map(BoundCondition::Fixed),
        Condition::Referring(template) => {
            let is_unknown = |name: &&String| *name != "id" && schema.get(name).is_none();
            if let Some(name) = template.references().iter().find(is_unknown) {
                return Err(Error::invalid(format!(
                    "`$ref_new`: attribute `{name}` not found"
                )));
            }
            filter_for(&**template, first_document, schema)?;
            Ok(BoundCondition::Referring(Arc::clone(template)))
        }
    }
}

impl BoundCondition {
    /// Whether the condition holds for `current_document`, a one-row batch. `new_document` is the incoming document, `None` for a
    /// delete. Errors: from binding, if a value of `new_document` has the wrong type for its comparison.
    pub fn holds(
        &self,
        current_document: &RecordBatch,
        new_document: Option<&Document>,
        schema: &NamespaceSchema,
    ) -> Result<bool> {
        let is_match = |filter: &BoundFilter| filter::eval(filter, current_document).contains(0);
        match self {
            Self::Fixed(filter) => Ok(is_match(filter)),
            Self::Referring(template) => {
                Ok(is_match(&filter_for(&**template, new_document, schema)?))
            }
            Self::Backfill {
                texts,
                text,
                vector,
            } => {
                let embedded_text = texts
                    .texts
                    .get(&rows::id_at(rows::id_column(current_document), 0));
                let value = |attribute: &AttrId| rows::value_at(current_document, *attribute, 0);
                Ok(value(vector) == Value::Null
                    && embedded_text.cloned().map(Value::String) == Some(value(text)))
            }
        }
    }
}

fn filter_for(
    template: &dyn Template,
    new_document: Option<&Document>,
    schema: &NamespaceSchema,
) -> Result<BoundFilter> {
    let value = |name: &str| {
        let Some(document) = new_document else {
            return RawValue::Null;
        };
        if name == "id" {
            return document.id.clone();
        }
        let mut attributes = document.attributes.iter();
        let Some((_, value)) = attributes.find(|(attribute, _)| **attribute == *name) else {
            return RawValue::Null;
        };
        match (schema.get(name).map(|attribute| attribute.kind), value) {
            (Some(AttributeType::Scalar(ScalarType::Float)), _) => as_stored_float(value),
            (Some(AttributeType::Array(ScalarType::Float)), RawValue::Array(elements)) => {
                RawValue::Array(elements.iter().map(as_stored_float).collect())
            }
            _ => value.clone(),
        }
    };
    filter::bind(&template.filter(&value)?, schema)
}

/// Rounds a large integer as a float attribute will. Filters compare exactly, and would tell it from its own stored value.
fn as_stored_float(value: &RawValue) -> RawValue {
    match *value {
        RawValue::Int(integer) if !is_exact(integer) => RawValue::Float(integer as f64),
        RawValue::Uint(integer) => RawValue::Float(integer as f64),
        _ => value.clone(),
    }
}
