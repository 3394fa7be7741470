//! Namespace schemas and their evolution.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::embedding::Embedding;
use super::multi_vector::{self, MultiVector};
use super::nesting::{Container, Containers, is_below};
use super::{
    AttributeType, FullText, IdKind, ScalarType, Value, VectorElement, json, limits, system,
};
use crate::error::{Error, Result};

/// The permanent number of an attribute, never reused: dropping and re-adding a name makes a new one.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(transparent)]
pub struct AttrId(pub u32);

impl AttrId {
    /// The log position of a document's last write: a hidden attribute in segments, absent from namespace schemas. Its
    /// Parquet field id is the one that Apache Iceberg reserves for this purpose.
    pub const SEQ: Self = Self(2_147_483_538);
}

/// A vector distance function. Smaller is nearer.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum DistanceMetric {
    /// `1 - cos(a, b)`, 0 to 2; 1 where either vector is zero.
    #[serde(rename = "cosine_distance")]
    Cosine,
    /// Sum of squared differences.
    EuclideanSquared,
    /// `-(a . b)`, negated so that smaller is nearer. An Elacsym extension.
    DotProduct,
    /// Sum of absolute differences. Only an attribute can have it, and every search scans its vectors. An Elacsym extension.
    Manhattan,
}

impl DistanceMetric {
    /// The metrics that a namespace can have, which are those with an index.
    pub const ALL: [Self; 3] = [Self::Cosine, Self::EuclideanSquared, Self::DotProduct];

    /// The name the API uses.
    pub fn name(self) -> &'static str {
        match self {
            Self::Cosine => "cosine_distance",
            Self::EuclideanSquared => "euclidean_squared",
            Self::DotProduct => "dot_product",
            Self::Manhattan => "manhattan",
        }
    }

    /// Whether vectors get codes and clusters for it.
    pub fn has_index(self) -> bool {
        self != Self::Manhattan
    }

    /// Parses the API's spelling of a namespace's metric.
    pub fn parse(text: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|metric| metric.name() == text)
    }
}

/// The schema of one attribute.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct AttributeSchema {
    /// The permanent id.
    pub id: AttrId,
    /// The value type.
    #[serde(rename = "type")]
    pub kind: AttributeType,
    /// Whether the attribute can be filtered and sorted on. Always false for dense vectors, sparse vectors and bytes.
    pub filterable: bool,
    /// Whether `Regex` filters are enabled; only for text and lists of text.
    #[serde(default, skip_serializing_if = "is_off")]
    pub regex: bool,
    /// Whether glob filters are enabled even without `filterable`; only for text and lists of text.
    #[serde(default, skip_serializing_if = "is_off")]
    pub glob: bool,
    /// Whether `Fuzzy` filters are enabled; only for text and lists of text.
    #[serde(default, skip_serializing_if = "is_off")]
    pub fuzzy: bool,
    /// Whether its values are tenants, each of whose vectors segments keep together. At most one attribute of a schema.
    #[serde(default, skip_serializing_if = "is_off")]
    pub tenant: bool,
    /// Full-text search settings, if enabled; only for text and lists of text.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub full_text: Option<FullText>,
    /// Whether a write may leave out this dense vector, which was added after the first write or for an embedding. False for other types.
    #[serde(default, skip_serializing_if = "is_off")]
    pub optional: bool,
    /// The text and the model that fill this dense vector, if any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub embedding: Option<Embedding>,
    /// The shape of the values, if these bytes are a list of vectors.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub multi_vector: Option<MultiVector>,
    /// The metric of these vectors, if that is not the namespace's.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub metric: Option<DistanceMetric>,
    /// Whether queries of this sparse vector weigh each dimension by its inverse document frequency.
    #[serde(default, skip_serializing_if = "is_off")]
    pub idf: bool,
}

impl AttributeSchema {
    /// The type as the API spells it.
    pub fn type_name(&self) -> String {
        self.multi_vector
            .map_or_else(|| self.kind.to_string(), |shape| shape.to_string())
    }

    /// Whether it is a dense vector that every written document must have.
    pub fn is_required(&self) -> bool {
        self.kind.is_vector() && !self.optional
    }
}

/// Whether an option is off, and thus omitted when serialising.
#[expect(clippy::trivially_copy_pass_by_ref, reason = "serde's signature")]
fn is_off(option: &bool) -> bool {
    !option
}

/// The schema of a namespace: one id kind, a metric, named attributes. Empty until the first write.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Default, Serialize, Deserialize)]
pub struct NamespaceSchema {
    /// The kind of its ids; `None` before the first document.
    pub id_kind: Option<IdKind>,
    /// The metric of the vectors without their own; `None` while it has none.
    pub metric: Option<DistanceMetric>,
    /// Attributes by name.
    pub attributes: BTreeMap<String, AttributeSchema>,
    /// The number the next new attribute gets.
    pub next_attr_id: u32,
    /// The paths that hold objects.
    #[serde(default, skip_serializing_if = "Containers::is_empty")]
    pub nesting: Containers,
    /// Texts by name that a protocol keeps with the schema. The engine does not read them.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub annotations: BTreeMap<String, String>,
}

impl NamespaceSchema {
    /// The format level that introduced system attributes and nesting.
    pub const LEVEL: u16 = 4;

    /// The format level that introduced optional vectors.
    pub const OPTIONAL_VECTORS_LEVEL: u16 = 6;

    /// The format level that introduced embeddings and lists of vectors.
    pub const EMBEDDINGS_LEVEL: u16 = 7;

    /// The format level that introduced the stop words of Arabic, Greek, Romanian, Tamil and Turkish.
    pub const STOPWORDS_LEVEL: u16 = 9;

    /// The format level that introduced the tenant attribute.
    pub const TENANT_LEVEL: u16 = 11;

    /// The format level that introduced the tokenizer `multilingual_v2`.
    pub const DERIVED_TERMS_LEVEL: u16 = 12;

    /// The format level that introduced JSON attributes, a metric for each vector, `{}f32`, `idf` and annotations.
    pub const JSON_LEVEL: u16 = 13;

    /// The format level that a reader must support: an older one would return hidden documents, or take the schema for damage.
    pub fn level(&self) -> u16 {
        let mut texts = self
            .attributes
            .values()
            .filter_map(|attribute| attribute.full_text);
        let is_later = |attribute: &AttributeSchema| {
            attribute.metric.is_some()
                || attribute.idf
                || attribute.kind == AttributeType::SparseF32
        };
        if self.attributes.values().any(is_later)
            || self.nesting.0.values().any(|kind| *kind == Container::Json)
            || !self.annotations.is_empty()
        {
            Self::JSON_LEVEL
        } else if (texts.clone())
            .any(|text| text.analysis.tokenizer == super::Tokenizer::MultilingualV2)
        {
            Self::DERIVED_TERMS_LEVEL
        } else if self.tenant().is_some() {
            Self::TENANT_LEVEL
        } else if texts.any(|text| {
            text.analysis.remove_stopwords && text.analysis.language.has_later_stopwords()
        }) {
            Self::STOPWORDS_LEVEL
        } else if self.has_embeddings() || self.has_multi_vectors() {
            Self::EMBEDDINGS_LEVEL
        } else if self.attributes.values().any(|attribute| attribute.optional) {
            Self::OPTIONAL_VECTORS_LEVEL
        } else if self.nesting.is_empty() && self.system_attributes().next().is_none() {
            1
        } else {
            Self::LEVEL
        }
    }

    /// The attribute whose values are tenants, if one is declared.
    pub fn tenant(&self) -> Option<AttrId> {
        Some(
            self.attributes
                .values()
                .find(|attribute| attribute.tenant)?
                .id,
        )
    }

    /// The system attributes in use.
    pub fn system_attributes(&self) -> impl Iterator<Item = AttrId> {
        [system::EXPIRES_AT, system::DELETED_AT]
            .into_iter()
            .filter_map(|name| Some(self.get(name)?.id))
    }

    /// Adds a system attribute if it is missing. A full schema still has room for it.
    pub fn ensure_system_attribute(&mut self, name: &'static str) {
        if self.get(name).is_none() {
            self.insert(name, AttributeType::Scalar(ScalarType::Datetime), true);
        }
    }

    /// Looks an attribute up by name.
    pub fn get(&self, name: &str) -> Option<&AttributeSchema> {
        self.attributes.get(name)
    }

    /// Finds an attribute by its number.
    pub fn by_id(&self, id: AttrId) -> Option<&AttributeSchema> {
        let mut attributes = self.attributes.values();
        attributes.find(|attribute| attribute.id == id)
    }

    /// Finds an attribute's name by its number.
    pub fn name_of(&self, id: AttrId) -> Option<&str> {
        self.attributes
            .iter()
            .find(|(_, attribute)| attribute.id == id)
            .map(|(name, _)| name.as_str())
    }

    /// The full-text attributes and their settings.
    pub fn texts(&self) -> impl Iterator<Item = (AttrId, &FullText)> {
        let attributes = self.attributes.values();
        attributes.filter_map(|attribute| Some((attribute.id, attribute.full_text.as_ref()?)))
    }

    /// The embeddings, each with the name of the vector attribute that it fills.
    pub fn embeddings(&self) -> impl Iterator<Item = (&str, &Embedding)> {
        let attributes = self.attributes.iter();
        attributes
            .filter_map(|(name, attribute)| Some((name.as_str(), attribute.embedding.as_ref()?)))
    }

    /// The least memory of a row once it has a column for every attribute, bytes.
    pub fn row_width(&self) -> u64 {
        let attributes = self.attributes.values();
        attributes
            .map(|attribute| attribute.kind.column_width())
            .sum()
    }

    /// Whether a model fills any attribute.
    pub fn has_embeddings(&self) -> bool {
        self.embeddings().next().is_some()
    }

    /// The vector attribute of a request that names none: the first primary embedding, or else the first vector.
    pub fn default_vector(&self) -> Option<&str> {
        let primary = self
            .embeddings()
            .find(|(_, embedding)| !embedding.is_secondary);
        primary
            .map(|(name, _)| name)
            .or_else(|| self.vectors().first().map(|(name, _)| *name))
    }

    /// The embeddings of a text attribute, each with the name of its vector attribute.
    pub fn embeddings_of(&self, source: &str) -> impl Iterator<Item = (&str, &Embedding)> {
        self.embeddings()
            .filter(move |(_, embedding)| embedding.source == source)
    }

    /// Finds the primary embedding of a text attribute, with the name of its vector attribute.
    pub fn embedding_of(&self, source: &str) -> Option<(&str, &Embedding)> {
        self.embeddings()
            .find(|(_, embedding)| embedding.source == source && !embedding.is_secondary)
    }

    /// The schema with plain optional vectors in place of embeddings, under which a text binds without its vector.
    #[must_use]
    pub fn without_embeddings(mut self) -> Self {
        for attribute in self.attributes.values_mut() {
            attribute.optional |= attribute.embedding.take().is_some();
        }
        self
    }

    /// Whether any attribute is a list of vectors.
    pub fn has_multi_vectors(&self) -> bool {
        self.attributes
            .values()
            .any(|attribute| attribute.multi_vector.is_some())
    }

    /// Converts a stored value to the one that users see, which differs for a list of vectors.
    pub fn decode(&self, name: &str, value: &mut Value) {
        if let Value::Bytes(bytes) = value
            && let Some(shape) = self.get(name).and_then(|attribute| attribute.multi_vector)
        {
            *value = shape.decode(bytes);
        }
    }

    /// Whether any attribute is searched by the namespace's metric.
    pub fn needs_metric(&self) -> bool {
        let mut attributes = self.attributes.values();
        attributes.any(|attribute| {
            attribute.metric.is_none()
                && (attribute.kind.is_vector() || attribute.multi_vector.is_some())
        })
    }

    /// The metric of a vector attribute, or of a list of vectors.
    pub fn metric_of(&self, attr: AttrId) -> Option<DistanceMetric> {
        self.by_id(attr)
            .and_then(|attribute| attribute.metric)
            .or(self.metric)
    }

    /// Like [`metric_of`](Self::metric_of), by name.
    pub fn metric_by_name(&self, name: &str) -> Option<DistanceMetric> {
        self.get(name)
            .and_then(|attribute| attribute.metric)
            .or(self.metric)
    }

    /// The metric of an attribute's indexes; `None` if it gets none.
    pub fn index_metric(&self, attr: AttrId) -> Option<DistanceMetric> {
        self.metric_of(attr).filter(|metric| metric.has_index())
    }

    /// Gives a new attribute, and its hidden vector, a metric of its own.
    pub fn set_own_metric(&mut self, name: &str, metric: Option<DistanceMetric>) {
        for name in [name.to_owned(), multi_vector::encoding_name(name)] {
            self.attributes
                .entry(name)
                .and_modify(|attribute| attribute.metric = metric);
        }
    }

    /// Adds an attribute of type `json`, and its terms if it is filterable. Errors: as `add`; `InvalidRequest` if the path is in use.
    pub fn add_json(&mut self, name: &str, is_filterable: bool) -> Result<()> {
        let mut names = self.attributes.keys().chain(self.nesting.0.keys());
        let other = names
            .find(|other| *other == name || is_below(other, name))
            .map(String::as_str);
        if let Some(other) = other.or(self.nesting.source_list(name)) {
            return Err(Error::invalid(format!(
                "attribute `{name}` cannot be of type json beside `{other}`: choose another name"
            )));
        }
        self.add(name, AttributeType::Scalar(ScalarType::String), false)?;
        if is_filterable {
            self.add(
                &json::terms_name(name),
                AttributeType::Array(ScalarType::String),
                true,
            )?;
        }
        self.nesting.0.insert(name.to_owned(), Container::Json);
        Ok(())
    }

    /// The attributes that users see, each with its type as the API spells it.
    pub fn type_names(&self) -> impl Iterator<Item = (&str, &AttributeSchema, String)> {
        let is_shown = |name: &str| {
            name != system::DELETED_AT
                && multi_vector::encoded_list(name).is_none()
                && !self.nesting.is_terms(name)
        };
        self.attributes
            .iter()
            .filter(move |(name, _)| is_shown(name))
            .map(|(name, attribute)| {
                let kind = if self.nesting.is_json(name) {
                    json::TYPE_NAME.to_owned()
                } else {
                    attribute.type_name()
                };
                (name.as_str(), attribute, kind)
            })
    }

    /// Adds a list of vectors, and its hidden vector if it is indexed. Errors: as `add`.
    pub fn add_multi_vector(&mut self, name: &str, shape: MultiVector) -> Result<AttrId> {
        if !(1..=multi_vector::DIMS_MAX).contains(&shape.dims) {
            return Err(Error::invalid(format!(
                "attribute `{name}`: expected vectors of 1 to {} dimensions, found {}",
                multi_vector::DIMS_MAX,
                shape.dims
            )));
        }
        let id = self.add(name, AttributeType::Bytes, false)?;
        self.attributes
            .entry(name.to_owned())
            .and_modify(|attribute| attribute.multi_vector = Some(shape));
        if shape.is_indexed {
            let kind = AttributeType::Vector {
                dims: multi_vector::ENCODING_DIMS as u32,
                element: VectorElement::F16,
            };
            self.check_room(name, kind)?;
            let encoding = multi_vector::encoding_name(name);
            self.insert(&encoding, kind, false);
            self.attributes
                .entry(encoding)
                .and_modify(|attribute| attribute.optional = true);
        }
        Ok(id)
    }

    /// The dimensions of a dense vector attribute.
    pub fn dims_of(&self, name: &str) -> Option<u32> {
        match self.get(name)?.kind {
            AttributeType::Vector { dims, .. } => Some(dims),
            _ => None,
        }
    }

    /// The vector attributes, by attribute id; the first is the primary one.
    pub fn vectors(&self) -> Vec<(&str, &AttributeSchema)> {
        let mut vectors: Vec<_> = self
            .attributes
            .iter()
            .filter(|(_, attribute)| attribute.kind.is_vector())
            .map(|(name, attribute)| (name.as_str(), attribute))
            .collect();
        vectors.sort_by_key(|(_, attribute)| attribute.id);
        vectors
    }

    /// The schema of documents as segments store them: with the hidden attribute [`AttrId::SEQ`].
    #[must_use]
    pub fn with_seq(&self) -> Self {
        let mut schema = self.clone();
        let seq = AttributeSchema {
            id: AttrId::SEQ,
            kind: AttributeType::Scalar(ScalarType::Uint),
            filterable: false,
            regex: false,
            glob: false,
            fuzzy: false,
            tenant: false,
            full_text: None,
            optional: false,
            embedding: None,
            multi_vector: None,
            metric: None,
            idf: false,
        };
        schema.attributes.insert("$seq".to_owned(), seq);
        schema
    }

    /// Adds an attribute under a new number. Errors: `InvalidRequest` for a bad name or over a limit.
    pub fn add(&mut self, name: &str, kind: AttributeType, filterable: bool) -> Result<AttrId> {
        validate_attribute_name(name)?;
        self.check_room(name, kind)?;
        Ok(self.insert(name, kind, filterable))
    }

    fn check_room(&self, name: &str, kind: AttributeType) -> Result<()> {
        if self.attributes.len() >= limits::ATTRIBUTES_MAX {
            return Err(Error::invalid(format!(
                "too many attributes: adding `{name}` would exceed {}",
                limits::ATTRIBUTES_MAX
            )));
        }
        if kind.is_vector() && self.vectors().len() >= limits::VECTOR_ATTRIBUTES_MAX {
            return Err(Error::invalid(format!(
                "too many vector attributes: adding `{name}` would exceed {}",
                limits::VECTOR_ATTRIBUTES_MAX
            )));
        }
        Ok(())
    }

    fn insert(&mut self, name: &str, kind: AttributeType, filterable: bool) -> AttrId {
        let id = AttrId(self.next_attr_id);
        self.next_attr_id += 1;
        let filterable = filterable && kind.may_filter();
        self.attributes.insert(
            name.to_owned(),
            AttributeSchema {
                id,
                kind,
                filterable,
                regex: false,
                glob: false,
                fuzzy: false,
                tenant: false,
                full_text: None,
                optional: false,
                embedding: None,
                multi_vector: None,
                metric: None,
                idf: false,
            },
        );
        id
    }
}

/// Checks an attribute's name: 1 to 128 bytes, not `id`, not starting with `$`.
pub fn validate_attribute_name(name: &str) -> Result<()> {
    let is_valid_length = (1..=limits::ATTRIBUTE_NAME_BYTES_MAX).contains(&name.len());
    if is_valid_length && name != "id" && !name.starts_with('$') {
        return Ok(());
    }
    Err(Error::invalid(format!(
        "invalid attribute name `{}`: expected 1 to {} bytes, not `id`, not starting with `$`",
        name.chars().take(200).collect::<String>(),
        limits::ATTRIBUTE_NAME_BYTES_MAX
    )))
}
