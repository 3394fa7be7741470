//! The readers of documents, which only the child process runs.
//!
//! Owns: the way from each library's model to a `Document`. Must not know: processes, files. Read `read` first.

mod archive;
mod epub;
mod html;
mod notebook;
mod office;
mod pdf;
mod repeats;
pub(super) mod spreadsheet;
mod superscripts;

use super::kind::ReadFormat;
use super::refusal::Refusal;
use crate::chunks::Document;

/// Titles that programs give to a document whose author has given none.
const DEFAULT_TITLES: [&str; 6] = [
    "untitled",
    "untitled document",
    "document",
    "word document",
    "powerpoint presentation",
    "slide 1",
];
/// The endings of titles that are the names of files.
const FILE_ENDINGS: [&str; 8] = [
    ".doc", ".docx", ".dvi", ".indd", ".pdf", ".ppt", ".pptx", ".tex",
];

/// Reads a file. `encoding` is for HTML that names none.
pub(super) fn read(
    format: ReadFormat,
    bytes: Vec<u8>,
    encoding: Option<&str>,
) -> Result<Document, Refusal> {
    if bytes.is_empty() {
        return Err(Refusal::Other("the file is empty".to_owned()));
    }
    let mut document = match format {
        ReadFormat::Pdf => pdf::read(&bytes),
        ReadFormat::Docx | ReadFormat::Pptx => office::read(&bytes),
        ReadFormat::Html => html::read(&bytes, encoding),
        ReadFormat::Epub => epub::read(bytes),
        ReadFormat::Notebook => notebook::read(&bytes),
    }?;
    if document.is_blank() {
        return Err(Refusal::Other("it has no text".to_owned()));
    }
    document.title.take_if(|title| {
        let title = title.to_lowercase();
        DEFAULT_TITLES.contains(&title.as_str())
            || FILE_ENDINGS.iter().any(|ending| title.ends_with(ending))
    });
    Ok(document)
}
