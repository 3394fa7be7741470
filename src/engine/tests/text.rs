//! Text indexes are built by flushes, merges and settings changes, and survive a reopen.

use std::collections::BTreeMap;

use super::index_build::{SETTLED_MS, engine_at};
use super::json::ask;
use super::tools::{flush, view, write};
use super::*;
use crate::query::request::{Include, ScoreExpr};
use crate::runtime::clock::sleep_ms;
use crate::types::document::{AttributeSpec, SchemaSpec};
use crate::types::{AttributeType, FullTextChange, ScalarType};

/// A schema change that configures full-text search on `text`.
fn searched(stemming: bool) -> SchemaSpec {
    let change = FullTextChange {
        stemming: Some(stemming),
        ..FullTextChange::default()
    };
    let spec = AttributeSpec {
        full_text: Some(Some(change)),
        ..AttributeSpec::plain(AttributeType::Scalar(ScalarType::String))
    };
    SchemaSpec {
        attributes: BTreeMap::from([("text".to_owned(), spec)]),
        ..SchemaSpec::default()
    }
}

fn texts(texts: &[(u64, &str)]) -> WriteBatch {
    let document = |(id, text): &(u64, &str)| Document {
        id: RawValue::Int(*id as i64),
        attributes: vec![("text".into(), RawValue::String((*text).into()))],
    };
    WriteBatch::upsert(texts.iter().map(document).collect())
}

/// Ids and scores of the rows that "run" finds.
async fn runs(engine: &Engine) -> Vec<(DocId, String)> {
    let query = Query {
        rank_by: RankBy::Score(ScoreExpr::Text {
            attribute: "text".to_owned(),
            query: RawValue::String("run".into()),
            last_as_prefix: false,
        }),
        limit: 9,
        include: Include::Nothing,
        ..all()
    };
    let rows = ask(engine, query).await.into_iter();
    rows.map(|row| (row.id, format!("{:?}", row.dist)))
        .collect()
}

/// Counts the segments whose text index matches the current settings.
async fn served(engine: &Engine) -> usize {
    let view = view(engine).await;
    let (attr, text) = view.schema.texts().next().expect("text is searched");
    let mut served = 0;
    for reader in view.segments.iter() {
        let footer = reader.footer().await.expect("a footer");
        let serves = reader.segment().serves_text(attr, &text.analysis);
        served += usize::from(serves && footer.text(attr).is_some());
    }
    served
}

#[tokio::test(start_paused = true)]
async fn text_index_is_rebuilt_on_a_settings_change_and_survives_a_reopen() {
    let bucket = memory();
    let (engine, _) = engine_at(&bucket, 1);
    write(
        &engine,
        texts(&[(1, "running shoes"), (2, "a run"), (3, "sea")]),
    )
    .await;
    flush(&engine).await;
    for (stemming, n_found) in [(false, 1), (true, 2)] {
        let changed = engine.update_schema(&name(), searched(stemming)).await;
        changed.expect("a commit");
        assert_eq!(served(&engine).await, 0, "none is built yet");
        let from_documents = runs(&engine).await;
        assert_eq!(from_documents.len(), n_found);
        sleep_ms(SETTLED_MS).await;
        assert_eq!(served(&engine).await, 1, "one was built by itself");
        assert_eq!(
            runs(&engine).await,
            from_documents,
            "with and without an index"
        );
    }
    // A segment flushed under the current settings, then a merged one.
    write(&engine, texts(&[(4, "He runs."), (1, "walking")])).await;
    let in_tail = runs(&engine).await;
    flush(&engine).await;
    assert_eq!(
        (served(&engine).await, runs(&engine).await),
        (2, in_tail.clone())
    );
    let (other, _) = engine_at(&bucket, 2);
    assert_eq!(
        (served(&other).await, runs(&other).await),
        (2, in_tail.clone())
    );
    engine.compact(&name(), false).await.expect("merged");
    let (other, _) = engine_at(&bucket, 3);
    assert_eq!((served(&other).await, runs(&other).await), (1, in_tail));
}
