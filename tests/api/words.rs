//! Matching of words across languages and encodings.

use axum::Router;
use serde_json::{Value, json};

use super::app;
use super::text::{Rng, ask, ranked};

/// Storage locations: the log, two segments, one segment.
const PLACES: [&str; 3] = ["the tail", "segments", "a merged segment"];

/// A server with `rows` in the given storage location.
async fn filled(rows: &[Value], schema: &Value, place: &str) -> Router {
    let app = app(&[]).await;
    for rows in rows.chunks(rows.len().div_ceil(2)) {
        let write = json!({"upsert_rows": rows, "schema": schema});
        ask(&app, "POST", "/v2/namespaces/t", write).await;
        if place != PLACES[0] {
            ask(&app, "POST", "/v1/namespaces/t/flush", json!({})).await;
        }
    }
    if place == PLACES[2] {
        let merged = ask(&app, "POST", "/v1/namespaces/t/compact", json!({})).await;
        assert_eq!(merged["segments_after"], 1, "{merged}");
    }
    app
}

async fn ids(app: &Router, query: Value) -> Vec<u64> {
    let found = ranked(app, query).await;
    let mut ids: Vec<u64> = found.into_iter().map(|(id, _)| id).collect();
    ids.sort_unstable();
    ids
}

/// Rows with one text each, from id 1 on.
fn rows(texts: &[&str]) -> Vec<Value> {
    let row = |(id, text): (u64, &&str)| json!({"id": id, "x": text});
    (1..).zip(texts).map(row).collect()
}

fn searched(options: Value) -> Value {
    json!({"x": {"type": "string", "full_text_search": options}})
}

#[tokio::test]
async fn text_search_matches_a_word_across_case_and_unicode_variants() {
    let cases = [
        (
            json!(true),
            vec!["un café noir", "un cafe\u{301} noir", "CAFÉ"],
            vec!["café", "cafe\u{301}", "Café"],
        ),
        (
            json!({"ascii_folding": true}),
            vec!["un café noir", "un cafe\u{301} noir", "cafe"],
            vec!["café", "cafe\u{301}", "cafe"],
        ),
        (
            json!(true),
            vec!["Ελένη, ΟΔΟΣ 5", "η οδός", "οδος"],
            vec!["ΟΔΟΣ", "οδος", "οδός"],
        ),
        (
            json!(true),
            vec!["İstanbul", "ISTANBUL", "in istanbul"],
            vec!["İstanbul", "istanbul"],
        ),
        (
            json!({"language": "turkish", "stemming": true}),
            vec!["İstanbul'da", "İSTANBUL", "istanbul’un"],
            vec!["İstanbul", "istanbul"],
        ),
        (
            json!(true),
            vec!["Ёлка", "новая елка", "ЁЛКА"],
            vec!["ёлка", "елка"],
        ),
        (
            json!({"language": "french", "stemming": true, "remove_stopwords": true}),
            vec!["l'école", "L’école", "les écoles"],
            vec!["école", "l'école", "d’écoles"],
        ),
        (
            json!({"language": "italian"}),
            vec!["dell'amico", "l’amico", "amico"],
            vec!["amico", "un'amico"],
        ),
        (
            json!(true),
            vec!["한국에", "\u{1112}\u{1161}\u{11ab}국에서", "한국"],
            vec!["한국", "\u{1112}\u{1161}\u{11ab}국"],
        ),
    ];
    for place in PLACES {
        for (options, texts, queries) in &cases {
            let mut texts = texts.clone();
            texts.push("nothing of it");
            let app = filled(&rows(&texts), &searched(options.clone()), place).await;
            for query in queries {
                for operator in [
                    "ContainsAllTokens",
                    "ContainsAnyToken",
                    "ContainsTokenSequence",
                ] {
                    let filter = json!({"filters": ["x", operator, query], "limit": 9});
                    assert_eq!(
                        ids(&app, filter).await,
                        [1, 2, 3],
                        "{operator} {query} in {place}"
                    );
                }
                let ranked = json!({"rank_by": ["x", "BM25", query], "limit": 9});
                assert_eq!(ids(&app, ranked).await, [1, 2, 3], "{query} in {place}");
            }
        }
    }
}

#[tokio::test]
async fn cjk_and_thai_text_matches_by_character_sequence() {
    let texts = [
        "我在北京大学学习",
        "东京塔很高",
        "京",
        "東京タワーで茶を飲む",
        "학교에서 차를 마신다",
        "ฉันกินข้าว",
        "tea at 北京 2024年",
    ];
    let schema = searched(json!(true));
    let cases = [
        ("ContainsAllTokens", "北京", vec![1, 7]),
        ("ContainsAllTokens", "京", vec![1, 2, 3, 4, 7]),
        ("ContainsAllTokens", "京 北", vec![1, 7]),
        ("ContainsAllTokens", "2024 北京", vec![7]),
        ("ContainsAllTokens", "タワー", vec![4]),
        ("ContainsAllTokens", "茶", vec![4]),
        ("ContainsAllTokens", "학교", vec![5]),
        ("ContainsAllTokens", "차", vec![5]),
        ("ContainsAllTokens", "กิน", vec![6]),
        ("ContainsAnyToken", "北京 塔", vec![1, 2, 7]),
        ("ContainsAnyToken", "京北", vec![]),
        ("ContainsTokenSequence", "北京大学", vec![1]),
        ("ContainsTokenSequence", "北京 大学", vec![1]),
        ("ContainsTokenSequence", "大学 北京", vec![]),
        ("ContainsTokenSequence", "at 北京 2024", vec![7]),
        ("ContainsTokenSequence", "東京タワーで茶", vec![4]),
    ];
    for place in PLACES {
        let app = filled(&rows(&texts), &schema, place).await;
        for (operator, query, expected) in &cases {
            for options in [json!({}), json!({"last_as_prefix": true})] {
                let filter = json!(["x", operator, query, options]);
                let found = ids(&app, json!({"filters": filter, "limit": 9})).await;
                // Numbers are tokens too, and match by prefix.
                assert_eq!(&found, expected, "{filter} in {place}");
            }
        }
        let begun = json!(["x", "ContainsTokenSequence", "北京 20", {"last_as_prefix": true}]);
        assert_eq!(ids(&app, json!({"filters": begun, "limit": 9})).await, [7]);
        // The rarer the word, and the shorter the text, the better.
        let best = ranked(&app, json!({"rank_by": ["x", "BM25", "京"], "limit": 9})).await;
        assert_eq!(best[0].0, 3, "{place}: {best:?}");
    }
}

#[tokio::test]
async fn highlight_offsets_refer_to_the_original_unnormalised_text() {
    let texts = [
        "我在北京大学学习。很好",
        "À l’e\u{301}cole, un cafe\u{301}",
        "ﬁnance 2０",
    ];
    let schema = searched(json!({"language": "french"}));
    let cases = [
        (
            1,
            "北京大学",
            "word",
            json!([{"text": "北京大学", "fragment_range": [2, 6], "match_ranges": [[2, 6]]}]),
        ),
        (
            1,
            "学",
            "none",
            json!([{"text": texts[0], "fragment_range": [0, 11], "match_ranges": [[5, 6], [6, 7]]}]),
        ),
        (
            2,
            "école",
            "word",
            json!([{"text": "e\u{301}cole", "fragment_range": [4, 10], "match_ranges": [[4, 10]]}]),
        ),
        (
            2,
            "café",
            "word",
            json!([{"text": "cafe\u{301}", "fragment_range": [15, 20], "match_ranges": [[15, 20]]}]),
        ),
        (
            3,
            "finance",
            "word",
            json!([{"text": "ﬁnance", "fragment_range": [0, 6], "match_ranges": [[0, 6]]}]),
        ),
        (
            3,
            "20",
            "word",
            json!([{"text": "2０", "fragment_range": [7, 9], "match_ranges": [[7, 9]]}]),
        ),
    ];
    for place in PLACES {
        let app = filled(&rows(&texts), &schema, place).await;
        for (id, query, by, expected) in &cases {
            let form = json!({"fragment_by": by, "include_offsets": "codepoints"});
            let query = json!({"rank_by": ["x", "BM25", query], "filters": ["id", "Eq", id], "limit": 1,
                "compute_attributes": {"h": ["Highlight", "x", form]}});
            let answer = ask(&app, "POST", "/v2/namespaces/t/query", query.clone()).await;
            assert_eq!(answer["rows"][0]["h"], *expected, "{query} in {place}");
        }
    }
}

#[tokio::test]
async fn attribute_keeps_its_tokenizer_until_a_schema_update_names_another() {
    let app = app(&[]).await;
    let tokenizer = async |options: Value| {
        let told = ask(&app, "POST", "/v1/namespaces/t/schema", searched(options)).await;
        told["x"]["full_text_search"]["tokenizer"].clone()
    };
    let write = json!({"upsert_rows": rows(&["l'école 北京"]), "schema": searched(json!({"tokenizer": "word_v4"}))});
    ask(&app, "POST", "/v2/namespaces/t", write).await;
    ask(&app, "POST", "/v1/namespaces/t/flush", json!({})).await;
    let apart = json!({"filters": ["x", "ContainsAllTokens", "京 北"], "limit": 9});
    for options in [
        json!(true),
        json!({}),
        json!({"language": "french", "stemming": true}),
    ] {
        assert_eq!(tokenizer(options).await, "word_v4");
        let write =
            json!({"upsert_rows": rows(&["l'école 北京"]), "schema": searched(json!(true))});
        ask(&app, "POST", "/v2/namespaces/t", write).await;
        assert_eq!(ids(&app, apart.clone()).await, [1]);
        let elided = json!({"filters": ["x", "ContainsAllTokens", "école"], "limit": 9});
        assert_eq!(ids(&app, elided).await, [0; 0]);
    }
    assert_eq!(
        tokenizer(json!({"tokenizer": "multilingual_v1"})).await,
        "multilingual_v1"
    );
    let elided = json!({"filters": ["x", "ContainsAllTokens", "école"], "limit": 9});
    assert_eq!(ids(&app, elided).await, [1]);
    assert_eq!(tokenizer(json!(true)).await, "multilingual_v1");
    let new = json!({"y": {"type": "string", "full_text_search": true}});
    let told = ask(&app, "POST", "/v1/namespaces/t/schema", new).await;
    assert_eq!(
        told["y"]["full_text_search"]["tokenizer"],
        "multilingual_v2"
    );
}

/// A model of a token filter, as documented.
struct TokenFilter {
    operator: &'static str,
    words: Vec<&'static str>,
    /// The last token, if it matches as a prefix.
    begun: Option<&'static str>,
}

impl TokenFilter {
    fn random(chance: &mut Rng) -> Self {
        const WORDS: [&str; 5] = ["sea", "river", "salt", "seal", "riverbed"];
        const BEGUN: [&str; 5] = ["s", "sea", "river", "riv", "x"];
        const OPERATORS: [&str; 5] = ["Any", "Any", "All", "Sequence", "Sequence"];
        let begun = (chance.below(2) == 0).then(|| BEGUN[chance.below(5) as usize]);
        let operator = OPERATORS[chance.below(5) as usize];
        let words = (0..chance.below(4)).map(|_| WORDS[chance.below(5) as usize]);
        let mut words: Vec<&str> = words.collect();
        if words.is_empty() && begun.is_none() {
            words.push("river");
        }
        Self {
            operator,
            words,
            begun,
        }
    }

    fn filter(&self, attribute: &str) -> Value {
        let operator = match self.operator {
            "Any" => "ContainsAnyToken",
            "All" => "ContainsAllTokens",
            _ => "ContainsTokenSequence",
        };
        let words: Vec<&str> = self.words.iter().copied().chain(self.begun).collect();
        let options = json!({"last_as_prefix": self.begun.is_some()});
        json!([attribute, operator, words.join(" "), options])
    }

    /// Whether a text, or a list of them, passes.
    fn fits(&self, texts: &[Vec<&str>]) -> bool {
        let is_begun = |word: &&str| self.begun.is_some_and(|begun| word.starts_with(begun));
        let mut all = texts.iter().flatten();
        match self.operator {
            "Any" => all.any(|word| self.words.contains(word) || is_begun(word)),
            "All" => {
                let has = |word| texts.iter().flatten().any(|other| other == word);
                self.words.iter().all(has) && (self.begun.is_none() || all.any(&is_begun))
            }
            _ => texts.iter().any(|text| {
                let length = self.words.len() + usize::from(self.begun.is_some());
                text.windows(length).any(|part| {
                    let (words, begun) = part.split_at(self.words.len());
                    words == self.words && begun.iter().all(&is_begun)
                })
            }),
        }
    }
}

#[tokio::test]
async fn token_filters_match_a_reference_model_in_tail_and_segments() {
    const WORDS: [&str; 6] = ["sea", "river", "salt", "seal", "riverbed", "boat"];
    let mut chance = Rng(11);
    let texts: Vec<Vec<Vec<&str>>> = (0..60)
        .map(|_| {
            let mut text = || {
                let length = chance.below(5);
                (0..length)
                    .map(|_| WORDS[chance.below(6) as usize])
                    .collect()
            };
            vec![text(), text()]
        })
        .collect();
    let row = |(id, texts): (u64, &Vec<Vec<&str>>)| json!({"id": id, "x": texts[0].join(" "), "l": texts.iter().map(|text| text.join(" ")).collect::<Vec<_>>()});
    let rows: Vec<Value> = (0..).zip(&texts).map(row).collect();
    let text =
        |kind: &str, tokenizer| json!({"type": kind, "full_text_search": {"tokenizer": tokenizer}});
    for tokenizer in ["multilingual_v1", "word_v4", "word_v0"] {
        let schema = json!({"x": text("string", tokenizer), "l": text("[]string", tokenizer)});
        for place in PLACES {
            let app = filled(&rows, &schema, place).await;
            for _ in 0..60 {
                let question = TokenFilter::random(&mut chance);
                for (attribute, elements) in [("x", 1), ("l", 2)] {
                    let fits = |texts: &[Vec<&str>]| question.fits(&texts[..elements]);
                    let of = |wanted| {
                        let all = (0_u64..).zip(&texts);
                        let fitting = all.filter(|(_, texts)| fits(texts) == wanted);
                        fitting.map(|(id, _)| id).collect::<Vec<_>>()
                    };
                    let filter = question.filter(attribute);
                    // Alone, the filter uses an index; combined with an unindexed one, it is evaluated per row.
                    let beside = json!([
                        "Or",
                        [filter, [attribute, "ContainsTokenSequence", "no such"]]
                    ]);
                    for (filter, expected) in [
                        (&filter, of(true)),
                        (&beside, of(true)),
                        (&json!(["Not", filter]), of(false)),
                        (&json!(["Not", beside]), of(false)),
                    ] {
                        let found = ids(&app, json!({"filters": filter, "limit": 99})).await;
                        assert_eq!(found, expected, "{filter} by {tokenizer} in {place}");
                    }
                }
            }
        }
    }
}

#[tokio::test]
async fn contains_any_token_works_in_patch_conditions_and_delete_by_filter() {
    for place in PLACES {
        for any in [
            json!(["x", "ContainsAnyToken", "sea river"]),
            json!(["x", "ContainsAnyToken", "sea riv", {"last_as_prefix": true}]),
            json!([
                "Or",
                [
                    ["x", "ContainsAnyToken", "sea river"],
                    ["x", "ContainsTokenSequence", "salt"]
                ]
            ]),
        ] {
            let app = filled(&rows(&["river", "boat"]), &searched(json!(true)), place).await;
            let patch = json!({"patch_rows": [{"id": 1, "n": 1}], "patch_condition": any});
            let patched = ask(&app, "POST", "/v2/namespaces/t", patch).await;
            assert_eq!(patched["rows_patched"], 1, "{any} in {place}");
            let delete = json!({"delete_by_filter": ["Not", any]});
            ask(&app, "POST", "/v2/namespaces/t", delete).await;
            let left = ids(&app, json!({"rank_by": ["id", "asc"], "limit": 9})).await;
            assert_eq!(left, [1], "{any} in {place}");
        }
    }
}

#[tokio::test]
async fn stop_words_are_removed_in_any_spelling_and_keep_their_positions() {
    // Two words, and stop words as they are written in texts.
    for (language, first, last, stop_words) in [
        ("arabic", "مارس", "دولار", ["في", "إِلَى", "على"]),
        ("greek", "σπίτι", "θάλασσα", ["από", "ΤΗΣ", "είναι"]),
        ("romanian", "carte", "munte", ["și", "Şi", "în"]),
        ("tamil", "வீடு", "கடல்", ["மற்றும்", "ஒரு", "இந்த"]),
        ("turkish", "kitap", "deniz", ["ve", "İçin", "NASIL"]),
    ] {
        let texts = stop_words.map(|word| format!("{first} {word} {last}"));
        let rows = rows(&texts.each_ref().map(String::as_str));
        for (tokenizer, stemming, place) in [
            ("multilingual_v1", false, PLACES[0]),
            ("multilingual_v1", true, PLACES[1]),
            ("word_v4", true, PLACES[0]),
        ] {
            let analysis = json!({"language": language, "tokenizer": tokenizer, "stemming": stemming, "remove_stopwords": true});
            let app = filled(&rows, &searched(analysis.clone()), place).await;
            for (op, text, expected) in [
                ("ContainsAnyToken", stop_words.join(" "), vec![]),
                ("ContainsAnyToken", first.to_owned(), vec![1, 2, 3]),
                ("ContainsAnyToken", last.to_owned(), vec![1, 2, 3]),
                ("ContainsTokenSequence", texts[0].clone(), vec![1, 2, 3]),
                ("ContainsTokenSequence", format!("{first} {last}"), vec![]),
            ] {
                let query = json!({"filters": ["x", op, text], "limit": 9});
                let answer = ask(&app, "POST", "/v2/namespaces/t/query", query).await;
                assert_eq!(
                    super::rig::ids(&answer),
                    expected,
                    "{analysis}: {op} {text}"
                );
            }
        }
    }
}

#[tokio::test]
async fn stem_makes_no_whole_value_of_a_row_that_has_the_word_and_possessives_are_corrected() {
    let rows = [
        json!({"id": 1, "title": "Gardeners", "tags": ["garden", "spade"]}),
        json!({"id": 2, "title": "Garden", "tags": ["tree"]}),
        json!({"id": 3, "title": "The Shipman\u{2019}s Long Tale"}),
        json!({"id": 4, "title": "The Tale"}),
    ];
    let options = json!({"language": "english", "stemming": true});
    let schema = json!({"title": {"type": "string", "full_text_search": options}, "tags": {"type": "[]string", "full_text_search": options}});
    for place in PLACES {
        let app = filled(&rows, &schema, place).await;
        for (search, first) in [("garden", 2), ("gardeners", 1), ("the seipman's tale", 3)] {
            assert_eq!(
                ids(&app, json!({"search": search, "limit": 1})).await,
                [first],
                "{search} in the {place}"
            );
        }
    }
}
