//! The Markdown and text files of an import: finding them, and reading them as people save them.

use std::collections::BTreeMap;
use std::io::Read;
use std::path::{Component, Path, PathBuf};

use super::arguments::ImportArgs;
use super::input::list_folder;
use super::listing::select;
use super::location::unreadable_error;
use crate::error::{Error, Result};
use crate::files::text::Text;

/// The value of `--format` for these files.
const FORMAT: &str = "text";
const MARKDOWN_EXTENSIONS: [&str; 3] = ["md", "markdown", "mdx"];
const PLAIN_EXTENSIONS: [&str; 5] = ["txt", "text", "rst", "adoc", "org"];
/// Maximum size of a file, bytes: many times a long book.
const FILE_BYTES_MAX: u64 = 64 << 20;

/// The files that are cut into chunks.
#[derive(Debug, Default)]
pub(super) struct TextFiles {
    /// The paths, by the name that chunks give as their source.
    pub(super) paths: BTreeMap<String, PathBuf>,
    /// The start of the sources in each folder that was named.
    pub(super) folders: Vec<String>,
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

/// The name of a file or folder, however it was typed: relative to the current folder if it lies in that.
fn source_of(path: &Path) -> String {
    let path = std::env::current_dir()
        .ok()
        .and_then(|folder| path.strip_prefix(folder).ok())
        .unwrap_or(path);
    let path: PathBuf = path
        .components()
        .filter(|part| *part != Component::CurDir)
        .collect();
    path.to_string_lossy()
        .replace(std::path::MAIN_SEPARATOR, "/")
}

impl TextFiles {
    /// Whether any argument has named such files, or a folder of them.
    pub(super) fn is_requested(&self) -> bool {
        !self.paths.is_empty() || !self.folders.is_empty()
    }

    /// Adds the files of an argument. Returns `false` if it names tables instead. Errors: `Unavailable` for a folder.
    pub(super) fn add(&mut self, argument: &str, args: &ImportArgs) -> Result<bool> {
        let is_forced = args.format.as_deref() == Some(FORMAT);
        if !is_forced && (args.format.is_some() || args.embed.is_none()) {
            return Ok(false);
        }
        let path = Path::new(argument);
        if path.is_dir() {
            return self.add_folder(path, is_forced);
        }
        let paths: Vec<PathBuf> = match path.exists() {
            true => vec![path.to_owned()],
            false => glob::glob(argument)
                .into_iter()
                .flatten()
                .flatten()
                .filter(|path| path.is_file())
                .collect(),
        };
        if is_forced && paths.is_empty() {
            return Err(Error::invalid(format!(
                "no files match `{argument}`: --format text expects local files or folders"
            )));
        }
        let are_texts = is_forced || (!paths.is_empty() && paths.iter().all(|path| is_text(path)));
        if are_texts {
            self.paths
                .extend(paths.into_iter().map(|path| (source_of(&path), path)));
        }
        Ok(are_texts)
    }

    fn add_folder(&mut self, folder: &Path, is_forced: bool) -> Result<bool> {
        let is_visible = |name: &String| !name.split('/').any(|part| part.starts_with('.'));
        let names = list_folder(folder)?.into_iter().filter(is_visible);
        let (texts, others): (Vec<String>, Vec<String>) =
            names.partition(|name| is_text(Path::new(name)));
        let n_others = others.len();
        if !is_forced
            && texts.iter().all(|name| is_description(name))
            && !select(others).data.is_empty()
        {
            return Ok(false);
        }
        if n_others > 0 {
            eprintln!(
                "elacsym: left out {n_others} entries of {} that are neither Markdown nor text",
                folder.display()
            );
        }
        let source = source_of(folder);
        self.folders.push(if source.is_empty() {
            source
        } else {
            format!("{}/", source.trim_end_matches('/'))
        });
        self.paths.extend(
            texts
                .iter()
                .map(|name| folder.join(name))
                .map(|path| (source_of(&path), path)),
        );
        Ok(true)
    }
}

/// Reads a file in its encoding. Blocks. Errors: `InvalidRequest` if it is too large or no text; `Unavailable`.
pub(super) fn read(path: &Path, encoding: Option<&str>) -> Result<String> {
    let (mut bytes, mut utf8) = (Vec::new(), Vec::new());
    let outcome = std::fs::File::open(path)
        .and_then(|file| file.take(FILE_BYTES_MAX + 1).read_to_end(&mut bytes));
    let invalid = |problem: &str| Error::invalid(problem).within(&format!("`{}`", path.display()));
    if outcome.map_err(|error| unreadable_error(path, error))? as u64 > FILE_BYTES_MAX {
        return Err(invalid(&format!(
            "expected at most {} MiB: split the file",
            FILE_BYTES_MAX >> 20
        )));
    }
    let mut decoder = encoding.map_or_else(|| Ok(Text::default()), Text::in_encoding)?;
    decoder
        .push(&bytes, true, &mut utf8)
        .map_err(|error| invalid(error.message()))?;
    let text = String::from_utf8(utf8)
        .ok()
        .filter(|text| !text.contains('\0'));
    text.ok_or_else(|| invalid("expected text, found binary data"))
}
