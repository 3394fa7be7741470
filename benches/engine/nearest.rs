//! In-process vector search on a server's bucket, to compare with the same search over HTTP. `benches/run vectors` drives it
//! through `benches/support/pipe.rs`.
//!
//!     nearest BUCKET-FOLDER NAMESPACE

#[path = "../support/engine.rs"]
mod engine;
#[path = "../support/pipe.rs"]
mod pipe;

use std::path::Path;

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
    pipe::serve(request, |request| {
        let response = runtime.block_on(engine.query(&name, &request));
        let rows = Reply::from(response.expect("an answer")).rows.into_iter();
        let ids = rows.map(|row| match row.id {
            DocId::Uint(id) => id,
            other => panic!("expected a numeric id, found {other:?}"),
        });
        ids.collect()
    });
}

fn request(piped: pipe::Query<'_>) -> QueryRequest {
    let mut query = engine::nearest(piped.vector, piped.k);
    query.filter = piped.filter.map(|line| {
        let json = serde_json::from_str(line).expect("JSON");
        filter::parse(&json).expect("a filter")
    });
    QueryRequest {
        target_recall: piped.target_recall,
        ..QueryRequest::from(query)
    }
}
