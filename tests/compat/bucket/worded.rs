//! The part of the story that needs format level 12: texts whose index has words, stems and parts.

use serde_json::{Value, json};

use super::story::{Step, everything, flush, query, write};

const NAME: &str = "worded";

pub(super) fn steps() -> Vec<Step> {
    let texts = [
        "Die Krankenversicherungen in Köln",
        "getUserById und HTTPResponseParser",
        "りんご 圖書館 हिन्दी",
        "Versicherungen",
    ];
    let rows = (1..)
        .zip(texts)
        .map(|(id, text)| json!({"id": id, "text": text}));
    let options = json!({"tokenizer": "multilingual_v2", "language": "german", "stemming": true});
    let schema = json!({"text": {"type": "string", "full_text_search": options}});
    vec![
        write(
            NAME,
            json!({"upsert_rows": Value::from_iter(rows), "schema": schema}),
        ),
        flush(NAME),
    ]
}

/// The search box may learn to score in other ways, so only its matches are counted.
pub(super) fn questions() -> Vec<Step> {
    let found = |text: &str| {
        let search = json!({"query": text, "typos": false});
        query(
            NAME,
            json!({"search": search, "aggregate_by": {"n": ["Count"]}}),
        )
    };
    let mut steps = Vec::from(["Versicherung", "parser", "リンゴ", "图书馆", "हिंदी"].map(found));
    steps.push(query(
        NAME,
        json!({"rank_by": ["text", "BM25", "Versicherung Köln"], "limit": 9}),
    ));
    steps.push(everything(NAME));
    steps
}
