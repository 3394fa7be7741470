//! Attribute declarations.

use crate::types::document::AttributeSpec;
use crate::types::embedding::{EmbedChange, EmbedSpec};
use crate::types::multi_vector::MultiVector;
use crate::types::{AttributeType, FullTextChange, Language, ScalarType, VectorElement};

/// The type and indexes of an attribute, for [`Write::declare`](super::Write::declare). Omitted options stay as they are.
#[derive(Debug, Clone, PartialEq, Eq)]
#[must_use]
pub struct Attribute(pub(super) AttributeSpec);

impl Attribute {
    /// An attribute of any type.
    pub fn new(kind: AttributeType) -> Self {
        Self(AttributeSpec {
            sparse_knn: kind.is_sparse(),
            ..AttributeSpec::plain(kind)
        })
    }

    /// Any JSON, which filters can test by path. A result has its text.
    pub fn json() -> Self {
        Self(AttributeSpec::json())
    }

    /// A single value.
    pub fn scalar(kind: ScalarType) -> Self {
        Self::new(AttributeType::Scalar(kind))
    }

    /// A list of values.
    pub fn list(element: ScalarType) -> Self {
        Self::new(AttributeType::Array(element))
    }

    /// A vector of `f32`. Documents may lack one that is declared after the first write of their namespace.
    pub fn vector(dims: u32) -> Self {
        Self::new(AttributeType::Vector {
            dims,
            element: VectorElement::F32,
        })
    }

    /// A list of vectors of `f32`, for late interaction. Without an index, every search scores all matching documents.
    pub fn multi_vector(dims: u32, is_indexed: bool) -> Self {
        Self(AttributeSpec {
            multi_vector: Some(MultiVector { dims, is_indexed }),
            ..AttributeSpec::plain(AttributeType::Bytes)
        })
    }

    /// A string with a full-text index.
    pub fn text() -> Self {
        Self::scalar(ScalarType::String).full_text(FullTextChange::default())
    }

    /// A string with a full-text index of word stems, so that "boats" finds "boat".
    pub fn stemmed_text(language: Language) -> Self {
        Self::text().full_text(FullTextChange {
            language: Some(language),
            stemming: Some(true),
            ..FullTextChange::default()
        })
    }

    /// Enables full-text search on a string or a list of strings.
    pub fn full_text(mut self, options: FullTextChange) -> Self {
        self.0.full_text = Some(Some(options));
        self
    }

    /// Has a model of the settings embed this string, into a vector attribute named `embed_` and this one's name.
    pub fn embed(mut self, model: &str) -> Self {
        self.0.embed = Some(EmbedChange::Declare(EmbedSpec::new(model)));
        self
    }

    /// Like [`embed`](Self::embed), into the vector `attribute`. If that is declared too, it decides the dimensions.
    pub fn embed_into(mut self, model: &str, attribute: &str) -> Self {
        self.0.embed = Some(EmbedChange::Declare(EmbedSpec {
            attribute: Some(attribute.to_owned()),
            ..EmbedSpec::new(model)
        }));
        self
    }

    /// Stops embedding this string. Its vectors stay.
    pub fn stop_embedding(mut self) -> Self {
        self.0.embed = Some(EmbedChange::Remove);
        self
    }

    /// Enables [`Filter::regex`](super::Filter::regex).
    pub fn regex(mut self) -> Self {
        self.0.regex = Some(true);
        self
    }

    /// Enables [`Filter::glob`](super::Filter::glob) even if the attribute is not filterable.
    pub fn glob(mut self) -> Self {
        self.0.glob = Some(true);
        self
    }

    /// Enables fuzzy matches, which a [`QueryRequest`](crate::QueryRequest) can ask for.
    pub fn fuzzy(mut self) -> Self {
        self.0.fuzzy = Some(true);
        self
    }

    /// Sets whether its values are tenants. A vector search for one then reads only that tenant's codes.
    pub fn tenant(mut self, is_tenant: bool) -> Self {
        self.0.tenant = Some(is_tenant);
        self
    }

    /// Sets whether comparisons and orders may use the attribute. On by default, except with full-text search, `regex` or `embed`.
    pub fn filterable(mut self, filterable: bool) -> Self {
        self.0.filterable = Some(filterable);
        self
    }
}
