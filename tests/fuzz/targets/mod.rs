//! Fuzz targets: each sends its bytes to a server in memory, and panics if the answer is a server error.
//!
//! `tests/api/fuzz.rs` runs them on seeded mutations, and `tests/fuzz/run` under libFuzzer. Both run in the repository's root.

pub(crate) mod seeds;
mod server;

use std::sync::LazyLock;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use ring::signature::Ed25519KeyPair;
use serde_json::json;

use server::{Server, Status};

/// A decoder under test.
pub(crate) struct Target {
    pub(crate) name: &'static str,
    /// Valid inputs.
    pub(crate) seeds: fn() -> Vec<Vec<u8>>,
    /// Runs an input, and returns whether it was accepted.
    pub(crate) run: fn(&[u8]) -> bool,
}

#[rustfmt::skip]
pub(crate) const TARGETS: [Target; 11] = [
    Target { name: "csv", seeds: seeds::csv, run: csv },
    Target { name: "json", seeds: seeds::json, run: json },
    Target { name: "npy", seeds: seeds::npy, run: npy },
    Target { name: "arrow", seeds: seeds::arrow, run: columns },
    Target { name: "parquet", seeds: seeds::parquet, run: columns },
    Target { name: "compressed", seeds: seeds::compressed, run: compressed },
    Target { name: "filter", seeds: seeds::filter, run: filter },
    Target { name: "sql", seeds: seeds::sql, run: sql },
    Target { name: "search", seeds: seeds::search, run: search },
    Target { name: "token", seeds: seeds::token, run: token },
    Target { name: "claims", seeds: seeds::claims, run: claims },
];

const QUERY: &str = "/v2/namespaces/t/query";
const OK: Status = 200;
/// Under libFuzzer, one upload in this many is loaded after its preview.
const LOAD_DIVISOR: u64 = 31;

/// A server without keys, and one that takes tokens. Queries and previews change neither.
static OPEN: LazyLock<Server> = LazyLock::new(|| Server::new(false).with_documents(&[]));
static GUARDED: LazyLock<Server> = LazyLock::new(|| {
    let bearer = format!("Bearer {}", sign(seeds::WRITER.as_bytes()));
    Server::new(true).with_documents(&[("authorization", bearer.as_bytes())])
});

/// Previews a file, and may also load it into a new server.
fn upload(parameters: &str, headers: &[(&str, &[u8])], file: &[u8]) -> bool {
    let path = format!("/v1/namespaces/new/bulk?{parameters}");
    let previewed = OPEN.post(&format!("{path}&dry_run=true"), headers, file);
    // A new server takes far longer than a preview.
    let sum: u64 = file.iter().copied().map(u64::from).sum();
    if cfg!(test) || sum.is_multiple_of(LOAD_DIVISOR) {
        return Server::new(false).post(&path, headers, file) == OK;
    }
    previewed == OK
}

/// Options of a load, chosen by the length so that the input remains an ordinary file.
fn options(file: &[u8]) -> &'static str {
    [
        "on_error=abort",
        "on_error=skip",
        "number_rows=true",
        "nested=true",
    ][file.len() % 4]
}

fn csv(file: &[u8]) -> bool {
    upload(&format!("format=csv&{}", options(file)), &[], file)
}

fn json(file: &[u8]) -> bool {
    upload(&format!("format=json&{}", options(file)), &[], file)
}

fn npy(file: &[u8]) -> bool {
    upload("format=npy", &[], file)
}

/// Arrow and Parquet, which the server tells apart. It spools a stream only if there is an idempotency key.
fn columns(file: &[u8]) -> bool {
    let key: &[(&str, &[u8])] = &[("idempotency-key", b"k")];
    let is_keyed = file
        .iter()
        .fold(0_u8, |sum, byte| sum ^ byte)
        .is_multiple_of(2);
    upload("format=arrow", if is_keyed { key } else { &[] }, file)
}

fn compressed(file: &[u8]) -> bool {
    let encoding: &[u8] = if file.starts_with(b"\x1f") {
        b"gzip"
    } else {
        b"zstd"
    };
    upload("format=csv", &[("content-encoding", encoding)], file)
}

fn filter(text: &[u8]) -> bool {
    let query = [
        br#"{"rank_by": ["id", "asc"], "limit": 10, "filters": "#,
        text,
        b"}",
    ]
    .concat();
    OPEN.post(QUERY, &[], &query) == OK
}

fn sql(text: &[u8]) -> bool {
    filter(json!(String::from_utf8_lossy(text)).to_string().as_bytes())
}

fn search(text: &[u8]) -> bool {
    let search = json!({"query": String::from_utf8_lossy(text), "last_as_prefix": text.len().is_multiple_of(2)});
    let query = json!({"search": search, "limit": 10}).to_string();
    OPEN.post(QUERY, &[], query.as_bytes()) == OK
}

fn token(token: &[u8]) -> bool {
    let bearer = [b"Bearer ", token].concat();
    let query = br#"{"rank_by": ["id", "asc"], "limit": 10, "include_attributes": true}"#;
    GUARDED.post(QUERY, &[("authorization", &bearer)], query) == OK
}

/// Claims under a valid signature, which mutations of a whole token never reach.
fn claims(claims: &[u8]) -> bool {
    token(sign(claims).as_bytes())
}

/// Signs with the key of `keys.json`.
fn sign(claims: &[u8]) -> String {
    static PAIR: LazyLock<Ed25519KeyPair> =
        LazyLock::new(|| Ed25519KeyPair::from_seed_unchecked(&[7; 32]).expect("a key"));
    let header = URL_SAFE_NO_PAD.encode(r#"{"alg":"EdDSA","kid":"k"}"#);
    let message = format!("{header}.{}", URL_SAFE_NO_PAD.encode(claims));
    let signature = URL_SAFE_NO_PAD.encode(PAIR.sign(message.as_bytes()));
    format!("{message}.{signature}")
}
