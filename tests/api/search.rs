//! The search box: its language, typos and facets.

use serde_json::{Value, json};

use super::relevance::{data, first_lines, lines};
use super::rig::{QUERY, Rig, assert_includes, ids};
use super::text::Rng;

mod languages;
mod order;
mod spellings;
mod synonyms;

async fn shelf() -> Rig {
    let rig = Rig::new();
    let rows = json!([
        {"id": 1, "title": "Barack Obama", "body": "president and author", "made": "2002-10-02T15:00:00.05Z", "price": 5, "colour": "Red"},
        {"id": 2, "title": "Obama Barack", "body": "apple fruit", "made": "2002-10-02T18:00:00Z", "price": 10, "colour": "blue"},
        {"id": 3, "title": "apple", "body": "Barack the big bad wolf", "made": "2003-02-28", "price": 20, "tags": ["x y", "z"], "open": true},
        {"id": 4, "title": "cd", "body": "big wolf SRE wi-fi", "colour": "dark red", "tags": ["z"]},
        {"id": 5, "title": "zebra say \"hi\"", "body": "devops wolf big fi wi", "price": 9, "colour": "red"},
    ]);
    let text = json!({"type": "string", "full_text_search": {"remove_stopwords": false}});
    rig.write(
        json!({"upsert_rows": rows, "schema": {"title": text, "body": text, "made": "datetime"}}),
    )
    .await;
    rig
}

async fn matches(rig: &Rig, search: Value) -> Vec<u64> {
    let answer = rig
        .query(json!({"search": search, "limit": 99, "facets": []}))
        .await;
    let mut found = ids(&answer);
    found.sort_unstable();
    assert_eq!(answer["total"], found.len(), "{search}: {answer}");
    let sorted = rig
        .ids(json!({"search": search, "rank_by": ["id", "asc"], "limit": 99}))
        .await;
    assert_eq!(found, sorted, "{search}: ranked and sorted");
    found
}

async fn expect(cases: &[(&str, &[u64])]) {
    let check = async |rig: &Rig| {
        for (text, expected) in cases {
            assert_eq!(matches(rig, json!(text)).await, *expected, "{text}");
        }
    };
    shelf().await.in_every_place(check).await;
}

#[tokio::test]
async fn tantivy_query_syntax_examples_match_the_expected_documents() {
    expect(&[
        ("Barack Obama", &[1, 2, 3]),
        ("body:Barack Obama", &[1, 2, 3]),
        (
            "(body:Barack OR title:Barack) AND (title:Obama OR body:Obama)",
            &[1, 2],
        ),
        ("barack AND apple OR sre", &[2, 3, 4]),
        ("(+barack +apple) sre", &[2, 3, 4]),
        ("(+apple obama)", &[2, 3]),
        ("apple -fruit", &[3]),
        ("+wolf devops", &[3, 4, 5]),
        ("title:\"Barack Obama\"", &[1]),
        ("title:'Barack Obama'", &[1]),
        ("\"say \\\"hi\\\"\"", &[5]),
        ("title:[a TO c}", &[1, 2, 3]),
        ("title:{apple TO cd]", &[1, 2, 4]),
        ("title: IN [apple b cd]", &[3, 4]),
        ("title:apple OR title:b OR title:cd", &[3, 4]),
        ("made:\"2002-10-02T15:00:00.05Z\"", &[1]),
        ("made:[2002-10-02T15:00:00Z TO 2002-10-02T18:00:00Z}", &[1]),
        ("made:*", &[1, 2, 3]),
        ("*", &[1, 2, 3, 4, 5]),
        ("\"SRE\"^2.0 OR devops^0.4", &[4, 5]),
        ("\"big wolf\"", &[4]),
        ("\"big wolf\"~1", &[3, 4]),
        ("\"big wolf\"~2", &[3, 4, 5]),
        ("\"big bad wo\"*", &[3]),
    ])
    .await;
    let rig = shelf().await;
    assert_eq!(
        matches(&rig, json!({"query": "Barack Obama", "operator": "and"})).await,
        [1, 2]
    );
    assert_eq!(
        matches(
            &rig,
            json!({"query": "\"2002-10-02T15:00:00.05Z\"", "fields": ["title", "made"]})
        )
        .await,
        [1]
    );
}

#[tokio::test]
async fn boosts_field_weights_and_optional_clauses_decide_the_order() {
    let rig = shelf().await;
    for (search, expected) in [
        (json!("\"SRE\"^2.0 OR devops^0.4"), vec![4, 5]),
        (json!("\"SRE\"^0.4 OR devops^2"), vec![5, 4]),
        (
            json!({"query": "apple", "fields": ["title^9", "body"]}),
            vec![3, 2],
        ),
        (
            json!({"query": "apple", "fields": ["title", "body^9"]}),
            vec![2, 3],
        ),
        (json!("+wolf devops"), vec![5, 3, 4]),
        (json!("+wolf \"big bad\""), vec![3, 4, 5]),
        (json!("+price:<20 fruit"), vec![2, 1, 5]),
    ] {
        assert_eq!(
            rig.ids(json!({"search": search, "limit": 9})).await,
            expected,
            "{search}"
        );
    }
    let (boxed, plain) = (
        json!({"search": "body:big body:wolf", "limit": 9}),
        json!({"rank_by": ["body", "BM25", "big wolf"], "limit": 9}),
    );
    assert_eq!(
        rig.query(boxed).await["rows"],
        rig.query(plain).await["rows"]
    );
}

#[tokio::test]
async fn attribute_conditions_filter_the_search_and_parse_values_by_type() {
    expect(&[
        ("wolf price:<10", &[5]),
        ("wolf OR price:<10", &[1, 3, 4, 5]),
        ("price:>5 price:<20", &[2, 5]),
        ("price:<9.5", &[1, 5]),
        ("price:9.5", &[]),
        ("price:[9 TO 10] OR price:20", &[2, 3, 5]),
        ("Colour:RED", &[1, 5]),
        ("colour:red colour:blue", &[1, 2, 5]),
        ("obama colour:(red blue) price:>=10", &[2]),
        ("colour:\"dark red\"", &[4]),
        ("colour:da*", &[4]),
        ("tags:z -tags:\"x y\"", &[4]),
        ("made:2002-10-02", &[1, 2]),
        ("made:<=2003-02", &[1, 2, 3]),
        ("made:>2002", &[3]),
        ("open:yes", &[3]),
        ("id:4", &[4]),
        ("-wolf", &[1, 2]),
        ("wolf NOT sre", &[3, 5]),
        ("wolf AND NOT sre", &[3, 5]),
        ("price:cheap", &[]),
    ])
    .await;
}

#[tokio::test]
async fn punctuation_that_is_not_meant_as_syntax_is_searched_as_text() {
    expect(&[
        ("", &[1, 2, 3, 4, 5]),
        ("?!", &[]),
        ("apple - fruit", &[2, 3]),
        ("\u{201c}big wolf\u{201d}", &[4]),
        ("\"big wolf", &[4]),
        ("sre) devops", &[4, 5]),
        ("(sre\u{a0}devops", &[4, 5]),
        ("sre: devops", &[4, 5]),
        ("[sre] <devops>", &[4, 5]),
        ("/sre devops/", &[4, 5]),
        ("+wi-fi", &[4]),
        ("devo*", &[5]),
        ("devops~1", &[5]),
        ("sre AND", &[1, 4]),
    ])
    .await;
}

#[tokio::test]
async fn response_reports_the_parsed_search_and_its_warnings() {
    let rig = shelf().await;
    let text = "\"Big wolf\" +apple -fruit title:zebra^2 price:<10 size:xl made:soon";
    let answer = rig
        .query(json!({"search": {"query": text, "fields": ["body"], "typos": false}, "limit": 1}))
        .await;
    let expected = json!({
        "understood": "+body:apple body:\"big wolf\" title:zebra^2 (body:size body:xl) +price:<10 +(-*) -body:fruit",
        "fields": ["body"],
        "corrections": {},
        "warnings": ["`size` is not an attribute, so it was searched as a word", "`made:soon` matches nothing: `made` holds values of type datetime"],
    });
    assert_eq!(answer["search"], expected);
    rig.refused(
        "POST",
        QUERY,
        json!({"search": {"query": "a", "fields": ["titel"]}, "limit": 1}),
        400,
        "titel",
    )
    .await;
    rig.refused(
        "POST",
        QUERY,
        json!({"search": {"query": "a", "fields": ["title^0"]}, "limit": 1}),
        400,
        "title^3",
    )
    .await;
}

#[tokio::test]
async fn search_combines_with_filters_highlights_aggregates_cursors_and_fusion() {
    let rig = shelf().await;
    assert_eq!(
        rig.ids(json!({"search": "wolf", "filters": ["price", "Gt", 10], "limit": 9}))
            .await,
        [3]
    );
    assert_eq!(
        rig.query(json!({"search": "wolf", "aggregate_by": {"sum": ["Sum", "price"]}}))
            .await["aggregations"]["sum"],
        29
    );
    let highlight = json!({"h": ["Highlight", "body"]});
    let marked = rig
        .query(json!({"search": "fruit", "compute_attributes": highlight, "limit": 1}))
        .await;
    assert_eq!(marked["rows"][0]["h"][0]["text"], "apple fruit");
    rig.query(json!({"search": "price:5", "compute_attributes": highlight, "limit": 1}))
        .await;
    let page = |search: &str, cursor: &Value| json!({"search": search, "rank_by": ["price", "desc"], "limit": 2, "cursor": cursor});
    let cursor = rig.query(page("wolf", &json!(true))).await["next_cursor"].take();
    assert_eq!(rig.ids(page("wolf", &cursor)).await, [4]);
    rig.refused("POST", QUERY, page("apple", &cursor), 400, "cursor")
        .await;
    let fused = rig.query(json!({"queries": [{"search": "sre", "limit": 5}, {"search": "wolf", "limit": 5}], "rerank_by": ["RRF"]})).await;
    assert_includes(
        &fused["results"][0],
        json!({"rows": [{"id": 4}, {}, {}], "search": {"understood": "body:sre title:sre"}}),
    );
}

#[tokio::test]
async fn typo_correction_applies_only_to_words_in_no_visible_document() {
    let mut rig = Rig::new();
    let texts = [
        "fishing boats",
        "form",
        "from",
        "from here",
        "mountainous landscape",
        "Straße",
        "привет мир",
        "carpet",
        "car",
        "typpo",
        "typo",
    ];
    let rows: Vec<Value> = texts
        .iter()
        .zip(0..)
        .map(|(text, id)| json!({"id": id, "text": text}))
        .collect();
    let schema = json!({"text": {"type": "string", "full_text_search": {"stemming": true, "remove_stopwords": false}}});
    rig.write(json!({"upsert_rows": rows, "schema": schema}))
        .await;
    rig.post("flush").await;
    rig.write(json!({"upsert_rows": [{"id": 20, "text": "harbour"}], "deletes": [9]}))
        .await;
    rig.in_every_place(async |rig| {
        for (text, expected) in [
            ("fishng", vec![0]),
            ("gishing", vec![0]),
            ("+fishing +baots", vec![0]),
            ("lanscpe", vec![]),
            ("lamdscepe", vec![4]),
            ("harbor", vec![20]),
            ("strase", vec![5]),
            ("превет", vec![6]),
            ("form", vec![1]),
            ("typpo", vec![10]),
            ("cat", vec![]),
            ("\"fishng\"", vec![]),
            ("boats -fishng", vec![0]),
            ("fishi*", vec![0]),
            ("fishing*", vec![0]),
            ("carp*", vec![7]),
        ] {
            assert_eq!(matches(rig, json!(text)).await, expected, "{text}");
        }
        assert_eq!(
            matches(
                rig,
                json!({"query": "mountainous lands", "last_as_prefix": true, "operator": "and"})
            )
            .await,
            [4]
        );
        assert!(
            matches(rig, json!({"query": "fishng", "typos": false}))
                .await
                .is_empty()
        );
        let answer = rig
            .query(json!({"search": "Fishng frm0 forom", "limit": 9}))
            .await;
        assert_eq!(
            answer["search"]["corrections"],
            json!({"Fishng": ["fishing"], "forom": ["from", "form"]})
        );
    })
    .await;
}

#[tokio::test]
async fn facets_count_all_matches_beside_a_page_of_hits() {
    let mut rig = shelf().await;
    rig.in_every_place(async |rig| {
        let facets = json!(["tags", {"attribute": "colour", "limit": 1}]);
        for ranking in [json!({"search": "wolf"}), json!({"rank_by": ["body", "BM25", "wolf"]}), json!({"filters": "id > 2"})] {
            let mut query = ranking;
            (query["limit"], query["facets"]) = (json!(1), facets.clone());
            let answer = rig.query(query).await;
            let expected = json!({
                "tags": {"values": [{"value": "z", "count": 2}, {"value": "x y", "count": 1}], "missing": 1, "distinct": 2},
                "colour": {"values": [{"value": "dark red", "count": 1}], "missing": 1, "distinct": 2},
            });
            assert_eq!((ids(&answer).len(), &answer["total"], &answer["facets"]), (1, &json!(3), &expected));
        }
    })
    .await;
    rig.refused(
        "POST",
        QUERY,
        json!({"facets": ["body"], "limit": 1}),
        400,
        "not filterable",
    )
    .await;
}

#[tokio::test]
async fn facet_finds_the_most_frequent_value_beyond_the_limit_of_groups() {
    let mut rig = Rig::new();
    let values: Vec<u64> = (0..12_000).map(|id| id.min(11_990)).collect();
    rig.write(json!({"upsert_columns": {"id": Vec::from_iter(0..12_000), "n": values}}))
        .await;
    rig.in_every_place(async |rig| {
        let answer = rig
            .query(json!({"facets": [{"attribute": "n", "limit": 1}], "limit": 1}))
            .await;
        assert_eq!(
            answer["facets"]["n"],
            json!({"values": [{"value": 11_990, "count": 10}], "missing": 0, "distinct": 11_991})
        );
    })
    .await;
}

fn random_text(rng: &mut Rng) -> String {
    const PIECES: &str = "wolf|big|aple|Obama|title:|body:|price:|made:|tags:|id:|open:|colour:|x:|$deleted_at:|AND |OR |NOT |IN | TO |IN [| | | | |\
        \"|'|(|)|[|]|{|}|<|>|=|+|-|*|~|^|:|/|\\|?|!|`|.|,|0|1|9.5|-3|1e999|99999999999999999999|2002-10-02|2002|\n|\0|é|İ|ß|東京|😀|\u{301}|\u{202e}|\u{201c}";
    let pieces: Vec<&str> = PIECES.split('|').collect();
    let piece = |rng: &mut Rng| match rng.below(12) {
        0 => char::from_u32(rng.below(0x1_1000) as u32)
            .unwrap_or('|')
            .to_string(),
        _ => pieces[rng.below(pieces.len() as u64) as usize].to_owned(),
    };
    let text: String = (0..rng.below(14)).map(|_| piece(rng)).collect();
    text.repeat(if rng.below(100) == 0 {
        1 + rng.below(2_000) as usize
    } else {
        1
    })
}

#[tokio::test]
async fn search_accepts_ten_thousand_random_query_strings_without_an_error() {
    let (rig, mut rng) = (shelf().await, Rng(7));
    rig.post("flush").await;
    rig.write(json!({"upsert_rows": [{"id": 6, "title": "東京 wolf", "price": 1}]}))
        .await;
    let deep = [
        "(",
        "NOT ",
        "a:(",
        "-(",
        "\"a b\" ",
        "+a",
        "x^2 ",
        "title:[a TO b] ",
        ")",
        "'",
    ]
    .map(|piece| piece.repeat(9_000));
    for (number, text) in (0..10_000)
        .map(|_| random_text(&mut rng))
        .chain(deep)
        .enumerate()
    {
        let search = json!({"query": text, "last_as_prefix": number % 2 == 0, "operator": if number % 3 == 0 { "and" } else { "or" }});
        let answer = rig.query(json!({"search": search, "limit": 9, "facets": [], "compute_attributes": {"h": ["Highlight", "body"]}})).await;
        assert_eq!(answer["total"], ids(&answer).len(), "{search}");
    }
}

#[tokio::test]
async fn real_queries_never_fail_and_their_typos_are_corrected() {
    let test = "real_queries_never_fail_and_their_typos_are_corrected";
    let (Some(cranfield), Some(paragraphs)) = (
        data(test, "ELACSYM_DATA_CRANFIELD"),
        data(test, "ELACSYM_DATA_PARAGRAPHS"),
    ) else {
        return;
    };
    let (rig, mut rng) = (Rig::new(), Rng(3));
    let corpus = [
        first_lines(&cranfield.join("corpus.ndjson.gz"), 5_000),
        first_lines(&paragraphs.join("paragraphs.ndjson.gz"), 5_000),
    ];
    let texts = corpus.iter().flatten().map(|document| &document["text"]);
    let rows: Vec<Value> = texts
        .zip(0..)
        .map(|(text, id)| json!({"id": id, "text": text}))
        .collect();
    for rows in rows.chunks(400) {
        rig.write(json!({"upsert_rows": rows, "schema": {"text": {"type": "string", "full_text_search": {"stemming": true}}}})).await;
    }
    rig.post("flush").await;
    let sentences: Vec<Value> = lines(&cranfield.join("queries.ndjson"))
        .iter()
        .map(|query| query["text"].clone())
        .collect();
    let keywords = lines(&paragraphs.join("queries.json")).remove(0);
    let queries = [&sentences[..], keywords.as_array().expect("a list")].concat();
    assert!(queries.len() >= 1_000);
    for query in queries {
        rig.query(json!({"search": query, "limit": 10})).await;
    }
    let (mut n_tried, mut n_found) = (0, 0);
    for query in &sentences {
        let words = query
            .as_str()
            .expect("text")
            .split(|character: char| !character.is_ascii_alphabetic());
        let word = words.max_by_key(|word| word.len()).expect("a word");
        let (mut typo, at) = (
            word.as_bytes().to_vec(),
            rng.below(word.len() as u64 - 1) as usize,
        );
        match rng.below(3) {
            0 => typo.swap(at, at + 1),
            1 => drop(typo.remove(at)),
            _ => typo[at] = b'a' + rng.below(26) as u8,
        }
        let meant = rig.ids(json!({"search": word, "limit": 1})).await;
        let found = rig
            .ids(json!({"search": String::from_utf8(typo).expect("ASCII"), "limit": 10}))
            .await;
        n_tried += meant.len();
        n_found += meant.iter().filter(|id| found.contains(id)).count();
    }
    println!("typos: {n_found} of {n_tried} find the best hit of the word that was meant");
    assert!(10 * n_found >= 9 * n_tried, "{n_found} of {n_tried}");
}
