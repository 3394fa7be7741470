//! Models through the library and the command line.

use std::process::Command;

use elacsym_engine::{
    Attribute, Code, DocId, Document, Elacsym, Hit, Options, Write, bm25, hybrid, nearest_text,
};
use serde_json::json;

use super::mock::{KEY, Provider};
use super::{MODEL, NO_TEXTS, schema};

#[tokio::test]
async fn library_embeds_loads_queries_and_reranks() {
    let provider = Provider::start().await;
    let (v1, v2) = (
        format!("{}/v1", provider.url),
        format!("{}/v2", provider.url),
    );
    let settings = [
        ("0.name", MODEL),
        ("0.url", &v1),
        ("0.dims", "8"),
        ("0.api_key", KEY),
        ("1.name", "ranker"),
        ("1.url", &v2),
        ("1.api", "cohere"),
        ("1.api_key", KEY),
    ];
    let set = |options: Options, (key, value)| options.set(&format!("models.{key}"), value);
    let db = Elacsym::open(
        "memory://",
        settings.into_iter().fold(Options::default(), set),
    )
    .await
    .expect("opens");
    let notes = db.namespace("notes");
    let note = |id: u64, text: &str| Document::new(id).with("text", text);
    let first = Write::new()
        .declare("text", Attribute::text().embed(MODEL))
        .upsert([note(1, "grey sky")]);
    let outcome = notes.write(first).await.expect("writes");
    assert_eq!(outcome.embedding.map(|usage| usage.tokens), Some(2));
    notes
        .load([note(2, "red boat"), note(3, "red sky")])
        .await
        .expect("loads");

    let ids = |hits: Vec<Hit>| hits.iter().map(|hit| hit.id().clone()).collect::<Vec<_>>();
    let nearest = nearest_text("text", "red boat").limit(1);
    assert_eq!(
        ids(notes.query(nearest.clone()).await.expect("queries")),
        [DocId::Uint(2)]
    );
    let both = hybrid([nearest.clone(), bm25("text", "sky")])
        .select(["text"])
        .limit(2);
    let hits = notes
        .rerank(both, "ranker", "text", "red sky boat red")
        .await
        .expect("reranks");
    assert_eq!(hits[0].score(), Some(0.75));
    assert_eq!(ids(hits), [DocId::Uint(2), DocId::Uint(3)]);

    notes
        .write(Write::new().declare("text", Attribute::text().stop_embedding()))
        .await
        .expect("writes");
    assert_eq!(
        notes.query(nearest).await.expect_err("no embedding").code(),
        Code::InvalidRequest
    );
    let declaration =
        Write::new().declare("title", Attribute::text().embed_into("cohere/small", "v"));
    assert_eq!(
        notes
            .write(declaration)
            .await
            .expect_err("no such model")
            .code(),
        Code::ModelNotFound
    );
    db.close().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn export_of_embedded_documents_is_imported_without_a_call() {
    let (provider, folder) = (
        Provider::start().await,
        tempfile::tempdir().expect("a folder"),
    );
    let settings = format!(
        "[storage]\nurl = \"file://{}/store\"\n[[models]]\nname = \"{MODEL}\"\nurl = \"{}/v1\"\ndims = 8\napi_key_env = \"TEST_PROVIDER_KEY\"",
        folder.path().display(),
        provider.url
    );
    let rows = format!(
        "{}\n{}\n",
        json!({"id": 1, "text": "red boat"}),
        json!({"id": 2, "n": 1})
    );
    for (name, text) in [
        ("node.toml", settings),
        ("rows.ndjson", rows),
        ("schema.json", schema(MODEL).to_string()),
    ] {
        std::fs::write(folder.path().join(name), text).expect("written");
    }
    let run = |arguments: &str| {
        let mut command = Command::new(env!("CARGO_BIN_EXE_elacsym"));
        command
            .current_dir(folder.path())
            .env_clear()
            .env("TEST_PROVIDER_KEY", KEY);
        let output = command
            .args(arguments.split(' '))
            .args(["--config", "node.toml"])
            .output()
            .expect("runs");
        assert!(
            output.status.success(),
            "{arguments}: {}",
            String::from_utf8_lossy(&output.stderr)
        );
        String::from_utf8(output.stdout).expect("UTF-8")
    };
    run("import rows.ndjson -n first --schema schema.json");
    assert_eq!(provider.take_texts(), ["red boat"]);
    let exported = run("export first");
    assert!(exported.contains("embed_text"), "{exported}");
    for format in ["ndjson", "csv", "parquet"] {
        run(&format!("export first -o all.{format}"));
        run(&format!("import all.{format} -n {format}"));
        assert_eq!(run(&format!("export {format}")), exported, "{format}");
        let elsewhere = Command::new(env!("CARGO_BIN_EXE_elacsym"))
            .current_dir(folder.path())
            .env_clear()
            .envs([
                ("TEST_PROVIDER_KEY", KEY),
                ("ELACSYM_MODELS__0__REVISION", "other weights"),
            ])
            .args([
                "import",
                &format!("all.{format}"),
                "-n",
                "elsewhere",
                "--config",
                "node.toml",
            ])
            .output()
            .expect("runs");
        let message = String::from_utf8_lossy(&elsewhere.stderr);
        assert!(
            !elsewhere.status.success() && message.contains("expected fingerprint"),
            "{format}: {message}"
        );
    }
    assert_eq!(provider.take_texts(), NO_TEXTS);
}
