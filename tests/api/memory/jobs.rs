//! Flushes, compactions and index builds of awkward schemas, in the real binary under a limit of 512 MiB.

use serde_json::{Map, Value, json};

use super::capped::Server;
use crate::text::Rng;

const LIMIT_KIB: u64 = 512 << 10;
const WRITE: &str = "/v2/namespaces/t";

/// Runs the steps on a new server, compacts, and checks the peak of its memory.
fn check(what: &str, steps: impl FnOnce(&Server)) {
    let folder = tempfile::tempdir().expect("a folder");
    let url = folder.path().to_string_lossy();
    let server = Server::capped(8 << 20, &url, &[("ELACSYM_MEMORY__LIMIT", "512MiB")]);
    steps(&server);
    let mut reply = server.ok_or_accepted("/v1/namespaces/t/compact");
    while reply["status"] != "OK" {
        reply = server.ok_or_accepted("/v1/namespaces/t/compact");
    }
    let peak_kib = server.peak_kib();
    println!("{what}: {} MiB", peak_kib >> 10);
    assert!(peak_kib < LIMIT_KIB, "{what}: {} MiB", peak_kib >> 10);
}

fn write(server: &Server, ids: std::ops::Range<u64>, row: impl FnMut(u64) -> Value) {
    server.ok_in_time(WRITE, &json!({"upsert_rows": Vec::from_iter(ids.map(row))}));
}

#[test]
fn wide_vector_is_added_to_many_narrow_rows_within_the_limit() {
    check("a late vector", |server| {
        let row = |id| json!({"id": id, "n": id % 7});
        write(server, 0..70_000, row);
        server.ok("/v1/namespaces/t/flush", json!({}));
        write(server, 70_000..120_000, row);
        // The old segment is rewritten for its deleted rows and indexed again, and the unflushed rows get the new column too.
        let schema = json!({"v": {"type": "[1536]f32", "optional": true}, "n": {"type": "int", "tenant": true}});
        server.ok(
            WRITE,
            json!({"schema": schema, "distance_metric": "cosine_distance", "deletes": [0],
            "upsert_rows": [{"id": 120_000, "n": 0, "v": vec![1; 1_536]}]}),
        );
    });
}

#[test]
#[allow(clippy::disallowed_methods, reason = "a setting of this test")]
fn random_schemas_are_flushed_compacted_and_indexed_within_the_limit() {
    let is_full = std::env::var("ELACSYM_TEST_GROWTH").is_ok_and(|size| size == "full");
    for seed in 0..if is_full { 12 } else { 1 } {
        let mut random = Rng(seed + 1);
        let n_attributes = [1_000, 5, 200][seed as usize % 3];
        let dims = [0, 1_536, 64, 768][seed as usize % 4];
        let text_words = [0, 0, 40, 4_000, 0][seed as usize % 5];
        let n_rows = if dims > 64 || text_words > 40 {
            12_000
        } else {
            40_000
        };
        check(
            &format!("{n_attributes} attributes, {dims} dimensions, {text_words} words"),
            |server| {
                let mut first_write = json!({"schema": {"text": {"type": "string", "full_text_search": true}}, "upsert_rows": [{"id": 0}]});
                if dims > 0 {
                    first_write["distance_metric"] = json!("cosine_distance");
                    first_write["schema"]["v"] =
                        json!({"type": format!("[{dims}]f32"), "optional": true, "ann": true});
                }
                server.ok(WRITE, first_write);
                for start in (0..n_rows).step_by(250) {
                    write(server, start..start + 250, |id| {
                        let mut row = Map::from_iter(
                            (0..5).map(|_| (format!("a{}", random.below(n_attributes)), json!(id))),
                        );
                        let words = (0..text_words).map(|_| format!("w{} ", random.below(50_000)));
                        row.insert("text".into(), String::from_iter(words).into());
                        if dims > 0 {
                            row.insert(
                                "v".into(),
                                Value::from_iter((0..dims).map(|_| 1 + random.below(9))),
                            );
                        }
                        row.insert("id".into(), id.into());
                        row.into()
                    });
                }
            },
        );
    }
}
