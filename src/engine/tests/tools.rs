//! Shared helpers for segment tests: writes, queries and store inspection.

use std::sync::Arc;

use super::{all, memory, name};
use crate::engine::Engine;
use crate::engine::fsck::{self, Finding};
use crate::namespace::{Namespace, View};
use crate::query::request::{Consistency, OrderKey, Query, RankBy};
use crate::runtime::{ManualClock, SeededEntropy};
use crate::store::Bucket;
use crate::types::condition::Condition;
use crate::types::document::RawValue;
use crate::types::filter::{CompareOp, Filter};
use crate::types::write::{DeleteByFilter, DocumentChanges, WriteBatch};
use crate::types::{Timestamp, WalSeq};

/// Writes a batch and returns its seq.
pub(super) async fn write(engine: &Engine, batch: WriteBatch) -> WalSeq {
    let written = engine.write(&name(), batch, None).await;
    written.expect("a commit").seq
}

pub(super) async fn flush(engine: &Engine) {
    engine.flush(&name()).await.expect("a flush");
}

/// All documents from a year on, by id.
pub(super) fn from(year: i64) -> Query {
    Query {
        filter: Some(Filter::Compare {
            attribute: "year".to_owned(),
            op: CompareOp::Gte,
            value: RawValue::Int(year),
        }),
        ..all()
    }
}

pub(super) fn by_year(descending: bool, limit: usize) -> Query {
    Query {
        rank_by: RankBy::Order(vec![OrderKey {
            attribute: "year".to_owned(),
            descending,
        }]),
        limit,
        ..all()
    }
}

pub(super) async fn handle(engine: &Engine) -> Arc<Namespace> {
    let open = engine.catalog.find(&name()).await.expect("an answer");
    open.expect("it is there")
}

pub(super) async fn view(engine: &Engine) -> Arc<View> {
    let view = handle(engine).await.view_at(Consistency::Strong).await;
    view.expect("a view")
}

/// Counts the objects of all namespaces whose key contains `part`.
pub(super) async fn count_of(bucket: &dyn Bucket, part: &str) -> usize {
    let listed = bucket.list("ns/", None, None).await.expect("a listing");
    let found = listed.iter().filter(|object| object.key.contains(part));
    found.count()
}

/// Asserts that nothing is corrupt and returns the orphans.
pub(super) async fn orphans(bucket: &Arc<dyn Bucket>) -> Vec<String> {
    let mut found = Vec::new();
    let mut tell = |finding: &Finding| {
        if let Finding::Orphan { object, .. } = finding {
            found.push(object.clone());
        }
    };
    let clock = Arc::new(ManualClock::new(Timestamp(0)));
    let (entropy, only) = (Arc::new(SeededEntropy::new(9)), name());
    let checked = fsck::check(Arc::clone(bucket), clock, entropy, Some(&only), &mut tell).await;
    let checked = checked.expect("it answers");
    assert!(checked.is_clean(), "{checked:?}");
    found
}

/// A store with the same objects.
pub(super) async fn copied(bucket: &Arc<dyn Bucket>) -> Arc<dyn Bucket> {
    let copy = memory();
    for listed in bucket.list("", None, None).await.expect("a listing") {
        let found = bucket.get(&listed.key).await.expect("it answers");
        let bytes = found.into_bytes().expect("it is there");
        copy.put(&listed.key, bytes).await.expect("a put");
    }
    copy
}

pub(super) fn changes_of(batch: &mut WriteBatch) -> &mut DocumentChanges {
    batch.documents_mut().expect("changes by id or by filter")
}

/// Puts a condition on the changes by id.
pub(super) fn only_if(condition: impl Into<Condition>, mut batch: WriteBatch) -> WriteBatch {
    changes_of(&mut batch).set_condition(condition.into());
    batch
}

pub(super) fn delete_matches(filter: Filter, allow_partial: bool) -> WriteBatch {
    WriteBatch::from(DocumentChanges {
        delete_by_filter: Some(DeleteByFilter {
            filter,
            allow_partial,
        }),
        ..DocumentChanges::default()
    })
}
