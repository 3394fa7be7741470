//! Usage counters: their arithmetic, over restarts and servers, and against the store's own counts.

use elacsym_engine::config::from_options;
use elacsym_engine::format::usage::{DELTAS, TOTALS};
use elacsym_engine::store::Bucket;
use serde_json::{Value, json};

use super::{OPERATOR, Server, all_rows, upsert};
use crate::rig::assert_includes;

#[tokio::test]
async fn usage_is_summed_over_servers_and_kept_over_a_restart() {
    let mut first = Server::new().await;
    let rows: Value = (0..52)
        .map(|id| json!({"id": id, "vector": [1, id]}))
        .collect();
    first
        .write(json!({"upsert_rows": rows, "distance_metric": "cosine_distance"}))
        .await
        .ok();
    first.set_quotas("t", json!({"max_vectors": 100})).await;
    let second = first.another().await;
    second.write(json!({"deletes": [0, 1]})).await.ok();
    second
        .admin(
            "POST",
            "/v1/namespaces/t/bulk?format=ndjson",
            json!("{\"id\": 60, \"vector\": [1, 1]}\n{\"id\": 61, \"vector\": [1, 1]}"),
        )
        .await;
    second
        .admin("POST", "/v1/soft-delete/2?namespace=t", Value::Null)
        .await;
    for server in [&first, &second] {
        server.query(OPERATOR, all_rows()).await.ok();
        server
            .query(OPERATOR, json!({"rank_by": ["nothing", "asc"], "limit": 1}))
            .await
            .refused(400, "nothing");
        server.query("wrong", all_rows()).await.refused(401, "");
        server
            .call(OPERATOR, "POST", "/v2/namespaces/missing/query", all_rows())
            .await
            .refused(404, "missing");
    }
    first.admin("POST", "/v2/namespaces/u", upsert([1])).await;
    first.set_status("u", "suspended").await;
    for server in [&first, &second] {
        server.tenancy.finish().await;
    }
    let restarted = first.another().await;
    let expected = json!({
        "namespace_id": "t", "vector_count": 52, "active_count": 51, "deleted_count": 1, "dimension": 2, "quota_utilization": 0.52,
        "total_requests": 8, "total_queries": 2, "total_upserts": 55, "total_deletes": 2, "status": "active",
        "total_writes": 4, "total_rows_returned": 102,
    });
    let stats = restarted.stats("t").await;
    assert_includes(&stats, expected);
    assert!(stats.get("cost").is_none());
    let totals = json!({"total_namespaces": 2, "active_namespaces": 1, "total_vectors": 53, "total_requests": 9});
    assert_eq!(
        restarted.admin("GET", "/v1/admin/stats", Value::Null).await,
        totals
    );
}

#[tokio::test]
async fn store_traffic_is_attributed_to_its_namespace_and_priced() {
    let prices = [("usage.read_price", "0.4"), ("usage.write_price", "5")];
    let mut first =
        Server::with(|settings| settings.usage = from_options(prices).expect("prices").usage).await;
    first.write(upsert([0])).await.ok();
    first.rig.engine.metering().take_usage();
    let before = first.rig.store.snapshot();
    first.write(upsert(1..2_000)).await.ok();
    let (written, usage) = (
        first.rig.store.snapshot() - before,
        first
            .rig
            .engine
            .metering()
            .take_usage()
            .into_values()
            .next()
            .expect("usage"),
    );
    assert_eq!(
        (usage.store_writes, usage.store_bytes_written),
        (
            written.create + written.put + written.list,
            written.written_bytes
        )
    );
    first
        .admin(
            "POST",
            "/v2/namespaces/branch",
            json!({"branch_from_namespace": "t"}),
        )
        .await;
    assert!(
        first.stats("t").await["store"]["bytes_written"].as_u64() > Some(2_000),
        "the flush counts"
    );
    let cold = first.another().await;
    cold.admin("GET", "/v1/namespaces/t/schema", Value::Null)
        .await;
    cold.rig.engine.metering().take_usage();
    let found = cold
        .admin("POST", "/v2/namespaces/branch/query", all_rows())
        .await;
    let usage = cold.rig.engine.metering().take_usage();
    let read: Vec<_> = usage
        .iter()
        .map(|(name, usage)| (name.as_str(), json!(usage.store_bytes_read)))
        .collect();
    assert_eq!(
        read,
        [("branch", found["performance"]["store_bytes"].clone())]
    );
    let stats = first.stats("t").await;
    let [reads, writes] =
        ["reads", "writes"].map(|field| stats["store"][field].as_f64().expect("a count"));
    assert_eq!(
        stats["cost"],
        json!({"requests": (0.4 * reads + 5.0 * writes) / 1e6, "transfer": 0.0, "storage_per_month": 0.0})
    );
}

#[tokio::test]
async fn usage_deltas_count_once_despite_racing_or_crashed_rollups() {
    let mut first = Server::new().await;
    first.write(upsert([1])).await.ok();
    let second = first.another().await;
    let mut folded = Vec::new();
    for round in 1..=100 {
        let flush = async |server: &Server| {
            server.query(OPERATOR, all_rows()).await.ok();
            server.tenancy.flush_usage().await.expect("written");
        };
        tokio::join!(flush(&first), flush(&second));
        assert_eq!(second.stats("t").await["total_queries"], 2 * round);
        if round == 20 {
            for key in first.rig.keys(DELTAS).await {
                folded.push((
                    first
                        .rig
                        .store
                        .get(&key)
                        .await
                        .expect("an answer")
                        .into_bytes()
                        .expect("a delta"),
                    key,
                ));
            }
        }
        // A crash before the deletes of a fold leaves its deltas.
        if round == 40 {
            for (bytes, key) in &folded {
                first
                    .rig
                    .store
                    .put(key, bytes.clone())
                    .await
                    .expect("written");
            }
        }
    }
    assert_eq!(first.rig.keys(TOTALS).await.len(), 1);
    assert!(first.rig.keys(DELTAS).await.len() < 64);
    assert_eq!(first.rig.findings().await, Vec::<String>::new());
}
