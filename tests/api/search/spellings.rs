//! The search box finds what people mean: other spellings of their words, and the closest rows first.

use serde_json::{Value, json};

use super::matches;
use crate::rig::{Rig, ids};

/// A namespace whose rows have the texts, with their positions as ids.
async fn rig_of(texts: &[&str], analysis: Value) -> Rig {
    let rig = Rig::new();
    let row = |(text, id): (&&str, u64)| json!({"id": id, "t": text, "note": "n", "group": id % 2});
    let rows: Vec<Value> = texts.iter().zip(0..).map(row).collect();
    let schema = json!({"t": {"type": "string", "full_text_search": analysis}});
    rig.write(json!({"upsert_rows": rows, "schema": schema}))
        .await;
    rig
}

async fn ranked(rig: &Rig, search: Value) -> Vec<u64> {
    rig.ids(json!({"search": search, "limit": 99})).await
}

#[tokio::test]
async fn word_is_found_with_other_accents_punctuation_and_spaces() {
    let cases: &[(&str, &[&str])] = &[
        (
            "Write to ann.lee@example.com",
            &["lee", "example", "ann lee", "ann.lee"],
        ),
        ("Node.js in action", &["node", "nodejs", "node js"]),
        (
            "Women's shoes",
            &["women shoes", "womens shoes", "women's shoes"],
        ),
        ("Mens boots", &["men's boots"]),
        ("Red Bull", &["redbull"]),
        ("KitKat", &["kit kat", "kit-kat"]),
        ("Wi-Fi", &["wifi", "wi fi"]),
        ("Stick 16 GB", &["16gb"]),
        ("Disk 500TB", &["500 tb"]),
        (
            "Crème brûlée",
            &["brulee", "creme brulee", "crem*", "créme"],
        ),
        ("São Paulo", &["sao"]),
        ("über Łódź", &["uber", "lodz"]),
        ("Cafe", &["café"]),
    ];
    let texts: Vec<&str> = cases.iter().map(|(text, _)| *text).collect();
    for analysis in [
        json!(true),
        json!({"stemming": true, "remove_stopwords": true}),
    ] {
        let check = async |rig: &Rig| {
            for ((_, searches), id) in cases.iter().zip(0..) {
                for text in *searches {
                    let search = json!({"query": text, "operator": "and", "typos": false});
                    assert_eq!(matches(rig, search).await, [id], "{text}, {analysis}");
                }
            }
        };
        rig_of(&texts, analysis.clone())
            .await
            .in_every_place(check)
            .await;
    }
}

#[tokio::test]
async fn accents_and_punctuation_are_found_in_a_dictionary_too_large_to_read_whole() {
    let rig = rig_of(&["Crème über Node.js"], json!(true)).await;
    for id in 1..=6 {
        let text: String = (0..51_000).map(|word| format!("w{id}x{word} ")).collect();
        rig.write(json!({"upsert_rows": [{"id": id, "t": text}]}))
            .await;
    }
    rig.post("flush").await;
    for (text, expected) in [
        ("creme uber node", vec![0]),
        ("nodejs crem*", vec![0]),
        ("js", vec![0]),
        ("ode", vec![]),
    ] {
        let search = json!({"query": text, "operator": "and", "typos": false});
        assert_eq!(ranked(&rig, search).await, expected, "{text}");
    }
}

#[tokio::test]
async fn wanted_row_is_found_after_every_character_that_is_typed() {
    let texts = [
        "Bolt MT1022535AB",
        "1984",
        "Mission: Impossible",
        "War of the Worlds",
        "RED ANDES INDIA",
        "Pi is 3.14",
        "[title not known]",
        "Women's Wi-Fi",
    ];
    for analysis in [json!(true), json!({"remove_stopwords": true})] {
        let rig = rig_of(&texts, analysis.clone()).await;
        for (text, id) in texts.iter().zip(0..) {
            for end in (1..=text.len()).filter(|end| text[..*end].contains(char::is_alphanumeric)) {
                let search =
                    json!({"query": text[..end], "last_as_prefix": true, "operator": "and"});
                assert!(
                    ranked(&rig, search).await.contains(&id),
                    "{}, {analysis}",
                    &text[..end]
                );
            }
        }
    }
}

#[tokio::test]
async fn value_that_is_the_typed_word_ranks_before_rows_that_have_it_in_many_fields() {
    let mut rig = Rig::new();
    let common = |id| json!({"id": id, "title": "View of the old town", "tags": ["town", "view"], "place": "Old town"});
    let mut rows: Vec<Value> = (0..150).map(common).collect();
    rows.push(json!({"id": 150, "title": "Town hall"}));
    rows.push(json!({"id": 151, "title": "Town"}));
    let text = json!({"type": "string", "full_text_search": true});
    let tags = json!({"type": "[]string", "full_text_search": true});
    let schema = json!({"title": text, "place": text, "tags": tags});
    rig.write(json!({"upsert_rows": rows, "schema": schema}))
        .await;
    rig.in_every_place(async |rig| {
        for text in ["town", "twon"] {
            assert_eq!(ranked(rig, json!(text)).await[..2], [151, 150], "{text}");
        }
    })
    .await;
}

#[tokio::test]
async fn pages_of_a_search_have_the_rows_and_scores_of_one_long_page() {
    let long_text = format!("red {} fox", "and so on ".repeat(30));
    let texts = [&[long_text.as_str(); 3][..], &["fox fox"], &["red"; 9]].concat();
    let rig = rig_of(&texts, json!(true)).await;
    let page = async |offset, limit| {
        let query = json!({"search": "red fox", "offset": offset, "limit": limit});
        rig.query(query).await["rows"].take()
    };
    let all = page(0, 99).await;
    assert_eq!(ids(&json!({"rows": all}))[..5], [0, 1, 2, 3, 4]);
    for offset in 0..texts.len() {
        assert_eq!(page(offset, 1).await[0], all[offset], "{offset}");
    }
}

#[tokio::test]
async fn pasted_text_finds_itself() {
    let texts = [
        "Use git commit --amend",
        "Note: read this first",
        "DO NOT DISTURB",
        "Works at -20 degrees",
        "f(x) = \"a:b\" [1] ^2 *",
        "git commit",
    ];
    let rig = rig_of(&texts, json!(true)).await;
    for (text, id) in texts.iter().zip(0..) {
        let plain = json!({"query": text, "syntax": false, "operator": "and"});
        assert_eq!(ranked(&rig, plain).await.first(), Some(&id), "{text}");
    }
    assert_eq!(ranked(&rig, json!("git commit --amend")).await, [0, 5]);
    let answer = rig.query(json!({"search": texts[1], "limit": 9})).await;
    assert_eq!(answer["rows"][0]["id"], 1);
    assert!(
        answer["search"]["warnings"][0]
            .to_string()
            .contains("`Note:` was searched as a word"),
        "{answer}"
    );
    assert!(
        ranked(&rig, json!({"query": "*", "syntax": false}))
            .await
            .is_empty()
    );
}

#[tokio::test]
async fn rows_with_all_words_then_exact_spellings_then_adjacent_words_rank_first() {
    let texts = [
        "York",
        "York is new",
        "A guide to the pizza of New York, for hungry people who walk",
        "Néw York",
        "Vitamin C",
        "Programs in C++, in depth",
        "Rivers",
        "A wide landscape at dusk, with cows and a church beside the river",
    ];
    let mut rig = rig_of(&[&texts[..], &["new landscape"; 9]].concat(), json!(true)).await;
    rig.in_every_place(async |rig| {
        assert_eq!(ranked(rig, json!("new york")).await[..4], [2, 1, 3, 0]);
        assert_eq!(ranked(rig, json!("C++")).await, [5, 4]);
        assert_eq!(ranked(rig, json!("landscpe rivr")).await[0], 7);
        let all = ranked(rig, json!("new york")).await;
        for offset in 0..6 {
            let page = json!({"search": "new york", "limit": 2, "offset": offset});
            assert_eq!(rig.ids(page).await, all[offset..offset + 2], "{offset}");
        }
        let filtered =
            json!({"search": "new york", "filters": ["group", "Eq", 1], "limit": 2, "facets": []});
        let answer = rig.query(filtered).await;
        assert_eq!((ids(&answer), &answer["total"]), (vec![1, 3], &json!(6)));
        let limit = json!({"total": 9, "per": {"attributes": ["group"], "limit": 1}});
        let grouped =
            json!({"search": "new york", "limit": limit, "include_attributes": ["group"]});
        assert_eq!(rig.ids(grouped).await, [2, 1]);
    })
    .await;
}

#[tokio::test]
async fn variant_that_only_deleted_rows_have_is_not_reported() {
    let rig = rig_of(&["crème secret.name", "creme secret"], json!(true)).await;
    rig.post("flush").await;
    let understood = async || {
        rig.query(json!({"search": "creme secret", "limit": 9}))
            .await["search"]["understood"]
            .to_string()
    };
    assert!(
        understood().await.contains("t:*secret"),
        "{}",
        understood().await
    );
    rig.write(json!({"deletes": [0]})).await;
    assert_eq!(understood().await, "\"t:creme t:secret\"");
}

#[tokio::test]
async fn highlight_of_a_phrase_marks_only_the_phrase() {
    let rig = rig_of(&["A red car is here. The car is red."], json!(true)).await;
    let highlight = json!({"h": ["Highlight", "t", {"include_offsets": "utf-8"}]});
    for (search, n_fragments) in [
        ("\"red car\"", 1),
        ("\"red ca\"*", 1),
        ("\"red car\" car", 2),
    ] {
        let answer = rig
            .query(json!({"search": search, "limit": 1, "compute_attributes": highlight}))
            .await;
        let fragments = answer["rows"][0]["h"].as_array().expect("fragments");
        assert_eq!(fragments.len(), n_fragments, "{answer}");
        assert_eq!(
            fragments[0]["match_ranges"],
            json!([[2, 5], [6, 9]]),
            "{answer}"
        );
    }
}

#[tokio::test]
async fn author_and_a_word_rank_the_shortest_titles_first_though_others_repeat_the_author() {
    let mut rig = Rig::new();
    let book = |id, title, author| json!({"id": id, "title": title, "author": author});
    let mut rows = vec![
        book(0, "Lake", "Bo Lund"),
        book(1, "Mountain lake", "Ann Berg"),
        book(2, "Lake", "Ann Berg"),
    ];
    rows.extend((3..130).map(|id| book(id, "The lake, by Berg", "Ann Berg")));
    rows.extend((130..400).map(|id| book(id, "Notes from a far town", "Ann Berg")));
    let text = json!({"type": "string", "full_text_search": true});
    rig.write(json!({"upsert_rows": rows, "schema": {"title": text, "author": text}}))
        .await;
    rig.in_every_place(async |rig| {
        for text in ["ann berg lake", "lake ann berg", "ann berg laek"] {
            assert_eq!(ranked(rig, json!(text)).await[..3], [2, 1, 3], "{text}");
        }
    })
    .await;
}

#[tokio::test]
async fn rare_word_is_corrected_only_if_that_gives_the_first_row_with_all_words() {
    let texts = [
        &["Cast iron", "Town view", "Down under"][..],
        &["Coast scene, iron"; 10],
    ]
    .concat();
    let mut rig = rig_of(&texts, json!(true)).await;
    rig.in_every_place(async |rig| {
        for (text, corrections) in [
            ("cast scene", json!({"cast": ["coast"]})),
            ("cast iron", json!({})),
            ("cast view", json!({})),
            ("down view", json!({})),
            ("cast", json!({})),
        ] {
            // A filter must not change the meaning of a search.
            let query = json!({"search": text, "limit": 9, "filters": ["id", "Gt", 0]});
            assert_eq!(
                rig.query(query).await["search"]["corrections"],
                corrections,
                "{text}"
            );
        }
        assert_eq!(ranked(rig, json!("cast scene")).await[0], 3);
        assert_eq!(
            ranked(rig, json!({"query": "cast scene", "typos": false})).await[0],
            0
        );
    })
    .await;
}

#[tokio::test]
async fn in_a_large_dictionary_only_an_unknown_word_gets_another_first_letter() {
    for (n_terms, expected) in [(0, json!({"toast": ["coast"]})), (320_000, json!({}))] {
        let texts = [&["Cast toast"][..], &["Coast scene"; 10]].concat();
        let rig = rig_of(&texts, json!(true)).await;
        for start in (0..n_terms).step_by(80_000) {
            let text = Vec::from_iter((start..start + 80_000).map(|term| format!("t{term}")));
            rig.write(json!({"upsert_rows": [{"id": 100 + start, "t": text.join(" ")}]}))
                .await;
        }
        rig.post("flush").await;
        for (text, corrections) in [
            ("toast scene", expected),
            ("cast scene", json!({"cast": ["coast"]})),
            ("boast scene", json!({"boast": ["coast", "toast"]})),
        ] {
            let answer = rig.query(json!({"search": text, "limit": 9})).await;
            assert_eq!(
                answer["search"]["corrections"], corrections,
                "{text}, {n_terms}"
            );
        }
    }
}

#[tokio::test]
async fn number_is_found_however_it_is_grouped() {
    let cases: &[(&str, &[&str])] = &[
        (
            "ISBN 978-3-16-148410-0",
            &["9783161484100", "978-3161484100"],
        ),
        ("ISBN 9780306406157", &["978-0-306-40615-7"]),
        ("Call 030 123 4567", &["0301234567", "030-1234567"]),
        ("Total 1,250 EUR", &["1250"]),
        ("Total 3400 EUR", &["3,400"]),
        ("Release v2.10.3", &["2.10.3"]),
        ("Release 4.1.7", &["v4.1.7"]),
        ("CO₂ levels", &["co2"]),
        ("H2O and 5 m2", &["H₂O", "m²"]),
        ("Weighs 1.250 kg", &[]),
    ];
    let texts: Vec<&str> = cases.iter().map(|(text, _)| *text).collect();
    let check = async |rig: &Rig| {
        for ((_, searches), id) in cases.iter().zip(0..) {
            for text in *searches {
                let search = json!({"query": text, "operator": "and"});
                assert_eq!(matches(rig, search).await, [id], "{text}");
                assert_eq!(ranked(rig, json!(text)).await[0], id, "{text}");
            }
        }
    };
    rig_of(&texts, json!(true))
        .await
        .in_every_place(check)
        .await;
}

#[tokio::test]
async fn hindi_word_is_found_with_other_endings() {
    let mut rig = rig_of(&["लड़कियों की किताबें", "किताब", "लड़ाई का कारण"], json!(true)).await;
    rig.in_every_place(async |rig| {
        assert_eq!(ranked(rig, json!("किताब")).await, [1, 0]);
        assert_eq!(ranked(rig, json!("लड़की")).await, [0]);
    })
    .await;
}
