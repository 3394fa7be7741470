//! The gauges of sizes and quotas, on a server that has opened no namespace.

use serde_json::{Value, json};

use super::{OPERATOR, Server, upsert};
use crate::rig::{Rig, WRITE};

const UTILIZATION: &str = r#"elacsym_namespace_quota_utilization_ratio{namespace=""}"#;

async fn gauge(server: &Server, series: &str) -> Option<f64> {
    let text = server
        .call(OPERATOR, "GET", "/metrics", Value::Null)
        .await
        .text;
    text.lines()
        .find_map(|line| line.strip_prefix(series)?.strip_prefix(' ')?.parse().ok())
}

#[tokio::test(start_paused = true)]
async fn gauges_of_a_new_server_follow_the_writes_and_deletions_of_another() {
    let mut writer =
        Server::with_rig(Rig::with(|options| options.takes_census = true), |_| {}).await;
    writer.create("t", json!({"max_vectors": 10})).await;
    writer.write(upsert(0..9)).await.ok();
    writer.rig.post("flush").await;
    let watcher = writer.another().await;
    assert_eq!(gauge(&watcher, UTILIZATION).await, Some(0.9));
    assert_eq!(gauge(&watcher, "elacsym_census_complete").await, Some(1.0));
    assert_eq!(
        watcher.admin("GET", "/health", Value::Null).await["segments"],
        1
    );

    writer.write(upsert([9])).await.ok();
    watcher.rig.clock.advance_ms(60_000);
    assert_eq!(gauge(&watcher, UTILIZATION).await, Some(1.0));

    writer.admin("DELETE", WRITE, Value::Null).await;
    watcher.rig.clock.advance_ms(60_000);
    assert_eq!(gauge(&watcher, UTILIZATION).await, None);
    assert_eq!(gauge(&watcher, "elacsym_segments").await, Some(0.0));
}
