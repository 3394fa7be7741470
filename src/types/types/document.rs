//! Write requests: parsed, but not yet bound to a schema.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::hash::{Hash, Hasher};
use std::sync::Arc;

use serde::{Deserialize, Deserializer, Serialize};

use super::condition::Condition;
use super::embedding::{BackfillTexts, EmbedChange, Embedding, EmbeddingUsage};
use super::filter::Filter;
use super::multi_vector::MultiVector;
use super::operation::{DocumentOperation, OperationFailure};
use super::system::Purge;
use super::{AttributeType, DistanceMetric, FullTextChange, IdKind, NamespaceSchema};

/// An untyped request value: JSON's types, with number lists kept flat because most of them are vectors.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub enum RawValue {
    /// `null`.
    Null,
    /// `true` or `false`.
    Bool(bool),
    /// An integer that fits i64.
    Int(i64),
    /// An integer above `i64::MAX`.
    Uint(u64),
    /// A number with a fraction or an exponent; finite.
    Float(f64),
    /// Text.
    String(Arc<str>),
    /// A list of numbers only, integers among them below 2^53; `integers` if none had a fraction.
    Numbers {
        /// The numbers.
        values: Vec<f64>,
        /// Whether all were written as integers.
        integers: bool,
    },
    /// Any other list.
    Array(Vec<RawValue>),
    /// An object, in input order. An oversized one is truncated to the entry limit of sparse vectors plus one.
    Object(Vec<(Arc<str>, RawValue)>),
}

/// 2^53, from which f64 no longer distinguishes consecutive integers.
const EXACT_INTEGER_LIMIT: f64 = 9_007_199_254_740_992.0;

impl RawValue {
    /// Reads an id from text: a number if it is spelled as one, without sign or leading zeros.
    pub fn id_of_text(text: &str) -> Self {
        let integer_id = text
            .parse::<u64>()
            .ok()
            .filter(|integer_id| integer_id.to_string() == text);
        integer_id.map_or_else(|| Self::String(text.into()), Self::Uint)
    }

    /// Converts a whole float to an integer: `12.0` is 12. `None` for a fraction, and from 2^53 on, where precision is lost.
    pub fn integer_of(float: f64) -> Option<i64> {
        let is_exact = float.fract() == 0.0 && float.abs() < EXACT_INTEGER_LIMIT;
        is_exact.then_some(float as i64)
    }

    /// Converts to JSON.
    pub fn to_json(&self) -> serde_json::Value {
        match self {
            Self::Null => serde_json::Value::Null,
            Self::Bool(value) => (*value).into(),
            Self::Int(value) => (*value).into(),
            Self::Uint(value) => (*value).into(),
            Self::Float(value) => (*value).into(),
            Self::String(text) => (**text).into(),
            Self::Numbers {
                values,
                integers: true,
            } => values.iter().map(|value| *value as i64).collect(),
            Self::Numbers { values, .. } => values.iter().copied().collect(),
            Self::Array(items) => items.iter().map(Self::to_json).collect(),
            Self::Object(entries) => entries
                .iter()
                .map(|(name, value)| (&**name, value.to_json()))
                .collect(),
        }
    }

    /// The type name, for messages.
    pub fn type_name(&self) -> &'static str {
        match self {
            Self::Null => "null",
            Self::Bool(_) => "bool",
            Self::Int(_) | Self::Uint(_) => "integer",
            Self::Float(_) => "float",
            Self::String(_) => "string",
            Self::Numbers { .. } | Self::Array(_) => "array",
            Self::Object(_) => "object",
        }
    }
}

/// Hashes floats by their bits, so `0.0` and `-0.0` differ: good enough for cache keys, as `Eq` is not implemented.
impl Hash for RawValue {
    fn hash<H: Hasher>(&self, state: &mut H) {
        match self {
            Self::Null => {}
            Self::Bool(value) => value.hash(state),
            Self::Int(value) => value.hash(state),
            Self::Uint(value) => value.hash(state),
            Self::Float(value) => value.to_bits().hash(state),
            Self::String(text) => text.hash(state),
            Self::Numbers { values, .. } => state.write(bytemuck::cast_slice(values)),
            Self::Array(items) => items.hash(state),
            Self::Object(entries) => entries.hash(state),
        }
    }
}

/// Text as it is, anything else as JSON.
impl fmt::Display for RawValue {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::String(text) => f.write_str(text),
            other => other.to_json().fmt(f),
        }
    }
}

/// Attribute names and their values.
pub type RawAttributes = Vec<(Arc<str>, RawValue)>;

/// A document in an upsert or patch: its id and its attributes in input order, including nulls.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Document {
    /// The id as sent: `Int`, `Uint` or `String`.
    pub id: RawValue,
    /// Attribute names (shared among rows) and values.
    pub attributes: Vec<(Arc<str>, RawValue)>,
}

/// An attribute's schema declaration in a request.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct AttributeSpec {
    /// The declared type.
    pub kind: AttributeType,
    /// `filterable`, if given.
    pub filterable: Option<bool>,
    /// `regex`, if given; a type without options turns it off.
    pub regex: Option<bool>,
    /// `glob`, as `regex`.
    pub glob: Option<bool>,
    /// `fuzzy`, as `regex`.
    pub fuzzy: Option<bool>,
    /// `full_text_search`, if given: the options to change, or `Some(None)` to turn it off, as a type without options does.
    // Releases that write `None` as null name it `full_text`, so that neither side takes that for `Some(None)`.
    #[serde(
        rename = "full_text_search",
        default,
        skip_serializing_if = "Option::is_none",
        deserialize_with = "present"
    )]
    pub full_text: Option<Option<FullTextChange>>,
    /// `ann.distance_metric`, if given; `ann: true` leaves it `None`.
    pub metric: Option<DistanceMetric>,
    /// Whether `sparse_knn` is given: new sparse vectors need it.
    pub sparse_knn: bool,
    /// `embed`, if given.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub embed: Option<EmbedChange>,
    /// The shape, if the type is a list of vectors, for which `kind` is `Bytes`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub multi_vector: Option<MultiVector>,
    /// `tenant`, if given.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tenant: Option<bool>,
}

/// Tells a field that is null from one that is absent.
fn present<'de, T: Deserialize<'de>, D: Deserializer<'de>>(
    deserializer: D,
) -> Result<Option<T>, D::Error> {
    T::deserialize(deserializer).map(Some)
}

impl AttributeSpec {
    /// A type without any option.
    pub fn plain(kind: AttributeType) -> Self {
        Self {
            kind,
            filterable: None,
            regex: None,
            glob: None,
            fuzzy: None,
            full_text: None,
            metric: None,
            sparse_knn: false,
            embed: None,
            multi_vector: None,
            tenant: None,
        }
    }
}

/// The `schema` part of a request.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct SchemaSpec {
    /// The declared kind of id.
    pub id_kind: Option<IdKind>,
    /// Attributes by name.
    pub attributes: BTreeMap<String, AttributeSpec>,
    /// Attributes to drop with all their values, before the rest of the request is processed.
    pub drops: BTreeSet<String>,
}

/// An atomic write request. Its serialized form lacks the conditions, which only a higher layer can parse.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct WriteBatch {
    /// Documents to insert or replace in full.
    pub upserts: Vec<Document>,
    /// Whether the request had an upsert field, even an empty one.
    pub has_upserts: bool,
    /// Partial updates; `null` removes an attribute. Patches for unknown ids are ignored.
    pub patches: Vec<Document>,
    /// Whether the request had a patch field.
    pub has_patches: bool,
    /// Ids to delete.
    pub deletes: Vec<RawValue>,
    /// Whether the request had a delete field.
    pub has_deletes: bool,
    /// `delete_by_filter`: applied before everything else.
    pub delete_by_filter: Option<DeleteByFilter>,
    /// `patch_by_filter`: applied after `delete_by_filter`, before everything else.
    pub patch_by_filter: Option<PatchByFilter>,
    /// Operations in order, instead of all the changes above.
    pub operations: Option<Vec<DocumentOperation>>,
    /// Hidden documents to delete, instead of all the changes above.
    pub purge: Option<Purge>,
    /// The lifetime of upserted and patched documents that set no expiry of their own.
    pub ttl_seconds: Option<u64>,
    /// Whether the engine derived this write. Its documents are then in stored form, and its patches may change vectors and
    /// hidden documents.
    pub is_derived: bool,
    /// Schema declarations.
    pub schema: Option<SchemaSpec>,
    /// Whether number lists that `schema` declares as vectors, and integers that it declares as floats, are cast. Needs a
    /// `patch_by_filter`, which then selects the documents to rewrite.
    pub casts_lists: bool,
    /// `distance_metric`.
    pub distance_metric: Option<DistanceMetric>,
    /// The metric if this write brings the first vectors and has no `distance_metric`.
    pub default_metric: Option<DistanceMetric>,
    /// `upsert_condition`: evaluated per id against the current document; a missing document is
    /// inserted unconditionally.
    #[serde(skip)]
    pub upsert_condition: Option<Condition>,
    /// `patch_condition`: evaluated per id against the current document.
    #[serde(skip)]
    pub patch_condition: Option<Condition>,
    /// `delete_condition`: evaluated per id against the current document; a missing document is skipped.
    #[serde(skip)]
    pub delete_condition: Option<Condition>,
    /// `create_namespace`: `true` also creates an empty one, `false` never creates one.
    pub create_namespace: Option<bool>,
    /// Whether the write is refused if the namespace has a schema already.
    pub must_be_first: bool,
    /// Whether the text attributes that its documents add get full-text search.
    pub indexes_new_text: bool,
    /// Whether a text that is too long for a filter makes its attribute unfilterable, instead of being refused.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub unfilters_long_text: bool,
    /// `sharding.num_shards`, which is set after the write unless the namespace has it.
    pub num_shards: Option<u32>,
    /// `return_affected_ids`.
    pub return_affected_ids: bool,
    /// Estimated bytes of the decoded request, for memory budgets and group limits.
    pub bytes: usize,
    /// The name of the API key that it was sent with.
    pub author: Option<Arc<str>>,
    /// The embeddings for which the engine has given the documents their vectors, by vector attribute. The write commits only
    /// under exactly these.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub embeddings: BTreeMap<String, Embedding>,
    /// In place of `patch_condition`, for patches that only add vectors.
    #[serde(skip)]
    pub backfill: Option<Arc<BackfillTexts>>,
}

impl WriteBatch {
    /// The metric that the write requires, given a schema that already has its attributes.
    pub fn metric_for(&self, schema: &NamespaceSchema) -> Option<DistanceMetric> {
        let default_metric = self
            .default_metric
            .filter(|_| schema.metric.is_none() && schema.needs_metric());
        self.distance_metric.or(default_metric)
    }

    /// Whether it patches documents, by id or by filter.
    pub fn is_patching(&self) -> bool {
        self.has_patches || !self.patches.is_empty() || self.patch_by_filter.is_some()
    }

    /// Whether it deletes documents, by id or by filter.
    pub fn is_deleting(&self) -> bool {
        self.has_deletes
            || !self.deletes.is_empty()
            || self.delete_by_filter.is_some()
            || self.purge.is_some()
    }

    /// Whether it upserts documents.
    pub fn is_upserting(&self) -> bool {
        self.has_upserts || !self.upserts.is_empty()
    }

    /// Whether it gives any document attributes.
    pub fn has_values(&self) -> bool {
        let mut operations = self.operations.iter().flatten();
        !self.upserts.is_empty()
            || !self.patches.is_empty()
            || self
                .patch_by_filter
                .iter()
                .any(|patch| !patch.attributes.is_empty())
            || operations.any(|operation| !operation.document.attributes.is_empty())
    }

    /// Whether its schema names an embedding model.
    pub fn declares_embedding(&self) -> bool {
        let mut specs = self.schema.iter().flat_map(|spec| spec.attributes.values());
        specs.any(|spec| spec.embed.as_ref().and_then(EmbedChange::spec).is_some())
    }

    /// Whether its schema ends an embedding, if there is one.
    pub fn ends_embedding(&self) -> bool {
        let mut specs = self.schema.iter().flat_map(|spec| spec.attributes.values());
        specs.any(|spec| spec.embed.as_ref().is_some_and(EmbedChange::is_removal))
    }

    /// Whether it selects documents by filter.
    pub fn is_by_filter(&self) -> bool {
        self.delete_by_filter.is_some() || self.patch_by_filter.is_some() || self.purge.is_some()
    }

    /// Whether the set of affected rows depends on stored documents.
    pub fn reads_documents(&self) -> bool {
        let conditions = [
            &self.upsert_condition,
            &self.patch_condition,
            &self.delete_condition,
        ];
        self.is_by_filter() || conditions.iter().any(|condition| condition.is_some())
    }
}

/// Deletes all documents that a filter matches.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct DeleteByFilter {
    /// Selects the documents.
    pub filter: Filter,
    /// Whether to delete up to the per-request limit if more rows match.
    pub allow_partial: bool,
}

/// Patches all documents that a filter matches.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct PatchByFilter {
    /// Selects the documents.
    pub filter: Filter,
    /// Attributes to set, or to remove where null.
    pub attributes: Vec<(Arc<str>, RawValue)>,
    /// Whether to patch up to the per-request limit if more rows match.
    pub allow_partial: bool,
}

/// The result of a write.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct WriteOutcome {
    /// The sequence of the commit.
    pub seq: super::WalSeq,
    /// Rows inserted or replaced; `None` if the request had no upserts.
    pub rows_upserted: Option<u64>,
    /// Rows patched; `None` if the request had no patches.
    pub rows_patched: Option<u64>,
    /// Ids deleted, including absent ones unless the delete was conditional; `None` if the request had no deletes.
    pub rows_deleted: Option<u64>,
    /// Whether a filter matches more rows than one request may change.
    pub rows_remaining: bool,
    /// Ids upserted, if requested.
    pub upserted_ids: Vec<super::DocId>,
    /// Ids patched, if requested.
    pub patched_ids: Vec<super::DocId>,
    /// Ids deleted, if requested.
    pub deleted_ids: Vec<super::DocId>,
    /// Logical bytes written.
    pub bytes_written: u64,
    /// The operations that had no effect, by index. Empty on an idempotent replay.
    pub failures: Vec<(usize, OperationFailure)>,
    /// The work of embedding models, if any was called.
    #[serde(skip)]
    pub embedding: Option<EmbeddingUsage>,
}
