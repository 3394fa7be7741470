//! The ids of a segment's rows: implied by its statistics if they have no gaps, and read otherwise.

use serde_json::json;

use super::json::{ask, plain, schema, upsert_json};
use super::tools::{flush, view, write};
use super::*;
use crate::query::request::ScoreExpr;
use crate::types::FullTextChange;
use crate::types::document::AttributeSpec;

const FIRST_ID: u64 = 5;
const ROWS: u64 = 100;

/// A store with one segment, whose ids are `step` apart.
async fn store_with_id_step(step: u64) -> Arc<dyn Bucket> {
    let bucket = memory();
    let engine = engine_on(Arc::clone(&bucket), 1);
    let documents = (0..ROWS).map(|row| {
        let (id, text) = (FIRST_ID + row * step, "sea ".repeat(row as usize % 7));
        json!({"id": id, "vector": [row, 1], "text": format!("{text}run")})
    });
    let mut spec = schema(&[("vector", "[2]f32")]);
    let text_spec = AttributeSpec {
        full_text: Some(Some(FullTextChange::default())),
        ..plain("string")
    };
    spec.attributes.insert("text".to_owned(), text_spec);
    let mut batch = upsert_json(&documents.collect(), Some(DistanceMetric::EuclideanSquared));
    batch.schema = Some(spec);
    write(&engine, batch).await;
    flush(&engine).await;
    engine.finish().await;
    bucket
}

#[tokio::test]
async fn vector_and_text_queries_return_the_same_rows_for_ids_with_and_without_gaps() {
    let by_vector = RankBy::Vector {
        attribute: "vector".to_owned(),
        vector: RawValue::Numbers {
            values: vec![ROWS as f64, 1.0],
            integers: false,
        }
        .into(),
        exact: false,
    };
    let by_text = RankBy::Score(ScoreExpr::Text {
        attribute: "text".to_owned(),
        query: RawValue::String("run".into()),
        last_as_prefix: false,
    });
    for step in [1, 3] {
        let engine = engine_on(store_with_id_step(step).await, 2);
        // The shortest texts score highest, and their ties go by id.
        for (rank_by, expected_rows) in [(&by_vector, [99, 98, 97]), (&by_text, [0, 7, 14])] {
            let query = Query {
                rank_by: rank_by.clone(),
                limit: 3,
                include: Include::Nothing,
                ..all()
            };
            let found_rows = ask(&engine, query).await;
            let ids: Vec<DocId> = found_rows.into_iter().map(|row| row.id).collect();
            let expected_ids = expected_rows.map(|row: u64| DocId::Uint(FIRST_ID + row * step));
            assert_eq!(ids, expected_ids, "step {step}");
        }
    }
}

#[tokio::test]
async fn ids_of_rows_need_the_index_file_only_if_they_have_gaps() {
    for step in [1, 3] {
        let bucket = store_with_id_step(step).await;
        let engine = engine_on(Arc::clone(&bucket), 2);
        let view = view(&engine).await;
        let reader = &view.segments[0];
        let index_key = &reader.segment().index.path;
        bucket.delete(index_key).await.expect("a delete");
        let ids = reader.ids_of(&[0, 99]).await;
        if step == 1 {
            let expected_ids = vec![DocId::Uint(FIRST_ID), DocId::Uint(FIRST_ID + 99)];
            assert_eq!(ids.expect("no read"), Some(expected_ids));
        } else {
            assert_eq!(ids.expect_err("a read").code(), Code::ObjectMissing);
        }
    }
}

#[tokio::test]
async fn id_filter_outside_the_footer_is_read_only_for_many_ids_and_finds_the_same_rows() {
    const N_ROWS: u64 = 60_000;
    let bucket = memory();
    let writer = engine_on(Arc::clone(&bucket), 1);
    let documents = (0..N_ROWS).map(|row| json!({"id": 2 * row}));
    write(&writer, upsert_json(&documents.collect(), None)).await;
    flush(&writer).await;
    writer.finish().await;
    let filter_bytes = N_ROWS * 10 / 8;
    // Odd ids are absent. Without the filter, each would cost a block.
    let absent_ids = Vec::from_iter((1..2 * N_ROWS).step_by(2_000));
    for (ids, expected_bytes) in [
        (vec![4, 5], 0..filter_bytes),
        (absent_ids, filter_bytes..3 * filter_bytes),
        (Vec::from_iter(0..=2 * N_ROWS), filter_bytes..u64::MAX),
    ] {
        let counting = Arc::new(CountingLayer::new(Arc::clone(&bucket)));
        let engine = engine_on(Arc::clone(&counting) as Arc<dyn Bucket>, 2);
        let view = view(&engine).await;
        let reader = &view.segments[0];
        assert!(reader.segment().footer.bytes < filter_bytes / 2);
        let row_of =
            |id: &u64| (id.is_multiple_of(2) && *id < 2 * N_ROWS).then_some(*id as u32 / 2);
        let doc_ids = Vec::from_iter(ids.iter().copied().map(DocId::Uint));
        let rows = reader.find(&doc_ids).await.expect("a lookup");
        assert_eq!(rows, Vec::from_iter(ids.iter().map(row_of)));
        let n_bytes = counting.snapshot().read_bytes;
        assert!(
            expected_bytes.contains(&n_bytes),
            "{} ids: {n_bytes}",
            ids.len()
        );
    }
}
