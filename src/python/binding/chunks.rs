//! Documents as the rows of their chunks.

use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::time::Duration;

use elacsym_api::wire::namespace::embeddings::ModelInput;
use elacsym_documents::chunks::{self, ChunkSizes, Document, row};
use elacsym_documents::{Converter, DocumentKind, DocumentReader};
use elacsym_engine::error::{Error, Result};
use elacsym_engine::models::{InputGauge, UnreadTexts};
use pyo3::prelude::*;
use serde_json::json;

use super::errors::exception;

/// The limits of chunks, and the way to read files.
#[pyclass(frozen, module = "elacsym._native")]
#[derive(Debug)]
pub(super) struct Chunker {
    chunker: chunks::Chunker,
    reader: DocumentReader,
}

#[pymethods]
impl Chunker {
    /// `sizes` are the maximum and the overlap, and `model_input` is the response of that route.
    #[new]
    fn new(
        py: Python<'_>,
        sizes: (Option<u32>, Option<u32>),
        model_input: Option<&str>,
        mut program: Vec<OsString>,
        converters: Vec<(String, Vec<String>)>,
        encoding: Option<String>,
        seconds: Option<u64>,
    ) -> PyResult<Self> {
        program.push(elacsym::cli::READ_COMMAND.into());
        let create = || {
            let input = model_input
                .map(serde_json::from_str::<ModelInput>)
                .transpose();
            let input = input.map_err(|error| {
                Error::invalid("expected the limits of a model").with_source(error)
            })?;
            let gauge = input
                .map(|input| InputGauge::new(input.into()))
                .transpose()?;
            let converters = converters
                .into_iter()
                .map(|(extensions, words)| Converter::new(&extensions, words));
            Ok(Self {
                chunker: chunks::Chunker::new(ChunkSizes::new(sizes.0, sizes.1)?, gauge),
                reader: DocumentReader {
                    child_command: program,
                    converters: converters.collect::<Result<_>>()?,
                    encoding,
                    is_encoding_certain: false,
                    time_limit: Duration::from_secs(
                        seconds.unwrap_or(DocumentReader::DEFAULT_SECONDS),
                    ),
                },
            })
        };
        py.detach(create).map_err(|error| exception(py, &error))
    }

    /// Returns the rows and the notes, in JSON.
    fn file(&self, py: Python<'_>, path: PathBuf, source: &str) -> PyResult<String> {
        let read = || {
            let content = self.reader.open(&path)?;
            let note = content
                .encoding
                .map(|encoding| format!("read as {encoding} (`encoding`)"));
            let mut document = self.reader.read(content)?;
            document.notes.extend(note);
            Ok(self.cut(source, &document))
        };
        py.detach(read).map_err(|error| exception(py, &error))
    }

    /// Like `file`. The extension of `source` tells Markdown and source code from plain text.
    fn text(&self, py: Python<'_>, text: &str, source: &str) -> String {
        let kind = DocumentKind::of(Path::new(source)).unwrap_or(DocumentKind::Text);
        py.detach(|| self.cut(source, &kind.read_text(text)))
    }
}

impl Chunker {
    fn cut(&self, source: &str, document: &Document) -> String {
        let (chunks, mut unread) = (self.chunker.cut(document), UnreadTexts::default());
        let counts = chunks.iter().map(|chunk| self.chunker.check(&chunk.text));
        counts.for_each(|count| unread += count);
        let mut rows = row::rows(source, document, chunks, row::DEFAULT_TEXT);
        for (name, property) in &document.front_matter.0 {
            let (attribute, value) = (
                row::property_attribute(name, row::DEFAULT_TEXT),
                property.to_json(property.kind.name()),
            );
            rows.iter_mut()
                .for_each(|row| row.extend(value.clone().map(|value| (attribute.clone(), value))));
        }
        let notes = [document.notes.clone(), unread.notes()].concat();
        json!({"rows": rows, "notes": notes}).to_string()
    }
}
