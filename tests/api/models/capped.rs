//! The real binary with 2 GiB of memory, and writes of a few hundred kilobytes that grow a thousandfold.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpStream;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use axum::{Json, Router};
use serde_json::{Value, json};

use super::mock::serve;
use super::schema;

const DIMS: usize = 3_072;
/// Time after which a missing answer fails the test instead of blocking it.
const PATIENCE: Duration = Duration::from_secs(600);

struct Server {
    child: Child,
    address: String,
    _folder: tempfile::TempDir,
}

impl Drop for Server {
    fn drop(&mut self) {
        // It may have aborted.
        let _ = (self.child.kill(), self.child.wait());
    }
}

impl Server {
    fn start(provider_url: &str, budget: &str) -> Self {
        let folder = tempfile::tempdir().expect("a folder");
        let mut child = Command::new("/bin/sh")
            .args([
                "-c",
                "ulimit -d 2097152 && exec \"$@\"",
                "sh",
                env!("CARGO_BIN_EXE_elacsym"),
            ])
            .args(["serve", "--listen", "127.0.0.1:0", "--storage-url"])
            .arg(format!("file://{}/store", folder.path().display()))
            .env_clear()
            .env("ELACSYM_SERVER__MAX_INFLIGHT_BODY_SIZE", budget)
            .env("ELACSYM_SERVER__REQUEST_TIMEOUT", "600s")
            .env("ELACSYM_MODELS__0__NAME", "wide")
            .env("ELACSYM_MODELS__0__URL", provider_url)
            .env("ELACSYM_MODELS__0__DIMS", DIMS.to_string())
            .current_dir(folder.path())
            .stdout(Stdio::piped())
            .stderr(Stdio::null())
            .spawn()
            .expect("it starts");
        let mut line = String::new();
        let stdout = child.stdout.as_mut().expect("piped");
        BufReader::new(stdout).read_line(&mut line).expect("a line");
        let address = line
            .trim_end()
            .strip_prefix("listening on http://")
            .expect(&line);
        Self {
            child,
            address: address.to_owned(),
            _folder: folder,
        }
    }

    /// Returns the whole response, which is empty if the connection breaks.
    fn post(&self, path: &str, body: &str) -> String {
        let mut socket = TcpStream::connect(&self.address).expect("the server runs");
        socket.set_read_timeout(Some(PATIENCE)).expect("a timeout");
        let (host, length) = (&self.address, body.len());
        let head = format!(
            "POST {path} HTTP/1.1\r\nHost: {host}\r\nConnection: close\r\nContent-Length: {length}\r\n\r\n"
        );
        let mut response = String::new();
        let _ = (
            socket.write_all((head + body).as_bytes()),
            socket.read_to_string(&mut response),
        );
        response
    }

    fn peak_mib(&self) -> u64 {
        let status =
            std::fs::read_to_string(format!("/proc/{}/status", self.child.id())).expect("a status");
        let line = status
            .lines()
            .find_map(|line| line.strip_prefix("VmHWM:")?.strip_suffix("kB"));
        line.expect("a peak")
            .trim()
            .parse::<u64>()
            .expect("a number")
            >> 10
    }

    /// Sends copies of a write at once. Returns their statuses, and the longest time that another namespace took meanwhile.
    #[allow(
        clippy::disallowed_methods,
        reason = "the test measures the real server"
    )]
    fn flood(&self, body: &str, n_writes: usize) -> (Vec<u16>, Duration) {
        assert!(
            self.post("/v2/namespaces/other", r#"{"upsert_rows": [{"id": 1}]}"#)
                .contains("200 OK")
        );
        std::thread::scope(|scope| {
            let writes = Vec::from_iter(
                (0..n_writes).map(|_| scope.spawn(|| self.post("/v2/namespaces/t", body))),
            );
            let (mut slowest, mut is_running) = (Duration::ZERO, true);
            while is_running {
                is_running = !writes.iter().all(|write| write.is_finished());
                let began = Instant::now();
                let response = self.post(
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
                    Some(status @ (413 | 503)) if response.contains("that the server adds") => {
                        status
                    }
                    _ => panic!("neither a result nor a clear refusal: {response:.1000}"),
                }
            });
            (statuses.collect(), slowest)
        })
    }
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
        let server = Server::start(&url, budget);
        let (statuses, slowest) = server.flood(&body, n_writes);
        let peak_mib = server.peak_mib();
        let report = format!(
            "{what} with {budget}: {statuses:?}, others within {slowest:.2?}, peak {peak_mib} MiB"
        );
        println!("{report}");
        assert_eq!(statuses.iter().min(), Some(&best_status), "{report}");
        assert!(slowest < Duration::from_secs(1), "{report}");
        assert!(best_status == 200 || peak_mib < 400, "{report}");
    }
}
