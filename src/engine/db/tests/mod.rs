//! The embedding API, used as a program uses it.

mod admin;
mod aliases;
mod batch;
mod feed;
mod history;
mod idempotency;
mod optional_vectors;
mod reads;

use std::fmt::Debug;
use std::sync::Arc;

use serde_json::json;

use super::*;
use crate::error::{Code, ErrorKind, Result};
use crate::runtime::clock::{sleep_ms, within_ms};
use crate::types::{DistanceMetric, DocId, Factor, FullTextChange, IdKind, Language, limits};

async fn open(url: &str) -> Result<Elacsym> {
    Elacsym::open(url, Options::default().threads(1)).await
}

fn book(id: u64, title: &str, year: i64, vector: [f32; 2]) -> Document {
    Document::new(id)
        .with("title", title)
        .with("year", year)
        .with("vector", vector)
}

fn dune() -> Document {
    book(4, "Dune", 1965, [-1.0, 0.0])
}

async fn books(db: &Elacsym) -> Result<Namespace> {
    let write = Write::new()
        .declare("title", Attribute::stemmed_text(Language::English))
        .upsert([
            book(1, "Sea Wolf", 1904, [1.0, 0.0]).with("tags", ["ship", "seal"]),
            book(2, "The Old Man and the Sea", 1952, [1.0, 1.0]),
            json!({"id": 3, "title": "Emma", "year": 1815, "vector": [0, 1.0]}).into(),
            dune(),
        ]);
    let books = db.namespace("books");
    assert_eq!(books.write(write).await?.rows_upserted, Some(4));
    Ok(books)
}

fn all() -> Query {
    order_by([asc("id")])
}

/// The ids of hits in a namespace of integer ids.
fn ids(hits: &[Hit]) -> Vec<u64> {
    let id = |hit: &Hit| match hit.id() {
        DocId::Uint(id) => *id,
        other => panic!("expected an integer id, found {other}"),
    };
    hits.iter().map(id).collect()
}

async fn all_ids(namespace: &Namespace) -> Result<Vec<u64>> {
    Ok(ids(&namespace.query(scan()).await?))
}

#[track_caller]
fn assert_code(result: Result<impl Debug>, expected: Code) {
    let error = result.expect_err(expected.name());
    assert_eq!(error.code(), expected, "{error}");
}

async fn assert_answers(books: &Namespace) -> Result<()> {
    let near = || nearest("vector", &[1.0, 0.0]);
    let both = || hybrid([near(), bm25("title", "dune")]);
    let matching = |filter| all().filter(filter);
    for (query, expected) in [
        (near().limit(10), vec![1, 2, 3, 4]),
        (near().offset(1).limit(2), vec![2, 3]),
        (near().filter(Filter::gt("year", 1904)), vec![2, 4]),
        (bm25("title", "seas"), vec![1, 2]),
        (order_by([desc("year")]), vec![4, 2, 1, 3]),
        (both(), vec![4, 1, 2, 3]),
        (both().filter(Filter::lt("year", 1952)), vec![1, 3]),
        (
            matching(Filter::parse("year > 1900 AND year < 1960")?),
            vec![1, 2],
        ),
        (
            matching(Filter::contains("tags", "ship").or(Filter::eq("id", 3))),
            vec![1, 3],
        ),
        (
            matching(!Filter::is_in("id", [1, 2])).filter(Filter::ne("year", 1815)),
            vec![4],
        ),
        (matching(Filter::phrase("title", "old man")), vec![2]),
    ] {
        let hits = books.query(query.clone()).await?;
        let ids = hits.iter().map(Hit::id).cloned();
        assert!(
            ids.eq(expected.into_iter().map(DocId::Uint)),
            "{query:?}: {hits:?}"
        );
    }
    let hit = &books.query(near().select_all()).await?[2];
    assert_eq!(
        (hit.str("title"), hit.int("year")),
        (Some("Emma"), Some(1815))
    );
    assert_eq!(hit.vector("vector"), Some(&[0.0, 1.0][..]));
    assert!(
        hit.distance()
            .is_some_and(|distance| (distance - 1.0).abs() < 1e-6)
    );
    assert_eq!(
        (hit.score(), hit.get("tags"), hit.str("year")),
        (None, None, None)
    );
    let hit = &books.query(both().select(["title"])).await?[0];
    assert_eq!((hit.str("title"), hit.get("year")), (Some("Dune"), None));
    assert_eq!(books.count(None).await?, 4);
    assert_eq!(books.count(Filter::lte("year", 1904)).await?, 2);
    Ok(())
}

#[track_caller]
fn assert_invalid(result: Result<impl Debug>, expected: &str) {
    let error = result.expect_err(expected);
    assert_eq!(error.kind(), ErrorKind::InvalidRequest, "{error}");
    assert!(error.message().contains(expected), "{expected}: {error}");
}

#[tokio::test]
async fn query_results_survive_flush_compaction_and_reopening() -> Result<()> {
    let dir = tempfile::tempdir().expect("a directory");
    let url = dir.path().to_str().expect("UTF-8");
    let db = open(url).await?;
    let books = books(&db).await?;
    assert_answers(&books).await?;

    books.flush().await?;
    assert_eq!(books.describe().await?.unindexed_rows, 0);
    assert_answers(&books).await?;

    books.write([dune()]).await?;
    books.flush().await?;
    assert_eq!(books.compact().await?.segments_after, 1);
    assert_answers(&books).await?;

    db.close().await;
    let closed = books.write([dune()]).await.expect_err("closed");
    assert_eq!(closed.kind(), ErrorKind::Unavailable);
    assert_answers(&open(url).await?.namespace("books")).await
}

#[tokio::test]
async fn dropping_the_database_handle_frees_the_engine_and_loses_nothing() -> Result<()> {
    let dir = tempfile::tempdir().expect("a directory");
    let url = dir.path().to_str().expect("UTF-8");
    let db = open(url).await?;
    let pool = Arc::downgrade(&db.node.world().compute);
    drop((books(&db).await?, db));
    let freed = async {
        while pool.strong_count() > 0 {
            sleep_ms(1).await;
        }
    };
    assert!(within_ms(30_000, freed).await.is_some());
    assert_answers(&open(url).await?.namespace("books")).await
}

#[tokio::test]
async fn patches_and_deletes_change_only_documents_matching_their_filter_or_condition() -> Result<()>
{
    let books = books(&open("memory://").await?).await?;
    let conditional = Write::new()
        .patch([1, 2].map(|id| Document::new(id).with("year", 2000)))
        .delete([3, 4])
        .only_if(Filter::gt("year", 1950));
    let outcome = books.write(conditional.return_ids()).await?;
    assert_eq!(outcome.patched_ids, [DocId::Uint(2)]);
    assert_eq!(outcome.deleted_ids, [DocId::Uint(4)]);

    let by_filter = Write::new()
        .delete_by_filter(Filter::lt("year", 1900))
        .patch_by_filter(Filter::eq("year", 1904), [("year", Literal::NULL)]);
    books.write(by_filter).await?;
    let hits = books.query(all().select(["year"])).await?;
    let years: Vec<_> = hits.iter().map(|hit| hit.int("year")).collect();
    assert_eq!(years, [None, Some(2000)]);
    Ok(())
}

#[tokio::test]
async fn default_metric_applies_only_to_the_first_vectors() -> Result<()> {
    let db = open("memory://").await?;
    let dot = DistanceMetric::DotProduct;
    for (name, write, expected) in [
        ("a", Write::from([Document::new(1)]), None),
        ("b", Write::from([dune()]), Some(DistanceMetric::Cosine)),
        ("c", Write::from([dune()]).metric(dot), Some(dot)),
        ("c", Write::from([dune()]), Some(dot)),
    ] {
        db.namespace(name).write(write).await?;
        assert_eq!(db.namespace(name).describe().await?.schema.metric, expected);
    }
    Ok(())
}

#[tokio::test]
async fn namespaces_are_created_listed_and_deleted() -> Result<()> {
    let db = open("memory://").await?;
    for name in ["ab", "ac", "b"] {
        let create = Write::new().create_namespace(IdKind::Uint);
        db.namespace(name).write(create).await?;
    }
    assert_eq!(db.list("a").await?, ["ab", "ac"]);
    db.namespace("ab").delete().await?;
    assert_eq!(db.list("").await?, ["ac", "b"]);
    assert!(db.list("../").await?.is_empty());
    let missing = db.namespace("ab").count(None).await.expect_err("deleted");
    assert_eq!(missing.code(), Code::NamespaceNotFound);
    assert_invalid(db.namespace("a/b").flush().await, "invalid namespace name");
    Ok(())
}

#[tokio::test]
async fn load_spans_batches_and_the_last_document_with_an_id_wins() -> Result<()> {
    let options = Options::default().set("flush.bytes", 3 << 20);
    let rows = Elacsym::open("memory://", options).await?.namespace("rows");
    let row = |n: u32| {
        Document::new(n % 4_000)
            .with("n", n)
            .with("text", "x".repeat(1_000))
    };
    assert_eq!(
        rows.load((0..4_000).chain([4_000, 8_000, 12_000]).map(row))
            .await?,
        4_003
    );
    assert_eq!(rows.count(None).await?, 4_000);
    assert_eq!(
        rows.query(all().select(["n"])).await?[0].int("n"),
        Some(12_000)
    );

    let lines = [r#"{"id": 1}"#, "{"].map(serde_json::from_str::<serde_json::Value>);
    assert_invalid(rows.try_load(lines).await, "document 1 cannot be read");
    Ok(())
}

#[tokio::test]
async fn invalid_writes_change_nothing() -> Result<()> {
    let db = open("memory://").await?;
    let books = books(&db).await?;
    let valid = || Write::from([book(9, "Kim", 1901, [1.0, 2.0])]);
    let with = |name, value: Literal| valid().upsert([dune().with(name, value)]);
    let any = || Filter::gte("id", 0);
    let nan = FullTextChange {
        k1: Some(Factor(f64::NAN)),
        ..FullTextChange::default()
    };
    let deep = (0..100_000).fold(Literal::from(1), |inner, _| [inner].into());
    let mebibyte = Literal::from("x".repeat(1 << 20));
    for (write, expected) in [
        (with("price", f64::NAN.into()), "NaN"),
        (with("prices", [f64::INFINITY].into()), "inf"),
        (with("year", 1.into()), "`year` occurs twice"),
        (with("id", 1.into()), "invalid attribute name"),
        (with("deep", deep), "array of array"),
        (
            with("map", json!([{"a": 1}, 2]).into()),
            "a list of objects only",
        ),
        (with("large", vec![mebibyte; 256].into()), "use `load`"),
        (valid().upsert([book(5, "", 0, [f32::NAN, 0.0])]), "finite"),
        (
            valid().upsert([json!({"id": 5, "vector": [1]})]),
            "1 dimensions",
        ),
        (valid().upsert([json!({"year": 1})]), "with an `id`"),
        (valid().patch([json!([])]), "with an `id`"),
        (valid().delete([-1]), "found -1"),
        (valid().delete([9]), "occurs twice"),
        (
            valid().declare("v", Attribute::vector(0)),
            "dimensions, found 0",
        ),
        (
            valid().declare("t", Attribute::text().full_text(nan)),
            "`k1`",
        ),
        (
            valid().patch_by_filter(any(), [("id", 1)]),
            "invalid attribute name",
        ),
        (
            Write::new().delete_by_filter(any()).only_if(any()),
            "`only_if` needs",
        ),
    ] {
        assert_invalid(db.namespace("new").write(write.clone()).await, expected);
        assert_invalid(books.write(write).await, expected);
    }
    assert_invalid(books.write(Write::new()).await, "at least one");
    assert_eq!(db.list("").await?, ["books"]);
    assert_answers(&books).await
}

#[tokio::test]
async fn invalid_queries_are_rejected() -> Result<()> {
    let books = books(&open("memory://").await?).await?;
    let id = |id: usize| Filter::eq("id", id);
    let deep = (0..100_000).fold(id(1), |inner, _| !inner);
    let wide = Filter::is_in("id", 0..limits::FILTER_NODES_MAX);
    for (query, expected) in [
        (all().limit(0), "`limit`"),
        (all().offset(usize::MAX), "`offset`"),
        (all().select(["pages"]), "pages"),
        (all().filter(deep.or(id(1))), "levels"),
        (all().filter(wide), "nodes"),
        (all().filter(Filter::lt("year", f64::NAN)), "NaN"),
        (all().filter(Filter::is_in("year", [Literal::NULL])), "null"),
        (order_by([]), "keys"),
        (nearest("vector", &[]), "dimensions"),
        (nearest("vector", &[f32::NAN, 0.0]), "finite"),
        (bm25("year", "sea"), "year"),
        (hybrid([]), "found 0"),
        (hybrid([all(), all().weight(f64::NAN)]), "NaN"),
        (hybrid([all(), all()]).offset(usize::MAX), "`offset`"),
        (hybrid([all(), hybrid([all(), all()])]), "nested"),
    ] {
        assert_invalid(books.query(query).await, expected);
    }
    let unfinished = Filter::parse("year >").expect_err("no operand");
    assert_eq!(unfinished.kind(), ErrorKind::Malformed);
    // A chain does not nest.
    assert_eq!(books.count((0..200).map(id).reduce(Filter::or)).await?, 4);
    Ok(())
}

#[tokio::test]
async fn database_options_are_validated_and_hide_secrets() {
    let options = Options::default;
    for (options, expected) in [
        (
            options().set("flush.byte", 1),
            "option `flush.byte` is unknown",
        ),
        (options().set("flush.bytes", "many"), "wrong type"),
        (options().memory_cache(1), "too small"),
        #[cfg(not(feature = "disk-cache"))]
        (
            options().disk_cache("cache", 1 << 30),
            "`disk-cache` feature",
        ),
    ] {
        assert_invalid(Elacsym::open("memory://", options).await, expected);
    }
    assert!(!format!("{:?}", options().credentials("id", "sesame")).contains("sesame"));
}

#[tokio::test]
async fn database_operations_can_run_on_spawned_tasks() -> Result<()> {
    let mut tasks = tokio::task::JoinSet::new();
    tasks.spawn(async {
        let books = books(&open("memory://").await?).await?;
        books.load([dune()]).await?;
        assert_answers(&books).await
    });
    tasks.join_all().await.into_iter().collect()
}
