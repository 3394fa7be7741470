//! Every option of `elacsym import` has its effect or is refused, and messages name it as it is typed.

use std::collections::BTreeSet;
use std::path::Path;

use serde_json::json;

use super::files::{expect_refusal, expect_rows, folder, import, import_text, rows_of};
use super::sources::{import_in, stored};
use super::{done, run};
use crate::models::mock::{KEY, Provider};

/// The options that every command has.
const OTHER_OPTIONS: &str = "--namespace --url --ca-cert --client-cert --client-key --api-key --storage-url --config --set --help --version";
/// The options that `watch.rs` tries.
const FOLLOWING_OPTIONS: &str = "--watch --git";
/// The options that `tests/qdrant/test_import.py` tries.
const COLLECTION_OPTIONS: &str = "--qdrant-api-key";

/// The arguments of a first import of each kind.
const TEXT: &str = "notes --embed text";
const TABLE: &str = "a.csv --embed t";
const JSON: &str = "a.json --embed t";
const VECTORS: &str = "a.fvecs";

/// Options, the imports that they change, and a part of what is then printed or stored. All others refuse them. `spreadsheets.rs` has
/// the effect of `--sheet`.
#[rustfmt::skip]
const EFFECTS: &[(&str, &[&str], &str)] = &[
    ("--chunk-size 10", &[TEXT], r#""chunk":1"#),
    ("--chunk-size 20 --chunk-overlap 10", &[TEXT], r#""text":"three four five six"#),
    ("--prune", &[TEXT], "0 removed"),
    ("--prune-excluded", &[TEXT], "0 removed"),
    ("--moved", &[TEXT], "1 new"),
    ("--include b.md", &[TEXT], "--include does not name: notes/a.md"),
    ("--no-ignore", &[TEXT], "1 new"),
    ("--convert md=wc", &[TEXT], r#"notes/a.md","text_digest""#),
    ("--read-timeout 9", &[TEXT], "1 new"),
    ("--id k", &[TABLE, JSON], "--map id="),
    ("--vector v", &[TABLE, JSON], r#""vector":[1.0,2.0]"#),
    ("--map k=key", &[TABLE, JSON], r#""key":"x""#),
    ("--exclude t", &[TEXT, TABLE, JSON], "`t`, which --exclude drops"),
    ("--exclude j --json-column j", &[TABLE, JSON], "no column `j`"),
    ("--number-rows", &[TABLE, JSON], "1 rows"),
    ("--json-column j", &[TABLE, JSON], r#""j":{"a":true}"#),
    ("--long-text unfilter", &[TABLE, JSON], "1 rows"),
    ("--path rows", &[JSON], "expected a list at `rows`"),
    ("--nested", &[JSON], r#""o":{"p":1}"#),
    ("--encoding utf-16le", &[TEXT, TABLE, JSON], ""),
    ("--decimal ,", &[TABLE], r#""n":1250"#),
    ("--dates dmy", &[TABLE], "2024-04-03"),
    ("--no-header", &[TABLE], "no column `id`"),
    ("--quoting none", &[TABLE], "quote values"),
    ("--sheet Stock", &[], ""),
    ("--column n=string", &[TABLE], r#""n":"1.250""#),
];

/// Options that every import takes, and a part of what is then printed or stored.
#[rustfmt::skip]
const COMMON_EFFECTS: &[(&str, &str)] = &[
    ("--ttl-seconds 9000", "$expires_at\":\"2"),
    (r#"--schema {"extra":"bool"}"#, "\"extra\""),
    ("--distance-metric dot_product", "dot_product"),
    ("--dry-run", "was not found"),
    ("--json", "{\""),
    ("--on-error never", "--on-error: expected abort or skip"),
    ("--format xml", "--format: expected"),
    ("--follow-links", "\"id\""),
];

fn files(provider: &Provider) -> tempfile::TempDir {
    let model = |name: &str| {
        format!(
            "[[models]]\nname = \"{name}\"\nurl = \"{}/v1\"\napi_key = \"{KEY}\"\ndims = 8\n",
            provider.url
        )
    };
    let config = ["local/all-MiniLM-L6-v2", "two"].map(model).concat();
    folder(&[
        ("config/elacsym.toml", config.as_bytes()),
        ("notes/a.md", b"one two three four five six"),
        (
            "a.csv",
            b"id,t,k,n,on,v,j\n1,walk,x,1.250,3/4/2024,\"[1, 2]\",\"{\"\"a\"\":true}\"\n",
        ),
        (
            "a.json",
            br#"{"id":1,"t":"walk","k":"x","v":[1,2],"j":"{\"a\":true}","o":{"p":1}}"#,
        ),
        (
            "a.fvecs",
            &[
                2_u32.to_le_bytes(),
                1_f32.to_le_bytes(),
                2_f32.to_le_bytes(),
            ]
            .concat(),
        ),
    ])
}

/// Imports into a namespace. Returns all that is printed, with the namespace's documents and schema unless the import is refused.
fn outcome(dir: &Path, name: &str, arguments: &str) -> String {
    let arguments: Vec<&str> = ["import", "-n", name]
        .into_iter()
        .chain(arguments.split(' '))
        .collect();
    let output = run(dir, &arguments);
    let mut printed = [output.stdout, output.stderr].concat();
    if output.status.success() {
        let file = format!("{name}.ndjson");
        printed.extend(run(dir, &["export", name, "-o", &file]).stderr);
        for file in [format!("{file}.schema.json"), file] {
            printed.extend(std::fs::read(dir.join(file)).unwrap_or_default());
        }
    }
    String::from_utf8_lossy(&printed).into_owned()
}

#[test]
fn every_option_is_tried() {
    let dir = folder(&[]);
    let help = done(dir.path(), &["import", "--help"]);
    let is_option = |word: &&str| word.starts_with("--");
    let first_option = |line| str::split_whitespace(line).take(2).find(is_option);
    let options: BTreeSet<&str> = help.lines().filter_map(first_option).collect();
    let effects = EFFECTS
        .iter()
        .map(|effect| effect.0)
        .chain(COMMON_EFFECTS.iter().map(|effect| effect.0));
    let tried = effects
        .chain([
            OTHER_OPTIONS,
            FOLLOWING_OPTIONS,
            COLLECTION_OPTIONS,
            "--embed --model",
        ])
        .flat_map(str::split_whitespace);
    assert_eq!(options, tried.filter(is_option).collect());
}

#[tokio::test(flavor = "multi_thread")]
async fn option_has_its_effect_or_is_refused_for_every_kind_of_file() {
    let provider = Provider::start().await;
    let dir = files(&provider);
    let mut failures = Vec::new();
    let all_kinds = [TEXT, TABLE, JSON, VECTORS];
    let common_effects = COMMON_EFFECTS
        .iter()
        .map(|(options, part)| (*options, &all_kinds[..], *part));
    for (number, (options, kinds, part)) in
        EFFECTS.iter().copied().chain(common_effects).enumerate()
    {
        for (position, kind) in all_kinds.into_iter().enumerate() {
            let arguments = format!("{kind} {options}");
            let printed = outcome(dir.path(), &format!("n{number}-{position}"), &arguments);
            let is_refused = printed.contains("applies only to");
            // For documents it is a pattern, which `folders.rs` tries.
            let part = if (kind, options) == (TEXT, "--exclude t") {
                "1 new"
            } else {
                part
            };
            let is_as_expected = if kinds.contains(&kind) {
                !is_refused && printed.contains(part)
            } else {
                is_refused
            };
            failures.extend((!is_as_expected).then(|| format!("{arguments}: {printed}")));
        }
    }
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}

#[tokio::test(flavor = "multi_thread")]
async fn option_has_its_effect_or_is_refused_though_no_file_has_changed() {
    let provider = Provider::start().await;
    let dir = files(&provider);
    let dir = dir.path();
    for (name, kind) in [("text", TEXT), ("table", TABLE)] {
        outcome(dir, name, kind);
        provider.take_texts();
        for (options, part) in [
            ("--model two", "to switch"),
            ("--model two --dry-run", "to switch"),
            (
                "--distance-metric dot_product",
                "--distance-metric cannot change",
            ),
            (r#"--schema {"extra":"bool"}"#, "\"extra\""),
            ("--ttl-seconds 9000", "$expires_at\":\"2"),
            ("--ttl-seconds 0", "--ttl-seconds: expected"),
            ("--encoding klingon", "--encoding: expected"),
        ] {
            let printed = outcome(dir, name, &format!("{kind} {options}"));
            assert!(printed.contains(part), "{kind} {options}: {printed}");
        }
        assert_eq!(provider.take_texts(), [""; 0]);
    }
    for (name, arguments, part) in [
        (
            "text",
            "notes --embed body",
            "in another attribute than `body`",
        ),
        (
            "table",
            "a.csv --column k=int",
            "the namespace has `k` as string",
        ),
        ("new", "a.fvecs --embed t", "applies only to"),
        (
            "new",
            "a.csv --embed t --id k --number-rows",
            "cannot be used with",
        ),
        (
            "new",
            r#"a.csv --embed t --model two --schema {"t":{"type":"string","embed":"one"}}"#,
            "contradicts",
        ),
    ] {
        let printed = outcome(dir, name, arguments);
        assert!(printed.contains(part), "{arguments}: {printed}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn column_that_an_option_names_must_exist() {
    let provider = Provider::start().await;
    let dir = files(&provider);
    let dir = dir.path();
    done(dir, &["import", "-n", "rows", "a.csv"]);
    done(dir, &["export", "rows", "-o", "a.parquet"]);
    for file in ["a.csv", "a.json", "a.parquet"] {
        for options in [
            "--embed typo",
            "--vector typo",
            "--map typo=x",
            "--json-column typo",
        ] {
            let (is_done, told) = import(dir, &format!("{file} {options}"));
            assert!(
                !is_done && told.contains("no column `typo`"),
                "{file} {options}: {told}"
            );
        }
    }
    assert!(
        import(dir, "a.csv --column typo=int")
            .1
            .contains("expected one of id, t, k")
    );
    assert!(!run(dir, &["export", "t"]).status.success());
    // Each of several files may have its own columns.
    let (is_done, told) = import(dir, "a.csv a.json --map o.p=q --exclude j");
    assert!(
        is_done && told.matches("no column `o.p`").count() == 1,
        "{told}"
    );
    assert_eq!(rows_of(dir, &["t"])[0]["q"], 1);
}

#[test]
fn column_that_only_the_end_of_a_long_file_shows_to_be_missing_costs_no_row() {
    let padding = " ".repeat(1 << 20);
    let lines = String::from_iter((0..20).map(|id| format!("{{\"id\":{id},{padding}\"n\":1}}\n")));
    let dir = folder(&[("a.ndjson", lines.as_bytes())]);
    let (is_done, told) = import(dir.path(), "a.ndjson --map old=new");
    assert!(is_done && told.contains("no column `old`"), "{told}");
    let rows = rows_of(dir.path(), &["t"]);
    assert_eq!(rows.as_array().map(Vec::len), Some(20));
}

#[test]
fn map_renames_a_nested_field_once_at_any_depth() {
    for (maps, line, row) in [
        (
            "--map a.b=x",
            r#"{"id":1,"attributes":{"a":{"b":1}}}"#,
            json!({"id": 1, "x": 1}),
        ),
        (
            "--map g.a=g.b --map g.b=g.a",
            r#"{"id":1,"g.a":1,"g.b":2,"m":{"x":3}}"#,
            json!({"id": 1, "g.a": 2, "g.b": 1, "m.x": 3}),
        ),
        (
            "--map a.b=x",
            r#"{"id":1,"a":{"b":{"c":1}}}"#,
            json!({"id": 1, "x.c": 1}),
        ),
    ] {
        expect_rows(&format!("a.ndjson {maps}"), line, json!([row]), "");
    }
}

#[test]
fn messages_name_flags_in_place_of_parameters() {
    expect_refusal(
        "a.csv",
        "name / Ann",
        "name it (--id), or have the rows numbered (--number-rows)",
    );
    expect_refusal(
        "a.csv --dates ymd",
        "id / 1",
        "--dates: expected dmy or mdy",
    );
    for (command, text, note) in [
        ("a.csv", "id;a;b / 1;12,50;48.137", "(--decimal, --column)"),
        ("a.json", r#"{"id":1,"o":{"p":1}}"#, "; --nested keeps them"),
        (
            "a.json --on-error skip",
            r#"{"id":1,"p":[[1]]}"#,
            "(--exclude)",
        ),
    ] {
        let told = import_text(command, text).2;
        assert!(told.contains(note), "{text}: {told}");
    }
}

#[test]
fn each_file_of_a_folder_keeps_its_encoding_and_no_code_page_is_guessed() {
    let utf16: Vec<u8> = "\u{feff}id\n丙"
        .encode_utf16()
        .flat_map(u16::to_le_bytes)
        .collect();
    let encoded = [
        &b"id\n\xd5\xe2\xca\xc7"[..],
        "id\n这是新".as_bytes(),
        &utf16,
        b"id\nplain",
    ];
    let encoded_folder = |extension: &str| {
        let names = ["a", "b", "c", "d"].map(|name| format!("n/{name}.{extension}"));
        folder(&Vec::from_iter(
            names.iter().map(String::as_str).zip(encoded),
        ))
    };
    let texts = encoded_folder("txt");
    assert!(
        import_in(texts.path(), ".", "n")
            .1
            .contains("(--encoding, such as")
    );
    let texts = encoded_folder("txt");
    let (is_done, printed) = import_in(texts.path(), ".", "n --encoding gbk");
    assert!(
        is_done && printed.contains("`n/b.txt` was read as UTF-8"),
        "{printed}"
    );
    assert_eq!(
        stored(texts.path(), "text").replace("id\n", ""),
        "plain 丙 这是 这是新"
    );
    let tables = encoded_folder("csv");
    let (is_done, told) = import(tables.path(), "n --encoding gbk");
    assert!(is_done && told.contains("read as UTF-8"), "{told}");
    assert_eq!(stored(tables.path(), "id"), "plain 丙 这是 这是新");

    let turkish = folder(&[("n/a.txt", b"a\xe7\xfdklamas\xfdd\xfdr")]);
    let printed = import_in(turkish.path(), ".", "n").1;
    assert!(
        printed.contains("`n/a.txt`: line 1: the text is not valid UTF-8"),
        "{printed}"
    );
    assert!(import_in(turkish.path(), ".", "n --encoding windows-1254").0);
    assert_eq!(stored(turkish.path(), "text"), "açıklamasıdır");
}
