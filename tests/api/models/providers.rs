//! The calls to providers, and their failures: each ends in a right result, or in a clear error that changes nothing.

use elacsym_engine::config::Secret;
use elacsym_engine::runtime::SystemClock;
use elacsym_engine::types::Clock;
use serde_json::{Value, json};

use super::mock::{CONTEXT_BYTES, Fault, KEY, vector_of};
use super::{MODEL, embedded_texts, nearest, numbers, rows, schema, start, start_with, upsert};
use crate::rig::{QUERY, Rig, WRITE, assert_includes};
use crate::{request, send};

const EMBEDDERS: [&str; 2] = [MODEL, "cohere/small"];

fn status(status: u16) -> Fault {
    Fault::Status(status, None, Value::Null)
}

#[tokio::test]
async fn each_api_gets_its_own_form_with_prefixes_and_dimensions() {
    let (rig, provider) = start_with(|model| {
        (model.query_prefix, model.document_prefix) = (Some("q: ".into()), Some("d: ".into()));
    })
    .await;
    let cohere = |text: &str, kind: &str| json!({"model": "small", "texts": [text], "input_type": kind, "embedding_types": ["float"], "truncate": "END", "output_dimension": 4});
    let openai = |text: &str| json!({"model": "small", "input": [text], "dimensions": 4});
    for (name, model, expected) in [
        ("a", MODEL, [openai("d: red boat"), openai("q: boat")]),
        (
            "b",
            "cohere/small",
            [
                cohere("d: red boat", "search_document"),
                cohere("q: boat", "search_query"),
            ],
        ),
    ] {
        let write = json!({"schema": schema(json!({"model": model, "dims": 4})), "upsert_rows": rows(&["red boat"])});
        assert_eq!(
            rig.write_to(name, write).await["performance"]["embedding_tokens"],
            3
        );
        let found = rig
            .ok(
                "POST",
                &format!("/v2/namespaces/{name}/query"),
                nearest("boat"),
            )
            .await;
        assert_includes(
            &found["performance"],
            json!({"embedding_tokens": 2, "embedding_ms": 1}),
        );
        assert_eq!(provider.take_requests(), expected);
        assert_eq!(
            numbers(&rig.documents(name).await[0]["embed_text"]),
            Some(vector_of("d: red boat")[..4].to_vec())
        );
    }
    rig.write(upsert(&["full size"])).await;
    assert_eq!(provider.take_requests()[0].get("dimensions"), None);
}

#[tokio::test]
async fn large_write_is_batched_within_the_limit_of_concurrent_calls() {
    let (rig, provider) =
        start_with(|model| (model.max_batch_texts, model.max_concurrent) = (7, 4)).await;
    let texts: Vec<String> = (0..300).map(|n| format!("text {}", n % 250)).collect();
    let texts: Vec<&str> = texts.iter().map(String::as_str).collect();
    let write = |name| rig.write_to(name, upsert(&texts));
    let (first, ..) = tokio::join!(write("a"), write("b"), write("c"));
    assert_eq!(
        first["performance"]["embedding_tokens"], 500,
        "equal texts are sent once"
    );
    assert_eq!(provider.take_requests().len(), 3 * 250_usize.div_ceil(7));
    assert!(
        (2..=4).contains(&provider.max_in_flight()),
        "{}",
        provider.max_in_flight()
    );
    for name in ["a", "b", "c"] {
        assert_eq!(embedded_texts(&rig, name).await, texts);
    }
    assert_eq!(
        rig.metric("elacsym_model_tokens_total{model=\"openai/small\"}"),
        1_500.0
    );
    assert_eq!(
        rig.metric("elacsym_model_texts_total{model=\"openai/small\"}"),
        750.0
    );
}

#[tokio::test]
async fn failed_call_refuses_the_whole_write_with_a_status_that_tells_whether_to_retry() {
    for model in EMBEDDERS {
        let (rig, provider) =
            start_with(|model| (model.max_batch_texts, model.max_concurrent) = (2, 1)).await;
        rig.write(json!({"schema": schema(model), "upsert_rows": rows(&["kept"])}))
            .await;
        let no_credit = json!({"error": {"code": "insufficient_quota"}});
        let shorten = |results: &mut Vec<Value>| {
            let pointer = if results[1].is_array() {
                ""
            } else {
                "/embedding"
            };
            results[1]
                .pointer_mut(pointer)
                .and_then(Value::as_array_mut)
                .expect("a vector")
                .pop();
        };
        let mut cases = vec![
            (status(500), 503, "model_unavailable", "status 500"),
            (status(408), 503, "model_unavailable", "status 408"),
            (status(429), 429, "model_rate_limited", "rate limit"),
            (
                Fault::Status(429, None, no_credit),
                400,
                "model_refused",
                "no credit",
            ),
            (
                Fault::Status(307, Some(("location", "/v1/embeddings")), Value::Null),
                400,
                "model_refused",
                "status 307",
            ),
            (status(200), 503, "model_unavailable", "expected the JSON"),
            (
                Fault::Results(|results| drop(results.pop())),
                503,
                "model_unavailable",
                "expected 2 results, found 1",
            ),
            (
                Fault::Results(|results| results.push(results[0].clone())),
                503,
                "model_unavailable",
                "found 3",
            ),
            (
                Fault::Results(shorten),
                400,
                "model_refused",
                "8 dimensions, found 7",
            ),
            (Fault::Number("NaN"), 503, "model_unavailable", "finite"),
            (Fault::Number("null"), 503, "model_unavailable", "finite"),
            (Fault::Number("1e39"), 503, "model_unavailable", "finite"),
            (
                Fault::Results(|results| results[0] = " ".repeat(2 << 20).into()),
                503,
                "model_unavailable",
                "expected at most",
            ),
        ];
        if model == MODEL {
            let repeat_index = Fault::Results(|results| results[0]["index"] = 0.into());
            cases.push((
                repeat_index,
                503,
                "model_unavailable",
                "each index below 2 once",
            ));
        }
        for (fault, expected_status, code, part) in cases {
            // The first of two batches succeeds.
            provider.fail(Fault::Results(|_| {}));
            provider.fail(fault);
            let (status, answer) = rig
                .call(
                    "POST",
                    WRITE,
                    json!({"upsert_rows": rows(&["a", "b", "c", "d"])}),
                )
                .await;
            assert_eq!(
                (status, answer["type"].as_str()),
                (expected_status, Some(code)),
                "{model}: {answer}"
            );
            let message = answer["error"].as_str().expect("a message");
            assert!(
                message.contains(part) && message.contains(model),
                "{message}"
            );
            assert_eq!(embedded_texts(&rig, "t").await, ["kept"]);
        }
    }
}

#[tokio::test]
async fn rate_limit_is_waited_out_or_passed_on_with_its_delay() {
    let (rig, provider) = start_with(|model| model.retry_max_tries = 3).await;
    let clock = SystemClock::new();
    provider.fail(Fault::Status(429, Some(("retry-after", "1")), Value::Null));
    provider.fail(status(502));
    rig.write(upsert(&["patient"])).await;
    assert!(clock.monotonic_ms() >= 1_000);
    assert_eq!(provider.take_texts(), ["patient"; 3]);
    assert_eq!(embedded_texts(&rig, "t").await, ["patient"]);
    for result in ["ok", "rate_limited", "unavailable"] {
        assert_eq!(
            rig.metric(&format!(
                "elacsym_model_calls_total{{model=\"{MODEL}\",result=\"{result}\"}}"
            )),
            1.0
        );
    }

    provider.fail(Fault::Status(429, Some(("retry-after", "90")), Value::Null));
    let (found, head, _) = send(
        &rig.app,
        request("POST", QUERY, nearest("later").to_string()),
    )
    .await;
    assert_eq!(
        (found.as_u16(), head.headers()["retry-after"].as_bytes()),
        (429, &b"90"[..])
    );
    assert_eq!(
        provider.take_texts(),
        ["later"],
        "the delay exceeds the budget"
    );

    (0..3).for_each(|_| provider.fail(status(500)));
    rig.refused("POST", QUERY, nearest("down"), 503, "status 500")
        .await;
    provider.fail(status(400));
    rig.refused("POST", QUERY, nearest("invalid"), 400, "status 400")
        .await;
    assert_eq!(provider.take_texts(), ["down", "down", "down", "invalid"]);
}

#[tokio::test]
async fn delay_of_a_day_is_neither_waited_out_nor_passed_on() {
    let (rig, provider) = start_with(|model| model.retry_max_tries = 3).await;
    for status in [429, 503] {
        provider.fail(Fault::Status(
            status,
            Some(("retry-after", "86400")),
            Value::Null,
        ));
        let (found, head, _) =
            send(&rig.app, request("POST", WRITE, upsert(&["a"]).to_string())).await;
        assert_eq!(
            (found.as_u16(), head.headers()["retry-after"].as_bytes()),
            (status, &b"300"[..])
        );
    }
}

#[tokio::test]
async fn results_without_an_index_reach_their_texts() {
    fn remove_index(result: &mut Value) {
        result.as_object_mut().expect("an object").remove("index");
    }
    let dialects: [fn(&mut Vec<Value>); 3] = [
        // The mock lists the first text's result last.
        |results| remove_index(&mut results[2]),
        |results| {
            results.reverse();
            remove_index(&mut results[0]);
        },
        |results| {
            results.reverse();
            results.iter_mut().for_each(remove_index);
        },
    ];
    for dialect in dialects {
        let (rig, provider) = start().await;
        provider.fail(Fault::Results(dialect));
        rig.write(upsert(&["a", "b", "c"])).await;
        assert_eq!(embedded_texts(&rig, "t").await, ["a", "b", "c"]);
    }
    let (rig, provider) = start().await;
    provider.fail(Fault::Results(|results| remove_index(&mut results[0])));
    rig.refused(
        "POST",
        WRITE,
        upsert(&["a", "b", "c"]),
        503,
        "each index below 3 once",
    )
    .await;
}

#[tokio::test]
async fn silent_or_unreachable_provider_fails_the_first_write_and_creates_nothing() {
    let (rig, provider) = start_with(|model| model.request_timeout_ms = 50).await;
    provider.fail(Fault::Silence);
    rig.refused(
        "POST",
        WRITE,
        upsert(&["a"]),
        503,
        "no response within 50 ms",
    )
    .await;
    rig.refused("GET", "schema", Value::Null, 404, "`t`").await;

    // The port is taken, and nothing listens on it.
    let socket = tokio::net::TcpSocket::new_v4().expect("a socket");
    socket.bind(([127, 0, 0, 1], 0).into()).expect("a port");
    let mut models = provider.models();
    models[0].url = format!("http://{}", socket.local_addr().expect("an address"));
    let rig = Rig::with(|options| options.models = models);
    let (status, answer) = rig.call("POST", WRITE, upsert(&["a"])).await;
    assert_eq!(
        (status, &answer["type"]),
        (503, &json!("model_unavailable"))
    );
    assert!(!answer.to_string().contains("127.0.0.1"), "{answer}");
}

#[tokio::test]
async fn long_text_is_stored_whole_and_embedded_up_to_the_limit() {
    let (rig, _provider) = start().await;
    let text = format!("a{}", "é".repeat(5_000));
    rig.write(upsert(&[&text])).await;
    let document = &rig.documents("t").await[0];
    assert_eq!(document["text"], text);
    assert_eq!(
        numbers(&document["embed_text"]),
        Some(vector_of(&text[..CONTEXT_BYTES - 1]))
    );
}

#[tokio::test]
async fn refusals_never_quote_the_key() {
    let (rig, _provider) = start_with(|model| model.max_text_bytes = 8_192).await;
    let (status, answer) = rig
        .call("POST", WRITE, upsert(&[&"x".repeat(CONTEXT_BYTES + 1)]))
        .await;
    let message = answer.to_string();
    assert!(
        status == 400 && message.contains("maximum context length") && !message.contains(KEY),
        "{answer}"
    );

    let (rig, _provider) = start_with(|model| model.api_key = Some(Secret::new("revoked"))).await;
    let (status, answer) = rig.call("POST", WRITE, upsert(&["a"])).await;
    let message = answer.to_string();
    assert!(
        status == 400 && message.contains("status 401") && !message.contains("revoked"),
        "{answer}"
    );
}
