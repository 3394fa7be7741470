//! Local models, with graphs that are small enough to compute by hand, from a folder and from a hub that the tests start.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

use axum::Router;
use axum::http::{StatusCode, Uri};
use axum::response::AppendHeaders;
use elacsym_engine::background::BackgroundOptions;
use elacsym_engine::config::{ModelApi, ModelSettings, PoolingMode};
use elacsym_engine::engine::ModelLoading;
use elacsym_engine::engine::World;
use elacsym_engine::runtime::clock::sleep_ms;
use elacsym_engine::runtime::{ComputePool, SeededEntropy};
use parking_lot::Mutex;
use ring::digest::{SHA1_FOR_LEGACY_USE_ONLY, SHA256, digest};
use serde_json::{Value, json};
use tonic_health::pb::{
    HealthCheckRequest, health_check_response::ServingStatus, health_client::HealthClient,
};

use super::mock::serve;
use super::{nearest, numbers, rows, schema};
use crate::rig::{QUERY, Rig, WRITE, assert_includes};

pub(super) const NAME: &str = "maker/tiny";
const WORDS: [&str; 4] = ["[UNK]", "boat", "sea", "hill"];
/// The vector of each word.
pub(super) const TABLE: [f32; 8] = [1.0, 1.0, 3.0, 0.0, 0.0, 4.0, -1.0, 0.0];

pub(super) type Files = BTreeMap<&'static str, Vec<u8>>;

fn bytes_field(number: u32, bytes: impl AsRef<[u8]>) -> Vec<u8> {
    let mut field = Vec::new();
    prost::encoding::bytes::encode(number, &bytes.as_ref().to_vec(), &mut field);
    field
}

fn integer_field(number: u32, integer: i64) -> Vec<u8> {
    let mut field = Vec::new();
    prost::encoding::int64::encode(number, &integer, &mut field);
    field
}

/// An ONNX file that looks up each token in `table`. With a `width` of 1, it sums them to a score.
pub(super) fn graph(table: &[f32], width: i64) -> Vec<u8> {
    let node = |operator: &str, inputs: &[&str], output: &str, attributes: Vec<u8>| {
        let inputs: Vec<u8> = inputs
            .iter()
            .flat_map(|input| bytes_field(1, input))
            .collect();
        bytes_field(
            1,
            [
                inputs,
                bytes_field(2, output),
                bytes_field(4, operator),
                attributes,
            ]
            .concat(),
        )
    };
    let attribute = |name: &str, field: u32, integer: i64, kind: i64| {
        bytes_field(
            5,
            [
                bytes_field(1, name),
                integer_field(field, integer),
                integer_field(20, kind),
            ]
            .concat(),
        )
    };
    let numbers: Vec<u8> = table
        .iter()
        .flat_map(|number| number.to_le_bytes())
        .collect();
    let shape = [
        integer_field(1, WORDS.len() as i64),
        integer_field(1, width),
    ]
    .concat();
    let weights = [
        shape,
        integer_field(2, 1),
        bytes_field(8, "table"),
        bytes_field(9, numbers),
    ]
    .concat();
    let mut parts = vec![node(
        "Gather",
        &["table", "input_ids"],
        "last_hidden_state",
        Vec::new(),
    )];
    if width == 1 {
        let attributes = [attribute("axes", 8, 1, 7), attribute("keepdims", 3, 0, 2)].concat();
        parts.push(node(
            "ReduceSum",
            &["last_hidden_state"],
            "logits",
            attributes,
        ));
    }
    let output = if width == 1 {
        "logits"
    } else {
        "last_hidden_state"
    };
    parts.extend([
        bytes_field(5, weights),
        bytes_field(11, bytes_field(1, "input_ids")),
        bytes_field(12, bytes_field(1, output)),
    ]);
    [
        integer_field(1, 7),
        bytes_field(7, parts.concat()),
        bytes_field(8, integer_field(2, 11)),
    ]
    .concat()
}

pub(super) fn files(graph: Vec<u8>) -> Files {
    let vocabulary: BTreeMap<&str, usize> = WORDS.into_iter().zip(0..).collect();
    let tokenizer = json!({
        "version": "1.0",
        "pre_tokenizer": {"type": "Whitespace"},
        "padding": {"strategy": {"Fixed": 9}, "direction": "Right", "pad_id": 0, "pad_type_id": 0, "pad_token": "[UNK]"},
        "model": {"type": "WordLevel", "vocab": vocabulary, "unk_token": "[UNK]"},
    });
    Files::from([
        ("onnx/model.onnx", graph),
        ("tokenizer.json", tokenizer.to_string().into_bytes()),
    ])
}

fn local_model() -> ModelSettings {
    ModelSettings {
        name: NAME.to_owned(),
        api: ModelApi::Local,
        dims: 2,
        ..ModelSettings::default()
    }
}

pub(super) fn in_folder(folder: &Path, files: &Files) -> ModelSettings {
    for (name, bytes) in files {
        let path = folder.join(name);
        std::fs::create_dir_all(path.parent().expect("a parent")).expect("a folder");
        std::fs::write(path, bytes).expect("written");
    }
    ModelSettings {
        path: Some(folder.display().to_string()),
        ..local_model()
    }
}

pub(super) fn write_of(texts: &[&str]) -> Value {
    json!({"schema": schema(NAME), "upsert_rows": rows(texts)})
}

#[tokio::test]
async fn vector_follows_the_pooling_the_limit_and_the_modules_of_the_folder() {
    let cls = (
        "1_Pooling/config.json",
        json!({"pooling_mode_cls_token": true, "pooling_mode_mean_tokens": false}),
    );
    let unnormalized = (
        "modules.json",
        json!([{"type": "sentence_transformers.models.Pooling"}]),
    );
    let short = (
        "sentence_bert_config.json",
        json!({"max_seq_length": 8, "do_lower_case": true}),
    );
    for (config, pooling, text, expected, n_tokens) in [
        (None, PoolingMode::Auto, "boat sea", [0.6, 0.8], 2),
        (Some(&cls), PoolingMode::Auto, "boat sea", [1.0, 0.0], 2),
        (Some(&cls), PoolingMode::Last, "boat sea", [0.0, 1.0], 2),
        (
            Some(&unnormalized),
            PoolingMode::Auto,
            "boat sea",
            [1.5, 2.0],
            2,
        ),
        (
            Some(&short),
            PoolingMode::Auto,
            "SEA sea sea sea sea sea sea sea boat",
            [0.0, 1.0],
            8,
        ),
    ] {
        let (folder, mut files) = (
            tempfile::tempdir().expect("a folder"),
            files(graph(&TABLE, 2)),
        );
        files.extend(config.map(|(name, json)| (*name, json.to_string().into_bytes())));
        let rig = Rig::with(|options| {
            options.models = vec![ModelSettings {
                pooling,
                ..in_folder(folder.path(), &files)
            }]
        });
        assert_eq!(
            rig.write(write_of(&[text, "hill"])).await["performance"]["embedding_tokens"],
            n_tokens + 1
        );
        assert_includes(
            &json!(numbers(&rig.documents("t").await[0]["embed_text"])),
            json!(expected),
        );
        assert_eq!(rig.ids(nearest("hill")).await, [2]);
    }
}

#[tokio::test]
async fn cross_encoder_scores_each_pair_through_a_sigmoid() {
    let folder = tempfile::tempdir().expect("a folder");
    let model = ModelSettings {
        dims: 0,
        ..in_folder(folder.path(), &files(graph(&[0.0, 1.0, -1.0, -9.0], 1)))
    };
    let rig = Rig::with(|options| options.models = vec![model]);
    rig.write(json!({"upsert_rows": rows(&["hill", "boat boat", "boat"])}))
        .await;
    let rerank_by = json!({"model": NAME, "attribute": "text", "query": "sea"});
    let answer = rig.query(json!({"rank_by": ["id", "asc"], "limit": 3, "include_attributes": ["text"], "rerank_by": rerank_by})).await;
    assert_includes(
        &answer["rows"],
        json!([{"id": 2, "$dist": 0.731}, {"id": 3, "$dist": 0.5}, {"id": 1, "$dist": 0.0}]),
    );
}

#[tokio::test]
async fn unusable_files_are_refused_with_their_cause_until_they_are_mended() {
    let dense = json!([{"type": "sentence_transformers.models.Dense"}])
        .to_string()
        .into_bytes();
    let max = json!({"pooling_mode_max_tokens": true})
        .to_string()
        .into_bytes();
    for (name, content, part) in [
        (
            "onnx/model.onnx",
            None,
            "expected `onnx/model.onnx` or `model.onnx`",
        ),
        (
            "onnx/model.onnx",
            Some(b"version https://git-lfs".to_vec()),
            "cannot read its ONNX file",
        ),
        (
            "onnx/model.onnx",
            Some(graph(&[0.0; 12], 3)),
            "expected vectors of 2 dimensions",
        ),
        (
            "tokenizer.json",
            Some(b"{".to_vec()),
            "cannot read `tokenizer.json`",
        ),
        ("modules.json", Some(dense), "lacks the module `Dense`"),
        ("1_Pooling/config.json", Some(max), "found max_tokens"),
    ] {
        let (folder, good_files) = (
            tempfile::tempdir().expect("a folder"),
            files(graph(&TABLE, 2)),
        );
        let mut bad_files = good_files.clone();
        bad_files.remove(name);
        bad_files.extend(content.map(|content| (name, content)));
        let rig = Rig::with(|options| options.models = vec![in_folder(folder.path(), &bad_files)]);
        rig.refused("POST", WRITE, write_of(&["sea"]), 400, part)
            .await;
        std::fs::remove_dir_all(folder.path()).expect("removed");
        in_folder(folder.path(), &good_files);
        rig.write(write_of(&["sea"])).await;
    }
}

#[tokio::test]
async fn fingerprint_follows_the_files_and_not_their_place() {
    let folders = [(); 3].map(|()| tempfile::tempdir().expect("a folder"));
    let mut rig = Rig::with(|options| {
        options.models = vec![in_folder(folders[0].path(), &files(graph(&TABLE, 2)))]
    });
    rig.write(write_of(&["sea"])).await;
    let moved = rig.another_with(|options| {
        options.models = vec![in_folder(folders[1].path(), &files(graph(&TABLE, 2)))]
    });
    assert_eq!(moved.ids(nearest("sea")).await, [1]);
    let retrained = rig.another_with(|options| {
        options.models = vec![in_folder(folders[2].path(), &files(graph(&[1.0; 8], 2)))]
    });
    retrained
        .refused(
            "POST",
            QUERY,
            nearest("sea"),
            400,
            "is not the one that embedded `text`",
        )
        .await;
}

#[tokio::test]
async fn settings_of_a_folder_that_are_guessed_or_not_followed_are_reported() {
    let mean = (
        "1_Pooling/config.json",
        json!({"pooling_mode_mean_tokens": true}),
    );
    let without_prefix = (
        "1_Pooling/config.json",
        json!({"pooling_mode_mean_tokens": true, "include_prompt": false}),
    );
    let prompts = (
        "config_sentence_transformers.json",
        json!({"prompts": {"query": "ask: ", "document": "", "passage": "say: "}}),
    );
    let (auto, prefix) = (PoolingMode::Auto, Some("sea "));
    for (configs, pooling, query_prefix, state, parts) in [
        (vec![&mean], auto, None, "ready", &[][..]),
        (vec![], auto, None, "ready", &["so the mean is taken"]),
        (vec![], PoolingMode::Mean, None, "ready", &[]),
        (
            vec![&mean, &prompts],
            auto,
            None,
            "ready",
            &[
                "`query_prefix` to \"ask: \"",
                "`document_prefix` to \"say: \"",
            ],
        ),
        (
            vec![&mean, &prompts],
            auto,
            prefix,
            "ready",
            &["`document_prefix`"],
        ),
        (vec![&without_prefix], auto, None, "ready", &[]),
        (
            vec![&without_prefix],
            auto,
            prefix,
            "failed",
            &["`include_prompt` is false"],
        ),
        (
            vec![&without_prefix],
            PoolingMode::Mean,
            prefix,
            "ready",
            &[],
        ),
    ] {
        let (folder, mut files) = (
            tempfile::tempdir().expect("a folder"),
            files(graph(&TABLE, 2)),
        );
        files.extend(
            configs
                .iter()
                .map(|(name, json)| (*name, json.to_string().into_bytes())),
        );
        let model = ModelSettings {
            pooling,
            query_prefix: query_prefix.map(str::to_owned),
            ..in_folder(folder.path(), &files)
        };
        let rig = Rig::with(|options| options.models = vec![model]);
        rig.call("POST", WRITE, write_of(&["sea"])).await;
        let health = rig.get("/health").await["models"][0].take();
        let warnings = health["warnings"].as_array().expect("a list").iter();
        let messages: Vec<&str> = warnings
            .chain([&health["error"]])
            .filter_map(Value::as_str)
            .collect();
        assert_eq!(
            (&health["state"], messages.len()),
            (&json!(state), parts.len()),
            "{health}"
        );
        assert!(
            messages
                .iter()
                .zip(parts)
                .all(|(message, part)| message.contains(part)),
            "{health}"
        );
    }
}

#[tokio::test]
async fn server_is_not_ready_until_its_local_models_run() {
    let folder = tempfile::tempdir().expect("a folder");
    let rig = Rig::with(|options| options.models = vec![in_folder(folder.path(), &Files::new())]);
    let health_once = async |state: &str| loop {
        let health = rig.get("/health").await;
        if health["models"][0]["state"] == state {
            return health;
        }
        sleep_ms(5).await;
    };
    let world = World {
        bucket: Arc::clone(&rig.store) as _,
        disk: None,
        clock: Arc::clone(&rig.clock) as _,
        entropy: Arc::new(SeededEntropy::new(2)),
        compute: Arc::new(ComputePool::inline()),
        metrics: Arc::clone(&rig.metrics),
    };
    let _background =
        rig.engine
            .jobs()
            .start(world, BackgroundOptions::default(), ModelLoading::AtStart);
    rig.refused("GET", "/ready", Value::Null, 503, "model `maker/tiny`")
        .await;
    assert_includes(
        &health_once("failed").await,
        json!({"ready": false, "status": "degraded"}),
    );
    rig.refused(
        "GET",
        "/ready",
        Value::Null,
        503,
        "expected `tokenizer.json`",
    )
    .await;
    rig.get("/livez").await;
    let parts = crate::state_over(
        rig.engine.clone(),
        &elacsym_engine::config::Settings::default(),
    );
    let grpc = elacsym::grpc::router(elacsym_api::Service::new(parts));
    let watch = HealthClient::new(grpc)
        .watch(HealthCheckRequest::default())
        .await;
    let mut watch = watch.expect("a stream").into_inner();
    let mut next_status = async || {
        watch
            .message()
            .await
            .expect("a message")
            .map(|message| message.status())
    };
    assert_eq!(next_status().await, Some(ServingStatus::NotServing));
    in_folder(folder.path(), &files(graph(&TABLE, 2)));
    assert_eq!(next_status().await, Some(ServingStatus::Serving));
    assert_includes(
        &health_once("ready").await,
        json!({"ready": true, "status": "OK"}),
    );
    rig.get("/ready").await;
}

#[tokio::test]
async fn listing_of_the_hub_is_followed_to_its_last_page() {
    let (hub, cache) = (
        Hub::new(Mutex::new((200, false, Vec::new()))),
        tempfile::tempdir().expect("a folder"),
    );
    let first_page = files(graph(&TABLE, 2));
    let cls = json!({"pooling_mode_cls_token": true})
        .to_string()
        .into_bytes();
    let second_page = Files::from([("1_Pooling/config.json", cls)]);
    let answer = move |uri: Uri| {
        let is_second = uri.query() == Some("cursor=2") || uri.path().contains("1_Pooling");
        let (status, body) = hub_answer(
            &hub,
            if is_second { &second_page } else { &first_page },
            uri.path(),
        );
        let link = (!is_second).then_some(("link", "</tree/c0ffee?cursor=2>; rel=\"next\""));
        std::future::ready((status, AppendHeaders(link), body))
    };
    let (url, _server) = serve(Router::new().fallback(answer)).await;
    let model = ModelSettings {
        url,
        download_dir: Some(cache.path().display().to_string()),
        ..local_model()
    };
    let rig = Rig::with(|options| options.models = vec![model]);
    rig.write(write_of(&["boat sea"])).await;
    assert_includes(
        &rig.documents("t").await[0]["embed_text"],
        json!([1.0, 0.0]),
    );
}

/// The state of a hub: the status of all its answers, whether its downloads are cut short, and those so far.
type Hub = Arc<Mutex<(u16, bool, Vec<String>)>>;

fn hub_answer(hub: &Hub, files: &Files, path: &str) -> (StatusCode, Vec<u8>) {
    let hex = |digest: ring::digest::Digest| {
        String::from_iter(digest.as_ref().iter().map(|byte| format!("{byte:02x}")))
    };
    let entry = |(path, bytes): (&&str, &Vec<u8>)| {
        let blob = [format!("blob {}\0", bytes.len()).as_bytes(), bytes].concat();
        let lfs = path
            .ends_with(".onnx")
            .then(|| json!({"oid": hex(digest(&SHA256, bytes))}));
        json!({"path": path, "size": bytes.len(), "oid": hex(digest(&SHA1_FOR_LEGACY_USE_ONLY, &blob)), "lfs": lfs})
    };
    let (status, is_cut, downloads) = &mut *hub.lock();
    let body = match path {
        "/api/models/maker/tiny/revision/main" => json!({"sha": "c0ffee"}).to_string().into_bytes(),
        "/api/models/maker/tiny/tree/c0ffee" => Value::from_iter(files.iter().map(entry))
            .to_string()
            .into_bytes(),
        _ => {
            let name = path
                .strip_prefix("/maker/tiny/resolve/c0ffee/")
                .expect("a file of the commit");
            downloads.push(name.to_owned());
            files[name][usize::from(*is_cut)..].to_vec()
        }
    };
    (StatusCode::from_u16(*status).expect("a status"), body)
}

#[tokio::test]
async fn download_is_verified_kept_and_mended() {
    let (hub, cache, mut files) = (
        Hub::default(),
        tempfile::tempdir().expect("a folder"),
        files(graph(&TABLE, 2)),
    );
    files.insert("model.safetensors", vec![0; 9]);
    let state = Arc::clone(&hub);
    let (url, _server) = serve(
        Router::new()
            .fallback(move |uri: Uri| std::future::ready(hub_answer(&state, &files, uri.path()))),
    )
    .await;
    let model = ModelSettings {
        url,
        download_dir: Some(cache.path().display().to_string()),
        ..local_model()
    };
    let mut rig = Rig::with(|options| options.models = vec![model]);
    for (status, is_cut, expected_status, part) in [
        (404, false, 400, "check its `model`"),
        (503, false, 503, "status 503"),
        (200, true, 503, "does not match its checksum"),
    ] {
        *hub.lock() = (status, is_cut, Vec::new());
        rig.refused("POST", WRITE, write_of(&["sea"]), expected_status, part)
            .await;
    }
    *hub.lock() = (200, false, Vec::new());
    rig.write(write_of(&["sea"])).await;
    assert_eq!(hub.lock().2, ["onnx/model.onnx", "tokenizer.json"]);

    *hub.lock() = (503, false, Vec::new());
    rig.restart().await;
    assert_eq!(rig.ids(nearest("sea")).await, [1]);

    *hub.lock() = (200, false, Vec::new());
    std::fs::write(cache.path().join("maker/tiny/main/tokenizer.json"), "{}").expect("written");
    rig.restart().await;
    assert_eq!(rig.ids(nearest("sea")).await, [1]);
    assert_eq!(hub.lock().2, ["tokenizer.json"]);
}
