//! `elacsym import`, `export`, `query`, `ns`, `snapshot`, `backup` and `restore` on a private bucket.

use std::path::Path;
use std::process::{Command, Output};

use serde_json::{Value, json};

#[cfg(feature = "documents")]
mod documents;
mod exported_schemas;
mod files;
mod folders;
mod lines;
mod locations;
mod operations;
mod options;
mod own_router;
#[cfg(feature = "documents")]
mod reading;
mod relevance;
mod round_trips;
mod safe_defaults;
#[cfg(feature = "documents")]
mod samples;
mod sources;
#[cfg(feature = "documents")]
mod spreadsheets;
mod tables;
mod tenants;
mod texts;
#[cfg(unix)]
mod walks;
mod watch;

fn run(dir: &Path, arguments: &[&str]) -> Output {
    let mut command = Command::new(env!("CARGO_BIN_EXE_elacsym"));
    let (first, rest) = arguments
        .split_at(1 + usize::from(["ns", "alias", "backup", "snapshot"].contains(&arguments[0])));
    let store = dir.join("store");
    command
        .args(first)
        .arg("--storage-url")
        .arg(&store)
        .args(rest);
    command.current_dir(dir).output().expect("it starts")
}

fn done(dir: &Path, arguments: &[&str]) -> String {
    let output = run(dir, arguments);
    let told = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{arguments:?}: {told}");
    String::from_utf8(output.stdout).expect("text")
}

#[test]
fn import_leaves_few_rows_in_the_log_and_many_in_a_segment() {
    for (n_rows, n_unflushed) in [(10, 10), (3_000, 0)] {
        let line = |id| format!("{}\n", json!({"id": id, "text": "word ".repeat(400)}));
        let dir = files::folder(&[(
            "a.ndjson",
            String::from_iter((0..n_rows).map(line)).as_bytes(),
        )]);
        done(dir.path(), &["import", "-n", "t", "a.ndjson"]);
        let stats: Value =
            serde_json::from_str(&done(dir.path(), &["ns", "stats", "t"])).expect("JSON");
        assert_eq!(stats["stats"]["tail"]["rows"], n_unflushed, "{stats}");
    }
}

#[test]
fn export_then_import_reproduces_the_same_documents() {
    let dir = tempfile::tempdir().expect("a folder");
    let dir = dir.path();
    let schema = json!({
        "at": "datetime", "big": "uint", "key": "uuid", "raw": "bytes", "code": "string", "whole": "float",
        "days": "[]datetime", "tags": "[]string", "embedding": {"type": "[2]f32", "ann": true},
        "tokens": "[][2]f32",
    });
    let rows: Vec<Value> = (1..=2_500_u64)
        .map(|id| {
            let tag = ["=1+1", ""][id as usize % 2];
            let texts = ["=SUM(A1)", "", "'tis", "-5", "two\nlines", "\"q\""];
            json!({
                "id": format!("k{id:05}"),
                "at": "2024-03-31T09:05:07.125000000Z",
                "big": u64::MAX - id,
                "key": format!("00000000-0000-4000-8000-{id:012x}"),
                "raw": "3q2+7w==",
                "code": format!("{id:04}"),
                "whole": id as f64,
                "days": ["2024-03-31T00:00:00.000000000Z"],
                "tags": [tag, "a,b"],
                "text": texts[id as usize % 6],
                "embedding": [id as f32 / 3.0, -1.5],
                "tokens": vec![[0.5, id as f32]; 1 + id as usize % 3],
            })
        })
        .collect();
    let lines: String = rows.iter().map(|row| format!("{row}\n")).collect();
    std::fs::write(dir.join("all.ndjson"), lines).expect("written");
    std::fs::write(dir.join("schema.json"), schema.to_string()).expect("written");
    done(
        dir,
        &[
            "import",
            "all.ndjson",
            "-n",
            "all",
            "--schema",
            "schema.json",
        ],
    );
    done(dir, &["export", "all", "-o", "first.ndjson"]);
    let first = std::fs::read_to_string(dir.join("first.ndjson")).expect("written");
    assert_eq!(first.lines().count(), 2_500);
    let row: Value = serde_json::from_str(first.lines().next().expect("a row")).expect("JSON");
    assert_eq!(row["at"], rows[0]["at"], "{row}");
    for file in ["again.ndjson", "again.csv", "again.parquet"] {
        done(dir, &["export", "all", "-o", file]);
        let name = file.replace('.', "-");
        done(dir, &["import", file, "-n", &name]);
        let again = done(dir, &["export", &name]);
        let differs = first.lines().zip(again.lines()).find(|(a, b)| a != b);
        assert_eq!(differs, None, "{file}");
        assert_eq!(again.len(), first.len(), "{file}");
    }
    assert_eq!(done(dir, &["ns", "list", "again"]).lines().count(), 3);
    done(dir, &["ns", "delete", "again-csv"]);
    assert_eq!(done(dir, &["ns", "list", "again"]).lines().count(), 2);
}

#[test]
fn import_accepts_folders_and_globs_and_reports_invalid_inputs() {
    let dir = tempfile::tempdir().expect("a folder");
    let dir = dir.path();
    std::fs::create_dir(dir.join("data")).expect("a folder");
    for (name, text) in [
        ("a.csv", "id;name\n1;fishing boats at sea\n"),
        ("b.csv", "id,name\n2,a pink sky at sea\n"),
        ("notes.bin", "no data"),
    ] {
        std::fs::write(dir.join("data").join(name), text).expect("written");
    }
    done(dir, &["import", "data", "-n", "folder"]);
    done(dir, &["import", "data/*.csv", "-n", "pattern"]);
    for name in ["folder", "pattern"] {
        let found = done(dir, &["query", name, "boats"]);
        assert!(
            found.contains("fishing") && found.lines().count() == 1,
            "{found}"
        );
        assert_eq!(
            done(dir, &["query", name, "--filter", "id >= 1"])
                .lines()
                .count(),
            2
        );
    }
    let preview = done(dir, &["import", "data/a.csv", "-n", "dry", "--dry-run"]);
    assert!(preview.contains("\"rows\""), "{preview}");
    for (arguments, part) in [
        (
            &["import", "missing.csv", "-n", "x"][..],
            "no files match `missing.csv`",
        ),
        (&["import", "data/notes.bin", "-n", "x"], "pass --format"),
        (
            &["import", "data/a.csv", "-n", "x", "--id", "sku"],
            "no column `sku`",
        ),
        (&["export", "dry"], "`dry`"),
    ] {
        let output = run(dir, arguments);
        let told = String::from_utf8_lossy(&output.stderr).into_owned();
        assert!(
            !output.status.success() && told.contains(part),
            "{arguments:?}: {told}"
        );
    }
}

#[test]
fn backup_survives_a_wiped_bucket_and_restores_overwrite_only_on_request() {
    let dir = tempfile::tempdir().expect("a folder");
    let dir = dir.path();
    std::fs::write(dir.join("books.csv"), "id,title\n1,Moby-Dick\n2,Emma\n").expect("written");
    done(dir, &["import", "--namespace", "books", "books.csv"]);
    let books = done(dir, &["query", "books"]);
    done(dir, &["backup", "create", "books", "--to", "vault"]);
    std::fs::remove_dir_all(dir.join("store")).expect("wiped");
    assert_eq!(
        done(dir, &["backup", "list", "books", "--from", "vault"])
            .lines()
            .count(),
        1
    );
    done(dir, &["backup", "verify", "books", "--from", "vault"]);
    done(dir, &["restore", "books", "--from", "vault"]);
    done(dir, &["snapshot", "create", "books", "monday"]);
    for restore in [
        &["restore", "books", "--from", "vault"][..],
        &["snapshot", "restore", "books", "monday"],
    ] {
        let refused = run(dir, restore);
        assert!(
            refused.status.code() == Some(2)
                && String::from_utf8_lossy(&refused.stderr).contains("--overwrite"),
            "{refused:?}"
        );
        done(dir, &[restore, &["--overwrite"]].concat());
    }
    done(dir, &["ns", "branch", "books", "draft"]);
    assert_eq!(
        [
            done(dir, &["query", "books"]),
            done(dir, &["query", "draft"])
        ],
        [books.clone(), books]
    );
}

#[test]
fn every_command_takes_its_namespace_as_an_argument_or_an_option() {
    let dir = tempfile::tempdir().expect("a folder");
    let dir = dir.path();
    for name in ["a.csv", "b.csv"] {
        std::fs::write(dir.join(name), "id,title\n1,a pink sky\n").expect("written");
    }
    done(dir, &["import", "books", "a.csv"]);
    for forgetful in [&["import", "a.csv"][..], &["import", "a.csv", "b.csv"]] {
        let refused = run(dir, forgetful);
        assert!(
            refused.status.code() == Some(2)
                && String::from_utf8_lossy(&refused.stderr).contains("--namespace"),
            "{refused:?}"
        );
    }
    let rows = done(dir, &["export", "books"]);
    assert!(rows.contains("pink"), "{rows}");
    for option in [
        &["--namespace", "books"][..],
        &["--namespace=books"],
        &["-n", "books"],
    ] {
        assert_eq!(
            done(dir, &[&["export", "--format", "ndjson"], option].concat()),
            rows
        );
    }
    for (command, part) in [
        (&["query", "sky"][..], "pink"),
        (&["snapshot", "create", "monday"], "monday"),
        (&["backup", "create", "night"], "night"),
        (&["restore", "night", "--target", "again"], "\"rows\":1"),
        (&["ns", "branch", "draft"], "`draft` from `books`"),
        (&["fsck", "--sum"], "books"),
        (&["gc"], "books"),
        (&["ns", "delete"], "deleted `books`"),
    ] {
        let printed = done(dir, &[command, &["--namespace", "books"]].concat());
        assert!(printed.contains(part), "{command:?}: {printed}");
    }
}

#[test]
fn every_command_exits_quietly_with_its_usual_status_on_a_closed_output_pipe() {
    let dir = tempfile::tempdir().expect("a folder");
    let dir = dir.path();
    std::fs::write(dir.join("a.csv"), "id,title\n1,a pink sky\n").expect("written");
    let closed = || std::io::pipe().expect("a pipe").1;
    let command = |words: &str| {
        let mut command = Command::new(env!("CARGO_BIN_EXE_elacsym"));
        command
            .args(words.split(' '))
            .args(["--storage-url", "store"])
            .current_dir(dir);
        command
    };
    let commands = "import t a.csv, doctor, fsck --sum, gc, inspect ns/, inspect STORE, query t, ns list, ns stats t, \
        snapshot create t, backup create t, admin tiers, admin namespaces show -n t, export t, export t --format csv, \
        export t --format parquet";
    for words in commands.split(", ") {
        let output = command(words).stdout(closed()).output().expect("it starts");
        let told = String::from_utf8_lossy(&output.stderr);
        assert!(
            output.status.success() && (told.is_empty() || words.starts_with("import")),
            "{words}: {told}"
        );
    }
    for (words, code) in [
        ("import t a.csv", 0),
        ("export t -o t.csv", 0),
        ("export missing", 1),
    ] {
        let status = command(words).stdout(closed()).stderr(closed()).status();
        assert_eq!(status.expect("it starts").code(), Some(code), "{words}");
    }
}

#[test]
fn name_that_looks_like_a_formula_is_escaped_in_a_csv_header_and_imported_again() {
    let dir = tempfile::tempdir().expect("a folder");
    let dir = dir.path();
    let row = json!({"id": 1, "=2+2": 1, "+a": 2, "-b": 3, "@c": 4, "'d": 5, "e=": 6});
    std::fs::write(dir.join("a.ndjson"), row.to_string()).expect("written");
    done(dir, &["import", "a", "a.ndjson"]);
    done(dir, &["export", "a", "-o", "a.csv"]);
    let table = std::fs::read_to_string(dir.join("a.csv")).expect("written");
    assert_eq!(table.lines().next(), Some("id,''d,'+a,'-b,'=2+2,'@c,e="));
    done(dir, &["import", "b", "a.csv"]);
    assert_eq!(done(dir, &["export", "b"]), done(dir, &["export", "a"]));
}
