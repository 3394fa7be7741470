//! Write requests, parsed but not yet bound to a schema, and their outcomes.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::condition::Condition;
use super::document::{Document, RawValue, SchemaSpec};
use super::embedding::{BackfillTexts, EmbedChange, Embedding, EmbeddingUsage};
use super::encryption::Encryption;
use super::filter::Filter;
use super::json::JsonEdit;
use super::operation::{DocumentOperation, OperationFailure};
use super::position::PositionChange;
use super::system::Purge;
use super::{DistanceMetric, NamespaceSchema};

/// An atomic write request. Its serialized form lacks the conditions, which only a higher layer can parse.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct WriteBatch {
    /// The changes to documents.
    pub changes: WriteChanges,
    /// The maker of the write.
    pub origin: WriteOrigin,
    /// The lifetime of upserted and patched documents that set no expiry of their own.
    pub ttl_seconds: Option<u64>,
    /// Schema declarations.
    pub schema: Option<SchemaSpec>,
    /// `distance_metric`.
    pub distance_metric: Option<DistanceMetric>,
    /// The metric if this write brings the first vectors and has no `distance_metric`.
    pub default_metric: Option<DistanceMetric>,
    /// The rule for creating the namespace.
    pub create_mode: CreateMode,
    /// Whether the text attributes that its documents add get full-text search.
    pub indexes_new_text: bool,
    /// Whether a text that is too long for a filter makes its attribute unfilterable, instead of being refused.
    pub unfilters_long_text: bool,
    /// `sharding.num_shards`, which is set after the write unless the namespace has it.
    pub num_shards: Option<u32>,
    /// `return_affected_ids`.
    pub return_affected_ids: bool,
    /// Estimated bytes of the decoded request, for memory budgets and group limits.
    pub bytes: usize,
    /// The name of the API key that it was sent with.
    pub author: Option<Arc<str>>,
    /// Whether it shares its commit with no other write, so that an undo can take back this write alone.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub commits_alone: bool,
    /// The embeddings for which the engine has given the documents their vectors, by vector attribute. The write commits only
    /// under exactly these.
    pub embeddings: BTreeMap<String, Embedding>,
    /// The position in a source that commits with the write.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub position: Option<PositionChange>,
    /// The encryption that the namespace has, or gets if this write creates it. Checked before a write is forwarded.
    #[serde(skip)]
    pub encryption: Option<Encryption>,
}

/// The changes that a write makes to documents.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[expect(
    clippy::large_enum_variant,
    reason = "most writes are of the large variant"
)]
pub enum WriteChanges {
    /// Changes by id and by filter, which all apply or all fail. A write of a schema alone has none.
    Documents(DocumentChanges),
    /// Operations in order, each of which may fail alone.
    Operations(Vec<DocumentOperation>),
    /// The deletion of hidden documents.
    Purge(Purge),
}

impl Default for WriteChanges {
    fn default() -> Self {
        Self::Documents(DocumentChanges::default())
    }
}

/// Changes by id and by filter. An empty list differs from an absent one: the outcome has a count for it.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct DocumentChanges {
    /// Documents to insert or replace in full.
    pub upserts: Option<Vec<Document>>,
    /// Partial updates; `null` removes an attribute. Patches for unknown ids are ignored.
    pub patches: Option<Vec<Document>>,
    /// Ids to delete.
    pub deletes: Option<Vec<RawValue>>,
    /// `delete_by_filter`: applied before everything else.
    pub delete_by_filter: Option<DeleteByFilter>,
    /// `patch_by_filter`: applied after `delete_by_filter`, before everything else.
    pub patch_by_filter: Option<PatchByFilter>,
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
}

static NO_CHANGES: DocumentChanges = DocumentChanges {
    upserts: None,
    patches: None,
    deletes: None,
    delete_by_filter: None,
    patch_by_filter: None,
    upsert_condition: None,
    patch_condition: None,
    delete_condition: None,
};

impl DocumentChanges {
    /// Puts one condition on all its changes by id.
    pub fn set_condition(&mut self, condition: Condition) {
        self.upsert_condition = self.upserts.is_some().then(|| condition.clone());
        self.patch_condition = self.patches.is_some().then(|| condition.clone());
        self.delete_condition = self.deletes.is_some().then_some(condition);
    }
}

/// The maker of a write: a client, or the engine for one of its purposes.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub enum WriteOrigin {
    /// A request as a client could send it.
    #[default]
    Request,
    /// The engine, from documents that it has validated.
    Rewrite,
    /// The engine, to cast the number lists that `schema` declares as vectors, and the integers that it declares as floats. Needs
    /// a `patch_by_filter`, which then selects the documents to rewrite.
    Cast,
    /// A backfill, whose patches only add vectors. Its texts take the place of `patch_condition`.
    #[serde(skip)]
    Backfill(Arc<BackfillTexts>),
}

impl WriteOrigin {
    /// Whether the engine derived the write. Its documents are then in stored form, and its patches may change vectors and
    /// hidden documents.
    pub fn is_derived(&self) -> bool {
        !matches!(self, Self::Request)
    }

    /// Whether the write casts attributes.
    pub fn is_cast(&self) -> bool {
        matches!(self, Self::Cast)
    }
}

/// The rule by which a write creates its namespace.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum CreateMode {
    /// Creates a missing one if the write upserts a document.
    #[default]
    WithDocuments,
    /// Never creates one.
    Never,
    /// Creates a missing one, even without documents.
    IfMissing,
    /// Like `IfMissing`, but refuses the write if the namespace has a schema already.
    Exclusive,
}

impl CreateMode {
    /// The value of `create_namespace` in a request.
    pub fn flag(self) -> Option<bool> {
        match self {
            Self::WithDocuments => None,
            Self::Never => Some(false),
            Self::IfMissing | Self::Exclusive => Some(true),
        }
    }
}

impl From<Option<bool>> for CreateMode {
    /// Reads `create_namespace`.
    fn from(flag: Option<bool>) -> Self {
        match flag {
            None => Self::WithDocuments,
            Some(false) => Self::Never,
            Some(true) => Self::IfMissing,
        }
    }
}

impl From<DocumentChanges> for WriteBatch {
    fn from(changes: DocumentChanges) -> Self {
        Self::new(WriteChanges::Documents(changes))
    }
}

impl WriteBatch {
    /// A write of these changes, without options.
    pub fn new(changes: WriteChanges) -> Self {
        Self {
            changes,
            ..Self::default()
        }
    }

    /// A write that inserts or replaces documents.
    pub fn upsert(documents: Vec<Document>) -> Self {
        Self::from(DocumentChanges {
            upserts: Some(documents),
            ..DocumentChanges::default()
        })
    }

    /// A write that patches documents.
    pub fn patch(patches: Vec<Document>) -> Self {
        Self::from(DocumentChanges {
            patches: Some(patches),
            ..DocumentChanges::default()
        })
    }

    /// A write that deletes documents.
    pub fn delete(ids: Vec<RawValue>) -> Self {
        Self::from(DocumentChanges {
            deletes: Some(ids),
            ..DocumentChanges::default()
        })
    }

    /// Replaces its schema declarations.
    pub fn with_schema(mut self, spec: SchemaSpec) -> Self {
        self.schema = Some(spec);
        self
    }

    /// Sets its `distance_metric`.
    pub fn with_metric(mut self, metric: DistanceMetric) -> Self {
        self.distance_metric = Some(metric);
        self
    }

    /// The changes by id and by filter. Operations and purges have none.
    pub fn documents(&self) -> &DocumentChanges {
        match &self.changes {
            WriteChanges::Documents(changes) => changes,
            WriteChanges::Operations(_) | WriteChanges::Purge(_) => &NO_CHANGES,
        }
    }

    /// The changes by id and by filter; `None` for operations and purges.
    pub fn documents_mut(&mut self) -> Option<&mut DocumentChanges> {
        match &mut self.changes {
            WriteChanges::Documents(changes) => Some(changes),
            WriteChanges::Operations(_) | WriteChanges::Purge(_) => None,
        }
    }

    /// The documents to insert or replace.
    pub fn upserts(&self) -> &[Document] {
        self.documents().upserts.as_deref().unwrap_or_default()
    }

    /// The list of upserts, if the write has one.
    pub fn upserts_mut(&mut self) -> Option<&mut Vec<Document>> {
        self.documents_mut()?.upserts.as_mut()
    }

    /// Takes the upserts out, and leaves their list empty.
    pub fn take_upserts(&mut self) -> Vec<Document> {
        self.upserts_mut().map(std::mem::take).unwrap_or_default()
    }

    /// The patches by id.
    pub fn patches(&self) -> &[Document] {
        self.documents().patches.as_deref().unwrap_or_default()
    }

    /// The ids to delete.
    pub fn deletes(&self) -> &[RawValue] {
        self.documents().deletes.as_deref().unwrap_or_default()
    }

    /// The operations, if the write consists of such.
    pub fn operations(&self) -> Option<&[DocumentOperation]> {
        match &self.changes {
            WriteChanges::Operations(operations) => Some(operations),
            WriteChanges::Documents(_) | WriteChanges::Purge(_) => None,
        }
    }

    /// The hidden documents to delete, if the write is a purge.
    pub fn purge(&self) -> Option<Purge> {
        match self.changes {
            WriteChanges::Purge(purge) => Some(purge),
            WriteChanges::Documents(_) | WriteChanges::Operations(_) => None,
        }
    }

    /// The metric that the write requires, given a schema that already has its attributes.
    pub fn metric_for(&self, schema: &NamespaceSchema) -> Option<DistanceMetric> {
        let default_metric = self
            .default_metric
            .filter(|_| schema.metric.is_none() && schema.needs_metric());
        self.distance_metric.or(default_metric)
    }

    /// Whether it patches documents, by id or by filter.
    pub fn is_patching(&self) -> bool {
        let changes = self.documents();
        changes.patches.is_some() || changes.patch_by_filter.is_some()
    }

    /// Whether it deletes documents, by id or by filter.
    pub fn is_deleting(&self) -> bool {
        let changes = self.documents();
        changes.deletes.is_some() || changes.delete_by_filter.is_some() || self.purge().is_some()
    }

    /// Whether it upserts documents.
    pub fn is_upserting(&self) -> bool {
        self.documents().upserts.is_some()
    }

    /// Whether it gives any document attributes.
    pub fn has_values(&self) -> bool {
        let mut operations = self.operations().into_iter().flatten();
        let filter_patch = self.documents().patch_by_filter.as_ref();
        !self.upserts().is_empty()
            || !self.patches().is_empty()
            || filter_patch.is_some_and(|patch| !patch.attributes.is_empty())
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
        let changes = self.documents();
        changes.delete_by_filter.is_some()
            || changes.patch_by_filter.is_some()
            || self.purge().is_some()
    }

    /// Whether the set of affected rows depends on stored documents.
    pub fn reads_documents(&self) -> bool {
        let changes = self.documents();
        let conditions = [
            &changes.upsert_condition,
            &changes.patch_condition,
            &changes.delete_condition,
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
    /// Changes inside attributes of type `json`, by attribute. They apply last.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub edits: BTreeMap<String, Vec<JsonEdit>>,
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
