//! The documents of an import: which arguments name documents and which tables, and what is left out of a folder.

use std::collections::BTreeSet;
use std::io::Read;
use std::path::{Path, PathBuf};

use elacsym_api::import::format_of_path;
use elacsym_documents::{DocumentKind, Sheet};

use super::arguments::{ImportArgs, TEXT_FORMAT};
use super::listing::{is_project_file, select};
use super::path_text::{from_text, to_text};
use super::rules::{Oddity, Patterns};
use super::walk::{OutwardLinks, Scope, Walk, enumerate};
use crate::error::{Error, Result};

/// The beginnings of the names of texts that come with a data set.
const DESCRIPTIONS: [&str; 4] = ["readme", "license", "licence", "citation"];
/// Bytes at the start of a file that show whether it is text.
const SAMPLE_BYTES: u64 = 8 << 10;

/// The files that are cut into chunks.
#[derive(Debug, Default)]
pub(super) struct TextFiles {
    /// The paths as they were typed or found.
    pub(super) paths: Vec<PathBuf>,
    /// The folders and patterns that were named.
    pub(super) scopes: Vec<Scope>,
    /// The files and folders that rules or `--exclude` leave out, without links above them.
    pub(super) excluded: BTreeSet<PathBuf>,
    /// The lines that tell what was left out.
    pub(super) notes: Vec<String>,
    /// The number of files that no reader takes, that `--include` does not name, or that git ignores.
    pub(super) n_unknown: usize,
}

fn is_description(path: &Path) -> bool {
    let name = path
        .file_name()
        .unwrap_or_default()
        .to_string_lossy()
        .to_lowercase();
    DESCRIPTIONS.iter().any(|start| name.starts_with(start))
}

fn is_prose(path: &Path) -> bool {
    DocumentKind::of(path).is_some_and(DocumentKind::is_prose)
}

/// The reason to leave out a file that is no document.
fn oddity_of(path: &Path) -> Oddity {
    if format_of_path(path).is_some() || Sheet::is_file(path) {
        Oddity::Table
    } else {
        Oddity::UnknownFormat
    }
}

/// Whether a file has a zero byte, and is not UTF-16. One that cannot be read is reported when its turn comes.
fn is_binary(path: &Path) -> bool {
    let mut sample = Vec::new();
    let _ =
        std::fs::File::open(path).and_then(|file| file.take(SAMPLE_BYTES).read_to_end(&mut sample));
    sample.contains(&0) && !matches!(sample[..], [0xff, 0xfe, ..] | [0xfe, 0xff, ..])
}

/// Sorts the arguments of an import.
struct Finder<'a> {
    args: &'a ImportArgs,
    patterns: Patterns,
    /// Whether the options leave no doubt that the arguments are documents.
    expects_documents: bool,
    found: TextFiles,
}

impl TextFiles {
    /// Finds the documents, and returns the arguments that name tables instead.
    ///
    /// Blocks. Errors: `InvalidRequest`; `Unavailable` for a folder.
    pub(super) fn find<'a>(
        arguments: &'a [PathBuf],
        args: &ImportArgs,
    ) -> Result<(Self, Vec<&'a Path>)> {
        let mut tables = Vec::from_iter(arguments.iter().map(PathBuf::as_path));
        if args
            .format
            .as_deref()
            .is_some_and(|format| format != TEXT_FORMAT)
        {
            return Ok((Self::default(), tables));
        }
        let mut finder = Finder {
            args,
            patterns: Patterns::new(args)?,
            expects_documents: args.expects_documents(),
            found: Self::default(),
        };
        let mut named = Walk::default();
        for argument in std::mem::take(&mut tables) {
            let are_documents = match Scope::of(argument) {
                Some(scope) => finder.add_scope(scope, argument)?,
                None => finder.add_file(argument, &mut named),
            };
            if !are_documents && finder.expects_documents && !argument.is_file() {
                return Err(Error::invalid(format!(
                    "no files match `{}`: expected local files or folders",
                    argument.display()
                )));
            }
            tables.extend((!are_documents).then_some(argument));
        }
        let mut found = finder.found;
        // A shell's pattern names pictures too.
        if found.is_requested() {
            for path in
                tables.extract_if(.., |path| path.is_file() && format_of_path(path).is_none())
            {
                named.note(oddity_of(path), path.to_owned());
            }
        }
        found.notes.extend(named.notes());
        Ok((found, tables))
    }

    /// Whether any argument has named such files, or a folder of them.
    pub(super) fn is_requested(&self) -> bool {
        !self.paths.is_empty() || !self.scopes.is_empty()
    }

    /// Whether the only argument is one file.
    pub(super) fn is_single(&self) -> bool {
        self.scopes.is_empty() && self.paths.len() == 1
    }
}

impl Finder<'_> {
    fn reads_any_text(&self) -> bool {
        self.args.format.is_some()
    }

    /// Whether a file is of a known kind. `.txt` is also that of tables.
    fn is_document(&self, path: &Path) -> bool {
        DocumentKind::of(path).is_some()
            || self
                .args
                .documents
                .convert
                .iter()
                .any(|converter| converter.reads(path))
    }

    /// Whether a file that is named by itself is meant as a document.
    fn is_named_document(&self, path: &Path) -> bool {
        let prefers_documents = self.expects_documents || self.args.embed.is_some();
        self.reads_any_text()
            || (self.is_document(path) && (prefers_documents || format_of_path(path).is_none()))
    }

    fn add_file(&mut self, path: &Path, named: &mut Walk) -> bool {
        if !path.exists() || !self.is_named_document(path) {
            return false;
        }
        let own_path = path
            .file_name()
            .filter(|_| path.is_absolute())
            .map_or(path, Path::new);
        if let Some(oddity) = self.patterns.check([own_path, path], false) {
            named.note(oddity, path.to_owned());
        } else if self.reads_any_text() || path.is_file() {
            self.found.paths.push(path.to_owned());
        } else {
            // A shell's pattern names pipes too, and reading one may never end.
            named.note(Oddity::NoRegularFile, path.to_owned());
        }
        true
    }

    fn add_scope(&mut self, scope: Scope, argument: &Path) -> Result<bool> {
        let links = if self.args.follow_links {
            OutwardLinks::Follow
        } else {
            OutwardLinks::LeaveOut
        };
        let mut walk = scope.walk(links, Some(&self.patterns))?;
        let are_documents = if scope.is_pattern && walk.files.is_empty() {
            // The last file that matched may have been deleted.
            let may_be_empty =
                !walk.oddities.is_empty() || (self.args.prunes() && scope.real_folder().is_some());
            may_be_empty && (self.expects_documents || self.is_named_document(argument))
        } else {
            self.expects_documents || self.has_documents(&scope, &walk)?
        };
        if !are_documents {
            return Ok(false);
        }
        for path in std::mem::take(&mut walk.files) {
            let label = scope.folder.join(&path);
            let is_any_text = (self.reads_any_text() && scope.is_pattern)
                || self.patterns.includes([&path, &label]);
            match () {
                _ if self.is_document(&path) || (is_any_text && !is_binary(&label)) => {
                    self.found.paths.push(label)
                }
                _ if is_any_text => walk.note(Oddity::Binary, label),
                _ => walk.note(oddity_of(&path), label),
            }
        }
        let left_out = |oddities: &'static [Oddity]| {
            oddities
                .iter()
                .filter_map(|oddity| walk.oddities.get(oddity))
                .flatten()
        };
        let real_folder = scope.real_folder().unwrap_or_default();
        let excluded = left_out(&[Oddity::Ignored, Oddity::Generated, Oddity::Excluded])
            .filter_map(|label| label.strip_prefix(&scope.folder).ok());
        self.found
            .excluded
            .extend(excluded.map(|path| real_folder.join(path)));
        self.found.n_unknown += left_out(&[
            Oddity::UnknownFormat,
            Oddity::Binary,
            Oddity::NotIncluded,
            Oddity::Ignored,
        ])
        .count();
        self.found.notes.extend(walk.notes());
        self.found.scopes.push(scope);
        Ok(true)
    }

    /// Whether a folder or a pattern is meant for its documents, and not as a data set that they only describe.
    fn has_documents(&mut self, scope: &Scope, walk: &Walk) -> Result<bool> {
        let (is_embedded, files) = (self.args.embed.is_some(), &walk.files);
        if scope.is_pattern && files.iter().all(|path| format_of_path(path).is_some()) {
            return Ok(is_embedded && files.iter().all(|path| is_prose(path)));
        }
        let is_text = |path: &Path| is_prose(path) && !is_description(path);
        if is_embedded && files.iter().any(|path| is_text(path)) {
            return Ok(true);
        }
        // The files of a data set may be ignored by git, or be links into a cache.
        let all_files = scope.walk(OutwardLinks::Follow, None)?.files;
        let may_be_table = |path: &&PathBuf| {
            let is_in_dependency = path.iter().any(|name| name == "node_modules");
            let is_aside = is_project_file(&path.file_name().unwrap_or_default().to_string_lossy())
                || is_description(path);
            !(is_in_dependency || is_aside || (is_embedded && is_prose(path)))
        };
        let tables = select(
            all_files
                .iter()
                .filter(may_be_table)
                .map(|path| to_text(path))
                .collect(),
        )
        .data;
        let tables = Vec::from_iter(tables.iter().map(|name| from_text(name)));
        let documents = files
            .iter()
            .filter(|path| self.is_document(path) && format_of_path(path).is_none());
        // Many a folder of documents has a spreadsheet among them.
        if !tables.is_empty() && tables.iter().all(|path| Sheet::is_file(path)) {
            return Ok(documents.clone().any(|path| !is_description(path)));
        }
        if tables.is_empty() {
            return Ok(documents.count() > 0
                || (!scope.is_pattern
                    && all_files.iter().all(|path| format_of_path(path).is_none())));
        }
        let documents = Vec::from_iter(documents.filter(|path| !is_description(path)).cloned());
        let weight = |paths: &[PathBuf]| {
            let sizes = paths
                .iter()
                .filter_map(|path| scope.folder.join(path).metadata().ok());
            sizes.map(|metadata| metadata.len()).sum::<u64>()
        };
        if documents.len() > tables.len() && weight(&documents) > weight(&tables) {
            return Ok(true);
        }
        if tables.iter().all(|path| is_prose(path)) {
            self.found.notes.push(
                "the .txt files are read as tables; --format text reads them as documents"
                    .to_owned(),
            );
        } else if !documents.is_empty() {
            self.found.notes.push(format!(
                "left out the documents beside the tables, which --include or --format text reads: {}",
                enumerate(documents.iter().map(|path| scope.folder.join(path).display().to_string()))
            ));
        }
        Ok(false)
    }
}
