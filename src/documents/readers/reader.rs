//! Opens a file, tells its version, and has it read as a document. All of it blocks.

use std::ffi::OsString;
use std::fs::File;
use std::io::{self, Read, Seek};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

use serde::de::DeserializeOwned;
use xxhash_rust::xxh3::Xxh3;

use super::child::MEMORY_BYTES_MAX;
use super::compression::{expand, is_compressed};
use super::converter::Converter;
use super::kind::{DocumentKind, ReadFormat};
use super::process::{self, Failure};
use super::refusal::Refusal;
use super::sheet::{self, Sheet};
use crate::chunks::{Document, FrontMatter};
use crate::error::{Error, Result};
use crate::files::text::{decode, is_utf8_despite};

/// Maximum size of a text, bytes: many times a long book.
const TEXT_BYTES_MAX: u64 = 64 << 20;
/// Maximum size of a file that the child reads, which holds it in memory.
const FILE_BYTES_MAX: u64 = MEMORY_BYTES_MAX / 4;
const BUFFER_BYTES: usize = 64 << 10;

/// The settings for reading files.
#[derive(Debug, Clone)]
pub struct DocumentReader {
    /// The program and the arguments that lead to [`run_child`](super::run_child).
    pub child_command: Vec<OsString>,
    /// The outside programs. The last that is meant for a file reads it.
    pub converters: Vec<Converter>,
    /// The encoding of texts.
    pub encoding: Option<String>,
    /// Whether that holds even for a file that is valid UTF-8.
    pub is_encoding_certain: bool,
    /// The time that a program may take for one file.
    pub time_limit: Duration,
}

/// An open file.
#[derive(Debug)]
pub struct Content {
    /// Changes with the text that reading gives.
    pub digest: u128,
    /// The encoding of a text, if another was named.
    pub encoding: Option<&'static str>,
    path: PathBuf,
    body: Body,
}

#[derive(Debug)]
enum Body {
    Text(DocumentKind, String),
    ForChild(ReadFormat, File),
    ForConverter(Converter),
}

impl Content {
    /// The properties of a Markdown file.
    pub fn front_matter(&self) -> Option<FrontMatter> {
        match &self.body {
            Body::Text(DocumentKind::Markdown, text) => Some(FrontMatter::parse(text)?.0),
            _ => None,
        }
    }
}

fn invalid_file(path: &Path, problem: &str) -> Error {
    Error::invalid(problem).within(&format!("`{}`", path.display()))
}

fn unreadable_file(path: &Path, error: io::Error) -> Error {
    Error::unavailable(format!("`{}` cannot be read", path.display())).with_source(error)
}

fn damaged_compression(path: &Path, error: &io::Error) -> Error {
    invalid_file(path, &format!("cannot be decompressed: {error}"))
}

fn refused_file(path: &Path, refusal: Refusal) -> Error {
    let problem = match &refusal {
        Refusal::Scan => {
            "a scan or a picture, without text: name a program for OCR, for the extension `scan` (`convert`)"
        }
        Refusal::Locked => "locked by a password or by DRM: save a copy without that",
        Refusal::Other(problem) => problem,
    };
    invalid_file(path, problem)
}

fn too_large_file(path: &Path, max_bytes: u64) -> Error {
    invalid_file(
        path,
        &format!("expected at most {} MiB: split the file", max_bytes >> 20),
    )
}

impl DocumentReader {
    /// The default of `time_limit`, seconds.
    pub const DEFAULT_SECONDS: u64 = 300;

    fn scan_converter(&self) -> Option<&Converter> {
        self.converters
            .iter()
            .rfind(|converter| converter.reads_scans())
    }

    /// Opens a file. One of an unknown kind is taken for plain text.
    ///
    /// Errors: `InvalidRequest` if it is too large, or no text; `Unavailable`.
    pub fn open(&self, path: &Path) -> Result<Content> {
        let unreadable = |error| unreadable_file(path, error);
        if path.is_dir() {
            return Err(invalid_file(path, "expected a file, found a folder"));
        }
        let mut file = File::open(path).map_err(unreadable)?;
        let mut hasher = Xxh3::new();
        let converter = self
            .converters
            .iter()
            .rfind(|converter| converter.reads(path));
        let kind = DocumentKind::of(path).unwrap_or(DocumentKind::Text);
        if converter.is_none() && is_compressed(path) {
            let max_bytes = if matches!(kind, DocumentKind::Read(_)) {
                FILE_BYTES_MAX
            } else {
                TEXT_BYTES_MAX
            };
            file =
                expand(path, file, max_bytes).map_err(|error| damaged_compression(path, &error))?;
        }
        let (body, encoding) = match (converter, kind) {
            (Some(converter), _) => {
                hasher.update(converter.words.join("\0").as_bytes());
                hash_file(&mut file, &mut hasher).map_err(unreadable)?;
                (Body::ForConverter(converter.clone()), None)
            }
            (None, DocumentKind::Read(format)) => {
                if file.metadata().map_err(unreadable)?.len() > FILE_BYTES_MAX {
                    return Err(too_large_file(path, FILE_BYTES_MAX));
                }
                let encoding = self
                    .encoding
                    .as_deref()
                    .filter(|_| format == ReadFormat::Html);
                hasher.update(encoding.unwrap_or_default().as_bytes());
                if let Some(converter) = self.scan_converter().filter(|_| format == ReadFormat::Pdf)
                {
                    hasher.update(converter.words.join("\0").as_bytes());
                }
                hash_file(&mut file, &mut hasher).map_err(unreadable)?;
                (Body::ForChild(format, file), None)
            }
            (None, kind) => {
                let mut bytes = Vec::new();
                if file
                    .take(TEXT_BYTES_MAX + 1)
                    .read_to_end(&mut bytes)
                    .map_err(unreadable)? as u64
                    > TEXT_BYTES_MAX
                {
                    return Err(too_large_file(path, TEXT_BYTES_MAX));
                }
                let (text, encoding) = self
                    .decode(&bytes)
                    .map_err(|error| invalid_file(path, error.message()))?;
                let text = text.replace("\r\n", "\n").replace('\r', "\n");
                hasher.update(text.as_bytes());
                (Body::Text(kind, text), encoding)
            }
        };
        Ok(Content {
            digest: hasher.digest128(),
            encoding,
            path: path.to_owned(),
            body,
        })
    }

    fn decode(&self, bytes: &[u8]) -> Result<(String, Option<&'static str>)> {
        let named = self.encoding.as_deref();
        if !self.is_encoding_certain && named.is_some_and(|named| is_utf8_despite(named, bytes)) {
            return Ok((decode(bytes, None)?, (!bytes.is_ascii()).then_some("UTF-8")));
        }
        Ok((decode(bytes, named)?, None))
    }

    /// Reads an open file. Errors: `InvalidRequest` with the reason why it has no text; `Unavailable`.
    pub fn read(&self, content: Content) -> Result<Document> {
        let path = &content.path;
        let (format, file) = match content.body {
            Body::Text(kind, text) => return Ok(kind.read_text(&text)),
            Body::ForConverter(converter) => return self.convert(&converter, path),
            Body::ForChild(format, file) => (format, file),
        };
        let outcome = self.ask_child(path, file, format.extension(), self.encoding.as_deref())?;
        match (outcome, self.scan_converter()) {
            (Err(Refusal::Scan), Some(converter)) => self.convert(converter, path),
            (outcome, _) => outcome.map_err(|refusal| refused_file(path, refusal)),
        }
    }

    /// Reads a sheet of a spreadsheet, by default its first. `path` names the file in messages. Errors: as [`Self::read`].
    pub fn read_sheet(&self, path: &Path, mut file: File, name: Option<&str>) -> Result<Sheet> {
        if is_compressed(path) {
            file = expand(path, file, FILE_BYTES_MAX)
                .map_err(|error| damaged_compression(path, &error))?;
        }
        if file
            .metadata()
            .map_err(|error| unreadable_file(path, error))?
            .len()
            > FILE_BYTES_MAX
        {
            return Err(too_large_file(path, FILE_BYTES_MAX));
        }
        let outcome = self.ask_child(path, file, sheet::EXTENSIONS[0], name)?;
        outcome.map_err(|refusal| refused_file(path, refusal))
    }

    fn ask_child<T: DeserializeOwned>(
        &self,
        path: &Path,
        file: File,
        extension: &str,
        option: Option<&str>,
    ) -> Result<Result<T, Refusal>> {
        let mut words = self.child_command.iter();
        let mut command = Command::new(words.next().cloned().unwrap_or_default());
        command
            .args(words)
            .arg(extension)
            .arg(self.time_limit.as_secs().to_string());
        // A backtrace would push the cause out of its last words.
        command.arg("--").args(option).env("RUST_BACKTRACE", "0");
        let output =
            process::run(command, file.into(), self.time_limit).map_err(
                |failure| match failure {
                    Failure::Exit(_, complaint) if complaint.contains("memory") => invalid_file(
                        path,
                        &format!(
                            "reading it takes more than {} GiB of memory",
                            MEMORY_BYTES_MAX >> 30
                        ),
                    ),
                    failure => self.program_error(path, "the reader", &failure),
                },
            )?;
        serde_json::from_slice(&output).map_err(|error| unreadable_file(path, error.into()))
    }

    fn convert(&self, converter: &Converter, path: &Path) -> Result<Document> {
        let program = format!("`{}`", converter.words[0]);
        let command = converter
            .command(&std::path::absolute(path).map_err(|error| unreadable_file(path, error))?);
        let output = process::run(command, Stdio::null(), self.time_limit);
        let output = output.map_err(|failure| self.program_error(path, &program, &failure))?;
        let text = decode(&output, None).map_err(|_| {
            invalid_file(
                path,
                &format!("the output of {program} is not text in UTF-8: have it print UTF-8"),
            )
        })?;
        Some(Document::converted(&text))
            .filter(|document| !document.is_blank())
            .ok_or_else(|| {
                invalid_file(
                    path,
                    &format!("{program} found no text, or did not print it to standard output"),
                )
            })
    }

    fn program_error(&self, path: &Path, program: &str, failure: &Failure) -> Error {
        invalid_file(path, &failure.describe(program, self.time_limit))
    }
}

impl DocumentKind {
    /// Reads a text of this kind. A format that needs a reader is taken as it is.
    pub fn read_text(self, text: &str) -> Document {
        match self {
            Self::Markdown => Document::markdown(text),
            Self::Code(syntax) => Document::code(text, syntax),
            Self::Text | Self::Read(_) => Document::plain(text),
        }
    }
}

/// Leaves the file at its start.
fn hash_file(file: &mut File, hasher: &mut Xxh3) -> io::Result<()> {
    let mut buffer = vec![0; BUFFER_BYTES];
    loop {
        match file.read(&mut buffer)? {
            0 => return file.rewind(),
            n_bytes => hasher.update(&buffer[..n_bytes]),
        }
    }
}
