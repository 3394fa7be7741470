//! Facets, cursors, aggregations, historical reads and whole requests.

use super::*;
use crate::request::{self, Compute, Curve, RankBy, ScoreExpr};
use crate::{QueryRequest, SearchBox, SearchField, Value, WalSeq};

fn string(text: &str) -> Value {
    Value::String(text.into())
}

#[tokio::test]
async fn facets_count_all_matches_beyond_the_limit() -> Result<()> {
    let books = books(&open("memory://").await?).await?;
    let page = books.page(search("sea").limit(1).facet("tags", 1)).await?;
    let tags = page.facet("tags").expect("a requested facet");
    assert_eq!(page.hits.len(), 1);
    assert_eq!(page.facets.as_ref().map(|counts| counts.total), Some(2));
    assert_eq!(tags.values, [(string("seal"), 1)]);
    assert_eq!((tags.missing, tags.distinct), (1, Some(2)));
    assert!(page.interpretation.is_some() && page.facet("year").is_none());
    Ok(())
}

#[tokio::test]
async fn cursor_keeps_its_state_across_flush_compaction_and_reopening() -> Result<()> {
    let dir = tempfile::tempdir().expect("a directory");
    let url = dir.path().to_str().expect("UTF-8");
    let db = open(url).await?;
    let books = books(&db).await?;
    let newest = |cursor: Option<&str>| order_by([desc("year")]).limit(3).cursor(cursor);
    let first = books.page(newest(None)).await?;
    assert_eq!(ids(&first.hits), [4, 2, 1]);

    books.remove(3).await?;
    books.flush().await?;
    books.compact().await?;
    db.close().await;

    let books = open(url).await?.namespace("books");
    let cursor = first.next_cursor.as_deref();
    let second = books.page(newest(cursor)).await?;
    assert_eq!((ids(&second.hits), second.next_cursor), (vec![3], None));
    assert_code(books.page(all().cursor(cursor)).await, Code::CursorInvalid);
    assert_code(books.page(newest(Some("x"))).await, Code::CursorInvalid);
    Ok(())
}

#[tokio::test]
async fn aggregates_cover_all_matches_or_each_group() -> Result<()> {
    let books = books(&open("memory://").await?).await?;
    let years = aggregate()
        .count("books")
        .sum("sum", "year")
        .mean("mean", "year")
        .min("first", "year")
        .max("last", "year")
        .percentile("median", "year", 0.5)
        .filter(Filter::gt("year", 1950));
    let totals = books.aggregate(years).await?.groups.remove(0);
    assert_eq!(
        ["books", "sum", "first", "last"].map(|label| totals.int(label)),
        [2, 3_917, 1_952, 1_965].map(Some)
    );
    assert_eq!(totals.float("mean"), Some(1_958.5));
    assert!(totals.float("median").is_some() && totals.get("other").is_none());

    let by_tag = aggregate().count("books").group_by_each("tags");
    let tagged = books.aggregate(by_tag.filter(Filter::eq("id", 1))).await?;
    let tags: Vec<_> = tagged
        .groups
        .iter()
        .map(|group| group.key("tags"))
        .collect();
    assert_eq!(tags, [Some(&string("seal")), Some(&string("ship"))]);

    let by_year = || aggregate().count("books").group_by("year").limit(3);
    let first = books.aggregate(by_year().cursor(None)).await?;
    let rest = by_year().cursor(first.next_cursor.as_deref());
    let second = books.aggregate(rest).await?;
    assert_eq!((first.groups.len(), second.groups.len()), (3, 1));
    assert_eq!(second.groups[0].key("year"), Some(&Value::Int(1965)));
    assert_eq!(second.next_cursor, None);
    Ok(())
}

#[tokio::test]
async fn as_of_reads_a_seq_a_snapshot_or_a_time() -> Result<()> {
    let books = books(&open("memory://").await?).await?;
    let seq = books.describe().await?.seq;
    books.create_snapshot("full").await?;
    books.write(Write::new().delete([1, 2])).await?;
    for (point, expected) in [
        (seq.into(), vec![1, 2, 3, 4]),
        (at_snapshot("full"), vec![1, 2, 3, 4]),
        (at_time("9000-01-01T00:00:00Z")?, vec![3, 4]),
    ] {
        assert_eq!(ids(&books.query(scan().as_of(point)).await?), expected);
    }
    let earlier = books.aggregate(aggregate().count("n").as_of(seq)).await?;
    assert_eq!(earlier.groups[0].int("n"), Some(4));
    assert_invalid(at_time("yesterday"), "expected a time");
    Ok(())
}

#[tokio::test]
async fn query_request_can_be_executed_estimated_and_explained() -> Result<()> {
    let books = books(&open("memory://").await?).await?;
    let mut request = bm25("title", "sea").into_request()?;
    request.append(aggregate().count("n").into_request()?);
    let mut response = books.execute(&request).await?;
    assert_eq!(response.found[1].count(), 4);
    assert_eq!(response.found.remove(0).into_rows().len(), 2);

    let request = all().limit(3).into_request()?;
    assert_eq!(books.estimate(&request).await?.rows, 4);
    assert!(!books.explain(&request).await?.is_empty());
    Ok(())
}

#[tokio::test]
async fn invalid_query_options_are_rejected() -> Result<()> {
    let books = books(&open("memory://").await?).await?;
    let mut unweighted = SearchBox::new("sea");
    unweighted.fields.push(SearchField {
        attribute: "title".to_owned(),
        weight: f64::NAN,
    });
    for (query, expected) in [
        (scan().since(WalSeq(0)).limit(usize::MAX), "`limit`"),
        (scan().as_of(at_snapshot("../x")), "invalid snapshot name"),
        (scan().facet("year", 0), "limit of a facet"),
        (scan().facet("year", 1).facet("year", 2), "appears twice"),
        (scan().target_recall(f64::NAN), "`target_recall`"),
        (search("sea").cursor(None), "search box"),
        (search_with(unweighted), "weight of a search field"),
        (nearest("vector", &[1.0, 0.0]).cursor(None), "`cursor`"),
        (hybrid([all(), all()]).cursor(None), "`cursor`"),
        (hybrid([all(), all()]).facet("year", 1), "facets"),
        (hybrid([all(), all().as_of(WalSeq(1))]), "part of a hybrid"),
    ] {
        assert_invalid(books.page(query).await, expected);
    }
    let count = || aggregate().count("n");
    for (aggregation, expected) in [
        (aggregate(), "found 0"),
        (count().count("n"), "appears twice"),
        (count().percentile("p", "year", 99.0), "percentile"),
        (count().limit(1), "needs `group_by`"),
        (count().offset(1), "needs `group_by`"),
        (count().group_by("id"), "ids are unique"),
        (count().group_by_each("tags").group_by_each("year"), "lists"),
        (count().group_by("year").offset(usize::MAX), "`offset`"),
    ] {
        assert_invalid(books.aggregate(aggregation).await, expected);
    }
    Ok(())
}

#[tokio::test]
async fn hand_built_query_request_over_the_server_limits_is_rejected() -> Result<()> {
    let books = books(&open("memory://").await?).await?;
    let year = || ScoreExpr::Attribute("year".to_owned());
    let ranked = |score| request::Query::new(RankBy::Score(score), 1);
    let unranked = || request::Query::new(RankBy::Id, 1);
    let filtered = |filter| request::Query {
        filter: Some(filter),
        ..unranked()
    };
    let deep_score =
        (0..limits::RANK_DEPTH_MAX).fold(year(), |inner, _| ScoreExpr::Sum(vec![inner]));
    let deep_filter = (0..limits::FILTER_DEPTH_MAX)
        .fold(request::Filter::And(Vec::new()), |inner, _| {
            request::Filter::Not(Box::new(inner))
        });
    let fuzzy = request::Filter::Fuzzy {
        attribute: "title".to_owned(),
        value: request::RawValue::String("sea".into()),
        edits: vec![(0, 200)],
        case_sensitive: false,
    };
    let flat = ScoreExpr::Saturate {
        clause: Box::new(year()),
        curve: Curve {
            midpoint: 0.0,
            is_duration: false,
            exponent: 1.0,
        },
    };
    let negative = ScoreExpr::Product {
        weight: -1.0,
        clause: Box::new(year()),
    };
    let computing = request::Query {
        compute: vec![("score".to_owned(), Compute::Score(negative))],
        ..unranked()
    };
    let wide_score = ScoreExpr::Sum(vec![year(); limits::RANK_CLAUSES_MAX]);
    let refined = request::Query {
        refinement: Some(Box::default()),
        ..unranked()
    };
    let mut fused = QueryRequest::from(unranked());
    fused.fused.is_semantic = true;
    let mut joined = QueryRequest::from(unranked());
    joined.other_namespaces = vec![crate::types::NamespaceName::parse("other")?];
    let queries = [
        (ranked(deep_score), "levels of a score"),
        (ranked(wide_score), "clauses of a score"),
        (ranked(flat), "`midpoint`"),
        (computing, "non-negative"),
        (filtered(deep_filter), "levels of a filter"),
        (filtered(fuzzy), "fuzzy"),
        (refined, "`refinement`"),
    ];
    let requests = queries.map(|(query, expected)| (QueryRequest::from(query), expected));
    let server_requests = [(fused, "`fused`"), (joined, "`other_namespaces`")];
    for (request, expected) in requests.into_iter().chain(server_requests) {
        assert_invalid(books.execute(&request).await, expected);
        assert_invalid(books.estimate(&request).await, expected);
        assert_invalid(books.explain(&request).await, expected);
    }
    Ok(())
}
