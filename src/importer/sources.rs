//! Pairs the files of an import with the sources that a namespace holds: a file has one source, and a source one file.
//!
//! A source is a path as it was first typed, and its root the folder that the command ran in. A root may have moved, or be on another
//! machine, and the oldest chunks have none. The files then have to show that they are the same.

use std::collections::{BTreeMap, BTreeSet};
use std::io::ErrorKind;
use std::path::{Component, Path, PathBuf};

use super::context::Context;
use super::git::Worktrees;
use super::mounts::KnownFolders;
use super::path_text::{from_text, to_text};
use super::text_files::TextFiles;
use super::walk::Scope;
use crate::error::{Error, Result};

/// The chunks that a namespace holds of one source.
#[derive(Debug, Default)]
pub(super) struct StoredFile {
    pub(super) root: Option<String>,
    /// The number of chunks with each digest, and the number that this version has.
    pub(super) versions: BTreeMap<String, (u64, Option<u64>)>,
}

impl StoredFile {
    /// Whether these are all chunks of a version, and no others.
    pub(super) fn is_current(&self, digest: &str) -> bool {
        let counts = self
            .versions
            .get(digest)
            .filter(|_| self.versions.len() == 1);
        counts.is_some_and(|(n_stored, n_chunks)| Some(*n_stored) == *n_chunks)
    }
}

/// The stored files by source.
pub(super) type StoredFiles = BTreeMap<String, StoredFile>;

/// The sources that an import concerns.
#[derive(Debug, Default)]
pub(super) struct Sources {
    /// The path of each file that is imported.
    pub(super) files: BTreeMap<String, PathBuf>,
    /// The roots of the relative sources among `files` and `missing`.
    pub(super) roots: BTreeMap<String, String>,
    /// The files that are gone from the imported folders and patterns.
    pub(super) missing: Vec<String>,
    /// The files in them that their rules or `--exclude` leave out.
    pub(super) excluded: Vec<String>,
    /// The files that are not here, but may be in the folder that they were imported from.
    pub(super) doubtful: Vec<String>,
    /// The files that a copy of their folder lacks, while they are still in the original.
    pub(super) elsewhere: Vec<String>,
    /// The files of a watched folder that is empty, as the place of a disk is while the disk is not mounted.
    pub(super) unmounted: Vec<String>,
    /// Further sources of the imported files.
    pub(super) duplicates: Vec<String>,
}

/// The state of a pairing.
pub(super) struct Matcher<'a> {
    files: &'a TextFiles,
    current_folder: PathBuf,
    /// Whether the user has said that the current folder replaces earlier ones.
    is_moved: bool,
    /// Whether any file that is gone counts as missing: a branch begins with the files of another.
    covers_all: bool,
    /// The watched folders that are empty.
    empty_scopes: Vec<&'a Scope>,
    /// The folders that had files in earlier passes; `None` unless they are watched.
    known_folders: Option<&'a KnownFolders>,
    /// Tells whether a file has the chunks that are stored for a source.
    is_unchanged: &'a dyn Fn(&str, &Path) -> bool,
    /// The files as typed, by their paths without links.
    typed_paths: BTreeMap<PathBuf, &'a Path>,
}

fn real_path(path: &Path) -> PathBuf {
    // A pipe has no other path.
    path.canonicalize().unwrap_or_else(|_| path.to_owned())
}

/// Whether there is surely no file. One that cannot be looked at may be there.
fn is_gone(path: &Path) -> bool {
    match path.metadata() {
        Ok(metadata) => metadata.is_dir(),
        Err(error) => matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory),
    }
}

impl<'a> Matcher<'a> {
    /// Errors: `Unavailable` if the current folder is gone.
    pub(super) fn new(
        files: &'a TextFiles,
        Context { args, root, .. }: Context<'_>,
        known_folders: &'a KnownFolders,
        is_unchanged: &'a dyn Fn(&str, &Path) -> bool,
    ) -> Result<Self> {
        let current_folder = root.map_or_else(std::env::current_dir, |root| Ok(root.to_owned()));
        let current_folder = current_folder.map_err(|error| {
            Error::unavailable("the current folder cannot be read").with_source(error)
        })?;
        let is_watched = args.documents.watch && !args.documents.git;
        let mut typed_paths: BTreeMap<PathBuf, &Path> = BTreeMap::new();
        for path in &files.paths {
            let earlier_path = typed_paths.entry(real_path(path)).or_insert(path);
            if earlier_path.is_symlink() && !path.is_symlink() {
                *earlier_path = path;
            }
        }
        Ok(Self {
            files,
            current_folder,
            is_moved: args.documents.moved,
            covers_all: args.documents.git,
            empty_scopes: Vec::from_iter(
                files
                    .scopes
                    .iter()
                    .filter(|scope| is_watched && scope.is_empty()),
            ),
            known_folders: is_watched.then_some(known_folders),
            is_unchanged,
            typed_paths,
        })
    }

    /// Blocks. Errors: `InvalidRequest` if a new file would take the source of another.
    pub(super) fn pair(
        &self,
        stored_files: &StoredFiles,
        worktrees: &Worktrees,
    ) -> Result<Sources> {
        let mut foreign_sources = Vec::new();
        let mut groups: BTreeMap<Option<&str>, BTreeSet<&str>> = BTreeMap::new();
        // The folder that each source starts from, if that is known.
        let mut bases: BTreeMap<&str, PathBuf> = BTreeMap::new();
        for (source, file) in stored_files {
            let root = file.root.as_deref().map(from_text).unwrap_or_default();
            if worktrees.is_in_another(&real_path(&root.join(from_text(source)))) {
                foreign_sources.push(source.clone());
            } else if from_text(source).is_absolute() {
                bases.insert(source, PathBuf::new());
            } else {
                groups
                    .entry(file.root.as_deref())
                    .or_default()
                    .insert(source);
                bases.extend(
                    file.root
                        .as_deref()
                        .map(|root| (source.as_str(), from_text(root))),
                );
            }
        }
        let (mut sources, new_files) = (Sources::default(), self.new_files(&bases));
        for (root, group) in &groups {
            if let Some(base) = self.other_base(*root, group, &new_files, &mut sources)? {
                let concerned = self.concerned(&base, group);
                bases.extend(concerned.into_iter().map(|source| (source, base.clone())));
            }
        }
        let new_files = self.new_files(&bases);
        let mut paired = BTreeSet::new();
        let mut unpaired_paths = BTreeMap::new();
        let mut candidates = Vec::from_iter(bases);
        candidates.retain(|(source, _)| !new_files.contains_key(*source));
        // Of a file's several sources, the shortest that is no link stays.
        let is_link = |source: &str, base: &Path| base.join(from_text(source)).is_symlink();
        candidates.sort_by_cached_key(|(source, base)| (is_link(source, base), source.len()));
        for (source, base) in &candidates {
            let path = base.join(from_text(source));
            match self.typed_paths.get(&real_path(&path)) {
                Some(typed) if paired.insert(typed) => drop(
                    sources
                        .files
                        .insert((*source).to_owned(), typed.to_path_buf()),
                ),
                Some(_) => sources.duplicates.push((*source).to_owned()),
                None if self.is_excluded(&path) => sources.excluded.push((*source).to_owned()),
                None if self.is_unmounted(&path) => {
                    sources.unmounted.push((*source).to_owned());
                }
                None if is_gone(&path) && (self.covers_all || self.is_covered(&path)) => {
                    let root = stored_files[*source].root.as_deref();
                    let is_in_root =
                        root.is_some_and(|root| !is_gone(&from_text(root).join(from_text(source))));
                    if is_in_root && !self.is_moved {
                        sources.elsewhere.push((*source).to_owned());
                        continue;
                    }
                    sources.missing.push((*source).to_owned())
                }
                None => {
                    unpaired_paths.insert(*source, path);
                    continue;
                }
            }
            sources.set_root(source, base);
        }
        let renamed_sources = self.in_renamed_folders(&unpaired_paths);
        if self.is_moved {
            sources.missing.extend(renamed_sources);
        } else {
            sources.doubtful.extend(renamed_sources);
        }
        sources.doubtful.sort_unstable();
        sources.doubtful.dedup();
        for (source, typed) in new_files {
            sources.set_root(&source, &self.current_folder);
            sources.files.insert(source, typed.to_owned());
        }
        // A file of this worktree may have taken over the source.
        foreign_sources.retain(|source| !sources.files.contains_key(source));
        sources.missing.extend(foreign_sources);
        sources
            .doubtful
            .retain(|source| !sources.roots.contains_key(source));
        Ok(sources)
    }

    /// The files that none of these sources stands for, by the source that they would get.
    fn new_files(&self, bases: &BTreeMap<&str, PathBuf>) -> BTreeMap<String, &'a Path> {
        let stored_paths = bases
            .iter()
            .map(|(source, base)| real_path(&base.join(from_text(source))));
        let stored_paths: BTreeSet<PathBuf> = stored_paths.collect();
        let source_of = |path: &Path| {
            let parts = path
                .strip_prefix(&self.current_folder)
                .unwrap_or(path)
                .components();
            to_text(&PathBuf::from_iter(
                parts.filter(|part| *part != Component::CurDir),
            ))
        };
        let new_paths = self
            .typed_paths
            .iter()
            .filter(|(real, _)| !stored_paths.contains(*real));
        new_paths
            .map(|(_, typed)| (source_of(typed), *typed))
            .collect()
    }

    /// The folder that has taken the place of a root, if any.
    fn other_base(
        &self,
        root: Option<&str>,
        group: &BTreeSet<&str>,
        new_files: &BTreeMap<String, &Path>,
        sources: &mut Sources,
    ) -> Result<Option<PathBuf>> {
        let here = &self.current_folder;
        let mut namesakes = group
            .iter()
            .filter(|source| new_files.contains_key(**source));
        let namesake = if let Some(root) = root.map(from_text).filter(|root| root.is_dir()) {
            let Some(namesake) = namesakes.find(|source| !is_gone(&root.join(from_text(source))))
            else {
                // The files may have been moved out of a root that is still there.
                let concerned = self.concerned(here, group);
                let has_left = |source: &&str| is_gone(&root.join(from_text(source)));
                if concerned.is_empty() || !concerned.iter().all(has_left) {
                    return Ok(None);
                }
                let (arrived, gone): (Vec<&str>, Vec<&str>) = concerned
                    .into_iter()
                    .partition(|source| new_files.contains_key(*source));
                if !self.is_moved && !arrived.is_empty() {
                    sources.doubtful.extend(gone.into_iter().map(str::to_owned));
                }
                return Ok(self.is_moved.then(|| here.clone()));
            };
            let concerned = self.concerned(here, group);
            if self.is_moved || 2 * self.count_unchanged(here, &concerned) > concerned.len() {
                return Ok(Some(here.clone()));
            }
            namesake
        } else {
            if self.is_moved || self.resembles_root(here, group) {
                return Ok(Some(here.clone()));
            }
            let base = self.base_of_unchanged_file(group);
            let base = base.filter(|base| self.resembles_root(base, group));
            if base.is_none() {
                let mut doubtful = self.concerned(here, group);
                doubtful.retain(|source| is_gone(&here.join(from_text(source))));
                sources
                    .doubtful
                    .extend(doubtful.into_iter().map(str::to_owned));
            }
            // A file that is paired from another folder keeps its source, and needs none from here.
            let paired_sources = base
                .iter()
                .flat_map(|base| group.iter().map(|source| (*source, base.clone())));
            let still_new = self.new_files(&paired_sources.collect());
            match namesakes.find(|source| still_new.contains_key(**source)) {
                Some(namesake) => namesake,
                None => return Ok(base),
            }
        };
        let origin = root.map_or_else(|| "another folder".to_owned(), |root| format!("`{root}`"));
        Err(Error::invalid(format!(
            "the namespace has a file `{namesake}` that seems to be another, imported in {origin}: to keep both, run the command in \
             the folder above this one; if this folder replaces that, pass --moved"
        )))
    }

    /// The sources in folders that are gone, and of whose files at least half are unchanged in an imported folder now.
    fn in_renamed_folders(&self, unpaired_paths: &BTreeMap<&str, PathBuf>) -> Vec<String> {
        let mut sources_by_folder: BTreeMap<&Path, Vec<(&str, &Path)>> = BTreeMap::new();
        for (source, path) in unpaired_paths {
            for folder in path
                .ancestors()
                .skip(1)
                .take_while(|folder| matches!(folder.try_exists(), Ok(false)))
            {
                let rest = path.strip_prefix(folder).unwrap_or(path);
                sources_by_folder
                    .entry(folder)
                    .or_default()
                    .push((source, rest));
            }
        }
        let new_folders = Vec::from_iter(self.files.scopes.iter().filter_map(Scope::real_folder));
        let is_renamed = |sources: &Vec<(&str, &Path)>| {
            new_folders.iter().any(|new_folder| {
                let is_there = |(source, rest): &&(&str, &Path)| {
                    let typed = self.typed_paths.get(&new_folder.join(rest));
                    typed.is_some_and(|typed| (self.is_unchanged)(source, typed))
                };
                let n_there = sources.iter().filter(is_there).count();
                2 * n_there >= sources.len()
            })
        };
        let sources = sources_by_folder.into_values().filter(is_renamed).flatten();
        let sources = BTreeSet::from_iter(sources.map(|(source, _)| source));
        sources.into_iter().map(str::to_owned).collect()
    }

    fn is_unmounted(&self, path: &Path) -> bool {
        let is_replaced = self
            .known_folders
            .is_some_and(|folders| folders.is_in_empty_replacement(path));
        self.empty_scopes.iter().any(|scope| scope.covers(path))
            || (is_replaced && self.is_covered(path))
    }

    fn is_excluded(&self, path: &Path) -> bool {
        let (real_path, excluded) = (real_path(path), &self.files.excluded);
        real_path.ancestors().any(|entry| excluded.contains(entry)) && self.is_covered(path)
    }

    fn is_covered(&self, path: &Path) -> bool {
        self.files.scopes.iter().any(|scope| scope.covers(path))
    }

    /// The sources that the arguments would name, if they started from `base`.
    fn concerned<'s>(&self, base: &Path, group: &BTreeSet<&'s str>) -> Vec<&'s str> {
        let is_concerned = |source: &&str| {
            let path = base.join(from_text(source));
            self.typed_paths.contains_key(&real_path(&path)) || self.is_covered(&path)
        };
        group.iter().copied().filter(is_concerned).collect()
    }

    fn count_unchanged(&self, base: &Path, sources: &[&str]) -> usize {
        let is_unchanged = |source: &&&str| {
            let typed = self
                .typed_paths
                .get(&real_path(&base.join(from_text(source))));
            typed.is_some_and(|typed| (self.is_unchanged)(source, typed))
        };
        sources.iter().filter(is_unchanged).count()
    }

    /// Whether the sources were evidently imported in this folder, or in a copy of it.
    fn resembles_root(&self, base: &Path, group: &BTreeSet<&str>) -> bool {
        let sources = self.concerned(base, group);
        let paths = || sources.iter().map(|source| from_text(source));
        let has_top = |path: &PathBuf| {
            let top = path
                .ancestors()
                .filter(|part| part.file_name().is_some())
                .last();
            top.is_some_and(|top| base.join(top).exists())
        };
        let has_layout = 2 * paths().filter(has_top).count() > sources.len();
        if has_layout
            && 2 * paths().filter(|path| !is_gone(&base.join(path))).count() >= sources.len()
        {
            return true;
        }
        let n_unchanged = self.count_unchanged(base, &sources);
        (has_layout && n_unchanged > 0) || 2 * n_unchanged > self.typed_paths.len()
    }

    /// The folder from which one of the sources leads to a file with its chunks.
    fn base_of_unchanged_file(&self, group: &BTreeSet<&str>) -> Option<PathBuf> {
        self.typed_paths.iter().find_map(|(real, typed)| {
            let base = real.ancestors().skip(1).find(|base| {
                let source = to_text(real.strip_prefix(base).unwrap_or(real));
                group.contains(source.as_str()) && (self.is_unchanged)(&source, typed)
            });
            base.map(Path::to_owned)
        })
    }
}

impl Sources {
    fn set_root(&mut self, source: &str, base: &Path) {
        if from_text(source).is_relative() {
            self.roots.insert(source.to_owned(), to_text(base));
        }
    }
}
