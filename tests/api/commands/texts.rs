//! `elacsym import` of Markdown and text files, and `query` by words and meaning.

use std::path::Path;

use serde_json::{Value, json};

use super::{done, run};
use crate::models::mock::{KEY, Provider};

const FIRST: &str = "Boats leave the harbour at dawn.";
const SECOND: &str = "They return with herring by night.";

pub(super) fn write(dir: &Path, name: &str, bytes: impl AsRef<[u8]>) {
    let path = dir.join(name);
    std::fs::create_dir_all(path.parent().expect("a parent")).expect("a folder");
    std::fs::write(path, bytes).expect("written");
}

pub(super) fn lines(output: &str) -> Vec<Value> {
    output
        .lines()
        .map(|line| serde_json::from_str(line).expect("JSON"))
        .collect()
}

/// The source, line and text of all chunks, sorted.
fn chunks(dir: &Path) -> Value {
    let rows = lines(&done(dir, &["query", "notes", "--limit", "1000"]));
    let mut chunks: Vec<Value> = rows
        .iter()
        .map(|row| json!([row["source"], row["line"], row["text"]]))
        .collect();
    chunks.sort_by_key(Value::to_string);
    chunks.into()
}

/// Gives the commands in a folder the provider's model, under the name of the default one.
pub(super) fn configure(dir: &Path, provider: &Provider) {
    let entry = format!(
        "name = \"local/all-MiniLM-L6-v2\"\nurl = \"{}/v1\"\napi_key = \"{KEY}\"\ndims = 8",
        provider.url
    );
    write(dir, "config/elacsym.toml", format!("[[models]]\n{entry}\n"));
}

#[tokio::test(flavor = "multi_thread")]
async fn second_import_changes_only_the_files_that_changed_and_embeds_only_new_chunks() {
    let (dir, provider) = (
        tempfile::tempdir().expect("a folder"),
        Provider::start().await,
    );
    let dir = dir.path();
    configure(dir, &provider);
    let import = |more: &[&str]| {
        let arguments = [
            &[
                "import",
                "-n",
                "notes",
                "--embed",
                "text",
                "--chunk-size",
                "40",
                "--json",
            ],
            more,
        ]
        .concat();
        let summary = lines(&done(dir, &arguments)).remove(0);
        ["added", "changed", "unchanged", "removed"]
            .map(|count| summary[format!("files_{count}")].as_u64().expect("a count"))
    };
    write(dir, "notes/sea.md", format!("{FIRST}\n\n{SECOND}\n"));
    write(dir, "notes/old/hills.TXT", "A walk in the hills.");
    for name in [
        "notes/.git/HEAD.md",
        "notes/photo.png",
        "notes/package.json",
        "other/kept.md",
    ] {
        write(dir, name, "{}");
    }
    assert_eq!(import(&["notes/", "--dry-run"]), [2, 0, 0, 0]);
    assert_eq!(import(&["notes/", "other"]), [3, 0, 0, 0]);
    assert_eq!(
        provider.take_texts(),
        ["A walk in the hills.", FIRST, SECOND, "{}"]
    );
    assert_eq!(
        import(&[&dir
            .canonicalize()
            .expect("a path")
            .join("./notes")
            .to_string_lossy()]),
        [0, 0, 2, 0]
    );

    write(
        dir,
        "notes/sea.md",
        format!("A storm is on its way here.\n\n{FIRST}\n"),
    );
    std::fs::remove_file(dir.join("notes/old/hills.TXT")).expect("removed");
    assert_eq!(import(&["notes"]), [0, 1, 0, 0]);
    assert_eq!(provider.take_texts(), ["A storm is on its way here."]);
    assert_eq!(import(&["notes", "--prune"]), [0, 0, 1, 1]);
    let expected = json!([
        ["notes/sea.md", 1, "A storm is on its way here."],
        ["notes/sea.md", 3, FIRST],
        ["other/kept.md", 1, "{}"]
    ]);
    assert_eq!(chunks(dir), expected);

    let found =
        |more: &[&str]| lines(&done(dir, &[&["query", "notes", "boat"], more].concat())).len();
    assert_eq!((found(&[]), found(&["--semantic", "0"])), (3, 1));
    write(dir, "notes/sea.md", " \n");
    assert_eq!(import(&["notes/*.md"]), [0, 1, 0, 0]);
    assert_eq!(chunks(dir), json!([["other/kept.md", 1, "{}"]]));
}

#[tokio::test(flavor = "multi_thread")]
async fn renamed_column_is_embedded_by_its_new_name_and_its_old_name_is_refused() {
    let dir = tempfile::tempdir().expect("a folder");
    let dir = dir.path();
    let provider = Provider::start().await;
    configure(dir, &provider);
    write(dir, "books.csv", "id,title\n1,Emma\n2,Kim\n");
    let import = ["import", "books.csv", "-n", "books", "--embed"];
    for (more, part) in [
        (["title", "--map", "title=name"], "pass --embed name"),
        (["title", "--exclude", "title"], "--exclude drops"),
    ] {
        let output = run(dir, &[&import[..], &more].concat());
        let message = String::from_utf8_lossy(&output.stderr);
        assert!(
            !output.status.success() && message.contains(part),
            "{more:?}: {message}"
        );
    }
    done(
        dir,
        &[&import[..], &["name", "--map", "title=name"]].concat(),
    );
    assert_eq!(provider.take_texts(), ["Emma", "Kim"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn table_beside_its_readme_is_embedded_by_its_column() {
    let (dir, provider) = (
        tempfile::tempdir().expect("a folder"),
        Provider::start().await,
    );
    let dir = dir.path();
    configure(dir, &provider);
    write(dir, "data/README.md", "# About");
    write(dir, "data/books.csv", "id,title\n1,Emma\n2,Kim\n");
    done(dir, &["import", "data", "-n", "books", "--embed", "title"]);
    assert_eq!(provider.take_texts(), ["Emma", "Kim"]);
    for (arguments, part) in [
        (
            &[
                "import",
                "data/README.md",
                "-n",
                "books",
                "--embed",
                "title",
            ][..],
            "has ids of type uint",
        ),
        (
            &["import", "data/README.md", "-n", "x", "--embed", "line"],
            "name another",
        ),
        (
            &[
                "import",
                "data/README.md",
                "-n",
                "x",
                "--embed",
                "text",
                "--model",
                "m",
            ],
            "unknown embedding model `m`",
        ),
        (
            &[
                "import",
                "data/README.md",
                "-n",
                "x",
                "--format",
                "text",
                "--chunk-overlap",
                "900",
            ],
            "at most half",
        ),
    ] {
        let told = String::from_utf8(run(dir, arguments).stderr).expect("text");
        assert!(told.contains(part), "{arguments:?}: {told}");
    }
}

#[test]
fn text_is_read_in_any_usual_encoding_and_a_long_file_is_replaced_whole() {
    let dir = tempfile::tempdir().expect("a folder");
    let dir = dir.path();
    let utf16: Vec<u8> = "\u{feff}Café\r\n"
        .encode_utf16()
        .flat_map(u16::to_le_bytes)
        .collect();
    for (name, bytes) in [
        ("a", "\u{feff}Café\r\n".as_bytes()),
        ("b", &utf16),
        ("c", b"Caf\xe9"),
        ("d", b"\x7fELF\0\0\x01\0"),
    ] {
        write(dir, &format!("notes/{name}.txt"), bytes);
    }
    let import = [
        "import",
        "notes",
        "-n",
        "notes",
        "--format",
        "text",
        "--encoding",
        "windows-1252",
        "--chunk-size",
        "12",
    ];
    let told = String::from_utf8(run(dir, &import).stderr).expect("text");
    assert!(
        told.contains("notes/d.txt`: expected text, found binary data"),
        "{told}"
    );
    assert_eq!(
        chunks(dir),
        Value::from_iter(["a", "b", "c"].map(|name| json!([
            format!("notes/{name}.txt"),
            1,
            "Café"
        ])))
    );
    for numbers in [0..200, 150..250] {
        write(
            dir,
            "notes/a.txt",
            String::from_iter(numbers.clone().map(|number| format!("line {number}\n\n"))),
        );
        done(dir, &[&import[..], &["--on-error", "skip"]].concat());
        assert_eq!(
            chunks(dir).as_array().expect("a list").len(),
            numbers.len() + 2
        );
    }
}
