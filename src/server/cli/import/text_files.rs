//! The Markdown and text files of an import: finding them, and reading them as people save them.

use std::io::Read;
use std::path::{Path, PathBuf};

use super::arguments::ImportArgs;
use super::listing::select;
use super::location::unreadable_error;
use super::path_text::to_text;
use super::walk::{Oddity, OutwardLinks, Scope, Walk};
use crate::error::{Error, Result};
use crate::files::text::{Text, evident_encoding, is_same_encoding};

/// The value of `--format` for these files.
pub(super) const FORMAT: &str = "text";
const MARKDOWN_EXTENSIONS: [&str; 3] = ["md", "markdown", "mdx"];
const PLAIN_EXTENSIONS: [&str; 5] = ["txt", "text", "rst", "adoc", "org"];
/// Maximum size of a file, bytes: many times a long book.
const FILE_BYTES_MAX: u64 = 64 << 20;

/// The files that are cut into chunks.
#[derive(Debug, Default)]
pub(super) struct TextFiles {
    /// The paths as they were typed or found.
    pub(super) paths: Vec<PathBuf>,
    /// The folders and patterns that were named.
    pub(super) scopes: Vec<Scope>,
}

fn has_extension(path: &Path, extensions: &[&str]) -> bool {
    let extension = path.extension().unwrap_or_default();
    extensions
        .iter()
        .any(|known| extension.eq_ignore_ascii_case(known))
}

pub(super) fn is_markdown(path: &Path) -> bool {
    has_extension(path, &MARKDOWN_EXTENSIONS)
}

fn is_text(path: &Path) -> bool {
    is_markdown(path) || has_extension(path, &PLAIN_EXTENSIONS)
}

/// Whether a file is one of those that come with a data set.
fn is_description(path: &str) -> bool {
    let name = path.rsplit('/').next().unwrap_or_default().to_lowercase();
    ["readme", "license", "licence"]
        .iter()
        .any(|start| name.starts_with(start))
}

/// Whether a folder's files are a data set, beside which texts only describe it.
fn is_data_set(files: &[PathBuf]) -> bool {
    let (texts, others): (Vec<String>, Vec<String>) = files
        .iter()
        .map(|path| to_text(path))
        .partition(|name| is_text(Path::new(name)));
    texts.iter().all(|name| is_description(name)) && !select(others).data.is_empty()
}

impl TextFiles {
    /// Whether any argument has named such files, or a folder of them.
    pub(super) fn is_requested(&self) -> bool {
        !self.paths.is_empty() || !self.scopes.is_empty()
    }

    /// Adds the files of an argument. Returns `false` if it names tables instead. Errors: `Unavailable` for a folder.
    pub(super) fn add(&mut self, argument: &Path, args: &ImportArgs) -> Result<bool> {
        let is_forced = args.format.as_deref() == Some(FORMAT);
        if !is_forced && (args.format.is_some() || args.embed.is_none()) {
            return Ok(false);
        }
        let links = if args.follow_links {
            OutwardLinks::Follow
        } else {
            OutwardLinks::LeaveOut
        };
        let are_texts = match Scope::of(argument) {
            Some(scope) if scope.is_pattern => {
                let walk = scope.walk(links)?;
                // The last file that matched may have been deleted.
                let may_be_empty =
                    !walk.oddities.is_empty() || (args.prune && scope.real_folder().is_some());
                let are_texts = if walk.files.is_empty() {
                    may_be_empty && (is_forced || is_text(argument))
                } else {
                    is_forced || walk.files.iter().all(|path| is_text(path))
                };
                if are_texts {
                    self.add_walk(scope, walk);
                }
                are_texts
            }
            Some(scope) => self.add_folder(scope, links, is_forced)?,
            None => self.add_file(argument, is_forced),
        };
        if is_forced && !are_texts {
            return Err(Error::invalid(format!(
                "no files match `{}`: --format text expects local files or folders",
                argument.display()
            )));
        }
        Ok(are_texts)
    }

    fn add_file(&mut self, path: &Path, is_forced: bool) -> bool {
        if !path.exists() || !(is_forced || is_text(path)) {
            return false;
        }
        // A shell's pattern names pipes too, and reading one may never end.
        if is_forced || path.is_file() {
            self.paths.push(path.to_owned());
        } else {
            let mut walk = Walk::default();
            walk.note(Oddity::NoRegularFile, path.to_owned());
            walk.tell();
        }
        true
    }

    fn add_folder(&mut self, scope: Scope, links: OutwardLinks, is_forced: bool) -> Result<bool> {
        let mut walk = scope.walk(links)?;
        // The files of a data set may all be links into a cache.
        let may_be_linked_data = !is_forced
            && walk.oddities.contains_key(&Oddity::OutwardLink)
            && (walk.files.iter()).all(|path| !is_text(path) || is_description(&to_text(path)));
        if (!is_forced && is_data_set(&walk.files))
            || (may_be_linked_data && is_data_set(&scope.walk(OutwardLinks::Follow)?.files))
        {
            return Ok(false);
        }
        let n_files = walk.files.len();
        walk.files.retain(|path| is_text(path));
        if walk.files.len() < n_files {
            eprintln!(
                "elacsym: left out {} entries of {} that are neither Markdown nor text",
                n_files - walk.files.len(),
                scope.folder.display()
            );
        }
        self.add_walk(scope, walk);
        Ok(true)
    }

    fn add_walk(&mut self, scope: Scope, walk: Walk) {
        walk.tell();
        self.paths
            .extend(walk.files.iter().map(|path| scope.folder.join(path)));
        self.scopes.push(scope);
    }

    /// Reads a file. `encoding` is the user's; where there may be several files, it is for those that are not evidently Unicode.
    /// Returns the text, and its encoding if that may surprise.
    ///
    /// Blocks. Errors: `InvalidRequest` if the file is too large or no text; `Unavailable`.
    pub(super) fn read(
        &self,
        path: &Path,
        encoding: Option<&str>,
    ) -> Result<(String, Option<&'static str>)> {
        let bytes = read_bytes(path)?;
        let is_alone = self.scopes.is_empty() && self.paths.len() == 1;
        let own_encoding = encoding
            .filter(|_| !is_alone)
            .and_then(|named| evident_encoding(&bytes).filter(|own| !is_same_encoding(own, named)));
        let mut decoder = own_encoding
            .or(encoding)
            .map_or_else(|| Ok(Text::default()), Text::in_encoding)?;
        let mut utf8 = Vec::new();
        decoder
            .push(&bytes, true, &mut utf8)
            .map_err(|error| invalid_file(path, error.message()))?;
        let text = String::from_utf8(utf8)
            .ok()
            .filter(|text| !text.contains('\0'));
        let text = text.ok_or_else(|| invalid_file(path, "expected text, found binary data"))?;
        Ok((
            text,
            own_encoding
                .filter(|_| !bytes.is_ascii())
                .or(decoder.guessed()),
        ))
    }
}

fn invalid_file(path: &Path, problem: &str) -> Error {
    Error::invalid(problem).within(&format!("`{}`", path.display()))
}

fn read_bytes(path: &Path) -> Result<Vec<u8>> {
    let mut bytes = Vec::new();
    let outcome = std::fs::File::open(path)
        .and_then(|file| file.take(FILE_BYTES_MAX + 1).read_to_end(&mut bytes));
    if outcome.map_err(|error| unreadable_error(path, error))? as u64 > FILE_BYTES_MAX {
        let problem = format!(
            "expected at most {} MiB: split the file",
            FILE_BYTES_MAX >> 20
        );
        return Err(invalid_file(path, &problem));
    }
    Ok(bytes)
}
