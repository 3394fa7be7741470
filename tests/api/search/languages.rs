//! The forms of a word that the search box finds without correcting typos.

use serde_json::{Value, json};

use crate::rig::Rig;

async fn with_texts(options: Value, texts: &[&str]) -> Rig {
    let (rig, rows) = (
        Rig::new(),
        (1..)
            .zip(texts)
            .map(|(id, text)| json!({"id": id, "x": text})),
    );
    rig.write(json!({"upsert_rows": Value::from_iter(rows), "schema": {"x": {"type": "string", "full_text_search": options}}})).await;
    rig
}

fn typed(text: &str) -> Value {
    json!({"search": {"query": text, "typos": false}, "limit": 10})
}

#[tokio::test]
async fn other_forms_and_parts_of_a_word_are_found() {
    let german = json!({"language": "german", "stemming": true});
    let plain_cases = [
        ("getUser", "getUserById"),
        ("response parser", "HTTPResponseParser"),
        ("config_file", "load_config_file"),
        ("linalg.norm", "np.linalg.norm"),
        ("Koeln", "Köln"),
        ("Müller", "Mueller"),
        ("كتاب", "الكتاب"),
        ("الشجرة", "شجرة"),
        ("ספר", "הספר"),
        ("ירושלים", "בירושלים"),
        ("リンゴ", "りんご"),
        ("けーき", "ケーキ"),
        ("圖書館", "图书馆"),
        ("책이", "책을"),
        ("집에", "집 근처"),
        ("हिंदी", "हिन्दी"),
        ("น\u{e4d}\u{e49}\u{e32}", "น\u{e49}\u{e33}"),
    ];
    let german_cases = [
        ("Versicherung", "Krankenversicherung"),
        ("Daten", "Datenbank"),
        ("Name", "Vorname"),
        ("Urlaub", "Urlaubsantrag"),
        ("Müller", "Mueller"),
    ];
    let cases = plain_cases
        .map(|case| (json!(true), case))
        .into_iter()
        .chain(german_cases.map(|case| (german.clone(), case)));
    for (options, (text, stored)) in cases {
        let mut rig = with_texts(options, &[stored, "nothing like it"]).await;
        rig.in_every_place(async |rig| {
            assert_eq!(rig.ids(typed(text)).await, [1], "{text}: {stored}")
        })
        .await;
    }
}

#[tokio::test]
async fn word_as_typed_ranks_before_its_other_forms() {
    for (options, text, other) in [
        (json!({"stemming": true}), "universe", "university"),
        (json!({"stemming": true}), "running", "runs"),
        (
            json!({"language": "russian", "stemming": true}),
            "книги",
            "книга",
        ),
        (
            json!({"language": "german", "stemming": true}),
            "Urlaub",
            "Urlaubsantrag",
        ),
        (json!(true), "user", "getUserById"),
        (json!(true), "Müller", "Mueller"),
    ] {
        let mut rig = with_texts(options, &[other, text, "nothing"]).await;
        rig.in_every_place(async |rig| assert_eq!(rig.ids(typed(text)).await, [2, 1], "{text}"))
            .await;
    }
}

#[tokio::test]
async fn common_words_count_little_and_are_still_found() {
    let rig = with_texts(
        json!({"stemming": true}),
        &[
            "what is it that is to be",
            "a lifting wing",
            "to be or not to be",
            "IT support",
        ],
    )
    .await;
    assert_eq!(rig.ids(typed("what is lift")).await, [2, 1]);
    assert_eq!(rig.ids(typed("\"to be or not to be\"")).await, [3]);
    assert_eq!(rig.ids(typed("IT")).await, [4, 1]);
}

#[tokio::test]
async fn stems_and_parts_do_not_change_the_scores_of_bm25() {
    let texts = [
        "getUserById returns users",
        "the user runs",
        "running users run HTTPServer daily",
    ];
    for stemming in [false, true] {
        let mut results = Vec::new();
        for tokenizer in ["multilingual_v1", "multilingual_v2"] {
            let rig = with_texts(
                json!({"tokenizer": tokenizer, "stemming": stemming}),
                &texts,
            )
            .await;
            rig.post("flush").await;
            results.push(
                rig.query(
                    json!({"rank_by": ["x", "BM25", "users running HTTPServer"], "limit": 9}),
                )
                .await["rows"]
                    .take(),
            );
        }
        assert_eq!(results[0], results[1], "stemming: {stemming}");
    }
}

#[tokio::test]
async fn row_with_all_letters_of_a_text_without_spaces_ranks_below_one_with_most_of_the_text() {
    for (text, most_of_it) in [
        ("สมัยล่าสุดคือ", "สมัยล่าสุด"),
        ("北京大学图书馆", "北京大学图书"),
        ("서울대학교도서관", "서울대학교도서"),
    ] {
        let signs =
            |letter: &char| ('\u{e31}'..='\u{e4e}').contains(letter) && *letter != '\u{e32}';
        let letters = text
            .chars()
            .flat_map(|letter| [(!signs(&letter)).then_some(' '), Some(letter)]);
        let rig = with_texts(
            json!(true),
            &[&String::from_iter(letters.flatten()), most_of_it, "nothing"],
        )
        .await;
        assert_eq!(rig.ids(typed(text)).await, [2, 1], "{text}");
    }
}

#[tokio::test]
async fn word_that_a_long_question_repeats_counts_more() {
    let rig = with_texts(json!(true), &["boats", "titles", "nothing"]).await;
    assert_eq!(
        rig.ids(typed(
            "how do boats get titles and which titles do people choose most"
        ))
        .await,
        [2, 1]
    );
}

#[tokio::test]
async fn corrected_and_unfinished_words_keep_their_other_forms() {
    let rig = with_texts(
        json!({"stemming": true}),
        &["runs", "running", "getUserById", "userId", "Köln"],
    )
    .await;
    for (search, expected_ids) in [
        (json!("runnning"), vec![2, 1]),
        (json!("userById"), vec![3]),
        (
            json!({"query": "Koel", "last_as_prefix": true, "typos": false}),
            vec![5],
        ),
    ] {
        assert_eq!(
            rig.ids(json!({"search": search, "limit": 9})).await,
            expected_ids,
            "{search}"
        );
    }
}

#[tokio::test]
async fn typo_with_a_known_stem_is_corrected_only_to_a_far_more_frequent_word() {
    let rig = with_texts(
        json!({"stemming": true}),
        &[vec!["tilt", "storm", "stores"], vec!["title"; 30]].concat(),
    )
    .await;
    for (text, corrections) in [
        ("tilte", json!({"tilte": ["title"]})),
        ("storms", json!({})),
    ] {
        assert_eq!(
            rig.query(json!({"search": text, "limit": 1})).await["search"]["corrections"],
            corrections
        );
    }
}
