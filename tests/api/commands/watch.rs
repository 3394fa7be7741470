//! `elacsym import --watch --git` under random edits, moves, deletions, branch switches and kills.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use elacsym_engine::runtime::clock::sleep_ms;
use serde_json::{Value, json};

use super::files::{folder, import};
use super::texts::{configure, write};
use super::{done, run};
use crate::models::mock::{Provider, vector_of};
use crate::text::Rng;

/// Looks at the namespace until it must be up to date.
const LOOKS_MAX: usize = 600;

struct Watcher(Child);

impl Watcher {
    fn start(dir: &Path) -> Self {
        let mut command = Command::new(env!("CARGO_BIN_EXE_elacsym"));
        command.args("import t repo --watch --git --embed text --storage-url store".split(' '));
        Self(
            command
                .current_dir(dir)
                .stdout(Stdio::null())
                .stderr(Stdio::null())
                .spawn()
                .expect("it starts"),
        )
    }
}

impl Drop for Watcher {
    fn drop(&mut self) {
        self.0.kill().expect("killed");
        self.0.wait().expect("ended");
    }
}

fn git(dir: &Path, arguments: &str) {
    let mut command = Command::new("git");
    command
        .args("-c user.name=test -c user.email=test@example.org -c commit.gpgsign=false".split(' '))
        .args(arguments.split(' '));
    // A hook that runs the tests would else point git at its own repository.
    let command = command
        .env_remove("GIT_DIR")
        .env_remove("GIT_INDEX_FILE")
        .current_dir(dir.join("repo"));
    let output = command.output().expect("git is installed");
    assert!(
        output.status.success(),
        "{arguments}: {}",
        String::from_utf8_lossy(&output.stderr)
    );
}

fn has_git(test: &str) -> bool {
    let is_installed = Command::new("git").arg("--version").output().is_ok();
    if !is_installed {
        println!("SKIPPED {test}: git is not installed");
    }
    is_installed
}

/// The rows of a namespace, and apart from them whether each has the vector of its text.
fn rows(dir: &Path, name: &str) -> (Vec<Value>, bool) {
    let output = String::from_utf8(run(dir, &["export", name]).stdout).expect("text");
    let (mut rows, mut has_vectors) = (super::texts::lines(&output), true);
    for row in &mut rows {
        let expected = vector_of(row["text"].as_str().expect("a text"));
        let fields = row.as_object_mut().expect("a row");
        has_vectors &= fields.remove("embed_text") == Some(json!(expected));
        // It covers the model.
        fields.remove("digest");
    }
    (rows, has_vectors)
}

/// Waits until the namespace equals a fresh import, and returns its texts.
async fn catch_up(dir: &Path, fresh_name: &str) -> Vec<String> {
    done(dir, &["import", fresh_name, "repo"]);
    let (expected, _) = rows(dir, fresh_name);
    for _ in 0..LOOKS_MAX {
        if rows(dir, "t") == (expected.clone(), true) {
            return expected
                .iter()
                .map(|row| row["text"].as_str().expect("a text").to_owned())
                .collect();
        }
        sleep_ms(100).await;
    }
    panic!(
        "{fresh_name}: expected {expected:?}, found {:?}",
        rows(dir, "t")
    );
}

/// The files that the steps change, whether they exist or not.
fn any_path(dir: &Path, rng: &mut Rng) -> PathBuf {
    let path = dir.join(format!("repo/{}/{}.md", rng.below(2), rng.below(3)));
    std::fs::create_dir_all(path.parent().expect("a parent")).expect("a folder");
    path
}

#[tokio::test(flavor = "multi_thread")]
async fn watched_repository_equals_a_fresh_import_and_no_text_is_embedded_again() {
    if !has_git("watched_repository_equals_a_fresh_import_and_no_text_is_embedded_again") {
        return;
    }
    let (dir, provider) = (
        folder(&[("repo/README.md", b"About.")]),
        Provider::start().await,
    );
    let (dir, mut rng) = (dir.path(), Rng(7));
    configure(dir, &provider);
    git(dir, "init -q -b main");
    let (mut watcher, mut branches, mut stored_texts) = (
        Watcher::start(dir),
        vec!["main".to_owned()],
        BTreeSet::new(),
    );
    for round in 0..14 {
        for step in 0..6 {
            let (path, other_path) = (any_path(dir, &mut rng), any_path(dir, &mut rng));
            let text = std::fs::read_to_string(&path).unwrap_or_default();
            match rng.below(9) {
                0 => drop(std::fs::remove_file(path)),
                1 | 2 => drop(std::fs::rename(path, other_path)),
                3 => drop(std::fs::write(other_path, text)),
                4 => {
                    sleep_ms(rng.below(800)).await;
                    drop(watcher);
                    watcher = Watcher::start(dir);
                }
                _ => std::fs::write(path, format!("## Round {round}\n\nStep {step}.\n\n{text}"))
                    .expect("written"),
            }
        }
        // Differs between the branches, so that the wait ends only once the alias has moved.
        write(dir, "repo/round.md", format!("Round {round}."));
        git(dir, "add -A");
        git(dir, "commit -q -m step");
        for is_switched in [false, true] {
            if is_switched && rng.below(3) == 0 {
                branches.push(format!("topic/{round}"));
                git(dir, &format!("checkout -q -b topic/{round}"));
            } else if is_switched {
                git(
                    dir,
                    &format!(
                        "checkout -q {}",
                        branches[rng.below(branches.len() as u64) as usize]
                    ),
                );
            }
            let texts = catch_up(dir, &format!("fresh-{round}-{is_switched}")).await;
            let again = Vec::from_iter(
                provider
                    .take_texts()
                    .into_iter()
                    .filter(|text| stored_texts.contains(text)),
            );
            assert_eq!(again, [""; 0], "round {round}");
            stored_texts.extend(texts);
        }
    }
    assert!(branches.len() > 2 && done(dir, &["ns", "list"]).contains("t.topic-"));
}

#[test]
fn git_and_watch_refuse_what_they_cannot_follow() {
    if !has_git("git_and_watch_refuse_what_they_cannot_follow") {
        return;
    }
    let dir = folder(&[("repo/a.md", b"a"), ("a.csv", b"id\n1")]);
    let dir = dir.path();
    let expect_refusal = |arguments: &str, cause: &str| {
        let (is_done, told) = import(dir, arguments);
        assert!(!is_done && told.contains(cause), "{arguments}: {told}");
    };
    expect_refusal("a.csv --watch", "apply only to documents");
    expect_refusal("missing --watch", "no files match `missing`");
    expect_refusal("repo --watch --ttl-seconds 9", "cannot be used with");
    expect_refusal("repo --git", "to be in a repository");
    git(dir, "init -q -b main");
    assert!(import(dir, "repo").0);
    expect_refusal(
        "repo --git",
        "`t` would become an alias of `t.main`, but is in use",
    );
}

#[test]
fn git_leaves_the_namespaces_and_aliases_that_it_has_not_made() {
    if !has_git("git_leaves_the_namespaces_and_aliases_that_it_has_not_made") {
        return;
    }
    let dir = folder(&[("repo/a.md", b"a"), ("b.md", b"b"), ("c.csv", b"id\n1")]);
    let dir = dir.path();
    git(dir, "init -q -b main");
    let refusal = |name: &str| {
        String::from_utf8(run(dir, &["import", name, "repo", "--git"]).stderr).expect("text")
    };
    done(dir, &["import", "t.main", "b.md"]);
    assert!(
        refusal("t").contains("`t.main` would hold the branch `main`, but was not made by --git")
    );
    done(dir, &["import", "u.v2", "repo"]);
    done(dir, &["alias", "set", "u", "u.v2"]);
    assert!(refusal("u").contains("but is in use"));

    // As the first release with `--git` left them.
    done(dir, &["import", "v.main", "repo"]);
    done(dir, &["alias", "set", "v", "v.main"]);
    done(dir, &["import", "v", "repo", "--git"]);
    git(dir, "checkout -q -b topic");
    done(dir, &["import", "v", "repo", "--git"]);
    assert!(done(dir, &["alias", "list"]).contains("v.topic"));
    done(dir, &["import", "v.table", "c.csv"]);
    git(dir, "checkout -q -b table");
    assert!(refusal("v").contains("was not made by --git"));
}

#[test]
fn worktree_gets_only_the_files_of_its_own_branch() {
    if !has_git("worktree_gets_only_the_files_of_its_own_branch") {
        return;
    }
    for worktree in ["second", "repo/.trees/second"] {
        let dir = folder(&[
            ("repo/a.md", b"Old."),
            ("repo/b.md", b"Gone."),
            ("repo/c.md", b"Kept."),
        ]);
        let dir = dir.path();
        for command in ["init -q -b main", "add -A", "commit -q -m first"] {
            git(dir, command);
        }
        done(dir, &["import", "t", "repo", "--git"]);
        git(dir, &format!("worktree add -q ../{worktree} -b change"));
        write(dir, &format!("{worktree}/a.md"), "New.");
        std::fs::remove_file(dir.join(worktree).join("b.md")).expect("removed");
        done(dir, &["import", "t", worktree, "--git"]);
        assert_eq!(
            sorted_texts(dir, "t.change"),
            ["Kept.", "New."],
            "{worktree}"
        );
        assert_eq!(
            sorted_texts(dir, "t.main"),
            ["Gone.", "Kept.", "Old."],
            "{worktree}"
        );
    }
}

fn sorted_texts(dir: &Path, name: &str) -> Vec<String> {
    let text = |row: &Value| row["text"].as_str().expect("a text").to_owned();
    let mut texts = Vec::from_iter(rows(dir, name).0.iter().map(text));
    texts.sort();
    texts
}

#[tokio::test(flavor = "multi_thread")]
async fn watched_folder_that_is_suddenly_empty_keeps_its_chunks() {
    let dir = folder(&[("disk/a.md", b"One."), ("disk/sub/b.md", b"Two.")]);
    let dir = dir.path();
    let log = std::fs::File::create(dir.join("log")).expect("a file");
    let mut command = Command::new(env!("CARGO_BIN_EXE_elacsym"));
    command
        .args("import t disk --watch --storage-url store".split(' '))
        .current_dir(dir);
    let _watcher = Watcher(
        command
            .stdout(Stdio::null())
            .stderr(log)
            .spawn()
            .expect("it starts"),
    );
    let wait_until = async |is_done: &(dyn Fn() -> bool + Sync)| {
        for _ in 0..LOOKS_MAX {
            if is_done() {
                return;
            }
            sleep_ms(100).await;
        }
        panic!("{:?}", std::fs::read_to_string(dir.join("log")));
    };
    wait_until(&|| sorted_texts(dir, "t").len() == 2).await;

    std::fs::rename(dir.join("disk"), dir.join("away")).expect("moved");
    std::fs::create_dir(dir.join("disk")).expect("a folder");
    wait_until(&|| {
        std::fs::read_to_string(dir.join("log"))
            .is_ok_and(|told| told.contains("may not be mounted"))
    })
    .await;
    assert_eq!(sorted_texts(dir, "t"), ["One.", "Two."]);

    std::fs::rename(dir.join("away/a.md"), dir.join("disk/a.md")).expect("moved");
    wait_until(&|| sorted_texts(dir, "t") == ["One."]).await;
}
