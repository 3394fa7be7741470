//! Logs with a slot that cannot be read: the namespace can be deleted, or serves again without that slot's documents.

use super::tools::{flush, write};
use super::*;
use crate::error::Code;
use crate::format::path;
use crate::lsm::Rotation;
use crate::store::{Layer, ListEntry, StoreError, StoreKind};
use crate::types::document::AttributeSpec;
use crate::types::{AttributeType, FullTextChange, ScalarType, Tokenizer, limits};

/// Documents 1 to 5, one per slot. The first two are flushed.
async fn five(engine: &Engine) {
    for id in 1..=5 {
        write(engine, upsert([(id, id * 10)])).await;
        if id == 2 {
            flush(engine).await;
        }
    }
}

/// The slots with unflushed documents, oldest first.
async fn slots(bucket: &Arc<dyn Bucket>) -> Vec<String> {
    let listed = bucket.list(path::NAMESPACES, None, None).await;
    let keys = listed
        .expect("a listing")
        .into_iter()
        .map(|object| object.key);
    let mut slots: Vec<String> = keys.filter(|key| key.contains("/wal/")).collect();
    slots.split_off(slots.len() - 3)
}

async fn damage(bucket: &Arc<dyn Bucket>, key: &str, at: impl Fn(usize) -> usize) {
    let bytes = bucket.get(key).await.expect("it answers").into_bytes();
    let mut bytes = bytes.expect("it is there").to_vec();
    let at = at(bytes.len());
    bytes[at] ^= 1;
    bucket.put(key, bytes.into()).await.expect("a put");
}

/// Offsets to corrupt: in the header, in the entry, at the end of the rows.
const PLACES: [fn(usize) -> usize; 3] = [|_| 20, |_| 170, |length| length - 1];

#[tokio::test]
async fn namespace_with_a_damaged_slot_can_be_deleted() {
    for place in PLACES {
        for at in 0..3 {
            let bucket = memory();
            five(&engine_on(Arc::clone(&bucket), 1)).await;
            damage(&bucket, &slots(&bucket).await[at], place).await;
            let other = engine_on(Arc::clone(&bucket), 2);
            let error = other
                .query_one(&name(), all())
                .await
                .expect_err("it is damaged");
            assert_eq!(error.code(), Code::DataCorrupt, "{error}");
            other.delete(&name()).await.expect("it goes all the same");
            let error = other.query_one(&name(), all()).await.expect_err("gone");
            assert_eq!(error.code(), Code::NamespaceNotFound);
            write(&other, upsert([(9, 90)])).await;
            assert_eq!(rows(&other).await, [(9, 90)]);
        }
    }
}

#[tokio::test]
async fn accept_loss_restores_service_without_the_corrupt_slots_documents() {
    for place in PLACES {
        for at in 0..3 {
            let bucket = memory();
            five(&engine_on(Arc::clone(&bucket), 1)).await;
            let key = slots(&bucket).await.swap_remove(at);
            damage(&bucket, &key, place).await;
            let other = engine_on(Arc::clone(&bucket), 2);
            let lost = other
                .admin()
                .accept_loss(&name())
                .await
                .expect("it reads on");
            assert_eq!(lost, [key]);
            let lost = at as u64 + 3;
            let mut expected: Vec<(u64, i64)> = (1..=5).map(|id| (id, id as i64 * 10)).collect();
            expected.retain(|(id, _)| *id != lost);
            assert_eq!(rows(&other).await, expected);
            write(&other, upsert([(lost as i64, 7)])).await;
            flush(&other).await;
            assert_eq!(rows(&engine_on(Arc::clone(&bucket), 3)).await.len(), 5);
            let nothing = other
                .admin()
                .accept_loss(&name())
                .await
                .expect("it is whole");
            assert!(nothing.is_empty());
        }
    }
}

#[tokio::test]
async fn damaged_slot_is_replaced_when_the_schema_needs_a_high_format_level() {
    for place in PLACES.map(Some).into_iter().chain([None]) {
        for deletes in [false, true] {
            let bucket = memory();
            let engine = engine_on(Arc::clone(&bucket), 1);
            let text_spec = AttributeSpec {
                full_text: Some(Some(FullTextChange {
                    tokenizer: Some(Tokenizer::MultilingualV2),
                    ..FullTextChange::default()
                })),
                ..AttributeSpec::plain(AttributeType::Scalar(ScalarType::String))
            };
            let mut batch = upsert([(1, 10)]);
            let schema = batch.schema.get_or_insert_default();
            schema.attributes.insert("text".to_owned(), text_spec);
            write(&engine, batch).await;
            five(&engine).await;
            let key = slots(&bucket).await.swap_remove(1);
            match place {
                Some(place) => damage(&bucket, &key, place).await,
                None => spoil(&bucket, &key, true).await,
            }
            let other = engine_on(Arc::clone(&bucket), 2);
            if deletes {
                other.delete(&name()).await.expect("deleted");
                continue;
            }
            let lost = other.admin().accept_loss(&name()).await;
            assert_eq!(lost.expect("replaced"), [key]);
            write(&other, upsert([(9, 90)])).await;
            assert_eq!(
                rows(&engine_on(Arc::clone(&bucket), 3)).await,
                [(1, 10), (2, 20), (3, 30), (5, 50), (9, 90)]
            );
        }
    }
}

#[tokio::test]
async fn namespace_with_a_damaged_name_record_can_be_deleted() {
    let bucket = memory();
    let engine = engine_on(Arc::clone(&bucket), 1);
    five(&engine).await;
    engine.finish().await;
    damage(&bucket, &path::name_record(&name(), 1), |length| length / 2).await;
    let other = engine_on(Arc::clone(&bucket), 2);
    let error = other.query_one(&name(), all()).await.expect_err("damaged");
    assert_eq!(error.code(), Code::DataCorrupt, "{error}");
    other.delete(&name()).await.expect("it goes all the same");
    let error = other.query_one(&name(), all()).await.expect_err("gone");
    assert_eq!(error.code(), Code::NamespaceNotFound);
    other.undelete(&name()).await.expect("it comes back whole");
    assert_eq!(rows(&other).await.len(), 5);
}

/// A store with five documents, in log blocks that rotate at `bytes_max`.
async fn store(bytes_max: u64) -> (Arc<dyn Bucket>, Vec<String>) {
    let bucket = memory();
    let rotation = Rotation {
        bytes_max,
        ..Rotation::default()
    };
    let options = EngineOptions {
        rotation,
        ..EngineOptions::default()
    };
    let engine = engine_with(Arc::clone(&bucket), 1, options);
    five(&engine).await;
    engine.finish().await;
    let listed = bucket.list("", None, None).await.expect("a listing");
    let with_contents = listed.into_iter().filter(|object| object.size_bytes > 0);
    (bucket, with_contents.map(|object| object.key).collect())
}

const BLOCKS: [u64; 2] = [limits::BLOCK_BYTES_MAX, 1_000];

async fn spoil(bucket: &Arc<dyn Bucket>, key: &str, missing: bool) {
    if missing {
        bucket.delete(key).await.expect("it goes")
    } else {
        damage(bucket, key, |length| length / 2).await
    }
}

#[tokio::test]
async fn namespace_can_be_deleted_whichever_object_is_damaged_or_missing() {
    for bytes_max in BLOCKS {
        for at in 0..store(bytes_max).await.1.len() {
            for missing in [false, true] {
                let (bucket, keys) = store(bytes_max).await;
                let key = &keys[at];
                spoil(&bucket, key, missing).await;
                let other = engine_on(Arc::clone(&bucket), 2);
                match other.delete(&name()).await {
                    // Without its only record the name is unbound.
                    Err(error) if missing && *key == path::name_record(&name(), 1) => {
                        assert_eq!(error.code(), Code::NamespaceNotFound);
                    }
                    deleted => deleted.unwrap_or_else(|error| panic!("{key} {missing}: {error}")),
                }
                write(&other, upsert([(9, 90)])).await;
                assert_eq!(rows(&other).await, [(9, 90)], "{key} {missing}");
            }
        }
    }
}

#[tokio::test]
async fn losing_any_slot_loses_at_most_one_slots_documents() {
    for bytes_max in BLOCKS {
        let keys = store(bytes_max).await.1;
        let slots: Vec<String> = keys
            .into_iter()
            .filter(|key| key.contains("/wal/"))
            .collect();
        let blocks = slots.iter().filter(|key| key.ends_with("/000")).count();
        assert_eq!(blocks > 1, bytes_max < limits::BLOCK_BYTES_MAX);
        for key in &slots {
            for missing in [false, true] {
                let case = format!("{key} {missing}");
                let (bucket, _) = store(bytes_max).await;
                spoil(&bucket, key, missing).await;
                let other = engine_on(Arc::clone(&bucket), 2);
                let lost = other.admin().accept_loss(&name()).await;
                let lost = lost.unwrap_or_else(|error| panic!("{case}: {error}"));
                let left = rows(&other).await.len();
                // The loss of the last slot is undetectable.
                let is_unseen = missing && Some(key) == slots.last();
                match lost.as_slice() {
                    [] => assert_eq!(left, if is_unseen { 4 } else { 5 }, "{case}"),
                    [slot] => assert!(slot == key && left >= 4, "{case}: {left}"),
                    more => panic!("{case}: {more:?}"),
                }
                write(&other, upsert([(9, 90)])).await;
                flush(&other).await;
                let third = engine_on(Arc::clone(&bucket), 3);
                assert_eq!(rows(&third).await.len(), left + 1, "{case}");
            }
        }
    }
}

#[tokio::test]
async fn long_gap_in_a_directory_is_not_taken_for_the_end_of_the_log() {
    let bucket: Arc<dyn Bucket> = Arc::new(DatedBucket::new(
        memory(),
        StoreKind::Local,
        1_700_000_000_000,
    ));
    let writer = engine_on(Arc::clone(&bucket), 1);
    for id in 1..=6 {
        write(&writer, upsert([(id, id * 10)])).await;
    }
    writer.finish().await;
    let mut keys = slots(&bucket).await;
    keys.truncate(2);
    for key in &keys {
        bucket.delete(key).await.expect("it goes");
    }
    let other = engine_on(Arc::clone(&bucket), 2);
    let error = other.query_one(&name(), all()).await.expect_err("a gap");
    assert_eq!(error.object(), Some(keys[0].as_str()), "{error}");
    let lost = other.admin().accept_loss(&name()).await;
    assert_eq!(lost.expect("it reads on"), keys);
    assert_eq!(rows(&other).await, [(1, 10), (2, 20), (3, 30), (6, 60)]);
}

#[tokio::test]
async fn gap_before_a_slot_that_was_read_stops_the_namespace_until_its_loss_is_accepted() {
    for kind in [StoreKind::Http, StoreKind::Local] {
        let bucket: Arc<dyn Bucket> = Arc::new(DatedBucket::new(memory(), kind, 1_700_000_000_000));
        let writer = engine_on(Arc::clone(&bucket), 1);
        for id in 1..=4 {
            write(&writer, upsert([(id, id * 10)])).await;
        }
        writer.finish().await;
        let key = slots(&bucket).await.swap_remove(0);
        bucket.delete(&key).await.expect("it goes");
        let other = engine_on(Arc::clone(&bucket), 2);
        for outcome in [
            other.query_one(&name(), all()).await.map(drop),
            other
                .write(&name(), upsert([(9, 90)]), None)
                .await
                .map(drop),
        ] {
            let error = outcome.expect_err("a gap");
            assert_eq!(error.code(), Code::DataCorrupt, "{kind:?}: {error}");
            assert_eq!(error.object(), Some(key.as_str()));
        }
        let lost = other.admin().accept_loss(&name()).await;
        assert_eq!(lost.expect("it reads on"), [key]);
        assert_eq!(rows(&other).await, [(1, 10), (3, 30), (4, 40)]);
    }
}

/// A bucket that cannot list logs.
#[derive(Debug)]
struct UnlistableLogs(Arc<dyn Bucket>);

#[async_trait::async_trait]
impl Layer for UnlistableLogs {
    fn wrapped(&self) -> &dyn Bucket {
        &*self.0
    }

    async fn on_list(
        &self,
        prefix: &str,
        start_after: Option<&str>,
        limit: Option<usize>,
    ) -> Result<Vec<ListEntry>, StoreError> {
        if prefix.ends_with("/wal/") {
            return Err(StoreError::determinate("list", prefix, "the disk failed"));
        }
        self.0.list(prefix, start_after, limit).await
    }
}

#[tokio::test]
async fn long_gap_in_a_directory_is_not_taken_for_the_end_by_an_open_log_or_after_a_failed_listing()
{
    let dated = DatedBucket::new(memory(), StoreKind::Local, 1_700_000_000_000);
    let bucket: Arc<dyn Bucket> = Arc::new(dated);
    let writer = engine_on(Arc::clone(&bucket), 1);
    write(&writer, upsert([(1, 10)])).await;
    let reader = engine_on(Arc::clone(&bucket), 2);
    assert_eq!(rows(&reader).await, [(1, 10)]);
    for id in 2..=5 {
        write(&writer, upsert([(id, id * 10)])).await;
    }
    for key in &slots(&bucket).await[..2] {
        bucket.delete(key).await.expect("it goes");
    }
    let error = reader.query_one(&name(), all()).await.map(drop);
    assert_eq!(error.expect_err("a gap").code(), Code::DataCorrupt);
    let blind = engine_on(Arc::new(UnlistableLogs(bucket)), 3);
    let error = blind.query_one(&name(), all()).await.map(drop);
    let error = error.expect_err("no listing").chain();
    assert!(error.contains("the disk failed"), "{error}");
}
