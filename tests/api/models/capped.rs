//! The real binary with bounded memory, and writes of a few hundred kilobytes that grow a thousandfold.

use std::io::Read;
use std::time::{Duration, Instant};

use axum::{Json, Router};
use serde_json::{Value, json};

use super::mock::serve;
use super::schema;
use crate::memory::capped::Server;

const DIMS: usize = 3_072;
/// Protects the machine from a server that has lost control. The test itself judges the resident memory.
const CAP_KIB: u64 = 4 << 20;

/// Returns the whole response, which is empty if the connection breaks.
fn post(server: &Server, path: &str, body: &str) -> String {
    let (route, mut response) = (format!("POST {path}"), String::new());
    let mut socket = server.send(&route, "Connection: close\r\n", body.len(), body.as_bytes());
    let _ = socket.read_to_string(&mut response);
    response
}

/// Sends copies of a write at once. Returns their statuses, and the longest time that another namespace took meanwhile.
#[allow(
    clippy::disallowed_methods,
    reason = "the test measures the real server"
)]
fn flood(server: &Server, body: &str, n_writes: usize) -> (Vec<u16>, Duration) {
    std::thread::scope(|scope| {
        let writes = Vec::from_iter(
            (0..n_writes).map(|_| scope.spawn(|| post(server, "/v2/namespaces/t", body))),
        );
        let (mut slowest, mut is_running) = (Duration::ZERO, true);
        while is_running {
            is_running = !writes.iter().all(|write| write.is_finished());
            let began = Instant::now();
            let response = post(
                server,
                "/v2/namespaces/other/query",
                r#"{"rank_by": ["id", "asc"], "limit": 1}"#,
            );
            assert!(response.contains(r#""rows":[{"id":1}]"#), "{response}");
            slowest = slowest.max(began.elapsed());
            // Paces the queries, which must leave the cores to the writes.
            std::thread::sleep(Duration::from_millis(50));
        }
        let statuses = writes.into_iter().map(|write| {
            let response = write.join().expect("a response");
            let status = response
                .split(' ')
                .nth(1)
                .and_then(|status| status.parse().ok());
            match status {
                Some(status @ (200 | 429)) => status,
                Some(status @ (413 | 503)) if response.contains("that the server adds") => status,
                _ => panic!("neither a result nor a clear refusal: {response:.1000}"),
            }
        });
        (statuses.collect(), slowest)
    })
}

/// With `ELACSYM_TEST_GROWTH=full`, also sends the writes that fit the default budget, which take minutes without optimization.
#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
#[allow(clippy::disallowed_methods, reason = "a setting of this test")]
async fn writes_that_grow_are_refused_or_take_turns_while_another_namespace_answers() {
    let embed = |Json(request): Json<Value>| async move {
        let n_texts = request["input"].as_array().map_or(0, Vec::len);
        Json(json!({"data": vec![json!({"embedding": vec![1; DIMS]}); n_texts]}))
    };
    let (url, _provider) = serve(Router::new().fallback(embed)).await;
    let write = |schema: Value, n_rows: usize, name: &str, value: Value| {
        let rows = Value::from_iter((0..n_rows).map(|id| json!({"id": id, name: value})));
        json!({"schema": schema, "distance_metric": "cosine_distance", "upsert_rows": rows})
            .to_string()
    };
    let texts = |n_rows| write(schema("wide"), n_rows, "text", json!("a"));
    let list_schema = json!({"tokens": {"type": "[][1]f32", "ann": {"late_interaction": true}}});
    let lists = |n_rows| write(list_schema.clone(), n_rows, "tokens", json!([[1]]));
    let mut cases = vec![
        ("8,192 texts", "256MiB", texts(8_192), 16, 413),
        ("30,000 lists", "256MiB", lists(30_000), 3, 413),
        ("60,000 lists", "1GiB", lists(60_000), 3, 413),
        ("200 texts", "256MiB", texts(200), 2, 200),
    ];
    if std::env::var("ELACSYM_TEST_GROWTH").is_ok_and(|size| size == "full") {
        cases.push(("8,192 texts", "1GiB", texts(8_192), 16, 200));
        cases.push(("30,000 lists", "1GiB", lists(30_000), 3, 200));
    }
    for (what, budget, body, n_writes, best_status) in cases {
        // A store in memory would count towards the peak.
        let folder = tempfile::tempdir().expect("a folder");
        let store = format!("file://{}/store", folder.path().display());
        let settings = [
            ("ELACSYM_SERVER__MAX_INFLIGHT_BODY_SIZE", budget),
            ("ELACSYM_SERVER__REQUEST_TIMEOUT", "600s"),
            ("ELACSYM_MODELS__0__NAME", "wide"),
            ("ELACSYM_MODELS__0__URL", &url),
            ("ELACSYM_MODELS__0__DIMS", &DIMS.to_string()),
        ];
        let server = Server::capped(CAP_KIB, &store, &settings);
        let (statuses, slowest) = flood(&server, &body, n_writes);
        let peak_mib = server.peak_kib() >> 10;
        let report = format!(
            "{what} with {budget}: {statuses:?}, others within {slowest:.2?}, peak {peak_mib} MiB"
        );
        println!("{report}");
        assert_eq!(statuses.iter().min(), Some(&best_status), "{report}");
        assert!(slowest < Duration::from_secs(1), "{report}");
        // Accepted writes may fill the budget of 1 GiB, beside a flush.
        let peak_mib_max = if best_status == 200 { 1_536 } else { 400 };
        assert!(peak_mib < peak_mib_max, "{report}");
    }
}
