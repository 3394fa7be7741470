//! Searches the files of a namespace, a snapshot or a backup for the documents of an erasure.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crate::error::Result;
use crate::filter::{self, BoundFilter};
use crate::lsm::{Checkpoint, Deletions, Rotation, Segment, State};
use crate::namespace::{EngineOptions, Log, Namespace, NodeState, View, World};
use crate::read;
use crate::rows::raw;
use crate::store::Bucket;
use crate::telemetry::Metrics;
use crate::types::filter::{CompareOp, Filter};
use crate::types::system::Cutoffs;
use crate::types::{AttrId, DocId, NamespaceId, NamespaceName};

/// The memory for the blocks that one search of a checkpoint reads.
const SEARCH_CACHE_BYTES: u64 = 64 << 20;

/// The ids of the erased documents, by the namespace in which the filter has found them.
pub(super) type ErasedIds = BTreeMap<NamespaceId, BTreeSet<DocId>>;

/// Whether a filter names documents by their ids alone, and so matches all their versions.
pub(super) fn is_by_id(filter: &Filter) -> bool {
    match filter {
        Filter::Or(children) => children.iter().all(is_by_id),
        Filter::Id(_) => true,
        Filter::In {
            attribute,
            negated: false,
            ..
        }
        | Filter::Compare {
            attribute,
            op: CompareOp::Eq,
            ..
        } => attribute == "id",
        _ => false,
    }
}

/// Whether a filter reads an attribute, or a path into it.
fn mentions(filter: &Filter, name: &str) -> bool {
    match filter {
        Filter::And(children) | Filter::Or(children) => {
            children.iter().any(|child| mentions(child, name))
        }
        Filter::Not(child) => mentions(child, name),
        leaf => {
            (leaf.attribute()).is_some_and(|path| is_within(path, name) || is_within(name, path))
        }
    }
}

fn is_within(path: &str, outer: &str) -> bool {
    (path.strip_prefix(outer)).is_some_and(|rest| rest.is_empty() || rest.starts_with(['.', '[']))
}

/// The rows of a holder.
pub(super) struct Rows {
    namespace: Arc<Namespace>,
    view: Arc<View>,
}

impl Rows {
    /// The documents of a view, hidden ones included.
    pub(super) fn of_view(namespace: &Arc<Namespace>, view: &Arc<View>) -> Self {
        Self {
            namespace: Arc::clone(namespace),
            view: Arc::clone(view),
        }
    }

    /// The rows in the files of a checkpoint, deleted ones included. They get caches of their own, so that none stays in the node's.
    pub(super) fn of_checkpoint(
        shared: &NodeState,
        bucket: Arc<dyn Bucket>,
        name: &NamespaceName,
        checkpoint: &Checkpoint,
    ) -> Result<Self> {
        let world = World {
            bucket,
            disk: None,
            clock: Arc::clone(&shared.clock),
            entropy: Arc::clone(&shared.entropy),
            compute: Arc::clone(&shared.compute),
            metrics: Arc::new(Metrics::new()?),
        };
        let options = EngineOptions {
            cache_bytes: SEARCH_CACHE_BYTES,
            ..EngineOptions::default()
        };
        let node = Arc::new(NodeState::new(world, options));
        let undeleted = |segment: &Arc<Segment>| {
            Arc::new(Segment {
                deletions: Deletions::default(),
                vector_indexes: Vec::new(),
                ..Segment::clone(segment)
            })
        };
        let state = State {
            seq: checkpoint.seq,
            flushed_seq: checkpoint.seq,
            schema: Arc::clone(&checkpoint.schema),
            segments: checkpoint.segments.iter().map(undeleted).collect(),
            ..State::initial(Rotation::default())
        };
        let wal = node.wal(NamespaceId(uuid::Uuid::nil()));
        let log = Log::flushed(Arc::new(state));
        let namespace = Namespace::new(node, (name.clone(), 0), wal, log, 0);
        Ok(Self {
            view: namespace.view(),
            namespace,
        })
    }

    /// A filter for those of some ids that are of the kind that these rows have.
    pub(super) fn id_filter<'a>(&self, ids: impl IntoIterator<Item = &'a DocId>) -> Filter {
        let ids = (ids.into_iter()).filter(|id| Some(id.kind()) == self.view.schema.id_kind);
        Filter::In {
            attribute: "id".to_owned(),
            values: ids.map(raw::of_id).collect(),
            negated: false,
        }
    }

    fn bind(&self, filter: &Filter) -> Option<BoundFilter> {
        filter::bind(filter, &self.view.schema).ok()
    }

    /// Counts the rows that match a filter; `None` if the filter does not fit their schema. Errors: from the readers.
    pub(super) async fn count(&self, filter: &Filter) -> Result<Option<u64>> {
        let Some(bound) = self.bind(filter) else {
            return Ok(None);
        };
        let count = read::count_matching(&self.namespace, &self.view, &bound, |_, _| ());
        count.await.map(Some)
    }

    /// Returns those of some ids that a row has, and with a `condition` only a row that matches it. Errors: from the readers.
    pub(super) async fn find(
        &self,
        ids: &BTreeSet<DocId>,
        condition: Option<&Filter>,
    ) -> Result<BTreeSet<DocId>> {
        if ids.is_empty() {
            return Ok(BTreeSet::new());
        }
        let filters = [self.id_filter(ids)].into_iter().chain(condition.cloned());
        let Some(bound) = self.bind(&Filter::And(filters.collect())) else {
            return Ok(BTreeSet::new());
        };
        let namespace = &self.namespace;
        let view = &self.view;
        let cutoffs = Cutoffs::default();
        let search = read::matching_ids(namespace, view, &bound, cutoffs, usize::MAX, |_, _| ());
        Ok(search.await?.0.into_iter().collect())
    }

    /// Whether the files still have the values of a dropped attribute that had a name in a filter. Errors: from the readers.
    pub(super) async fn has_dropped_attribute_of(&self, filter: &Filter) -> Result<bool> {
        for segment in &self.view.state.segments {
            let footer = self.namespace.shared.reader(segment).footer_alone().await?;
            for column in footer.columns() {
                let is_dropped =
                    column.attr != AttrId::SEQ && self.view.schema.by_id(column.attr).is_none();
                if is_dropped && mentions(filter, &column.name) {
                    return Ok(true);
                }
            }
        }
        Ok(false)
    }
}
