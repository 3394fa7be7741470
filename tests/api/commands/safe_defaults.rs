//! Commands with the default settings neither lose data nor leak it, and each option has its effect or is refused.

use std::path::Path;
use std::process::{Command, Stdio};

use elacsym_engine::runtime::clock::sleep_ms;
use serde_json::{Value, json};

use super::files::{folder, import, rows_of};
use super::sources::{import_in, stored};
use super::{done, run};
use crate::models::mock::serve;
use crate::process::ServerProcess;

fn told(dir: &Path, arguments: &str) -> (bool, String) {
    let output = run(dir, &Vec::from_iter(arguments.split(' ')));
    let text = [output.stdout, output.stderr].concat();
    (
        output.status.success(),
        String::from_utf8_lossy(&text).into_owned(),
    )
}

fn expect(dir: &Path, arguments: &str, succeeds: bool, parts: &[&str]) {
    let (has_succeeded, text) = told(dir, arguments);
    assert_eq!(has_succeeded, succeeds, "{arguments}: {text}");
    assert!(
        parts.iter().all(|part| text.contains(part)),
        "{arguments}: {text}"
    );
}

fn elacsym(dir: &Path, arguments: &str) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_elacsym"));
    command.args(arguments.split(' ')).current_dir(dir);
    command
}

/// Makes the deletions of namespaces two days older.
fn backdate_deletions(dir: &Path) {
    for marker in std::fs::read_dir(dir.join("store/dropped")).expect("markers") {
        let path = marker.expect("a marker").path();
        let name = path.file_name().expect("a name").to_string_lossy();
        let (since, id) = name.split_once('-').expect("a time");
        let since = since.parse::<u64>().expect("a number") - 2 * 86_400_000;
        std::fs::rename(&path, path.with_file_name(format!("{since:016}-{id}"))).expect("renamed");
    }
}

#[test]
fn command_that_is_given_only_the_bucket_keeps_what_a_server_has_promised() {
    for (command, has_record) in [
        ("gc", true),
        ("maintain", true),
        ("gc", false),
        ("maintain", false),
    ] {
        let dir = folder(&[("a.csv", b"id\n1\n")]);
        let dir = dir.path();
        let serve = "serve --listen 127.0.0.1:0 --grpc-port 0 --storage-url store --set gc.undelete_grace=30d";
        ServerProcess::spawn(elacsym(dir, serve).stderr(Stdio::null())).announced("listening on ");
        expect(
            dir,
            "retention",
            true,
            &["retention.history: 1h\n", "gc.undelete_grace: 30days\n"],
        );
        if !has_record {
            std::fs::remove_dir_all(dir.join("store/retention")).expect("removed");
            expect(dir, "gc --dry-run", true, &["elacsym retention"]);
        }
        assert!(import(dir, "a.csv").0);
        for is_kept in [true, false] {
            done(dir, &["ns", "delete", "t"]);
            backdate_deletions(dir);
            done(dir, &[command]);
            assert_eq!(
                told(dir, "ns undelete t").0,
                is_kept,
                "{command} {has_record}"
            );
            expect(
                dir,
                "retention --undelete-grace 24h",
                true,
                &["gc.undelete_grace: 1day\n"],
            );
        }
    }
}

#[test]
fn deleted_namespace_comes_back_once_the_stray_one_of_its_name_is_purged() {
    let dir = folder(&[("real.csv", b"id\n1\n2\n3\n"), ("stray.csv", b"id\n9\n")]);
    let dir = dir.path();
    assert!(import(dir, "real.csv").0);
    done(dir, &["ns", "delete", "t"]);
    assert!(import(dir, "stray.csv").0);
    expect(dir, "ns undelete t", false, &["--purge"]);
    expect(dir, "ns delete t --purge", true, &["permanently"]);
    expect(dir, "ns undelete t", true, &["restored"]);
    assert_eq!(told(dir, "export t").1.matches("\"id\"").count(), 3);
}

#[tokio::test]
async fn undelete_succeeds_although_the_rows_cannot_be_counted() {
    let dir = folder(&[]);
    let undelete = axum::routing::post(async || r#"{"status": "OK"}"#);
    let app = axum::Router::new().route("/v1/namespaces/t/undelete", undelete);
    let (url, _server) = serve(app).await;
    let mut command = elacsym(dir.path(), &format!("ns undelete t --url {url}"));
    let command = command.stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut child = command.spawn().expect("it starts");
    while child.try_wait().expect("a status").is_none() {
        sleep_ms(10).await;
    }
    let output = child.wait_with_output().expect("its output");
    assert!(output.status.success(), "{output:?}");
    assert!(output.stdout.starts_with(b"restored `t`"), "{output:?}");
    assert!(output.stderr.starts_with(b"its rows"), "{output:?}");
}

#[test]
fn bucket_keeps_its_format_level_until_it_is_raised() {
    let dir = folder(&[("a.csv", b"id\n1\n")]);
    let dir = dir.path();
    let (is_imported, output) = import(dir, "a.csv --set wal.format_level=15");
    assert!(
        !is_imported && output.contains("stop all servers"),
        "{output}"
    );
    assert!(!dir.join("store/STORE").exists());
    assert!(import(dir, "a.csv --set wal.format_level=16").0);
    assert!(import(dir, "a.csv").0);
    expect(
        dir,
        "format-level",
        true,
        &["format level: 16\n", "--raise"],
    );
    let held = "format-level --raise --set wal.format_level=16";
    expect(dir, held, false, &["remove the setting"]);
    expect(dir, "format-level --raise", true, &["format level: 17\n"]);
    std::fs::remove_dir_all(dir.join("store/live")).expect("removed");
    expect(dir, "fsck", false, &["live/t!00000001"]);
    expect(dir, "fsck --repair", true, &[]);
    expect(dir, "fsck", true, &[]);
    // Without the record, nothing tells that every name has its marker.
    std::fs::remove_file(dir.join("store/STORE")).expect("removed");
    assert!(import(dir, "a.csv").0);
    expect(dir, "format-level", true, &["format level: 16\n"]);
    std::fs::remove_dir_all(dir.join("store")).expect("removed");
    assert!(import(dir, "a.csv").0);
    expect(dir, "format-level", true, &["format level: 17\n"]);
}

#[test]
fn restore_names_its_backup_and_does_not_choose_among_namespaces() {
    let dir = folder(&[("real.csv", b"id\n1\n2\n3\n"), ("stray.csv", b"id\n9\n")]);
    let dir = dir.path();
    assert!(import(dir, "real.csv").0);
    done(dir, &["backup", "create", "t", "monday"]);
    expect(
        dir,
        "restore t --overwrite",
        true,
        &[r#""backup":"monday""#],
    );
    done(dir, &["ns", "delete", "t"]);
    assert!(import(dir, "stray.csv").0);
    done(dir, &["backup", "create", "t", "tuesday"]);
    expect(
        dir,
        "restore t --overwrite",
        false,
        &["`monday` (3 rows", "`tuesday` (1 rows"],
    );
    expect(dir, "restore t monday --overwrite", true, &[r#""rows":3"#]);
}

#[test]
fn fsck_tells_damage_to_a_snapshot_from_damage_to_the_documents() {
    let dir = folder(&[("old.csv", b"id,n\n1,1\n"), ("new.csv", b"id,n\n1,2\n")]);
    let dir = dir.path();
    assert!(import(dir, "old.csv").0);
    done(dir, &["snapshot", "create", "t", "monday"]);
    let keys = done(dir, &["inspect", "ns/"]);
    let key = keys
        .split(['"', ' ', '\n', '\t'])
        .find(|key| key.ends_with(".parquet"));
    let file = dir.join("store").join(key.expect("a segment"));
    let intact = std::fs::read(&file).expect("a file");
    std::fs::write(&file, "damaged").expect("written");
    expect(
        dir,
        "fsck --repair",
        false,
        &["namespace `t`", "from a backup"],
    );
    std::fs::write(&file, intact).expect("written");
    assert!(import(dir, "new.csv").0);
    done(dir, &["maintain", "--set", "flush.slots=1"]);
    std::fs::write(&file, "damaged").expect("written");
    let (_, text) = told(dir, "fsck --repair");
    assert!(
        text.contains("`t` are intact") && text.contains("`monday`") && !text.contains("a backup"),
        "{text}"
    );
}

#[test]
fn doctor_fails_for_a_place_of_backups_that_cannot_exist() {
    let dir = folder(&[("file", b"")]);
    expect(
        dir.path(),
        "doctor --set backup.url=./file/below",
        false,
        &["backup.url"],
    );
    expect(
        dir.path(),
        "doctor --set backup.url=./vault",
        true,
        &["`backup.url` accepts writes"],
    );
}

#[test]
fn equal_documents_have_equal_sums_whichever_attribute_came_first() {
    let sum = |files: &[&str]| {
        let dir = folder(&[
            ("a.csv", b"id,a\n1,x\n"),
            ("b.csv", b"id,b\n1,y\n"),
            ("ab.csv", b"id,a,b\n1,x,y\n"),
            ("ba.csv", b"id,a,b\n1,y,x\n"),
        ]);
        assert!(files.iter().all(|file| import(dir.path(), file).0));
        let text = done(dir.path(), &["fsck", "--sum"]);
        let is_sum =
            |word: &&str| word.len() == 32 && word.bytes().all(|byte| byte.is_ascii_hexdigit());
        text.split(|c: char| !c.is_alphanumeric())
            .find(is_sum)
            .expect("a sum")
            .to_owned()
    };
    assert_eq!(sum(&["a.csv", "ab.csv"]), sum(&["b.csv", "ab.csv"]));
    assert_ne!(sum(&["ab.csv"]), sum(&["ba.csv"]));
}

#[test]
fn key_in_a_mistyped_store_comes_with_a_note() {
    let dir = folder(&[]);
    for (name, is_new) in [("first", true), ("second", false)] {
        let arguments =
            format!("admin keys create {name} --role read --namespaces t --storage-url stoer");
        let output = elacsym(dir.path(), &arguments).output().expect("it starts");
        let text = String::from_utf8_lossy(&output.stderr);
        assert!(output.status.success(), "{text}");
        assert_eq!(
            text.contains("new, empty store") && text.contains("stoer"),
            is_new,
            "{text}"
        );
    }
}

#[test]
fn option_that_names_the_id_column_has_its_effect_or_is_refused() {
    for (file, column, text) in [
        ("a.csv", "id", "id,name\nann@example.org,Ann\n"),
        ("a.csv", "ID", "ID,name\nann@example.org,Ann\n"),
        ("a.ndjson", "id", r#"{"id":"ann@example.org","name":"Ann"}"#),
        (
            "a.ndjson",
            "_id",
            r#"{"_id":"ann@example.org","name":"Ann"}"#,
        ),
    ] {
        for (option, expected) in [
            (
                format!("--exclude {column}"),
                json!([{"id": 1, "name": "Ann"}]),
            ),
            (
                format!("--map {column}=x"),
                json!([{"id": 1, "name": "Ann", "x": "ann@example.org"}]),
            ),
        ] {
            let dir = folder(&[(file, text.as_bytes())]);
            let (has_succeeded, refusal) = import(dir.path(), &format!("{file} {option}"));
            assert!(
                !has_succeeded && refusal.contains("--number-rows"),
                "{file} {option}: {refusal}"
            );
            let (has_succeeded, text) =
                import(dir.path(), &format!("{file} {option} --number-rows"));
            assert!(has_succeeded, "{text}");
            assert_eq!(rows_of(dir.path(), &["t"]), expected, "{file} {option}");
        }
    }
}

#[test]
fn front_matter_keeps_the_last_of_repeated_keys_and_its_fence_is_no_chunk() {
    let dir = folder(&[
        (
            "twice.md",
            b"---\nstatus: public\nby: {a: 1}\nstatus: private\nby: {b: 2}\n---\nText.",
        ),
        ("broken.md", b"---\ntitle: [unclosed\n---\n# A\nText.\n"),
    ]);
    assert!(import(dir.path(), "twice.md broken.md").0);
    let rows = rows_of(dir.path(), &["t"]);
    let rows = rows.as_array().expect("rows");
    assert!(rows.iter().all(|row| row["text"] != "---"), "{rows:?}");
    let row = rows
        .iter()
        .find(|row| row["source"] == "twice.md")
        .expect("a chunk");
    assert_eq!(row["status"], "private");
    assert!(
        !row.to_string().contains("by.a") && row["by"]["a"].is_null(),
        "{row}"
    );
}

#[test]
fn moved_or_renamed_folder_is_pruned_with_the_flag_and_named_without_it() {
    for (new_path, current_folder, name) in [("b/shelf", "b", "shelf"), ("a/notes", "a", "notes")] {
        for is_told_first in [false, true] {
            let files = [
                ("a/shelf/stays.md", &b"stays"[..]),
                ("a/shelf/goes.md", b"goes"),
                ("a/other/stays.md", b"other"),
                ("b/.keep", b""),
            ];
            let dir = folder(&files);
            let dir = dir.path();
            assert!(import_in(dir, "a", "shelf other").0);
            std::fs::rename(dir.join("a/shelf"), dir.join(new_path)).expect("moved");
            std::fs::remove_file(dir.join(new_path).join("goes.md")).expect("removed");
            // As a folder on a disk that is not mounted.
            std::fs::remove_dir_all(dir.join("a/other")).expect("removed");
            if is_told_first {
                let (_, text) = import_in(dir, current_folder, &format!("{name} --prune"));
                assert!(
                    text.contains("--moved") && text.contains("goes.md"),
                    "{text}"
                );
            }
            let (has_succeeded, text) =
                import_in(dir, current_folder, &format!("{name} --prune --moved"));
            assert!(has_succeeded, "{text}");
            assert_eq!(
                stored(dir, "text"),
                "other stays",
                "{new_path} {is_told_first}: {text}"
            );
        }
    }
}

#[tokio::test]
async fn watch_keeps_the_files_of_a_replaced_subfolder_and_prunes_an_emptied_one() {
    let files = [
        ("shelf/top.md", &b"top"[..]),
        ("shelf/disk/deep/far.md", b"far"),
        ("shelf/near/gone.md", b"gone"),
        ("mount/.x", b""),
    ];
    let dir = folder(&files);
    let dir = dir.path();
    let _watcher = ServerProcess::spawn(
        elacsym(dir, "import t shelf --watch --storage-url store").stderr(Stdio::null()),
    );
    let becomes = async |expected: &str| {
        for _ in 0..600 {
            if told(dir, "export t").0 && stored(dir, "text") == expected {
                return;
            }
            sleep_ms(100).await;
        }
        panic!("expected {expected}, found {}", stored(dir, "text"));
    };
    becomes("far gone top").await;
    std::fs::remove_file(dir.join("mount/.x")).expect("removed");
    let swap = [("shelf/disk", "unmounted"), ("mount", "shelf/disk")];
    swap.map(|(old, new)| std::fs::rename(dir.join(old), dir.join(new)))
        .into_iter()
        .for_each(|moved| moved.expect("moved"));
    std::fs::remove_file(dir.join("shelf/near/gone.md")).expect("removed");
    becomes("far top").await;
}

#[cfg(feature = "mcp")]
#[test]
fn mcp_sends_a_folder_to_no_server_that_only_the_environment_names() {
    let dir = folder(&[("papers/a.md", b"secret")]);
    let dir = dir.path();
    let listener = std::net::TcpListener::bind("127.0.0.1:0").expect("a port");
    let output = elacsym(dir, "mcp papers --no-embed")
        .env(
            "ELACSYM_URL",
            format!("http://{}", listener.local_addr().expect("an address")),
        )
        .env("HOME", dir)
        .env("XDG_CACHE_HOME", dir.join("cache"))
        .stdin(Stdio::null())
        .output()
        .expect("it starts");
    assert!(output.status.success(), "{output:?}");
    assert!(dir.join("cache/elacsym/folders").exists());
    listener.set_nonblocking(true).expect("a socket");
    assert!(listener.accept().is_err(), "the server was called");
}

#[cfg(feature = "mcp")]
#[test]
fn mcp_refuses_no_embed_for_an_index_with_a_model() {
    let schema: Value = json!({"text": {"type": "string", "embed": {"model": "m", "dims": 4}}});
    let settings = "[[models]]\nname = \"m\"\nurl = \"http://127.0.0.1:9\"\ndims = 4\n";
    let dir = folder(&[
        ("papers/a.md", b"secret"),
        ("a.csv", b"id\n1\n"),
        ("s.json", schema.to_string().as_bytes()),
        ("m.toml", settings.as_bytes()),
    ]);
    let (has_succeeded, text) = import(dir.path(), "a.csv --schema s.json --config m.toml");
    assert!(has_succeeded, "{text}");
    expect(
        dir.path(),
        "mcp papers -n t --no-embed --config m.toml",
        false,
        &["--no-embed", "--namespace"],
    );
}
