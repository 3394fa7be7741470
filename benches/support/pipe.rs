//! The protocol by which `benches/vectors/program.py` drives a search in process.
//!
//! A request on standard input has, all little-endian: the number of queries, dimensions, rows wanted, bytes of filters and
//! `target_recall` in percent (0 for the default), a `u32` each; the vectors, `f32`; and the filters: none, or a line of JSON for
//! each query. The answer has for each query how long it took, in nanoseconds, `u64`, and its ids, `i64`, -1 where rows are missing.

// Timing is what this is about.
#![allow(clippy::disallowed_methods)]

use std::io::{Read, Write};
use std::time::Instant;

/// A query of a request.
pub(crate) struct Query<'a> {
    pub(crate) vector: &'a [f32],
    pub(crate) k: usize,
    pub(crate) filter: Option<&'a str>,
    pub(crate) target_recall: Option<f64>,
}

/// Answers requests until the input ends. Only `search` is timed, not `prepare`.
pub(crate) fn serve<T>(prepare: impl Fn(Query<'_>) -> T, mut search: impl FnMut(T) -> Vec<u64>) {
    let (mut input, mut output) = (std::io::stdin().lock(), std::io::stdout().lock());
    let mut head = [0; 20];
    while input.read_exact(&mut head).is_ok() {
        let [queries, dims, k, filter_bytes, percent] =
            std::array::from_fn(|at| u32::from_le_bytes(head.as_chunks().0[at]) as usize);
        let (mut vectors, mut filters) = (vec![0; 4 * queries * dims], vec![0; filter_bytes]);
        input.read_exact(&mut vectors).expect("the vectors");
        input.read_exact(&mut filters).expect("the filters");
        let mut filters = str::from_utf8(&filters).expect("text").lines();
        let mut answers = Vec::with_capacity(8 * queries * (k + 1));
        for vector in floats(&vectors).chunks_exact(dims) {
            let query = prepare(Query {
                vector,
                k,
                filter: filters.next(),
                target_recall: (percent > 0).then_some(percent as f64 / 100.0),
            });
            let began = Instant::now();
            let mut ids = search(query);
            answers.extend((began.elapsed().as_nanos() as u64).to_le_bytes());
            ids.resize(k, u64::MAX);
            answers.extend(ids.into_iter().flat_map(u64::to_le_bytes));
        }
        output.write_all(&answers).expect("written");
        output.flush().expect("written");
    }
}

/// Decodes little-endian `f32`.
pub(crate) fn floats(bytes: &[u8]) -> Vec<f32> {
    bytes
        .as_chunks()
        .0
        .iter()
        .map(|value| f32::from_le_bytes(*value))
        .collect()
}
