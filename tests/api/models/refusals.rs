//! A text that the provider refuses is named, and costs the other texts nothing.

use serde_json::{Value, json};

use super::loads::{load, schema_parameter};
use super::mock::{CONTEXT_BYTES, Provider};
use super::{embedded_texts, start_with, upsert};
use crate::rig::{Rig, WRITE, assert_includes};

/// A server that sends texts beyond the context of its model.
async fn start() -> (Rig, Provider) {
    start_with(|model| (model.max_text_bytes, model.max_batch_texts) = (8_192, 16)).await
}

fn long_text(n: usize) -> String {
    format!("{n}{}", "x".repeat(CONTEXT_BYTES))
}

/// A file of 400 rows, with a text that is too long on these lines.
fn file(bad_lines: &[usize]) -> String {
    let text = |line| {
        if bad_lines.contains(&line) {
            long_text(line)
        } else {
            format!("t{line}")
        }
    };
    (1..=400)
        .map(|line| format!("{}\n", json!({"id": line, "text": text(line)})))
        .collect()
}

#[tokio::test]
async fn write_is_refused_with_the_id_of_the_text() {
    let (rig, _provider) = start().await;
    rig.write(upsert(&["a", "b"])).await;
    let rows = json!([{"id": 1, "text": "fine"}, {"id": 2, "text": long_text(2)}]);
    let operations = json!([{"op": "upsert", "id": 7, "metadata": {"text": "fine"}}, {"op": "upsert", "id": 8, "metadata": {"text": long_text(8)}}]);
    for (path, body, place) in [
        (WRITE, json!({"upsert_rows": rows}), "upsert row 1 (id 2)"),
        (
            WRITE,
            json!({"upsert_rows": [{"id": 9, "text": "new"}], "patch_rows": rows}),
            "patch row 1 (id 2)",
        ),
        (
            WRITE,
            json!({"patch_by_filter": {"filters": ["id", "Eq", 1], "patch": {"text": long_text(0)}}}),
            "`patch_by_filter`",
        ),
        (
            "batch",
            json!({"operations": operations}),
            "operation 1 (id 8)",
        ),
    ] {
        let (status, answer) = rig.call("POST", path, body).await;
        assert_eq!(
            (status, &answer["type"]),
            (400, &json!("model_refused")),
            "{answer}"
        );
        let message = answer["error"].as_str().expect("a message");
        assert!(
            message.starts_with(&format!("{place}: attribute `text`: model")),
            "{message}"
        );
        assert!(message.contains("maximum context length"), "{message}");
    }
    assert_eq!(embedded_texts(&rig, "t").await, ["a", "b"]);
}

#[tokio::test]
async fn load_names_the_line_or_skips_it_and_pays_for_each_other_text_once() {
    let many_lines: Vec<usize> = (1..=400).step_by(31).collect();
    for bad_lines in [&[113][..], &[1, 2, 400], &many_lines] {
        let (rig, _provider) = start().await;
        let parameters = format!("format=ndjson&on_error=skip&{}", schema_parameter());
        let (_, report) = load(&rig, &parameters, &file(bad_lines)).await;
        let n_good = 400 - bad_lines.len();
        assert_includes(
            &report,
            json!({"rows_upserted": n_good, "rows_failed": bad_lines.len()}),
        );
        let errors = report["errors"].as_array().expect("errors").iter();
        let mut lines: Vec<u64> = errors.filter_map(|error| error["line"].as_u64()).collect();
        lines.sort_unstable();
        assert_eq!(json!(lines), json!(bad_lines));
        assert_eq!(embedded_texts(&rig, "t").await.len(), n_good);
        // A refusal may cost the token of a harmless text.
        let n_paid = rig.metric("elacsym_model_tokens_total{model=\"openai/small\"}") as usize;
        assert!((n_good..=400).contains(&n_paid), "{n_paid}");
    }
    let (rig, _provider) = start().await;
    let (status, answer) = load(
        &rig,
        &format!("format=ndjson&{}", schema_parameter()),
        &file(&[113]),
    )
    .await;
    assert_eq!(status, 400);
    assert_includes(
        &answer,
        json!({"type": "model_refused", "details": {"line": "113"}}),
    );
}

#[tokio::test]
async fn provider_that_refuses_every_call_fails_a_load_instead_of_its_rows() {
    let (rig, provider) = start().await;
    provider.set_max_texts(0);
    let parameters = format!("format=ndjson&on_error=skip&{}", schema_parameter());
    let (status, answer) = load(&rig, &parameters, &file(&[])).await;
    assert_eq!(
        (status, &answer["type"], &answer["details"]["row"]),
        (400, &json!("model_refused"), &Value::Null)
    );
    assert!(provider.take_requests().len() < 50);
}

#[tokio::test]
async fn provider_that_takes_smaller_batches_than_the_settings_say_embeds_every_text() {
    let (rig, provider) = start().await;
    provider.set_max_texts(5);
    let texts: Vec<String> = (0..40).map(|n| format!("t{n}")).collect();
    let written = rig
        .write(upsert(&Vec::from_iter(texts.iter().map(String::as_str))))
        .await;
    assert_eq!(written["performance"]["embedding_tokens"], 40);
    assert_eq!(embedded_texts(&rig, "t").await, texts);
}
