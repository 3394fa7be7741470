//! Reads of Qdrant's API whose files are merged and collected midway.

use std::sync::Arc;

use elacsym::http::qdrant::router;
use elacsym_api::Service;
use elacsym_engine::config::Settings;
use elacsym_engine::store::Bucket;
use elacsym_engine::store::fault::{FaultLayer, FaultRates, Point};
use elacsym_engine::store::object::ObjectBucket;
use serde_json::{Value, json};

use crate::rig::Rig;
use crate::{request, send, state_over};

async fn call(rig: &Rig, method: &str, path: &str, body: Value) -> (u16, Value) {
    let app = router(Service::new(state_over(
        rig.engine.clone(),
        &Settings::default(),
    )));
    let path = format!("/collections/t{path}");
    let (status, _, reply) = send(&app, request(method, &path, body.to_string())).await;
    (status.as_u16(), reply)
}

/// Replaces all points, and deletes the documents of the earlier ones as a collector without history would.
async fn replace_points(writer: &Rig, bucket: &dyn Bucket, generation: u64) {
    let old_files = bucket.list("", None, None).await.expect("a listing");
    let point =
        |id| json!({"id": id, "vector": [generation, id], "payload": {"generation": generation}});
    let points = json!({"points": Value::from_iter((0..5).map(point))});
    assert_eq!(call(writer, "PUT", "/points", points).await.0, 200);
    writer.post("compact").await;
    for file in old_files
        .iter()
        .filter(|file| file.key.ends_with(".parquet"))
    {
        bucket.delete(&file.key).await.expect("deleted");
    }
}

#[tokio::test]
async fn read_begins_again_on_a_newer_state_twice_and_then_gets_503() {
    for n_replacements in 0..=3 {
        let bucket: Arc<dyn Bucket> = Arc::new(ObjectBucket::memory());
        let writer = Rig::on(Arc::clone(&bucket), |options| {
            options.compaction.enabled = false
        });
        let settings = json!({"vectors": {"size": 2, "distance": "Dot"}});
        assert_eq!(call(&writer, "PUT", "", settings).await.0, 200);
        replace_points(&writer, &*bucket, 1).await;
        let pausable = Arc::new(FaultLayer::new(
            Arc::clone(&bucket),
            FaultRates::default(),
            0,
        ));
        let reader = Rig::on(Arc::clone(&pausable) as Arc<dyn Bucket>, |options| {
            options.compaction.enabled = false
        });
        let replace = async {
            for generation in 2..2 + n_replacements {
                let pause = pausable.pause(Point::BeforeGet, ".parquet");
                pause.reached().await;
                replace_points(&writer, &*bucket, generation).await;
                pause.release();
            }
        };
        // An older form, which is restated only once.
        let search = json!({"vector": [1, 0], "limit": 5, "with_payload": true});
        let ((), (status, reply)) =
            futures::join!(replace, call(&reader, "POST", "/points/search", search));
        if n_replacements == 3 {
            assert!(
                status == 503 && reply.to_string().contains("`retention.history`"),
                "{status} {reply}"
            );
            continue;
        }
        let points = reply["result"]
            .as_array()
            .unwrap_or_else(|| panic!("{status} {reply}"));
        let generations = points.iter().map(|point| {
            [
                point["score"].as_f64(),
                point["payload"]["generation"].as_f64(),
            ]
        });
        assert_eq!(
            Vec::from_iter(generations),
            [[Some(1.0 + n_replacements as f64); 2]; 5]
        );
    }
}
