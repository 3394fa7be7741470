//! In-process full-text search on a server's bucket, to compare with the same search over HTTP. Driven by
//! `benches/peers/text.py`.
//!
//!     text BUCKET-FOLDER NAMESPACE
//!
//! Reads queries from standard input, a line each, and an empty line that ends a round. Writes for each query how long it
//! took, in nanoseconds, `u64`, and the ids of its ten best rows, `i64`, -1 where rows are missing; all little-endian.
//!
//!     text index
//!
//! Indexes the lines of standard input as one segment, on one thread. Writes the elapsed seconds, including tokenization.

// Timing is what this bench is about.
#![allow(clippy::disallowed_methods)]

#[path = "../support/engine.rs"]
mod engine;

use std::io::{BufRead, Write};
use std::path::Path;
use std::sync::Arc;
use std::time::Instant;

use arrow_array::{Array, ArrayRef, RecordBatch, StringArray, UInt64Array};
use elacsym_engine::index::build_text;
use elacsym_engine::query::request::{Query, RankBy, ScoreExpr};
use elacsym_engine::rows::layout;
use elacsym_engine::text::Analyzer;
use elacsym_engine::types::document::RawValue;
use elacsym_engine::types::{
    Analysis, AttrId, AttributeType, DocId, NamespaceName, NamespaceSchema, ScalarType,
};

const ROWS: usize = 10;

fn index(texts: &str) {
    let mut schema = NamespaceSchema::default();
    let kind = AttributeType::Scalar(ScalarType::String);
    schema.add("text", kind, false).expect("a schema");
    let texts: StringArray = texts.lines().map(Some).collect();
    let ids = UInt64Array::from_iter_values(0..texts.len() as u64);
    let columns: Vec<ArrayRef> = vec![Arc::new(ids), Arc::new(texts)];
    let rows = RecordBatch::try_new(layout::arrow_schema(&schema), columns).expect("rows");
    let began = Instant::now();
    let mut analyzer = Analyzer::new(&Analysis::default());
    let made = build_text(&[rows], AttrId(0), 0, |texts, each| {
        analyzer.tokenize(texts, each)
    });
    let taken = began.elapsed().as_secs_f64();
    assert!(made.expect("an index").index.n_tokens() > 0);
    println!("{taken}");
}

fn main() {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    if arguments == ["index"] {
        return index(&std::io::read_to_string(std::io::stdin()).expect("texts"));
    }
    let [bucket, namespace, ..] = &arguments[..] else {
        println!("SKIPPED text: benches/run text FOLDER starts it with a bucket");
        return;
    };
    let runtime = tokio::runtime::Runtime::new().expect("a runtime");
    let engine = runtime.block_on(engine::opened(Path::new(bucket)));
    let name = NamespaceName::parse(namespace).expect("a name");
    let mut output = std::io::stdout().lock();
    let mut queries: Vec<String> = Vec::new();
    for line in std::io::stdin().lock().lines() {
        let line = line.expect("a query");
        if !line.is_empty() {
            queries.push(line);
            continue;
        }
        let mut answers = Vec::with_capacity(8 * queries.len() * (ROWS + 1));
        for text in queries.drain(..) {
            let query = Query {
                rank_by: RankBy::Score(ScoreExpr::Text {
                    attribute: "text".to_owned(),
                    query: RawValue::String(text.into()),
                    last_as_prefix: false,
                }),
                ..engine::nearest(&[], ROWS)
            };
            let began = Instant::now();
            let reply = runtime.block_on(engine.query_one(&name, query));
            let taken = began.elapsed().as_nanos() as u64;
            answers.extend_from_slice(&taken.to_le_bytes());
            let mut rows = reply.expect("an answer").rows.into_iter();
            for _ in 0..ROWS {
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
