//! Quotas count what a user has stored: the bytes of the live documents, and the dimensions of declared vectors.

use serde_json::{Value, json};

use super::{OPERATOR, Server};
use crate::rig::{Rig, assert_includes};

const LIMIT: u64 = 10_000;

/// A server whose tenant `t` has room for one large document.
async fn server() -> Server {
    let server = Server::with_rig(
        Rig::with(|options| options.compaction.enabled = false),
        |_| {},
    )
    .await;
    server
        .create("t", json!({"max_storage_bytes": LIMIT}))
        .await;
    server
}

/// A write of documents, each with its id and the length of its text. An id counts 8 bytes.
fn upsert(documents: impl IntoIterator<Item = (u64, usize)>) -> Value {
    let rows = documents
        .into_iter()
        .map(|(id, length)| json!({"id": id, "text": "x".repeat(length)}));
    json!({"schema": {"text": {"type": "string", "filterable": false}}, "upsert_rows": Value::from_iter(rows)})
}

async fn flush(server: &Server) {
    server
        .admin("POST", "/v1/namespaces/t/flush", Value::Null)
        .await;
}

/// Stores a large document and 99 small ones, and deletes one of the two kinds.
async fn delete_among_unequal(server: &Server, ids: Vec<u64>) {
    server
        .write(upsert(
            (0..100).map(|id| (id, if id == 0 { 8_000 } else { 0 })),
        ))
        .await
        .ok();
    flush(server).await;
    server.write(json!({"deletes": ids})).await.ok();
}

#[tokio::test]
async fn deleted_documents_free_their_own_bytes() {
    for (ids, n_bytes, status) in [(Vec::from_iter(1..100), 8_008, 429), (vec![0], 792, 200)] {
        for (is_flushed, is_cold) in [(false, false), (true, false), (false, true), (true, true)] {
            let mut server = server().await;
            delete_among_unequal(&server, ids.clone()).await;
            if is_flushed {
                flush(&server).await;
            }
            if is_cold {
                server = server.another().await;
            }
            let metadata = server
                .admin("GET", "/v1/namespaces/t/metadata", Value::Null)
                .await;
            assert_eq!(metadata["approx_logical_bytes"], n_bytes);
            assert_eq!(server.stats("t").await["storage_bytes"], n_bytes);
            if is_flushed {
                let stats = server
                    .admin("GET", "/v1/namespaces/t/stats", Value::Null)
                    .await;
                assert_includes(
                    &stats["segments"]["by_level"],
                    json!([{"logical_bytes": n_bytes}]),
                );
            }
            let reply = server.write(upsert([(100, 8_000)])).await;
            assert_eq!(reply.status, status, "{}", reply.text);
        }
    }
}

#[tokio::test]
async fn size_follows_each_delete_and_overwrite_of_unequal_documents() {
    let server = server().await;
    let mut lengths = Vec::from_iter((0..30).map(|id| Some(id * id / 2)));
    server
        .write(upsert((0..).zip(lengths.iter().flatten().copied())))
        .await
        .ok();
    flush(&server).await;
    for step in 0..30 {
        let id = step * 7 % 30;
        lengths[id] = (step % 3 == 0).then_some(step);
        let write = lengths[id].map_or(json!({"deletes": [id]}), |length| {
            upsert([(id as u64, length)])
        });
        server.write(write).await.ok();
        if step % 4 == 0 {
            flush(&server).await;
        }
        let n_bytes: usize = lengths.iter().flatten().map(|length| 8 + length).sum();
        assert_eq!(
            server.stats("t").await["storage_bytes"],
            n_bytes,
            "step {step}"
        );
    }
}

#[tokio::test]
async fn branch_and_snapshot_are_measured_by_their_live_documents() {
    for (ids, status) in [(Vec::from_iter(1..100), 429), (vec![0], 200)] {
        let server = server().await;
        delete_among_unequal(&server, ids).await;
        server
            .create("b", json!({"max_storage_bytes": 1_000}))
            .await;
        server
            .admin("DELETE", "/v2/namespaces/b", Value::Null)
            .await;
        let branch = server
            .call(
                OPERATOR,
                "POST",
                "/v2/namespaces/b",
                json!({"branch_from_namespace": "t"}),
            )
            .await;
        assert_eq!(branch.status, status, "{}", branch.text);

        server
            .admin("POST", "/v1/namespaces/t/snapshots", json!({"name": "s"}))
            .await;
        server
            .write(json!({"deletes": Vec::from_iter(0..100)}))
            .await
            .ok();
        server
            .set_quotas("t", json!({"max_storage_bytes": 1_000}))
            .await;
        let restore = server
            .call(
                OPERATOR,
                "POST",
                "/v1/namespaces/t/snapshots/s/restore",
                json!({}),
            )
            .await;
        assert_eq!(restore.status, status, "{}", restore.text);
    }
}

#[tokio::test]
async fn dimensions_of_a_list_of_vectors_count_and_those_of_its_encoding_do_not() {
    let list = |dims: u32, is_indexed: bool| {
        let mut attribute = json!({"type": format!("[][{dims}]f32")});
        if is_indexed {
            attribute["ann"] = json!({"late_interaction": true});
        }
        json!({"schema": {"tokens": attribute}, "distance_metric": "cosine_distance"})
    };
    for (dims, is_indexed) in [(128, true), (128, false), (4_096, true), (4_096, false)] {
        for has_documents in [false, true] {
            let server = Server::new().await;
            server.create("t", json!({"max_dimension": 1_536})).await;
            let mut write = list(dims, is_indexed);
            if has_documents {
                write["upsert_rows"] = json!([{"id": 1, "tokens": [vec![1; dims as usize]]}]);
            }
            let reply = server.write(write).await;
            if dims > 1_536 {
                reply.refused(429, "4096 / 1536 dimensions of `tokens`");
            } else {
                reply.ok();
                assert_eq!(server.stats("t").await["dimension"], dims);
            }
        }
    }
}
