//! Queries on a state that is held.

use super::replaced::{halved, reader};
use super::*;
use crate::error::{Code, ErrorKind};
use crate::query::request::QueryRequest;

#[tokio::test]
async fn read_view_shows_no_later_write_flush_or_merge() {
    let engine = engine_on(memory(), 1);
    tools::write(&engine, upsert([(1, 1), (2, 2)])).await;
    tools::flush(&engine).await;
    tools::write(&engine, upsert([(3, 3)])).await;
    let request = QueryRequest::from(all());
    let expected = engine.query(&name(), &request).await.expect("rows").found;
    let (description, view) = engine.read_view(&name()).await.expect("a view");
    for step in 0..4 {
        match step {
            0 => _ = tools::write(&engine, upsert([(1, 9), (4, 4)])).await,
            1 => _ = tools::write(&engine, delete(&[2, 3])).await,
            2 => tools::flush(&engine).await,
            _ => _ = engine.compact(&name(), false).await.expect("a merge"),
        }
        let newest = engine.query(&name(), &request).await.expect("rows");
        let held = engine.query_at(&view, &request).await.expect("rows");
        assert_ne!(newest.found, expected, "step {step}");
        assert_eq!(held.found, expected, "step {step}");
        assert_eq!(held.coverage.as_of_seq, description.seq, "step {step}");
    }
}

#[tokio::test]
async fn read_view_whose_segment_was_collected_fails_instead_of_showing_a_newer_state() {
    let bucket = memory();
    let writer = halved(&bucket).await;
    let reader = reader(&bucket).await.engine;
    let (_, view) = reader.read_view(&name()).await.expect("a view");
    let old_segment = Arc::clone(tools::view(&writer).await.segments[0].segment());
    writer.compact(&name(), false).await.expect("a merge");
    for file in [&old_segment.parquet, &old_segment.index] {
        bucket.delete(&file.path).await.expect("collected");
    }
    let outcome = reader.query_at(&view, &all().into()).await;
    assert_eq!(outcome.expect_err("no file").code(), Code::StateNotRetained);
    let (_, view) = reader.read_view(&name()).await.expect("a newer view");
    reader.query_at(&view, &all().into()).await.expect("rows");
}

#[tokio::test]
async fn query_on_a_read_view_cannot_name_another_state_or_namespace() {
    let engine = engine_on(memory(), 1);
    let seq = tools::write(&engine, upsert([(1, 1)])).await;
    let (_, view) = engine.read_view(&name()).await.expect("a view");
    let plain = || QueryRequest::from(all());
    for request in [
        QueryRequest {
            as_of: Some(seq.into()),
            ..plain()
        },
        QueryRequest {
            since: Some(seq.into()),
            ..plain()
        },
        QueryRequest {
            other_namespaces: vec![name()],
            ..plain()
        },
    ] {
        let error = engine.query_at(&view, &request).await.expect_err("refused");
        assert_eq!(error.kind(), ErrorKind::InvalidRequest, "{request:?}");
    }
}
