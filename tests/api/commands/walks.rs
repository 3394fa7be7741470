//! Folders and patterns follow the same rules for hidden files, links, pipes and names.

use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt;
use std::process::Command;

use serde_json::json;
use tempfile::TempDir;

use super::files::{folder, import, rows_of};
use super::sources::{import_in, stored};

/// A folder `n` with every kind of entry. Each file is a table of one row, and a text of one chunk.
fn odd_folder(extension: &str) -> TempDir {
    let names = ["n/a", "n/s/b", "n/.env", "n/.git/c", "out/d", "out/e/f"];
    let files = names.map(|name| (format!("{name}.{extension}"), format!("id\n{name}")));
    let dir = folder(&Vec::from_iter(
        files
            .iter()
            .map(|(name, text)| (name.as_str(), text.as_bytes())),
    ));
    for (target, link) in [
        ("../out/d.*", "n/d.*"),
        ("../out/e", "n/e"),
        (".env.*", "n/g.*"),
        ("nowhere", "n/h.*"),
        (".", "n/here"),
        ("..", "n/up"),
        ("..", "n/s/back"),
    ] {
        let link = dir.path().join(link.replace('*', extension));
        std::os::unix::fs::symlink(target.replace('*', extension), link).expect("a link");
    }
    let pipe = dir.path().join(format!("n/pipe.{extension}"));
    assert!(
        Command::new("mkfifo")
            .arg(pipe)
            .status()
            .expect("it starts")
            .success()
    );
    dir
}

#[test]
fn texts_are_regular_visible_files_inside_the_folder_and_the_rest_is_named() {
    let notes = [
        "--follow-links reads: n/d.md",
        "n/g.md",
        "broken links: n/h.md, n/pipe.md",
    ];
    for (arguments, sources, notes) in [
        ("n", "n/a.md n/s/b.md", &notes[..]),
        ("n/**/*.md", "n/a.md n/s/b.md", &notes),
        ("n/**", "n/a.md n/s/b.md", &["folder above: n/up"]),
        ("n/*", "n/a.md", &notes),
        ("n/.*.md n/.git/*", "n/.env.md n/.git/c.md", &[]),
        (
            "n --follow-links",
            "n/a.md n/d.md n/e/f.md n/g.md n/s/b.md",
            &["n/pipe.md"],
        ),
    ] {
        let dir = odd_folder("md");
        let (is_done, printed) = import_in(dir.path(), ".", arguments);
        assert!(
            is_done && notes.iter().all(|note| printed.contains(note)),
            "{arguments}: {printed}"
        );
        assert_eq!(stored(dir.path(), "source"), sources, "{arguments}");
    }
}

#[test]
fn tables_are_found_by_the_same_rules_and_their_outward_links_are_named() {
    for (arguments, ids) in [
        ("n", "n/.env n/a out/d"),
        ("n/**/[a-f.]*.csv", "n/a n/s/b out/d out/e/f"),
    ] {
        let dir = odd_folder("csv");
        let (is_done, told) = import(dir.path(), arguments);
        assert!(
            is_done && told.contains("outside the folder: n/d.csv, n/e"),
            "{arguments}: {told}"
        );
        assert_eq!(stored(dir.path(), "id"), ids, "{arguments}");
    }
}

#[cfg(target_os = "linux")]
#[test]
fn names_that_are_not_utf8_are_read_told_apart_and_pruned() {
    let dir = folder(&[(r"n/caf\xe9.md", b"backslash")]);
    let dir = dir.path();
    let path = |name: &[u8]| dir.join(OsStr::from_bytes(name));
    std::fs::write(path(b"n/caf\xe9.md"), "acute").expect("written");
    std::fs::write(path(b"n/caf\xe8.md"), "grave").expect("written");
    std::fs::write(path(b"n/caf\xe9.csv"), "id\n1").expect("written");
    assert!(import_in(dir, ".", "n/*.md").1.contains("3 new"));
    std::fs::remove_file(path(b"n/caf\xe8.md")).expect("removed");
    assert!(
        import_in(dir, ".", "n --prune")
            .1
            .contains("2 unchanged, 1 removed")
    );
    assert_eq!(stored(dir, "source"), r"n/caf\x5cxe9.md n/caf\xe9.md");
    // Beside more documents, the table would be left out.
    std::fs::remove_file(path(b"n/caf\xe9.md")).expect("removed");
    for (name, argument) in [("folder", "n"), ("pattern", "n/*.csv")] {
        super::done(dir, &["import", "-n", name, argument]);
        assert_eq!(rows_of(dir, &[name]), json!([{"id": 1}]));
    }
}
