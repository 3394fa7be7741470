//! The limits of what a local model reads: loads tell of longer texts, and the chunks of an import fit.

use elacsym_engine::config::ModelSettings;
use serde_json::{Value, json};

use super::local::{NAME, TABLE, files, graph, in_folder, write_of};
use super::rows;
use crate::rig::Rig;

#[tokio::test]
async fn load_tells_of_the_texts_that_the_model_does_not_read_whole() {
    let folder = tempfile::tempdir().expect("a folder");
    let model = ModelSettings {
        max_tokens: Some(8),
        ..in_folder(folder.path(), &files(graph(&TABLE, 2)))
    };
    let rig = Rig::with(|options| options.models = vec![model.clone()]);
    rig.write(write_of(&["boat"])).await;
    let texts = [
        "sea ".repeat(8),
        "sea ".repeat(9),
        "hill ".repeat(20),
        "ทะเล".to_owned(),
    ];
    let rows = rows(&Vec::from_iter(texts.iter().map(String::as_str)));
    let notes = rig.ok("POST", "bulk?format=json", json!(rows)).await["notes"].to_string();
    assert!(
        notes.contains("only their beginnings: 2") && notes.contains("a multilingual model can: 1"),
        "{notes}"
    );
}

#[test]
fn import_cuts_chunks_that_fit_the_tokens_of_the_model() {
    let dir = tempfile::tempdir().expect("a folder");
    let dir = dir.path();
    in_folder(&dir.join("model"), &files(graph(&TABLE, 2)));
    let settings = format!(
        "[[models]]\nname = '{NAME}'\napi = 'local'\npath = 'model'\ndims = 2\nmax_tokens = 8\ndocument_prefix = 'hill '"
    );
    for (name, text) in [
        ("e.toml", settings),
        ("a.md", "boat sea ".repeat(20)),
        ("b.md", "ทะเล".to_owned()),
    ] {
        std::fs::write(dir.join(name), text).expect("written");
    }
    let run = |arguments: &str| {
        let mut command = std::process::Command::new(env!("CARGO_BIN_EXE_elacsym"));
        let output = command
            .args(arguments.split(' '))
            .args(["--config", "e.toml"])
            .current_dir(dir)
            .output();
        output
            .map(|output| {
                [output.stdout, output.stderr].map(|bytes| String::from_utf8(bytes).expect("text"))
            })
            .expect("it starts")
    };
    let [_, told] = run(&format!(
        "import t a.md b.md --embed text --model {NAME} --chunk-overlap 0"
    ));
    assert!(
        told.contains("a multilingual model can: 1") && !told.contains("too long"),
        "{told}"
    );
    let [rows, _] = run("export t");
    let n_words = |line| {
        serde_json::from_str::<Value>(line).expect("JSON")["text"]
            .as_str()
            .expect("a text")
            .split(' ')
            .count()
    };
    let mut lengths = Vec::from_iter(rows.lines().map(n_words));
    lengths.sort_unstable();
    assert_eq!(lengths, [1, 5, 7, 7, 7, 7, 7]);
}

#[test]
fn words_of_a_folder_are_committed_before_a_local_model_embeds_them() {
    let dir = tempfile::tempdir().expect("a folder");
    let dir = dir.path();
    in_folder(&dir.join("model"), &files(graph(&TABLE, 2)));
    let settings = format!("[[models]]\nname = '{NAME}'\napi = 'local'\npath = 'model'\ndims = 2");
    for (name, text) in [
        ("e.toml", settings.as_str()),
        ("a.md", "boat sea"),
        ("b.md", "hill"),
    ] {
        std::fs::write(dir.join(name), text).expect("written");
    }
    let run = |arguments: &str| {
        let mut command = std::process::Command::new(env!("CARGO_BIN_EXE_elacsym"));
        command
            .args(arguments.split(' '))
            .args(["--config", "e.toml"]);
        let output = command.current_dir(dir).output().expect("it starts");
        let printed = String::from_utf8([output.stdout, output.stderr].concat()).expect("text");
        assert!(output.status.success(), "{arguments}: {printed}");
        printed
    };
    let import = format!("import t a.md b.md --embed text --model {NAME}");
    let told = run(&import);
    assert!(
        told.contains("all words are searchable; chunks that are now being embedded: 2"),
        "{told}"
    );
    assert_eq!(run("export t").matches("\"embed_text\":[").count(), 2);

    // Once the namespace has its model, a changed file gets its vectors with its words.
    std::fs::write(dir.join("b.md"), "hill sea").expect("written");
    let told = run(&import);
    assert!(
        told.contains("1 changed, 1 unchanged") && !told.contains("being embedded"),
        "{told}"
    );
    assert_eq!(run("export t").matches("\"embed_text\":[").count(), 2);
}
