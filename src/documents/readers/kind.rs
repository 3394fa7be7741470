//! The kinds of documents, by their file names. Pure.

use std::path::Path;

use super::compression::is_compressed;
use crate::chunks::Syntax;

/// Each kind with its extensions.
const EXTENSIONS: [(DocumentKind, &str); 10] = [
    (DocumentKind::Markdown, "md markdown mdx"),
    (DocumentKind::Text, "txt text rst adoc org"),
    (
        DocumentKind::Code(Syntax::Keywords),
        "rs py pyi go rb php kt kts swift scala lua pl pm ex exs erl hs ml clj jl r zig nim proto sql css scss tf",
    ),
    (
        DocumentKind::Code(Syntax::Signatures),
        "c h cc cpp cxx hh hpp cu java cs dart groovy js mjs cjs jsx ts tsx vue svelte sh bash zsh ps1",
    ),
    (DocumentKind::Read(ReadFormat::Pdf), "pdf"),
    (DocumentKind::Read(ReadFormat::Docx), "docx docm"),
    (DocumentKind::Read(ReadFormat::Pptx), "pptx pptm"),
    (DocumentKind::Read(ReadFormat::Html), "html htm xhtml"),
    (DocumentKind::Read(ReadFormat::Epub), "epub"),
    (DocumentKind::Read(ReadFormat::Notebook), "ipynb"),
];

/// A kind of document.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DocumentKind {
    /// Plain text.
    Text,
    /// Markdown.
    Markdown,
    /// Source code.
    Code(Syntax),
    /// A format that a child process reads.
    Read(ReadFormat),
}

/// A format that a child process reads.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ReadFormat {
    /// PDF.
    Pdf,
    /// Word.
    Docx,
    /// PowerPoint.
    Pptx,
    /// HTML.
    Html,
    /// EPUB.
    Epub,
    /// A Jupyter notebook.
    Notebook,
}

impl DocumentKind {
    /// `None` for an unknown extension. That of a compression does not count.
    pub fn of(path: &Path) -> Option<Self> {
        let name = if is_compressed(path) {
            Path::new(path.file_stem()?)
        } else {
            path
        };
        Self::of_extension(name.extension()?.to_str()?)
    }

    pub(super) fn of_extension(extension: &str) -> Option<Self> {
        let has_extension = |known: &str| {
            known
                .split(' ')
                .any(|known| known.eq_ignore_ascii_case(extension))
        };
        (EXTENSIONS.into_iter()).find_map(|(kind, known)| has_extension(known).then_some(kind))
    }

    /// Whether it is plain text or Markdown.
    pub fn is_prose(self) -> bool {
        matches!(self, Self::Text | Self::Markdown)
    }
}

impl ReadFormat {
    /// The usual extension.
    pub(super) fn extension(self) -> &'static str {
        let entry = (EXTENSIONS.into_iter()).find(|(kind, _)| *kind == DocumentKind::Read(self));
        entry
            .and_then(|(_, known)| known.split(' ').next())
            .unwrap_or_default()
    }
}
