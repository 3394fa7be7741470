//! Schema inference from the first piece, with defaults suited to search.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use super::declared::number_to_date;
use super::{excerpt, table};
use crate::rows::raw;
use crate::types::document::{AttributeSpec, Document, RawValue, SchemaSpec};
use crate::types::{AttributeType, FullTextChange, ScalarType, Timestamp, VectorElement, system};

/// Minimum length of an inferred vector. Shorter lists are more likely prices or coordinates.
pub(super) const VECTOR_DIMS_MIN: usize = 8;
/// Maximum value size for a full-text attribute to be filterable too: a quarter of the hard limit.
const FILTERABLE_TEXT_BYTES_MAX: usize = 1_024;
/// Minimum words for a value to count as prose.
const SENTENCE_WORDS_MIN: usize = 3;
/// Range in which a number is a plausible date: 1990 to 2050. Narrow, since most numbers are not dates.
const LIKELY_DATES: Range<Timestamp> = Timestamp(631_152_000_000)..Timestamp(2_524_608_000_000);
/// The attribute that is implicitly a vector.
const VECTOR_ATTRIBUTE: &str = "vector";

/// Statistics on the values of an attribute.
#[derive(Debug, Default)]
struct ValueStats {
    n_values: usize,
    n_floats: usize,
    n_integers: usize,
    /// Strings of at least `SENTENCE_WORDS_MIN` words.
    n_sentences: usize,
    max_text_bytes: usize,
    n_texts: usize,
    n_lists: usize,
    /// Whether any list contains a fraction. A single vector may be all zeros and ones, but not all of them.
    has_fractions: bool,
    /// The common length of the lists, if any.
    dims: Option<usize>,
    /// Numbers written as text.
    n_text_numbers: usize,
    /// Numbers that are plausible dates.
    n_number_dates: usize,
    first_value: Option<RawValue>,
}

/// The schema inferred from the first piece.
#[derive(Debug, Default)]
pub struct Plan {
    /// Types and options that a plain write would not infer.
    pub schema: SchemaSpec,
    /// Whether there are vectors.
    pub has_vectors: bool,
    /// Human-readable notes on the decisions.
    pub notes: Vec<String>,
}

/// Infers a schema for attributes new to the namespace, from the file's column types and the user's declarations.
pub fn plan(
    documents: &[Document],
    existing_types: &BTreeMap<String, AttributeType>,
    file_schema: SchemaSpec,
    declared_schema: &SchemaSpec,
) -> Plan {
    let mut merged_schema = file_schema;
    // The namespace's schema takes precedence over the file's.
    merged_schema
        .attributes
        .retain(|name, _| !existing_types.contains_key(name));
    merged_schema.id_kind = declared_schema.id_kind;
    merged_schema
        .attributes
        .extend(declared_schema.attributes.clone());
    merged_schema.drops.clone_from(&declared_schema.drops);
    let mut stats_by_name: BTreeMap<Arc<str>, ValueStats> = BTreeMap::new();
    for (name, value) in documents.iter().flat_map(|document| &document.attributes) {
        if !existing_types.contains_key(&**name)
            && !system::is_expiry_field(name)
            && *value != RawValue::Null
        {
            if !stats_by_name.contains_key(name) {
                stats_by_name.insert(Arc::clone(name), ValueStats::default());
            }
            if let Some(stats) = stats_by_name.get_mut(name) {
                stats.add(value);
            }
        }
    }
    let mut plan = Plan {
        has_vectors: merged_schema
            .attributes
            .values()
            .any(|spec| spec.kind.is_vector()),
        schema: merged_schema,
        notes: Vec::new(),
    };
    for (name, stats) in stats_by_name {
        let text = AttributeSpec::plain(AttributeType::Scalar(ScalarType::String));
        // A table declares text columns as plain strings, which leaves their options open.
        let has_default_options = plan
            .schema
            .attributes
            .get(&*name)
            .is_none_or(|spec| *spec == text);
        plan.has_vectors |= &*name == VECTOR_ATTRIBUTE;
        if !declared_schema.attributes.contains_key(&*name) {
            plan.notes.extend(stats.type_hint(&name));
        }
        if &*name != VECTOR_ATTRIBUTE
            && has_default_options
            && let Some(spec) = stats.spec(documents.len())
        {
            if let AttributeType::Vector { dims, .. } = spec.kind {
                plan.has_vectors = true;
                plan.notes
                    .push(format!("`{name}` is a vector of {dims} dimensions"));
            }
            if spec.full_text.is_some() {
                plan.notes
                    .push(format!("`{name}` is indexed for full-text search"));
            }
            plan.schema.attributes.insert(name.to_string(), spec);
        }
    }
    plan
}

impl ValueStats {
    fn add(&mut self, value: &RawValue) {
        self.n_values += 1;
        match value {
            RawValue::Float(_) => self.n_floats += 1,
            RawValue::Int(_) | RawValue::Uint(_) => self.n_integers += 1,
            RawValue::String(text) => {
                // Stop parsing after the first non-numeric string.
                if self.n_text_numbers == self.n_texts {
                    self.n_text_numbers += usize::from(table::number(text.trim()).is_some());
                }
                self.n_texts += 1;
                self.max_text_bytes = self.max_text_bytes.max(text.len());
                let mut words = text.split_whitespace();
                self.n_sentences += usize::from(words.nth(SENTENCE_WORDS_MIN - 1).is_some());
            }
            RawValue::Numbers { values, integers } => {
                let is_first_list = self.n_lists == 0;
                let has_same_dims = is_first_list || self.dims == Some(values.len());
                self.dims = has_same_dims.then_some(values.len());
                self.n_lists += 1;
                self.has_fractions |= !integers;
            }
            _ => {}
        }
        let date = number_to_date(value).filter(|date| LIKELY_DATES.contains(date));
        self.n_number_dates += usize::from(date.is_some());
        if self.first_value.is_none()
            && !matches!(value, RawValue::Numbers { .. } | RawValue::Array(_))
        {
            self.first_value = Some(value.clone());
        }
    }

    /// Returns a note if the values may be intended as another type, saying how to declare it.
    fn type_hint(&self, name: &str) -> Option<String> {
        match self.first_value.as_ref()? {
            RawValue::String(first_value) if self.n_text_numbers == self.n_values => Some(format!(
                "`{name}` is text, though all its values are numbers (`{}`): declare it as `float` or `int` (`schema`) to \
                 filter and sort numerically",
                excerpt(first_value)
            )),
            first_value if self.n_number_dates == self.n_values => {
                let date = number_to_date(first_value)?.to_rfc3339();
                Some(format!(
                    "`{name}` holds numbers that may stand for dates ({} for {}): declare it as `datetime` if they do, else \
                     as `int` or `float` (`schema`)",
                    raw::show(first_value),
                    date.get(..10)?
                ))
            }
            _ => None,
        }
    }

    /// The attribute's spec; `None` if default inference suffices.
    fn spec(&self, n_documents: usize) -> Option<AttributeSpec> {
        let plain_spec = |kind: ScalarType| AttributeSpec::plain(AttributeType::Scalar(kind));
        if let Some(dims) = self.dims
            && dims >= VECTOR_DIMS_MIN
            && self.has_fractions
            && self.n_lists == n_documents
        {
            let kind = AttributeType::Vector {
                dims: u32::try_from(dims).ok()?,
                element: VectorElement::F32,
            };
            return Some(AttributeSpec::plain(kind));
        }
        if self.n_floats > 0 && self.n_floats + self.n_integers == self.n_values {
            return Some(plain_spec(ScalarType::Float));
        }
        let is_text = self.n_texts == self.n_values && 2 * self.n_sentences > self.n_values;
        is_text.then(|| AttributeSpec {
            full_text: Some(Some(FullTextChange::default())),
            filterable: Some(self.max_text_bytes <= FILTERABLE_TEXT_BYTES_MAX),
            ..plain_spec(ScalarType::String)
        })
    }
}
