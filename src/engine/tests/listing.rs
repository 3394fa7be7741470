//! Lists of namespaces among many deleted names, and the format level of the store that makes them cheap.

use super::*;
use crate::catalog::name as names;
use crate::fleet::records::{HEARTBEAT_LIFE_MS, SERVERS};
use crate::format::live::LIVE;
use crate::format::record::{self, NameRecord, StoreRecord};
use crate::store::StoreKind;
use crate::store::dated::DatedBucket;
use crate::types::NamespaceId;

const ID: NamespaceId = NamespaceId(uuid::Uuid::from_u128(1));

fn named(text: &str) -> NamespaceName {
    NamespaceName::parse(text).expect("a name")
}

async fn put_store_record(bucket: &dyn Bucket) {
    let store = StoreRecord {
        store: ID,
        conformance: 1,
        level: None,
    };
    let bytes = record::encode(&store);
    bucket.put(path::STORE, bytes.into()).await.expect("a put");
}

async fn listed(engine: &Engine, prefix: &str, page_size: usize) -> Vec<String> {
    let mut found = Vec::new();
    let mut last_name = None;
    loop {
        let page = engine.list(prefix, last_name.as_ref(), page_size).await;
        let page = page.expect("a page");
        found.extend(page.names.iter().map(ToString::to_string));
        last_name = page.next_after;
        if last_name.is_none() {
            return found;
        }
    }
}

#[tokio::test]
async fn list_passes_over_deleted_names_once_the_store_has_their_level() {
    let counting = Arc::new(CountingLayer::new(memory()));
    let bucket = Arc::clone(&counting) as Arc<dyn Bucket>;
    put_store_record(&*bucket).await;
    let records = [
        NameRecord::Created { namespace: ID },
        NameRecord::Dropped { namespace: ID },
    ];
    for number in 0..20_000 {
        let name = named(&format!("n{number:05}"));
        for (record_number, record) in (1..).zip(records) {
            let put = names::put_record(&*bucket, &name, record_number, record);
            put.await.expect("a record");
        }
    }
    // An earlier build leaves no marker.
    let old_name = named("n07000-old");
    names::put_record(&*bucket, &old_name, 1, records[0])
        .await
        .expect("a record");
    let engine = engine_with(Arc::clone(&bucket), 1, EngineOptions::default());
    let n_lists = async |expected: &[&str]| {
        let before = counting.snapshot();
        assert_eq!(listed(&engine, "", 100).await, expected);
        (counting.snapshot() - before).list
    };
    assert_eq!(n_lists(&["n07000-old"]).await, 41);
    assert_eq!(
        engine.admin().raise_format_level().await.expect("raised"),
        17
    );
    assert_eq!(n_lists(&["n07000-old"]).await, 5);

    // Each way of binding a name, far apart. `n00499` ends the first request.
    for name in ["n00499", "n03000", "n05000-back", "n09000-gone", "z"] {
        engine.create(&named(name)).await.expect("created");
    }
    for name in ["n05000-back", "n09000-gone"] {
        engine.delete(&named(name)).await.expect("deleted");
    }
    engine
        .undelete(&named("n05000-back"))
        .await
        .expect("restored");
    let branch = named("n15000-branch");
    engine
        .history()
        .branch(&branch, &named("z"))
        .await
        .expect("a branch");
    let expected = [
        "n00499",
        "n03000",
        "n05000-back",
        "n07000-old",
        "n15000-branch",
        "z",
    ];
    assert!(n_lists(&expected).await <= 3 * expected.len() as u64 + 2);
    assert_eq!(listed(&engine, "", 1).await, expected);
    assert_eq!(listed(&engine, "n1", 100).await, ["n15000-branch"]);
    let markers = bucket.list(LIVE, None, None).await.expect("a listing");
    assert_eq!(markers.len(), expected.len());
}

#[tokio::test]
async fn format_level_rises_only_when_no_older_server_runs() {
    let dated = Arc::new(DatedBucket::new(
        memory(),
        StoreKind::Http,
        1_700_000_000_000,
    ));
    let world = World {
        clock: Arc::clone(&dated) as _,
        ..world_on(Arc::clone(&dated) as _, 1)
    };
    let engine = Engine::new(world, EngineOptions::default());
    put_store_record(&*dated).await;
    let beat = async |id: &str, fields: &str| {
        let text = format!(
            r#"{{"id":"{id:0>32}","host":"host-{id}","port":1,"role":"all","public_key":""{fields}}}"#
        );
        let key = format!("{SERVERS}{id:0>32}");
        dated.put(&key, text.into()).await.expect("a put");
    };
    beat("1", "").await;
    let error = engine
        .admin()
        .raise_format_level()
        .await
        .expect_err("an older server");
    assert!(
        error
            .message()
            .contains("host-1:1 reads only format level 16"),
        "{error}"
    );
    assert_eq!(engine.admin().format_level().await.expect("a level"), 16);
    dated.pass_ms(HEARTBEAT_LIFE_MS + 10_000);
    beat("2", r#","format_level":17"#).await;
    engine.admin().raise_format_level().await.expect("raised");
    assert_eq!(engine.admin().format_level().await.expect("a level"), 17);
}
