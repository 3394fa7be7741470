//! The import of documents through a server, beside quotas, a restore, a change of model and a key with a filter.

use std::path::Path;
use std::process::{Command, Stdio};

use serde_json::{Value, json};

use super::files::folder;
use super::texts::{lines, write};
use crate::models::mock::{KEY, Provider, vector_of};
use crate::process::ServerProcess;

struct Server<'a> {
    dir: &'a Path,
    _process: ServerProcess,
    url: String,
}

fn command(dir: &Path, words: &str) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_elacsym"));
    command
        .current_dir(dir)
        .args(words.split(' '))
        .env("NO_PROXY", "127.0.0.1");
    command
}

fn printed(dir: &Path, words: &str) -> String {
    let output = command(dir, words).output().expect("it starts");
    assert!(
        output.status.success(),
        "{words}: {}",
        String::from_utf8_lossy(&output.stderr)
    );
    String::from_utf8_lossy(&output.stdout).trim().to_owned()
}

impl<'a> Server<'a> {
    fn start(dir: &'a Path) -> Self {
        let mut serve = command(dir, "serve --listen 127.0.0.1:0 --storage-url store");
        let mut process = ServerProcess::spawn(serve.stderr(Stdio::null()));
        let url = process.announced("listening on ");
        Self {
            dir,
            _process: process,
            url,
        }
    }

    fn run(&self, key: &str, words: &str) -> String {
        printed(
            self.dir,
            &format!("{words} --url {} --api-key {key}", self.url),
        )
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn folder_is_kept_up_to_date_under_quotas_and_after_a_restore_and_a_change_of_model() {
    let (dir, provider) = (folder(&[]), Provider::start().await);
    let dir = dir.path();
    let model = |name: &str| {
        format!(
            "[[models]]\nname = \"{name}\"\nurl = \"{}/v1\"\napi_key = \"{KEY}\"\ndims = 8\n",
            provider.url
        )
    };
    write(
        dir,
        "config/elacsym.toml",
        model("first") + &model("second"),
    );
    for number in 0..7 {
        write(
            dir,
            &format!("n/{number}.md"),
            format!("---\nteam: t{}\n---\nBoat {number}.", number % 2),
        );
    }
    let root = printed(
        dir,
        "admin keys create root --role admin --namespaces * --storage-url store",
    );
    let server = Server::start(dir);
    let run = |words: &str| server.run(&root, words);
    run("admin namespaces create t max_results_per_query=2 max_batch_size=3");
    // The sources and the number of texts that reached a model.
    let import = |vector_attribute: &str| {
        run("import t n --prune --embed text");
        let rows = lines(&run("export t"));
        for row in &rows {
            assert_eq!(
                row[vector_attribute],
                json!(vector_of(row["text"].as_str().expect("a text")))
            );
        }
        let mut sources = Vec::from_iter(rows.iter().filter_map(|row| row["source"].as_str()));
        sources.sort_unstable();
        (
            sources.concat().replace("n/", "").replace(".md", ""),
            provider.take_texts().len(),
        )
    };
    run("import t n --embed text --model first");
    assert_eq!(import("embed_text"), ("0123456".to_owned(), 7));

    run("snapshot create t before");
    for (old_name, new_name) in ["0", "1", "2", "3"].into_iter().zip(["a", "b", "c", "d"]) {
        std::fs::rename(
            dir.join(format!("n/{old_name}.md")),
            dir.join(format!("n/{new_name}.md")),
        )
        .expect("moved");
    }
    assert_eq!(import("embed_text"), ("456abcd".to_owned(), 0));
    run("snapshot restore t before --overwrite");
    assert_eq!(import("embed_text"), ("456abcd".to_owned(), 0));

    elacsym_engine::store::cloud::provide_tls();
    let client = reqwest::Client::builder()
        .no_proxy()
        .build()
        .expect("a client");
    let send = async |method: reqwest::Method, name: &str, body: Value| {
        let request = client.request(
            method,
            format!("{}/v1/namespaces/t/embeddings/{name}", server.url),
        );
        request
            .bearer_auth(&root)
            .body(body.to_string())
            .send()
            .await
            .expect("a response")
            .status()
            .is_success()
    };
    assert!(
        send(
            reqwest::Method::PUT,
            "next",
            json!({"source": "text", "model": "second"})
        )
        .await
    );
    let mut n_tries = 0;
    while !send(reqwest::Method::PATCH, "next", json!({"primary": true})).await {
        n_tries += 1;
        assert!(n_tries < 1_200, "the backfill does not end");
        elacsym_engine::runtime::clock::sleep_ms(100).await;
    }
    assert!(send(reqwest::Method::DELETE, "embed_text", json!({})).await);
    provider.take_texts();
    write(dir, "n/4.md", "---\nteam: t1\n---\nBoat four.");
    assert_eq!(import("next"), ("456abcd".to_owned(), 1));

    let reader = run("admin keys create reader --role read --namespaces t --filter team='t0'");
    let found = server.run(&reader, "export t");
    let mut texts = Vec::from_iter(lines(&found).iter().map(|row| row["text"].to_string()));
    texts.sort();
    assert_eq!(texts.concat(), r#""Boat 0.""Boat 2.""Boat 6.""#);
}
