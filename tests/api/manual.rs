//! The `curl` examples of the API manual, run as printed. A JSON block after an example is part of its last response.

use axum::http::header::HeaderName;
use http_body_util::BodyExt;
use serde_json::Value;
use tower::ServiceExt;

use super::request;
use super::rig::{Rig, includes};

const PAGES: [&str; 15] = [
    "documents",
    "json",
    "search",
    "ranking",
    "aliases",
    "estimates",
    "streams",
    "vecstore",
    "branches",
    "snapshots",
    "backups",
    "history",
    "erasure",
    "keys",
    "tenants",
];

/// Splits shell text into words; the examples use only single quotes, comments and line continuations.
fn words(script: &str) -> Vec<String> {
    let (mut words, mut word) = (Vec::new(), String::new());
    let (mut is_quoted, mut is_comment) = (false, false);
    for character in script.chars().chain([' ']) {
        match character {
            _ if is_comment => is_comment = character != '\n',
            '\'' => is_quoted = !is_quoted,
            '#' if !is_quoted => is_comment = true,
            ' ' | '\n' | '\\' if !is_quoted => {
                words.extend((!word.is_empty()).then(|| std::mem::take(&mut word)))
            }
            other => word.push(other),
        }
    }
    words
}

async fn curl(rig: &Rig, arguments: &[String]) -> String {
    let option = |name: &str| {
        arguments
            .windows(2)
            .find(|pair| pair[0] == name)
            .map(|pair| pair[1].as_str())
    };
    let path = arguments
        .iter()
        .find_map(|word| word.strip_prefix("http://127.0.0.1:3000"))
        .expect("an address");
    let method = option("-X").unwrap_or(if option("-d").is_some() {
        "POST"
    } else {
        "GET"
    });
    let mut sent = request(method, path, option("-d").unwrap_or_default().to_owned());
    if let Some((name, value)) = option("-H").and_then(|header| header.split_once(": ")) {
        sent.headers_mut().insert(
            name.parse::<HeaderName>().expect("a name"),
            value.parse().expect("a value"),
        );
    }
    let (head, body) = rig
        .app
        .clone()
        .oneshot(sent)
        .await
        .expect("infallible")
        .into_parts();
    let text = String::from_utf8(body.collect().await.expect("a body").to_bytes().to_vec())
        .expect("UTF-8");
    assert!(head.status.is_success(), "{arguments:?}: {text}");
    text
}

/// The JSON values of a response or a stream of events.
fn messages(text: &str) -> Value {
    let json = text.replace("data: ", "");
    serde_json::Deserializer::from_str(&json)
        .into_iter::<Value>()
        .map(|value| value.expect(text))
        .collect()
}

#[tokio::test]
async fn examples_in_the_manual_return_their_documented_responses() {
    for page in PAGES {
        let text = std::fs::read_to_string(format!("docs/api/{page}.md")).expect("a page");
        let (rig, mut last, mut n_checked) = (Rig::new(), String::new(), 0);
        for block in text.split("```").skip(1).step_by(2) {
            match block.split_once('\n').expect("a language") {
                ("sh", script) => {
                    for command in words(script).split(|word| word == "curl").skip(1) {
                        last = curl(&rig, command).await;
                    }
                }
                ("json" | "text", printed) => {
                    assert!(
                        includes(&messages(&last), &messages(printed)),
                        "{page}: printed {printed}found {last}"
                    );
                    n_checked += 1;
                }
                _ => {}
            }
        }
        assert!(n_checked > 0, "{page} prints no response");
    }
}
