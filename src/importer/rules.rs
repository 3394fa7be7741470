//! The files that a folder's owner would not call its documents: those that git ignores, generated ones, and those that the user
//! leaves out by a pattern.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use ignore::gitignore::{Gitignore, GitignoreBuilder};

use super::arguments::ImportArgs;
use crate::error::{Error, Result};
use elacsym_engine::format::path::STORE;

/// Dependencies, the products of builds, and the lock files of programs.
const GENERATED: [&str; 10] = [
    "node_modules/",
    "__pycache__/",
    "*.min.js",
    "*.min.css",
    "*.js.map",
    "*.lock",
    "package-lock.json",
    "pnpm-lock.yaml",
    "go.sum",
    "~$*",
];
/// Files that mark their folder as a cache, a virtual environment, or a store of Elacsym.
const GENERATED_MARKS: [&str; 3] = ["CACHEDIR.TAG", "pyvenv.cfg", STORE];
/// The files of rules in a folder. Later ones win.
const RULE_FILES: [&str; 3] = [".git/info/exclude", ".gitignore", ".ignore"];

/// The reason to mention an entry.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Oddity {
    OutwardLink,
    FollowedLink,
    LinkAbove,
    NoRegularFile,
    Unreadable,
    Hidden,
    Ignored,
    Generated,
    Excluded,
    NotIncluded,
    UnknownFormat,
    Table,
    Binary,
}

/// The patterns of `--include` and `--exclude`.
#[derive(Debug, Clone)]
pub(super) struct Patterns {
    included: Gitignore,
    excluded: Gitignore,
    generated: Gitignore,
    reads_ignored: bool,
}

fn compile<'a>(flag: &str, patterns: impl IntoIterator<Item = &'a str>) -> Result<Gitignore> {
    let invalid = |error| {
        Error::invalid(format!("{flag}: expected a pattern as in .gitignore")).with_source(error)
    };
    let mut builder = GitignoreBuilder::new("");
    for pattern in patterns {
        let pattern = pattern
            .strip_prefix("./")
            .map_or_else(|| pattern.to_owned(), |rest| format!("/{rest}"));
        builder.add_line(None, &pattern).map_err(invalid)?;
    }
    builder.build().map_err(invalid)
}

impl Patterns {
    /// Errors: `InvalidRequest`.
    pub(super) fn new(args: &ImportArgs) -> Result<Self> {
        // For a table, `--exclude` names a column, which need not be a valid pattern.
        let is_pattern =
            |text: &&String| args.expects_documents() || compile("", [text.as_str()]).is_ok();
        Ok(Self {
            included: compile(
                "--include",
                args.documents.include.iter().map(String::as_str),
            )?,
            excluded: compile(
                "--exclude",
                args.exclude.iter().filter(is_pattern).map(String::as_str),
            )?,
            generated: compile("", GENERATED)?,
            reads_ignored: args.documents.no_ignore,
        })
    }

    /// Whether `--include` names a file, given as for [`Self::check`].
    pub(super) fn includes(&self, paths: [&Path; 2]) -> bool {
        matches(&self.included, paths, false)
    }

    /// The reason to leave out an entry, given by its paths from the folder and as typed.
    pub(super) fn check(&self, paths: [&Path; 2], is_folder: bool) -> Option<Oddity> {
        if matches(&self.excluded, paths, is_folder) {
            return Some(Oddity::Excluded);
        }
        (!is_folder && !self.included.is_empty() && !self.includes(paths))
            .then_some(Oddity::NotIncluded)
    }
}

/// Whether patterns name an entry or one of its folders, up to the one that was named.
fn matches(patterns: &Gitignore, [path, typed_path]: [&Path; 2], is_folder: bool) -> bool {
    let entries = path
        .ancestors()
        .zip(typed_path.ancestors())
        .take(path.components().count());
    let verdicts = entries.enumerate().flat_map(|(depth, paths)| {
        <[&Path; 2]>::from(paths).map(|path| patterns.matched(path, is_folder || depth > 0))
    });
    verdicts
        .into_iter()
        .find(|verdict| !verdict.is_none())
        .is_some_and(|verdict| verdict.is_ignore())
}

/// The rules for one walk.
pub(super) struct Rules<'a> {
    pub(super) patterns: &'a Patterns,
    /// The highest folder whose rules count: that of the repository, or else the one that was named.
    top: PathBuf,
    /// The user's own rules, for all repositories.
    global: Option<Gitignore>,
    by_folder: BTreeMap<PathBuf, Gitignore>,
}

fn is_repository(folder: &Path) -> bool {
    folder.join(".git").exists()
}

/// Like git, passes over a missing file and an invalid line.
fn read_rules(folder: &Path) -> Gitignore {
    let mut builder = GitignoreBuilder::new(folder);
    for path in RULE_FILES
        .map(|name| folder.join(name))
        .into_iter()
        .filter(|path| path.is_file())
    {
        builder.add(path);
    }
    builder.build().unwrap_or_else(|_| Gitignore::empty())
}

impl<'a> Rules<'a> {
    /// `root` is the walked folder, without links.
    pub(super) fn new(patterns: &'a Patterns, root: &Path) -> Self {
        let repository = root.ancestors().find(|folder| is_repository(folder));
        Self {
            patterns,
            top: repository.unwrap_or(root).to_owned(),
            global: repository.map(|folder| GitignoreBuilder::new(folder).build_global().0),
            by_folder: BTreeMap::new(),
        }
    }

    /// The reason to leave out an entry below the root that nobody has named.
    pub(super) fn check_ignored(&mut self, entry: &Path, is_folder: bool) -> Option<Oddity> {
        if self.patterns.reads_ignored {
            return None;
        }
        let mut verdict = None;
        for folder in entry
            .ancestors()
            .skip(1)
            .take_while(|folder| folder.starts_with(&self.top))
        {
            let rules = self
                .by_folder
                .entry(folder.to_owned())
                .or_insert_with(|| read_rules(folder));
            let found = rules.matched(entry, is_folder);
            if !found.is_none() {
                verdict = Some(found.is_ignore());
                break;
            }
            if is_repository(folder) {
                break;
            }
        }
        let is_global = || {
            (self.global.as_ref()).is_some_and(|rules| rules.matched(entry, is_folder).is_ignore())
        };
        if verdict.unwrap_or_else(is_global) {
            return Some(Oddity::Ignored);
        }
        let name = entry.file_name().unwrap_or_default();
        let is_generated = self.patterns.generated.matched(name, is_folder).is_ignore()
            || (is_folder && GENERATED_MARKS.iter().any(|mark| has_file(entry, mark)));
        is_generated.then_some(Oddity::Generated)
    }
}

/// Compares the name too, since a file system may ignore its case.
fn has_file(folder: &Path, name: &str) -> bool {
    let is_listed = || {
        folder
            .read_dir()
            .into_iter()
            .flatten()
            .flatten()
            .any(|entry| entry.file_name() == name)
    };
    folder.join(name).is_file() && is_listed()
}
