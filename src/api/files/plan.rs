//! Schema inference from the first piece, with defaults suited to search.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use super::VECTOR_ATTRIBUTE;
use super::declared::number_to_date;
use super::language::{AnalysisChoice, TextSample};
use super::{excerpt, table};
use crate::rows::raw;
use crate::types::document::{AttributeSpec, Document, RawValue, SchemaSpec};
use crate::types::embedding::EmbedChange;
use crate::types::{AttributeType, Language, ScalarType, Timestamp, VectorElement, limits, system};

/// Minimum length of an inferred vector. Shorter lists are more likely prices or coordinates.
pub(super) const VECTOR_DIMS_MIN: usize = 8;
/// Maximum value size for prose to be filterable too: a quarter of the hard limit.
pub const FILTERABLE_TEXT_BYTES_MAX: usize = 1_024;
/// Minimum words for a value to count as prose.
const SENTENCE_WORDS_MIN: usize = 3;
/// Bytes of the longest text without spaces that people may look for. Longer ones are digests or encoded data.
const SEARCHED_WORD_BYTES_MAX: usize = 64;
/// The largest component of a list that is rounded to a vector. Embeddings have smaller ones; prices and coordinates do not.
pub(super) const ROUNDED_COMPONENT_MAX: f64 = 10.0;
/// Range in which a number is a plausible date: 1990 to 2050. Narrow, since most numbers are not dates.
const LIKELY_DATES: Range<Timestamp> = Timestamp(631_152_000_000)..Timestamp(2_524_608_000_000);

/// Statistics on the values of an attribute.
#[derive(Debug, Default)]
struct ValueStats {
    n_values: usize,
    n_floats: usize,
    n_integers: usize,
    /// Whether a number, alone or in a list, is above the largest `int`, and whether one is negative or a fraction.
    has_uint: bool,
    has_non_uint: bool,
    /// Strings of at least `SENTENCE_WORDS_MIN` words.
    n_sentences: usize,
    max_text_bytes: usize,
    n_texts: usize,
    /// Lists of strings, empty ones included.
    n_text_lists: usize,
    /// Strings, and lists of them, that people may look for.
    n_searched: usize,
    n_lists: usize,
    /// Whether a number of a list would lose digits in a vector, and whether such a one is large.
    is_rounded: bool,
    has_large_rounded: bool,
    /// Whether any list contains a fraction. A single vector may be all zeros and ones, but not all of them.
    has_fractions: bool,
    /// The common length of the lists, if any.
    dims: Option<usize>,
    /// Numbers written as text.
    n_text_numbers: usize,
    /// Numbers that are plausible dates.
    n_number_dates: usize,
    first_value: Option<RawValue>,
    sample: TextSample,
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
        let is_new =
            |name: &str| !existing_types.contains_key(name) && !system::is_expiry_field(name);
        let mut add = |name: &Arc<str>, value: &RawValue| {
            // The write refuses more attributes.
            let has_room = stats_by_name.len() <= limits::ATTRIBUTES_MAX;
            match stats_by_name.get_mut(name) {
                Some(stats) => stats.add(value),
                None if has_room && is_new(name) => stats_by_name
                    .entry(Arc::clone(name))
                    .or_default()
                    .add(value),
                None => {}
            }
        };
        match value {
            RawValue::Null => {}
            RawValue::Object(_)
                if !is_new(name) || declared_schema.attributes.contains_key(&**name) => {}
            RawValue::Object(entries) => for_each_leaf(name, entries, &mut add),
            _ => add(name, value),
        }
    }
    let mut plan = Plan {
        has_vectors: merged_schema
            .attributes
            .values()
            .any(|spec| spec.kind.is_vector() || spec.multi_vector.is_some()),
        schema: merged_schema,
        notes: Vec::new(),
    };
    for (name, spec) in &mut plan.schema.attributes {
        let is_embedded = matches!(spec.embed, Some(EmbedChange::Declare(_)));
        if is_embedded && spec.full_text.is_none() && !existing_types.contains_key(name) {
            let (stats, no_texts) = (stats_by_name.get(name.as_str()), TextSample::default());
            // The default model knows English.
            let sample = stats.map_or(&no_texts, |stats| &stats.sample);
            let choice = sample.choose(Some(Language::English));
            spec.full_text = Some(Some(choice.options()));
            plan.notes.push(choice.note(name));
        }
    }
    for (name, stats) in stats_by_name {
        let text = AttributeSpec::plain(AttributeType::Scalar(ScalarType::String));
        // A table declares text columns as plain strings, which leaves their options open.
        let has_default_options = plan
            .schema
            .attributes
            .get(&*name)
            .is_none_or(|spec| *spec == text);
        plan.has_vectors |= &*name == VECTOR_ATTRIBUTE;
        let is_declared = declared_schema.attributes.contains_key(&*name);
        if !is_declared {
            plan.notes.extend(stats.type_hint(&name));
        }
        if &*name != VECTOR_ATTRIBUTE
            && has_default_options
            && let Some(spec) = stats.spec(documents.len(), is_declared)
        {
            if let AttributeType::Vector { dims, .. } = spec.kind {
                plan.has_vectors = true;
                let rounding = if stats.is_rounded {
                    ", rounded to 32 bits"
                } else {
                    ""
                };
                plan.notes.push(format!(
                    "`{name}` is a vector of {dims} dimensions{rounding}"
                ));
            }
            if spec.full_text.is_some() {
                plan.notes.push(stats.analysis().note(&name));
            }
            if spec.filterable == Some(false) {
                plan.notes.push(format!(
                    "`{name}` is not filterable, since it has long texts"
                ));
            }
            plan.schema.attributes.insert(name.to_string(), spec);
        } else if has_default_options
            && &*name != VECTOR_ATTRIBUTE
            && stats.has_large_rounded
            && stats.vector_dims(documents.len()).is_some()
        {
            plan.notes.push(format!(
                "`{name}` is a list of floats, since a vector would round them: name it to make it one (`vector`, `schema`)"
            ));
        }
    }
    plan
}

/// Visits the values of a nested object by their paths. Lists of numbers are never vectors there. The parser bounds the depth.
fn for_each_leaf(
    path: &str,
    entries: &[(Arc<str>, RawValue)],
    visit: &mut dyn FnMut(&Arc<str>, &RawValue),
) {
    // Each entry repeats the path. The write refuses one that is too long.
    if path.len() > limits::ATTRIBUTE_NAME_BYTES_MAX {
        return;
    }
    for (key, value) in entries {
        match value {
            RawValue::Null | RawValue::Numbers { .. } => {}
            RawValue::Object(entries) => for_each_leaf(&format!("{path}.{key}"), entries, visit),
            _ => visit(&format!("{path}.{key}").into(), value),
        }
    }
}

/// Whether people may look for a text: it is a name or a code, rather than an address, a date or a digest.
fn is_searched(text: &str) -> bool {
    text.contains(char::is_alphanumeric)
        && !text.starts_with("http://")
        && !text.starts_with("https://")
        && (text.len() <= SEARCHED_WORD_BYTES_MAX || !text.is_ascii() || text.contains(' '))
        && !(text.starts_with(|first: char| first.is_ascii_digit())
            && text.contains('-')
            && raw::datetime(text).is_some())
}

/// Whether a number is neither a 32-bit float nor printed like one.
fn is_rounded_in_vector(number: f64) -> bool {
    let narrow = number as f32;
    f64::from(narrow) != number && narrow.to_string().parse() != Ok(number)
}

impl ValueStats {
    fn add(&mut self, value: &RawValue) {
        self.n_values += 1;
        self.add_signs(value);
        match value {
            RawValue::Float(_) => self.n_floats += 1,
            RawValue::Int(_) | RawValue::Uint(_) => self.n_integers += 1,
            RawValue::String(text) => {
                // Stop parsing after the first non-numeric string.
                if self.n_text_numbers == self.n_texts {
                    self.n_text_numbers += usize::from(table::number(text.trim()).is_some());
                }
                self.n_texts += 1;
                self.sample.add(text);
                self.n_searched += usize::from(is_searched(text));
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
                // Printing a number is slow, so small ones are tested in the first list only.
                let is_large = |number: &f64| number.abs() > ROUNDED_COMPONENT_MAX;
                self.is_rounded |=
                    is_first_list && values.iter().copied().any(is_rounded_in_vector);
                self.has_large_rounded = self.has_large_rounded
                    || (!integers
                        && values
                            .iter()
                            .copied()
                            .filter(is_large)
                            .any(is_rounded_in_vector));
            }
            RawValue::Array(items) => {
                let texts = items.iter().map_while(|item| match item {
                    RawValue::String(text) => Some(text),
                    _ => None,
                });
                self.n_text_lists += usize::from(texts.clone().count() == items.len());
                self.n_searched +=
                    usize::from(items.is_empty() || texts.clone().any(|text| is_searched(text)));
                self.max_text_bytes = texts
                    .map(|text| text.len())
                    .fold(self.max_text_bytes, usize::max);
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

    fn add_signs(&mut self, value: &RawValue) {
        let items = match value {
            RawValue::Array(items) => &items[..],
            other => std::slice::from_ref(other),
        };
        for item in items {
            match item {
                RawValue::Uint(_) => self.has_uint = true,
                RawValue::Int(0..) => {}
                RawValue::Numbers {
                    values,
                    integers: true,
                } if values.iter().all(|value| *value >= 0.0) => {}
                _ => self.has_non_uint = true,
            }
        }
    }

    /// Returns a note if the values may be intended as another type, saying how to declare it.
    fn type_hint(&self, name: &str) -> Option<String> {
        match self.first_value.as_ref()? {
            RawValue::String(first_value) if self.n_text_numbers == self.n_values => Some(format!(
                "`{name}` is text, though its first values are numbers (`{}`): declare it as `float` or `int` (`schema`) to \
                 filter and sort numerically",
                excerpt(first_value)
            )),
            _ if self.has_uint && self.n_floats > 0 => Some(format!(
                "`{name}` has integers from 2^63 beside fractions, so they were rounded: declare it as `string` to keep all digits (`schema`)"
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

    /// The length of the lists, if every document has one that may be a vector.
    fn vector_dims(&self, n_documents: usize) -> Option<u32> {
        let is_vector = |dims: &usize| {
            *dims >= VECTOR_DIMS_MIN && self.has_fractions && self.n_lists == n_documents
        };
        u32::try_from(self.dims.filter(is_vector)?).ok()
    }

    fn is_prose(&self) -> bool {
        2 * self.n_sentences > self.n_values
    }

    /// Names and codes have no language.
    fn analysis(&self) -> AnalysisChoice {
        match self.is_prose() || self.sample.is_in_other_script() {
            true => self.sample.choose(None),
            false => AnalysisChoice::default(),
        }
    }

    /// The attribute's spec; `None` if default inference suffices. A declared string is indexed only if it is prose.
    fn spec(&self, n_documents: usize, is_declared: bool) -> Option<AttributeSpec> {
        if let Some(dims) = self
            .vector_dims(n_documents)
            .filter(|_| !self.has_large_rounded)
        {
            let element = VectorElement::F32;
            return Some(AttributeSpec::plain(AttributeType::Vector {
                dims,
                element,
            }));
        }
        if self.n_floats > 0 && self.n_floats + self.n_integers == self.n_values {
            return Some(AttributeSpec::plain(AttributeType::Scalar(
                ScalarType::Float,
            )));
        }
        if self.has_uint && !self.has_non_uint {
            return Some(AttributeSpec::plain(if self.n_integers > 0 {
                AttributeType::Scalar(ScalarType::Uint)
            } else {
                AttributeType::Array(ScalarType::Uint)
            }));
        }
        let kind = match self.n_values {
            n_values if self.n_texts == n_values => AttributeType::Scalar(ScalarType::String),
            n_values if self.n_text_lists == n_values && self.max_text_bytes > 0 => {
                AttributeType::Array(ScalarType::String)
            }
            _ => return None,
        };
        let is_prose = self.is_prose();
        let filterable_bytes_max = if is_prose {
            FILTERABLE_TEXT_BYTES_MAX
        } else {
            limits::FILTERABLE_VALUE_BYTES_MAX
        };
        (is_prose || (!is_declared && 2 * self.n_searched > self.n_values)).then(|| AttributeSpec {
            full_text: Some(Some(self.analysis().options())),
            filterable: Some(self.max_text_bytes <= filterable_bytes_max),
            ..AttributeSpec::plain(kind)
        })
    }
}
