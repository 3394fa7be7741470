//! The real binary with 2 GiB of memory, and a tenant that tries to take more.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpStream;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use serde_json::{Value, json};
use tempfile::TempDir;

use super::files::{all, zstd_run};
use crate::process::ServerProcess;

/// Time after which a missing answer fails the test instead of blocking it.
const PATIENCE: Duration = Duration::from_secs(300);
/// A bound on the resident memory of the process: three quarters of the default budget for bodies.
pub(super) const PEAK_KIB_MAX: u64 = 768 << 10;

pub(crate) struct Server {
    pub(super) process: ServerProcess,
    address: String,
    pub(super) grpc_address: String,
    _folder: TempDir,
}

impl Server {
    fn start() -> Self {
        Self::with_settings(&[])
    }

    /// Starts with these variables in the environment.
    pub(super) fn with_settings(settings: &[(&str, &str)]) -> Self {
        Self::capped(2 << 20, "memory://", settings)
    }

    /// Starts a server that aborts once its writable address space passes `cap_kib`. The allocator takes address space a gibibyte at
    /// a time, so the cap can end a server whose resident memory is a third of the cap.
    pub(crate) fn capped(cap_kib: u64, url: &str, settings: &[(&str, &str)]) -> Self {
        let folder = tempfile::tempdir().expect("a folder");
        let mut command = Command::new("/bin/sh");
        command
            // Unlike `-v`, this leaves out the address space that allocators set aside for each core.
            .args([
                "-c",
                &format!("ulimit -d {cap_kib} && exec \"$@\""),
                "sh",
                env!("CARGO_BIN_EXE_elacsym"),
            ])
            .args([
                "serve",
                "--listen",
                "127.0.0.1:0",
                "--grpc-port",
                "0",
                "--storage-url",
                url,
            ])
            .env_clear()
            .envs(settings.iter().copied())
            .env("TMPDIR", folder.path())
            .current_dir(folder.path())
            .stderr(Stdio::null());
        let mut process = ServerProcess::spawn(&mut command);
        let server = Self {
            address: process.announced("listening on http://"),
            grpc_address: process.announced("gRPC on "),
            process,
            _folder: folder,
        };
        server.ok("/v2/namespaces/other", json!({"upsert_rows": [{"id": 1}]}));
        server
    }

    /// Sends the head of a request that announces `length` bytes, and then `body`.
    fn open(&self, path: &str, headers: &str, length: usize, body: &[u8]) -> BufReader<TcpStream> {
        self.send(&format!("POST {path}"), headers, length, body)
    }

    /// Like `open`, for a method and a path.
    pub(crate) fn send(
        &self,
        route: &str,
        headers: &str,
        length: usize,
        body: &[u8],
    ) -> BufReader<TcpStream> {
        let mut socket = TcpStream::connect(&self.address).expect("the server runs");
        socket.set_read_timeout(Some(PATIENCE)).expect("a timeout");
        let head = format!(
            "{route} HTTP/1.1\r\nHost: {}\r\nContent-Length: {length}\r\n{headers}\r\n",
            self.address
        );
        // A refusal may come before the end of the body.
        let _ = socket.write_all(&[head.as_bytes(), body].concat());
        BufReader::new(socket)
    }

    pub(super) fn ok(&self, path: &str, body: Value) -> Value {
        let body = body.to_string();
        let (status, text) = answer(&mut self.open(path, "", body.len(), body.as_bytes()));
        assert_eq!(status, 200, "{path}: {text}");
        serde_json::from_str(&text).expect("JSON")
    }

    /// Repeats a write for as long as the flushes are behind, as clients do.
    #[allow(clippy::disallowed_methods, reason = "waits for a real process")]
    pub(super) fn ok_in_time(&self, path: &str, body: &Value) {
        let body = body.to_string();
        for _ in 0..600 {
            let (status, text) = answer(&mut self.open(path, "", body.len(), body.as_bytes()));
            if !text.contains("tail_full") {
                return assert_eq!(status, 200, "{path}: {text}");
            }
            std::thread::sleep(Duration::from_millis(100));
        }
        panic!("{path}: no flush has made room within a minute");
    }

    /// Starts long work, which may go on after the response.
    pub(super) fn ok_or_accepted(&self, path: &str) -> Value {
        let (status, text) = answer(&mut self.open(path, "", 0, b""));
        assert!(matches!(status, 200 | 202), "{path}: {text}");
        serde_json::from_str(&text).expect("JSON")
    }

    /// Creates a tenant on the free tier, and returns the header with its key.
    pub(super) fn tenant(&self, name: &str, role: &str) -> String {
        self.ok(
            "/v1/admin/namespaces",
            json!({"id": name, "quotas": {"tier": "free"}}),
        );
        let key = self.ok(
            "/v1/admin/keys",
            json!({"name": name, "role": role, "namespaces": [name]}),
        );
        format!(
            "Authorization: Bearer {}\r\n",
            key["key"].as_str().expect("a secret")
        )
    }

    fn assert_serves_others(&self) {
        let found = self.ok(
            "/v2/namespaces/other/query",
            json!({"rank_by": ["id", "asc"], "limit": 1}),
        );
        assert_eq!(found["rows"], json!([{"id": 1}]));
    }

    pub(crate) fn peak_kib(&self) -> u64 {
        let status = std::fs::read_to_string(format!("/proc/{}/status", self.process.id()))
            .expect("a status");
        let line = status
            .lines()
            .find_map(|line| line.strip_prefix("VmHWM:")?.strip_suffix("kB"));
        line.expect("a peak").trim().parse().expect("a number")
    }

    /// Expects this answer to an open upload, while another namespace is served.
    #[allow(clippy::disallowed_methods, reason = "the time is only printed")]
    fn expect(
        &self,
        what: &str,
        upload: impl FnOnce() -> BufReader<TcpStream>,
        status: u16,
        says: &str,
    ) {
        let (began, mut upload) = (Instant::now(), upload());
        self.assert_serves_others();
        let (found, text) = answer(&mut upload);
        println!(
            "{what}: {found} after {:.2?}, peak {} MiB",
            began.elapsed(),
            self.peak_kib() >> 10
        );
        assert!(
            found == status && text.contains(says),
            "{what}: {found} {text:.1000}"
        );
        assert!(self.peak_kib() < PEAK_KIB_MAX, "{what}");
        self.assert_serves_others();
    }
}

/// The status and body of the next response; status 0 if the connection breaks.
pub(super) fn answer(socket: &mut BufReader<TcpStream>) -> (u16, String) {
    let lines = socket.by_ref().lines().map_while(Result::ok);
    let head: Vec<String> = lines.take_while(|line| !line.is_empty()).collect();
    let status = head
        .first()
        .and_then(|line| line.split(' ').nth(1)?.parse().ok());
    let length = head
        .iter()
        .find_map(|line| line.strip_prefix("content-length: ")?.parse().ok());
    let mut body = String::new();
    socket
        .take(length.unwrap_or(0))
        .read_to_string(&mut body)
        .expect("a body");
    (status.unwrap_or(0), body)
}

const ZSTD: &str = "Content-Encoding: zstd\r\n";

#[test]
fn decompression_bomb_is_refused_or_loads_in_bounded_memory() {
    let shared_server = Server::start();
    for (at, upload) in all().into_iter().enumerate() {
        // A load that fills its quota leaves rows in memory, which would count against later uploads.
        let own_server = (upload.status == 429).then(Server::start);
        let server = own_server.as_ref().unwrap_or(&shared_server);
        let mut headers = server.tenant(&format!("t{at}"), "write");
        headers.extend(upload.is_zstd.then_some(ZSTD));
        let path = format!(
            "/v1/namespaces/t{at}/bulk?number_rows=true&format={}",
            upload.format
        );
        let send = || server.open(&path, &headers, upload.body.len(), &upload.body);
        server.expect(upload.what, send, upload.status, upload.says);
    }
}

#[test]
fn stalled_requests_cannot_exhaust_memory_or_disk() {
    let server = Server::start();
    let headers = server.tenant("reader", "read") + "Expect: 100-continue\r\n";
    let idle = [(); 8].map(|()| {
        let mut idle = server.open("/v2/namespaces/reader/query", &headers, 256 << 20, b"");
        assert_eq!(answer(&mut idle).0, 100, "the server waits for the body");
        idle
    });
    server.assert_serves_others();
    let (headers, zeros) = (
        server.tenant("writer", "write") + ZSTD,
        zstd_run(b"PAR1", 0, 400),
    );
    let send = || {
        server.open(
            "/v1/namespaces/writer/bulk?format=parquet",
            &headers,
            1 << 20,
            &zeros,
        )
    };
    server.expect(
        "400 MiB of zeros, left open",
        send,
        429,
        "max_storage_bytes",
    );
    drop(idle);
}
