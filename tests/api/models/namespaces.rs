//! Searches by meaning over namespaces that embed a text alike or differently: all rows, or a refusal.

use serde_json::{Value, json};

use super::{MODEL, idle_embeddings, rows, schema, start, upsert, with_backfills};
use crate::rig::Rig;

const NEW_MODEL: &str = "cohere/small";

/// Each namespace, and a label that two share if queries on `text` use the same vector attribute and model in both.
const NAMESPACES: [(&str, &str); 8] = [
    ("old", "old"),
    ("old-too", "old"),
    ("both", "old"),
    ("switched", "new"),
    ("renamed", "old under another name"),
    ("other-model", "new under the old name"),
    ("ended", "none"),
    ("plain", "none"),
];

/// Gives each namespace the documents 1 to 3, the last after the changes to its embeddings.
async fn fill(rig: &Rig) {
    let texts = ["ships", "boats"];
    for name in ["old", "old-too", "both", "switched", "ended"] {
        rig.write_to(name, upsert(&texts)).await;
    }
    for (name, embed) in [
        ("renamed", json!({"model": MODEL, "attribute": "v1"})),
        ("other-model", json!(NEW_MODEL)),
        ("plain", Value::Null),
    ] {
        rig.write_to(
            name,
            json!({"schema": schema(embed), "upsert_rows": rows(&texts)}),
        )
        .await;
    }
    let path =
        |name: &str, attribute: &str| format!("/v1/namespaces/{name}/embeddings/{attribute}");
    for name in ["both", "switched"] {
        rig.ok(
            "PUT",
            &path(name, "v2"),
            json!({"source": "text", "model": NEW_MODEL}),
        )
        .await;
    }
    with_backfills(rig, async {
        idle_embeddings(rig, "both").await;
        idle_embeddings(rig, "switched").await;
    })
    .await;
    rig.ok("PATCH", &path("switched", "v2"), json!({"primary": true}))
        .await;
    for name in ["switched", "ended"] {
        rig.ok("DELETE", &path(name, "embed_text"), Value::Null)
            .await;
    }
    for (name, _) in NAMESPACES {
        rig.write_to(name, json!({"upsert_rows": [{"id": 3, "text": "rafts"}]}))
            .await;
    }
}

#[tokio::test]
async fn search_by_meaning_finds_the_rows_of_all_namespaces_or_is_refused() {
    let (rig, provider) = start().await;
    fill(&rig).await;
    let distance = json!({"d": ["text", "VectorDist", ["Embed", "ships"]]});
    let queries = [
        (json!({"rank_by": ["text", "ANN", ["Embed", "ships"]]}), 6),
        (json!({"search": {"query": "sails", "semantic": true}}), 6),
        (
            json!({"rank_by": ["id", "asc"], "compute_attributes": distance}),
            6,
        ),
        (json!({"rank_by": ["text", "ANN", ["Rows", 1]]}), 5),
        (
            json!({"search": "ships boats rafts", "diversity": {"weight": 0.5, "attribute": "text"}}),
            6,
        ),
    ];
    for (own, own_embedding) in NAMESPACES {
        for (other, other_embedding) in NAMESPACES.into_iter().filter(|(name, _)| *name != own) {
            for (query, n_rows) in &queries {
                let mut query = query.clone();
                query["namespaces"] = json!([other]);
                query["limit"] = json!(9);
                provider.take_requests();
                let path = format!("/v2/namespaces/{own}/query");
                let (status, answer) = rig.call("POST", &path, query.clone()).await;
                let context = format!("in `{own}`: {query}: {answer}");
                if own_embedding == other_embedding && own_embedding != "none" {
                    assert_eq!(
                        answer["rows"].as_array().map(Vec::len),
                        Some(*n_rows),
                        "{context}"
                    );
                } else {
                    assert_eq!(status, 400, "{context}");
                    assert!(provider.take_requests().is_empty(), "{context}");
                }
            }
        }
    }
}

#[tokio::test]
async fn namespace_without_the_text_or_with_the_named_model_as_its_second_can_be_searched() {
    let (rig, _provider) = start().await;
    fill(&rig).await;
    rig.write_to("numbers", json!({"upsert_rows": [{"id": 1, "n": 1}]}))
        .await;
    for (names, vector, n_rows) in [
        (["old", "numbers"], json!(["Embed", "ships"]), 3),
        (
            ["both", "switched"],
            json!(["Embed", "ships", {"model": NEW_MODEL}]),
            6,
        ),
    ] {
        for (own, other) in [(names[0], names[1]), (names[1], names[0])] {
            let query =
                json!({"rank_by": ["text", "ANN", vector], "namespaces": [other], "limit": 9});
            let answer = rig
                .ok("POST", &format!("/v2/namespaces/{own}/query"), query)
                .await;
            assert_eq!(
                answer["rows"].as_array().map(Vec::len),
                Some(n_rows),
                "{answer}"
            );
        }
    }
    let query = json!({"rank_by": ["text", "ANN", ["Embed", "ships"]], "namespaces": ["switched"], "limit": 9});
    let cause =
        "`embed_text` by `openai/small` and `v2` by `cohere/small`, in `old` and `switched`";
    rig.refused(
        "POST",
        "/v2/namespaces/old/query",
        query.clone(),
        400,
        cause,
    )
    .await;
    let estimate = rig
        .ok("POST", "/v1/namespaces/old/query/estimate", query)
        .await;
    assert_eq!(estimate["valid"], false, "{estimate}");
}
