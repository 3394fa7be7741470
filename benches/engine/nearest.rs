//! In-process vector search on a server's bucket, to compare with the same search over HTTP. Driven by
//! `benches/peers/vectors.py`.
//!
//!     nearest BUCKET-FOLDER NAMESPACE
//!
//! Reads from standard input, all little-endian: the number of queries, dimensions, rows wanted, bytes of filters and
//! `target_recall` in percent (0 for the default), a `u32` each;
//! the vectors, `f32`, and the filters: none, or a line of JSON for each query. Writes for each query how long it took, in
//! nanoseconds, `u64`, and its ids, `i64`, -1 where rows are missing. Then it reads again, until the input ends.

// Timing is what this bench is about.
#![allow(clippy::disallowed_methods)]

#[path = "../support/engine.rs"]
mod engine;

use std::io::{Read, Write};
use std::path::Path;
use std::time::Instant;

use elacsym_engine::filter;
use elacsym_engine::query::reply::Reply;
use elacsym_engine::query::request::QueryRequest;
use elacsym_engine::types::{DocId, NamespaceName};

/// The server's allocator, which also gives it huge pages.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let [bucket, namespace, ..] = &arguments[..] else {
        println!("SKIPPED nearest: benches/run vectors FOLDER starts it with a bucket");
        return;
    };
    let runtime = tokio::runtime::Runtime::new().expect("a runtime");
    let engine = runtime.block_on(engine::opened(Path::new(bucket)));
    let name = NamespaceName::parse(namespace).expect("a name");
    let (mut input, mut output) = (std::io::stdin().lock(), std::io::stdout().lock());
    let mut head = [0; 20];
    while input.read_exact(&mut head).is_ok() {
        let [queries, dims, count, filtered, percent] = [0, 4, 8, 12, 16].map(|at| {
            let number = head[at..].first_chunk().expect("4 bytes");
            u32::from_le_bytes(*number) as usize
        });
        let mut vectors = vec![0; 4 * queries * dims];
        input.read_exact(&mut vectors).expect("the vectors");
        let mut filters = vec![0; filtered];
        input.read_exact(&mut filters).expect("the filters");
        let mut filters = str::from_utf8(&filters).expect("text").lines();
        let mut answers = Vec::with_capacity(8 * queries * (count + 1));
        for vector in vectors.chunks_exact(4 * dims) {
            let vector: Vec<f32> = vector
                .as_chunks()
                .0
                .iter()
                .map(|value| f32::from_le_bytes(*value))
                .collect();
            let mut query = engine::nearest(&vector, count);
            query.filter = filters.next().map(|line| {
                let json = serde_json::from_str(line).expect("JSON");
                filter::parse(&json).expect("a filter")
            });
            let began = Instant::now();
            let asked = QueryRequest {
                target_recall: (percent > 0).then_some(percent as f64 / 100.0),
                ..QueryRequest::from(query)
            };
            let reply = runtime
                .block_on(engine.query(&name, &asked))
                .map(Reply::from);
            let taken = began.elapsed().as_nanos() as u64;
            answers.extend_from_slice(&taken.to_le_bytes());
            let mut rows = reply.expect("an answer").rows.into_iter();
            for _ in 0..count {
                let id = match rows.next().map(|row| row.id) {
                    Some(DocId::Uint(id)) => id as i64,
                    _ => -1,
                };
                answers.extend_from_slice(&id.to_le_bytes());
            }
        }
        output.write_all(&answers).expect("written");
        output.flush().expect("written");
    }
}
