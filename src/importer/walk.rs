//! The files below a folder or behind a pattern, by one set of rules: regular files only, no hidden name unless the pattern spells
//! its dot, no folder twice, and no link out of the folder in silence. A walk for documents also follows `rules.rs`.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ffi::{OsStr, OsString};
use std::io;
use std::path::{Path, PathBuf};

use glob::{MatchOptions, Pattern};

use super::location::unreadable_error;
use super::rules::{Oddity, Patterns, Rules};
use crate::error::Result;

/// Entries that a note names.
const NAMES_MAX: usize = 5;

/// A folder or a pattern.
#[derive(Debug)]
pub(super) struct Scope {
    /// The folder as it was typed, or the part of a pattern before its first wildcard, which may be empty.
    pub(super) folder: PathBuf,
    pub(super) is_pattern: bool,
    /// The last one matches the names of files.
    steps: Vec<Step>,
}

/// A part of a pattern between two slashes.
#[derive(Debug)]
enum Step {
    Name(OsString),
    Wildcard(Pattern),
    /// `**`.
    AnyFolders,
}

/// The treatment of links that lead out of the folder, or to something hidden in it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum OutwardLinks {
    LeaveOut,
    FollowAndTell,
    Follow,
}

/// The outcome of a walk.
#[derive(Debug, Default)]
pub(super) struct Walk {
    /// The paths from the scope's folder.
    pub(super) files: Vec<PathBuf>,
    pub(super) oddities: BTreeMap<Oddity, BTreeSet<PathBuf>>,
}

fn is_hidden(name: &OsStr) -> bool {
    name.as_encoded_bytes().starts_with(b".")
}

/// Whether a hidden entry is one that nobody misses.
fn is_housekeeping(name: &OsStr) -> bool {
    [
        ".git",
        ".gitignore",
        ".gitattributes",
        ".ignore",
        ".DS_Store",
    ]
    .iter()
    .any(|known| name == *known)
}

impl Step {
    /// `None` for an invalid pattern.
    fn parse(part: &OsStr) -> Option<Self> {
        let text = part.to_string_lossy();
        match &*text {
            "**" => Some(Self::AnyFolders),
            _ if text.contains(['*', '?', '[']) && !text.starts_with(r"\\") => {
                Pattern::new(&text).ok().map(Self::Wildcard)
            }
            _ => Some(Self::Name(part.to_owned())),
        }
    }

    fn matches(&self, name: &OsStr) -> bool {
        let options = MatchOptions {
            require_literal_leading_dot: true,
            ..MatchOptions::new()
        };
        match self {
            Self::Name(own_name) => own_name == name,
            Self::Wildcard(pattern) => {
                (!is_hidden(name) || pattern.as_str().starts_with('.'))
                    && pattern.matches_with(&name.to_string_lossy(), options)
            }
            Self::AnyFolders => !is_hidden(name),
        }
    }

    /// The names in a folder that may match, sorted.
    fn names_in(&self, folder: &Path) -> io::Result<Vec<OsString>> {
        if let Self::Name(name) = self {
            let is_present = folder.join(name).symlink_metadata().is_ok();
            return Ok(Vec::from_iter(is_present.then(|| name.clone())));
        }
        let names = folder.read_dir()?.map(|entry| Ok(entry?.file_name()));
        let mut names = names.collect::<io::Result<Vec<OsString>>>()?;
        names.sort();
        Ok(names)
    }
}

impl Scope {
    /// Interprets an argument; `None` if it is the name of one file, which may not exist.
    pub(super) fn of(argument: &Path) -> Option<Self> {
        let is_pattern = !argument.exists();
        let (mut folder, mut steps) = (PathBuf::new(), Vec::new());
        if is_pattern {
            for part in argument {
                match Step::parse(part)? {
                    Step::Name(name) if steps.is_empty() => folder.push(name),
                    step => steps.push(step),
                }
            }
        } else if argument.is_dir() {
            folder.push(argument);
            steps.push(Step::AnyFolders);
        }
        if matches!(steps.last()?, Step::AnyFolders) {
            steps.push(Step::parse("*".as_ref())?);
        }
        Some(Self {
            folder,
            is_pattern,
            steps,
        })
    }

    /// The folder without links; `None` if it does not exist.
    pub(super) fn real_folder(&self) -> Option<PathBuf> {
        Path::new(".").join(&self.folder).canonicalize().ok()
    }

    /// Whether the folder has no entry at all.
    pub(super) fn is_empty(&self) -> bool {
        let entries = self.real_folder().and_then(|folder| folder.read_dir().ok());
        entries.is_some_and(|mut entries| entries.next().is_none())
    }

    /// Whether a file at this absolute path would be found, if it existed.
    pub(super) fn covers(&self, path: &Path) -> bool {
        let Some(real_folder) = self.real_folder() else {
            return false;
        };
        let mut folders = path.ancestors().skip(1);
        folders.any(|folder| {
            let rest = path.strip_prefix(folder).unwrap_or(path);
            folder
                .canonicalize()
                .is_ok_and(|folder| folder == real_folder)
                && self.matches(rest)
        })
    }

    /// Whether a path from the folder matches. A folder has its hidden files too, if they were named.
    fn matches(&self, path: &Path) -> bool {
        if !self.is_pattern {
            return path.iter().all(|name| name != "..");
        }
        let mut positions = BTreeSet::from([0]);
        for name in path {
            let mut next_positions = BTreeSet::new();
            while let Some(position) = positions.pop_first() {
                let Some(step) = self.steps.get(position) else {
                    continue;
                };
                let repeats = matches!(step, Step::AnyFolders);
                positions.extend(repeats.then_some(position + 1));
                next_positions.extend(
                    step.matches(name)
                        .then_some(position + usize::from(!repeats)),
                );
            }
            positions = next_positions;
        }
        positions.contains(&self.steps.len())
    }

    /// Lists the files. Errors: `Unavailable` if a part of a folder cannot be listed; a pattern passes over it, as in a shell.
    pub(super) fn walk(&self, links: OutwardLinks, patterns: Option<&Patterns>) -> Result<Walk> {
        let mut walk = Walk::default();
        let Some(root) = self.real_folder().filter(|root| root.is_dir()) else {
            return Ok(walk);
        };
        let mut rules = patterns.map(|patterns| Rules::new(patterns, &root));
        let (mut seen, mut pending) = (BTreeSet::new(), VecDeque::from([(PathBuf::new(), 0)]));
        while let Some((folder, position)) = pending.pop_front() {
            let step = &self.steps[position];
            let names = root.join(&folder).canonicalize().and_then(|real_folder| {
                let is_new = seen.insert((real_folder.clone(), position));
                is_new.then(|| step.names_in(&real_folder)).transpose()
            });
            let names = match names {
                Ok(Some(names)) => names,
                Ok(None) => continue,
                Err(_) if self.is_pattern => {
                    walk.note(Oddity::Unreadable, self.folder.join(folder));
                    continue;
                }
                Err(error) => return Err(unreadable_error(&self.folder.join(folder), error)),
            };
            let repeats = matches!(step, Step::AnyFolders);
            let next_position = position + usize::from(!repeats);
            let wants_files = next_position == self.steps.len();
            for name in names {
                if !step.matches(&name) {
                    if rules.is_some() && !self.is_pattern && !is_housekeeping(&name) {
                        walk.note(Oddity::Hidden, self.folder.join(&folder).join(name));
                    }
                    continue;
                }
                let path = folder.join(name);
                let (entry, label) = (root.join(&path), self.folder.join(&path));
                if entry.is_dir() == wants_files {
                    continue;
                }
                // A name that the pattern spells out is not ignored.
                let broken_rule = rules.as_mut().and_then(|rules| {
                    let ignored = (!matches!(step, Step::Name(_)))
                        .then(|| rules.check_ignored(&entry, !wants_files));
                    ignored
                        .flatten()
                        .or_else(|| rules.patterns.check([&path, &label], !wants_files))
                });
                if let Some(oddity) = broken_rule {
                    walk.note(oddity, label);
                } else if wants_files && !entry.is_file() {
                    walk.note(Oddity::NoRegularFile, label);
                } else if entry.is_symlink() && !walk.admits_link(&root, &entry, label, links) {
                    continue;
                } else if wants_files {
                    walk.files.push(path);
                } else if entry.is_symlink() {
                    // Last, so that a folder is found under its own name.
                    pending.push_back((path, next_position));
                } else {
                    pending.push_front((path, next_position));
                }
            }
            if repeats {
                pending.push_front((folder, position + 1));
            }
        }
        Ok(walk)
    }
}

impl Walk {
    pub(super) fn note(&mut self, oddity: Oddity, label: PathBuf) {
        self.oddities.entry(oddity).or_default().insert(label);
    }

    fn admits_link(
        &mut self,
        root: &Path,
        link: &Path,
        label: PathBuf,
        links: OutwardLinks,
    ) -> bool {
        let (oddity, is_admitted) = match (link.canonicalize(), links) {
            (Err(_), _) => (Oddity::Unreadable, false),
            (Ok(target), _)
                if target
                    .strip_prefix(root)
                    .is_ok_and(|rest| !rest.iter().any(is_hidden)) =>
            {
                return true;
            }
            (Ok(target), _) if root.starts_with(&target) => (Oddity::LinkAbove, false),
            (Ok(_), OutwardLinks::LeaveOut) => (Oddity::OutwardLink, false),
            (Ok(_), OutwardLinks::FollowAndTell) => (Oddity::FollowedLink, true),
            (Ok(_), OutwardLinks::Follow) => return true,
        };
        self.note(oddity, label);
        is_admitted
    }

    /// A line for each kind of oddity.
    pub(super) fn notes(&self) -> impl Iterator<Item = String> {
        self.oddities.iter().map(|(oddity, labels)| {
            let description = match oddity {
                Oddity::OutwardLink => {
                    "left out links to something hidden or outside the folder, which --follow-links reads"
                }
                Oddity::FollowedLink => "followed links to something hidden or outside the folder",
                Oddity::LinkAbove => "left out links to a folder above",
                Oddity::NoRegularFile => "left out pipes, devices and broken links",
                Oddity::Unreadable => "left out entries that cannot be read",
                Oddity::Hidden => "left out hidden entries, which are read only by name",
                Oddity::Ignored => "left out what .gitignore or .ignore names, which --no-ignore reads",
                Oddity::Generated => "left out dependencies, caches and generated files, which --no-ignore reads",
                Oddity::Excluded => "left out what --exclude names",
                Oddity::NotIncluded => "left out what --include does not name",
                Oddity::UnknownFormat => "left out files of other formats, which --convert or, if they are text, --include reads",
                Oddity::Table => "left out tables, which are imported by name, or as text by --include",
                Oddity::Binary => "left out binary files, which --convert reads",
            };
            format!("{description}: {}", enumerate(labels.iter().map(|label| label.display())))
        })
    }
}

/// The first few names, and the number of the others.
pub(super) fn enumerate(names: impl ExactSizeIterator<Item: ToString>) -> String {
    let n_others = names.len().saturating_sub(NAMES_MAX);
    let first_names = Vec::from_iter(names.take(NAMES_MAX).map(|name| name.to_string())).join(", ");
    match n_others {
        0 => first_names,
        _ => format!("{first_names} and {n_others} more"),
    }
}
