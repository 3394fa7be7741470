//! A file has one source wherever the command runs, and `--prune` deletes only the chunks of files that are gone.

use std::path::Path;
use std::process::Command;

use tempfile::TempDir;

use super::files::{folder, rows_of};

/// Imports texts into the namespace `t` from a folder below `dir`. Returns whether that succeeded, and all that the command printed.
pub(super) fn import_in(dir: &Path, current_folder: &str, arguments: &str) -> (bool, String) {
    let arguments = arguments
        .split(' ')
        .map(|word| word.replace("$TOP", &dir.to_string_lossy()));
    let output = Command::new(env!("CARGO_BIN_EXE_elacsym"))
        .args(["import", "-n", "t", "--format", "text", "--storage-url"])
        .arg(dir.join("store"))
        .args(arguments)
        .current_dir(dir.join(current_folder))
        .output()
        .expect("it starts");
    let printed = [output.stdout, output.stderr].concat();
    (
        output.status.success(),
        String::from_utf8_lossy(&printed).into_owned(),
    )
}

/// An attribute of all chunks, sorted.
pub(super) fn stored(dir: &Path, attribute: &str) -> String {
    let rows = rows_of(dir, &["t"]);
    let rows = rows.as_array().expect("rows").iter();
    let mut values: Vec<&str> = rows.filter_map(|row| row[attribute].as_str()).collect();
    values.sort_unstable();
    values.join(" ")
}

fn project() -> TempDir {
    let drop_roots = br#"{"source_root": {"drop": true}}"#;
    folder(&[
        ("p/notes/a.md", b"a"),
        ("p/notes/b.md", b"b"),
        ("p/notes/_posts/c.md", b"c"),
        ("p/notes/.drafts/d.md", b"d"),
        ("p/notes/e.log", b"e"),
        ("q/notes/a.md", b"qa"),
        ("r/r.md", b"r"),
        ("old.json", br#"{"id": "no chunk"}"#),
        ("old.json.schema.json", drop_roots),
    ])
}

/// Runs steps such as `p: notes --prune => 1 removed`, in which `p` is the current folder, and a refusal's text begins with `!`.
fn check(steps: &[&str], texts: &str) {
    let dir = project();
    let dir = dir.path();
    for step in steps {
        let (command, expected) = step.split_once(" => ").unwrap_or((step, ""));
        match command.split_once(": ").expect("a step") {
            ("remove", path) => std::fs::remove_file(dir.join(path)).expect("removed"),
            ("change", path) => std::fs::write(dir.join(path), "new").expect("written"),
            ("rename", paths) => {
                let (old, new) = paths.split_once(' ').expect("two paths");
                std::fs::rename(dir.join(old), dir.join(new)).expect("renamed");
            }
            ("copy", paths) => {
                let (old, new) = paths.split_once(' ').expect("two paths");
                std::fs::copy(dir.join(old), dir.join(new)).expect("copied");
            }
            // Earlier versions stored the same chunks without a root.
            ("forget", _) => drop(super::done(dir, &["import", "-n", "t", "old.json"])),
            (current_folder, arguments) => {
                let (is_done, printed) = import_in(dir, current_folder, arguments);
                let has_text = printed.contains(expected.trim_start_matches('!'));
                assert!(
                    is_done != expected.starts_with('!') && has_text,
                    "{steps:?} at {step}: {printed}"
                );
            }
        }
    }
    assert_eq!(stored(dir, "text"), texts, "{steps:?}");
}

#[test]
fn prune_deletes_only_files_that_are_gone_from_the_named_folder_or_pattern() {
    let all = "p: notes notes/e.log notes/.drafts => 5 new";
    check(
        &[
            all,
            "p: notes --prune => 0 removed",
            "r: . --prune => 0 removed",
        ],
        "a b c d e r",
    );
    check(
        &[
            all,
            "remove: p/notes/e.log",
            "remove: p/notes/.drafts/d.md",
            "r: ../p --prune => 2 removed",
        ],
        "a b c",
    );
    check(
        &[
            all,
            "remove: p/notes/b.md",
            "remove: p/notes/e.log",
            "remove: p/notes/_posts/c.md",
            "p: notes/a.md --prune => put the pattern in quotes",
            "p: notes/*.md --prune => 1 removed",
            "p: notes/**/c.md --prune => 1 removed",
        ],
        "a d e",
    );
}

#[test]
fn file_has_one_source_however_it_is_named() {
    let again = "0 new, 0 changed, 3 unchanged";
    check(
        &[
            "r: ../p/notes $TOP/p/notes/a.md => 3 new",
            &format!("r: $TOP/p/notes => {again}"),
            &format!("p/notes: . --prune => {again}"),
            "change: p/notes/a.md",
            ".: p/../p/notes => 1 changed",
        ],
        "b c new",
    );
}

#[test]
fn files_of_one_name_in_two_folders_never_share_a_source() {
    let clash = "q: notes --prune => !`notes/a.md` that seems to be another";
    check(
        &[
            "p: notes",
            clash,
            ".: q => 1 new",
            "q: notes --prune => 1 unchanged, 0 removed",
        ],
        "a b c qa",
    );
    check(
        &[
            "p: notes",
            "q: notes --prune --moved => 1 changed, 0 unchanged, 2 removed",
        ],
        "qa",
    );
    // One equal file, such as a licence, does not make a copy.
    check(
        &["p: notes", "copy: p/notes/a.md q/notes/a.md", clash],
        "a b c",
    );
}

#[test]
fn moved_or_copied_folder_keeps_its_sources() {
    check(
        &[
            "p: notes",
            "rename: p s",
            "remove: s/notes/b.md",
            "r: . --prune => --moved",
            "s: . --prune => 2 unchanged, 1 removed",
        ],
        "a c r",
    );
    let copies = [
        "p: notes",
        "copy: p/notes/a.md q/notes/a.md",
        "copy: p/notes/b.md q/notes/b.md",
    ];
    for (steps, texts) in [
        (&["q: notes --prune => still in the folder"][..], "a b c"),
        (
            &["q: notes --prune --moved => 2 unchanged, 1 removed"],
            "a b",
        ),
        (
            &[
                "remove: p/notes/_posts/c.md",
                "q: notes --prune => 1 removed",
            ],
            "a b",
        ),
    ] {
        check(&[&copies, steps].concat(), texts);
    }
}

#[test]
fn chunks_without_a_root_are_neither_doubled_nor_pruned_from_elsewhere() {
    let old = ["p: notes notes/e.log", "forget: roots"];
    let check_old = |steps: &[&str], texts| check(&[&old, steps].concat(), texts);
    check_old(
        &["r: . --prune => 0 removed", "q: notes --prune => !--moved"],
        "a b c e r",
    );
    check_old(
        &["p/notes: . --prune => 0 new, 0 changed, 3 unchanged, 0 removed"],
        "a b c e",
    );
    check_old(
        &[
            "remove: p/notes/b.md",
            "change: p/notes/a.md",
            "p: . => would delete: 1",
            "r: ../p --prune => 1 removed",
        ],
        "c e new",
    );
}

#[test]
fn second_source_of_one_file_is_deleted() {
    // From another folder, nothing shows that a changed file is the one without a root.
    check(
        &[
            "p: notes/a.md",
            "change: p/notes/a.md",
            "forget: roots",
            "r: $TOP/p/notes/a.md => 1 new",
            "p: notes/a.md => 1 removed",
        ],
        "new",
    );
}
