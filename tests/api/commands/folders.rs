//! The files of a folder that are read, the attributes of their chunks, and how they are found again.

use serde_json::{Value, json};

use super::done;
use super::files::{folder, import, rows_of};
use super::sources::stored;
use super::texts::{configure, lines, write};
use crate::models::mock::Provider;

#[test]
fn rules_and_patterns_choose_the_files_and_the_rest_is_named_with_its_reason() {
    let files: &[(&str, &[u8])] = &[
        (".git/info/exclude", b"draft.md"),
        (".gitignore", b"private.md\n*.py\n/p/out/"),
        ("p/src/.gitignore", b"!cart.py"),
        ("p/README.md", b"a"),
        ("p/_posts/tea.md", b"a"),
        ("p/draft.md", b"a"),
        ("p/private.md", b"a"),
        ("p/out/a.md", b"a"),
        ("p/node_modules/a.js", b"a"),
        ("p/env/pyvenv.cfg", b"a"),
        ("p/env/a.rs", b"a"),
        ("p/package.json", b"{}"),
        ("p/photo.png", b"\0"),
        ("p/.notes.md", b"a"),
        ("p/src/cart.py", b"a"),
        ("p/src/other.py", b"a"),
        ("p/src/a.vhd", b"a"),
    ];
    for (arguments, sources, notes) in [
        (
            "p",
            "README.md _posts/tea.md src/cart.py",
            &[
                "--no-ignore reads: p/draft.md, p/out, p/private.md, p/src/other.py",
                "generated files, which --no-ignore reads: p/env, p/node_modules",
                "only by name: p/.notes.md",
                "--include reads: p/photo.png, p/src/a.vhd",
                "--include: p/package.json",
            ][..],
        ),
        ("p/**/*.md", "README.md _posts/tea.md", &["p/private.md"]),
        ("p/*", "README.md", &["p/photo.png"]),
        (
            "p/private.md p/out p/photo.png",
            "out/a.md private.md",
            &["p/photo.png"],
        ),
        (
            "p --include *.md --no-ignore --exclude out/ --exclude p/draft.md",
            "README.md _posts/tea.md private.md",
            &["--exclude names: p/draft.md, p/out"],
        ),
        (
            "p --include src --include *.png",
            "src/a.vhd src/cart.py",
            &["binary files, which --convert reads: p/photo.png"],
        ),
    ] {
        let dir = folder(files);
        let (is_done, told) = import(dir.path(), arguments);
        assert!(
            is_done && notes.iter().all(|note| told.contains(note)),
            "{arguments}: {told}"
        );
        assert_eq!(
            stored(dir.path(), "source").replace("p/", ""),
            sources,
            "{arguments}"
        );
    }
}

#[test]
fn chunks_of_files_that_are_left_out_are_told_and_deleted_only_on_request() {
    let dir = folder(&[
        ("n/a.md", b"a"),
        ("n/private/b.md", b"b"),
        ("n/c.md", b"c"),
        ("n/d.txt", b"d"),
    ]);
    let dir = dir.path();
    import(dir, "n --format text");
    write(dir, "n/.gitignore", "private");
    assert!(
        import(dir, "n --prune")
            .1
            .contains("--prune-excluded would delete: n/private/b.md")
    );
    // No pattern applies to the named folder, or to those above it.
    import(
        dir,
        &format!(
            "{}/n --prune-excluded --include *.md --exclude c.md --exclude n",
            dir.display()
        ),
    );
    assert_eq!(stored(dir, "text"), "a d");
}

#[tokio::test(flavor = "multi_thread")]
async fn folder_is_a_data_set_or_documents_as_its_owner_would_say() {
    let provider = Provider::start().await;
    let (table, code) = (
        br#"{"id": "row", "text": "a"}"#,
        b"def prepare(): return 'a table of one row'",
    );
    type Files<'a> = &'a [(&'a str, &'a [u8])];
    let cases: [(Files<'_>, &str, &str); 6] = [
        (
            &[("n/README.md", b"read"), ("n/package.json", b"{}")],
            "read",
            "",
        ),
        (
            &[("n/train.jsonl", table), ("n/CITATION.txt", b"cite")],
            "a",
            "CITATION.txt",
        ),
        (
            &[
                ("n/train.jsonl", table),
                ("n/make.py", code),
                ("n/.gitignore", b"*.jsonl"),
            ],
            "a",
            "documents beside the tables",
        ),
        (
            &[("n/a.json", b"{}"), ("n/a.py", b"one"), ("n/b.rs", b"two")],
            "one two",
            "left out tables",
        ),
        (
            &[("n/a.json", table), ("n/a.md", b"note")],
            "note",
            "n/a.json",
        ),
        (&[("n/a.odt", b"a")], "", "no file was read"),
    ];
    for (files, texts, note) in cases {
        let dir = folder(files);
        configure(dir.path(), &provider);
        let (is_done, told) = import(dir.path(), "n --embed text");
        assert!(
            is_done != texts.is_empty() && told.contains(note),
            "{texts}: {told}"
        );
        assert_eq!(provider.take_texts().join(" "), texts);
    }
}

#[test]
fn front_matter_gives_attributes_whose_types_suit_all_files() {
    let dir = folder(&[
        (
            "n/a.md",
            b"---\nid: 7\nstars: 4\nday: 2024-03-01\nby: Ann\nsource: web\n---\nOne.",
        ),
        (
            "n/b.md",
            b"---\ntags: zebra, okapi\nstars: 4.5\nby: [Bo, Cy]\n---\nTwo.",
        ),
    ]);
    let dir = dir.path();
    import(dir, "n");
    write(
        dir,
        "n/c.md",
        "---\nstars: many\nday: 2025-01-01\n---\nThree.",
    );
    let (is_done, told) = import(dir, "n");
    assert!(
        is_done
            && told.contains(
                "`n/c.md`: left out `stars`, since its attribute takes only values of type float"
            ),
        "{told}"
    );
    assert_eq!(
        lines(&done(dir, &["query", "t", "okapi"]))[0]["tags"],
        json!(["zebra", "okapi"])
    );
    for (filter, texts) in [
        ("stars > 4", json!(["Two."])),
        ("by CONTAINS 'Ann'", json!(["One."])),
        ("day >= '2025-01-01'", json!(["Three."])),
        (
            "\"front_matter.source\" = 'web' AND \"front_matter.id\" = 7",
            json!(["One."]),
        ),
    ] {
        let rows = lines(&done(dir, &["query", "t", "--filter", filter]));
        assert_eq!(
            Value::from_iter(rows.iter().map(|row| row["text"].clone())),
            texts,
            "{filter}"
        );
    }
}

#[test]
fn chunks_are_found_by_file_name_heading_and_parts_of_identifiers_and_shown_by_file() {
    let sections = String::from_iter(
        (0..5).map(|number| format!("## Bed {number}\n\nTurn the heap\x07[2J.\n\n")),
    );
    let dir = folder(&[
        ("n/Compost.md", format!("# Garden\n\n{sections}").as_bytes()),
        ("n/notes.md", b"A response parser reads each response."),
        ("n/http.py", b"class HTTPResponseParser:\n    pass"),
    ]);
    let dir = dir.path();
    import(dir, "n");
    let found = |arguments: &[&str]| lines(&done(dir, &[&["query", "t"], arguments].concat()));
    for (words, source, n_rows) in [
        ("compost", "n/Compost.md", 5),
        ("garden", "n/Compost.md", 5),
        ("http response parser", "n/http.py", 2),
    ] {
        let rows = found(&[words]);
        assert_eq!(
            (&rows[0]["source"], rows.len()),
            (&json!(source), n_rows),
            "{words}"
        );
    }
    let rows = found(&["heap", "--per-file", "2"]);
    assert!(
        rows.len() == 2
            && rows[0]["highlights"][0]["text"]
                .as_str()
                .expect("a text")
                .contains("Turn the heap")
    );
    let printed = done(dir, &["query", "t", "heap bed 3", "-o", "text"]);
    assert!(
        printed.starts_with(
            "n/Compost.md  Garden\n  line 15  Bed 3\n    ## Bed 3 Turn the heap [2J.\n"
        ),
        "{printed}"
    );
    assert_eq!(printed.lines().count(), 7);
}

#[tokio::test(flavor = "multi_thread")]
async fn text_that_moves_keeps_its_vector() {
    let (dir, provider) = (
        folder(&[("n/a.md", b"# A\nOne.\n# B\nTwo."), ("n/b.md", b"Three.")]),
        Provider::start().await,
    );
    let dir = dir.path();
    configure(dir, &provider);
    let vectors = || {
        assert!(import(dir, "n --embed text --prune").0);
        let rows = rows_of(dir, &["t"]);
        Value::from_iter(
            rows.as_array()
                .expect("rows")
                .iter()
                .map(|row| (row["text"].to_string(), row["embed_text"].clone())),
        )
    };
    let before = vectors();
    assert_eq!(provider.take_texts().len(), 3);
    write(dir, "n/a.md", "Three.");
    write(dir, "n/b.md", "# B\nTwo.");
    write(dir, "n/other/c.md", "# A\nOne.");
    assert_eq!((vectors(), provider.take_texts()), (before, Vec::new()));
}
