//! The calls between servers, as MessagePack with the names of all fields.
//!
//! A server declines a call with a field that it does not know, and the caller then does the work. That keeps rolling upgrades safe,
//! provided that a field is renamed whenever its meaning changes.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::decoder::decode;
use super::report::ServerReport;
use super::scans::{LeafHits, LeafScan, Rerank, Scan, ScanResult};
use super::tickets::Intent;
use crate::error::{Error, Result};
use crate::filter::parse_condition;
use crate::lsm::entry::Id16;
use crate::lsm::tree_build::{TaskOutput, TreeTask};
use crate::types::condition::Condition;
use crate::types::filter::Filter;
use crate::types::write::{WriteBatch, WriteOrigin, WriteOutcome};
use crate::types::{NamespaceId, NamespaceName, WalSeq};

/// Room for a message with a query vector, so that its buffer seldom grows.
const TYPICAL_BYTES: usize = 4 << 10;

/// A call to another server.
#[derive(Debug, Serialize, Deserialize)]
pub enum PeerRequest {
    /// Asks for a report.
    Ping,
    /// Says that the caller is no longer quiet.
    News,
    /// Says that the caller shuts down, and which of its hot namespaces the receiver takes over.
    Leave(Vec<NamespaceName>),
    /// Asks it to load its share of a namespace.
    Warm(NamespaceName),
    /// Asks it to commit a write.
    Write(Box<ForwardedWrite>),
    /// Asks it to approve a slot for writes that it has forwarded.
    Intent(Intent),
    /// Asks an indexer to start background work.
    Delegate(NamespaceName, NamespaceId, DelegatedJob),
    /// Asks it to scan segments.
    Scan(Box<Scan>),
    /// Asks it for exact distances.
    Rerank(Box<Rerank>),
    /// Asks it to scan leaves of a tree that it holds.
    ScanLeaves(Box<LeafScan>),
    /// Asks an indexer to run a task of a build.
    Build(NamespaceName, NamespaceId, Box<TreeTask>),
}

/// The answer to a call.
#[derive(Debug, Serialize, Deserialize)]
pub enum PeerResponse {
    /// The work has been started.
    Accepted,
    /// The work failed, for whatever reason. The caller repeats it, and so meets any error at first hand.
    Declined,
    /// The answer to a ping.
    Report(Arc<ServerReport>),
    /// The outcome of a write, and the name of the delivery that it belongs to.
    Written(WriteOutcome, Id16),
    /// For each write of an intent, whether it may be committed.
    Approvals(Vec<bool>),
    /// The positions of the segments whose masks the scan must bring.
    MissingMasks(Vec<usize>),
    /// The result of a scan or a rerank.
    Scanned(ScanResult),
    /// The result of a scan of leaves.
    Hits(LeafHits),
    /// The output of a task.
    Built(TaskOutput),
}

/// Background work for an indexer.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum DelegatedJob {
    /// A flush, unless one has gone beyond this position.
    Flush(WalSeq),
    /// The merges and index builds that are due.
    Upkeep,
    /// The merge of small segments that many reads have made worthwhile.
    MergeSmall,
    /// Garbage collection.
    Collect,
}

/// A write for the preferred server of its namespace. The forwarder has admitted it.
#[derive(Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ForwardedWrite {
    /// The name.
    pub name: NamespaceName,
    /// The incarnation.
    pub namespace: NamespaceId,
    /// The forwarder's name for the write.
    pub ticket: Id16,
    /// The hashes of its idempotency key and its body.
    pub key: Option<(u128, u128)>,
    /// The write.
    pub batch: PortableBatch,
}

/// A batch with its conditions in a form that can be sent.
#[derive(Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct PortableBatch {
    batch: Arc<WriteBatch>,
    upsert_condition: PortableCondition,
    patch_condition: PortableCondition,
    delete_condition: PortableCondition,
}

#[derive(Debug, Serialize, Deserialize)]
enum PortableCondition {
    Absent,
    Fixed(Filter),
    Template(String, serde_json::Value),
}

impl PortableCondition {
    fn new(condition: Option<&Condition>) -> Option<Self> {
        match condition {
            None => Some(Self::Absent),
            Some(Condition::Fixed(filter)) => Some(Self::Fixed(filter.clone())),
            Some(Condition::Referring(template)) => template
                .source()
                .map(|(path, json)| Self::Template(path.to_owned(), json.clone())),
        }
    }

    fn parse(self) -> Result<Option<Condition>> {
        match self {
            Self::Absent => Ok(None),
            Self::Fixed(filter) => Ok(Some(filter.into())),
            Self::Template(path, json) => parse_condition(&path, &json).map(Some),
        }
    }
}

impl PortableBatch {
    /// Wraps a batch; `None` if a condition is an embedder's code, or the texts of a backfill.
    pub fn new(batch: &Arc<WriteBatch>) -> Option<Self> {
        if matches!(batch.origin, WriteOrigin::Backfill(_)) {
            return None;
        }
        let changes = batch.documents();
        Some(Self {
            batch: Arc::clone(batch),
            upsert_condition: PortableCondition::new(changes.upsert_condition.as_ref())?,
            patch_condition: PortableCondition::new(changes.patch_condition.as_ref())?,
            delete_condition: PortableCondition::new(changes.delete_condition.as_ref())?,
        })
    }

    /// Returns the batch. Errors: as for a condition in a request.
    pub fn into_batch(self) -> Result<WriteBatch> {
        let mut batch = Arc::unwrap_or_clone(self.batch);
        if let Some(changes) = batch.documents_mut() {
            changes.upsert_condition = self.upsert_condition.parse()?;
            changes.patch_condition = self.patch_condition.parse()?;
            changes.delete_condition = self.delete_condition.parse()?;
        }
        Ok(batch)
    }
}

impl PeerRequest {
    /// The label in metrics and spans.
    pub fn kind(&self) -> &'static str {
        match self {
            Self::Ping => "ping",
            Self::News => "news",
            Self::Leave(_) => "leave",
            Self::Warm(_) => "warm",
            Self::Write(_) => "write",
            Self::Intent(_) => "intent",
            Self::Delegate(..) => "delegate",
            Self::Scan(_) => "scan",
            Self::Rerank(_) => "rerank",
            Self::ScanLeaves(_) => "leaves",
            Self::Build(..) => "build",
        }
    }

    /// Encodes it. Errors: `Internal`.
    pub fn encode(&self) -> Result<Vec<u8>> {
        encode(self)
    }

    /// Decodes a call. Errors: `Malformed`.
    pub fn decode(bytes: &[u8]) -> Result<Self> {
        decode(bytes).map_err(decoding_error)
    }
}

impl PeerResponse {
    /// Encodes it. Errors: `Internal`.
    pub fn encode(&self) -> Result<Vec<u8>> {
        encode(self)
    }

    /// Decodes an answer. Errors: `Malformed`.
    pub fn decode(bytes: &[u8]) -> Result<Self> {
        decode(bytes).map_err(decoding_error)
    }
}

fn encode(message: &impl Serialize) -> Result<Vec<u8>> {
    let mut bytes = Vec::with_capacity(TYPICAL_BYTES);
    rmp_serde::encode::write_named(&mut bytes, message).map_err(|error| {
        Error::internal("cannot encode a message to another server").with_source(error)
    })?;
    Ok(bytes)
}

fn decoding_error(error: serde::de::value::Error) -> Error {
    Error::malformed("cannot decode the message of another server, which may run another release")
        .with_source(error)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use serde::de::IgnoredAny;
    use serde_json::json;

    use super::*;
    use crate::types::document::{AttributeSpec, Document, RawValue, SchemaSpec};
    use crate::types::embedding::{BackfillTexts, EmbedChange, EmbedSpec};
    use crate::types::multi_vector::MultiVector;
    use crate::types::operation::{DocumentOperation, OperationKind};
    use crate::types::system::Purge;
    use crate::types::write::{CreateMode, DocumentChanges, WriteChanges};
    use crate::types::{AttributeType, DistanceMetric, ScalarType};

    #[test]
    fn forwarded_schema_keeps_every_option_absent_off_or_on() {
        let spec = |is_on: Option<bool>| AttributeSpec {
            multi_vector: is_on.map(|is_indexed| MultiVector {
                dims: 2,
                is_indexed,
            }),
            kind: AttributeType::Scalar(ScalarType::String),
            filterable: is_on,
            regex: is_on,
            glob: is_on,
            fuzzy: is_on,
            tenant: is_on,
            full_text: is_on.map(|is_on| is_on.then(Default::default)),
            metric: is_on.map(|_| DistanceMetric::Cosine),
            sparse_knn: is_on == Some(true),
            embed: is_on.map(|is_on| match is_on {
                true => EmbedChange::Declare(EmbedSpec::new("model")),
                false => EmbedChange::Remove,
            }),
            idf: None,
            is_json: false,
            optional: false,
        };
        let specs =
            [None, Some(false), Some(true)].map(|is_on| (format!("{is_on:?}"), spec(is_on)));
        let batch = Arc::new(WriteBatch::default().with_schema(SchemaSpec {
            attributes: specs.into(),
            ..SchemaSpec::default()
        }));
        let sent = PortableBatch::new(&batch).expect("no conditions");
        let bytes = encode(&sent).expect("an encoding");
        let received: PortableBatch = decode(&bytes).expect("a batch");
        assert_eq!(received.into_batch().expect("a batch").schema, batch.schema);
    }

    #[test]
    fn forwarded_write_keeps_its_changes_conditions_origin_and_create_mode() {
        let document = Document {
            id: RawValue::Int(1),
            attributes: Vec::new(),
        };
        // An empty list must not arrive as an absent one.
        let mut changes = DocumentChanges {
            upserts: Some(vec![document.clone()]),
            deletes: Some(Vec::new()),
            ..DocumentChanges::default()
        };
        changes.set_condition(Filter::And(Vec::new()).into());
        let operation = DocumentOperation {
            kind: OperationKind::Restore,
            document,
        };
        for (changes, origin, create_mode) in [
            (
                WriteChanges::Documents(changes),
                WriteOrigin::Rewrite,
                CreateMode::Never,
            ),
            (
                WriteChanges::Operations(vec![operation]),
                WriteOrigin::Request,
                CreateMode::IfMissing,
            ),
            (
                WriteChanges::Purge(Purge::SoftDeleted),
                WriteOrigin::Request,
                CreateMode::WithDocuments,
            ),
            (
                WriteChanges::default(),
                WriteOrigin::Cast,
                CreateMode::Exclusive,
            ),
        ] {
            let batch = Arc::new(WriteBatch {
                origin,
                create_mode,
                ..WriteBatch::new(changes)
            });
            let sent = PortableBatch::new(&batch).expect("fixed conditions");
            let bytes = encode(&sent).expect("an encoding");
            let received: PortableBatch = decode(&bytes).expect("a batch");
            let received = received.into_batch().expect("a batch");
            assert_eq!(format!("{received:?}"), format!("{batch:?}"));
        }
    }

    #[test]
    fn backfill_is_not_forwarded() {
        let texts = BackfillTexts {
            attribute: "vector".to_owned(),
            texts: Default::default(),
        };
        let batch = WriteBatch {
            origin: WriteOrigin::Backfill(Arc::new(texts)),
            ..WriteBatch::default()
        };
        assert!(PortableBatch::new(&Arc::new(batch)).is_none());
    }

    /// Servers that send a batch as a flat list of fields may share the bucket. They need these fields, and refuse unknown ones.
    #[test]
    fn flat_batch_and_typed_batch_are_never_read_as_each_other() {
        let flat_batch = json!({
            "upserts": [], "has_upserts": false, "patches": [], "has_patches": false, "deletes": [{"Int": 1}], "has_deletes": true,
            "delete_by_filter": null, "patch_by_filter": null, "operations": null, "purge": null, "ttl_seconds": null,
            "is_derived": false, "schema": null, "casts_lists": false, "distance_metric": null, "default_metric": null,
            "create_namespace": null, "must_be_first": false, "indexes_new_text": false, "num_shards": null,
            "return_affected_ids": false, "bytes": 0, "author": null,
        });
        let bytes = encode(&flat_batch).expect("an encoding");
        let error = decode::<WriteBatch>(&bytes).expect_err("another form");
        assert!(error.to_string().contains("unknown field"), "{error}");

        let bytes = encode(&WriteBatch::delete(vec![RawValue::Int(1)])).expect("an encoding");
        let fields: BTreeMap<String, IgnoredAny> = decode(&bytes).expect("a map");
        assert!(fields.contains_key("changes") && flat_batch.get("changes").is_none());
        assert!(!fields.contains_key("upserts"));
    }
}
