//! Outside programs that turn a file into text. No shell ever sees a file's name.

use std::ffi::OsString;
use std::path::Path;
use std::process::Command;

use crate::error::{Error, Result};

/// The argument that stands for the file.
const PLACEHOLDER: &str = "{}";
/// The word that stands for PDF files without text, in place of an extension.
const SCANS: &str = "scan";

/// A program for some extensions. It prints UTF-8 text or Markdown, in which form feeds may end pages.
#[derive(Debug, Clone)]
pub struct Converter {
    extensions: Vec<String>,
    pub(super) words: Vec<String>,
}

impl Converter {
    /// Reads a rule such as `odt,rtf=pandoc -t markdown {}`. Words are quoted as in a shell. Errors: `InvalidRequest`.
    pub fn parse(rule: &str) -> Result<Self> {
        let (extensions, command) = rule.split_once('=').unwrap_or_default();
        let words = shlex::split(command).unwrap_or_default();
        Self::new(extensions, words).map_err(|_| {
            Error::invalid(format!(
                "expected extensions and a program, such as 'odt,rtf=pandoc -t markdown {PLACEHOLDER}', found `{rule}`"
            ))
        })
    }

    /// Takes extensions with commas between them, and the program with its arguments. Errors: `InvalidRequest`.
    pub fn new(extensions: &str, words: Vec<String>) -> Result<Self> {
        let extensions = extensions.split(',').map(|extension| {
            extension
                .trim()
                .trim_start_matches(['*', '.'])
                .to_lowercase()
        });
        let extensions = Vec::from_iter(extensions);
        let is_extension = |text: &String| !text.is_empty() && !text.contains([' ', '.', '/']);
        if !extensions.iter().all(is_extension)
            || words
                .first()
                .is_none_or(|program| program.contains(PLACEHOLDER))
        {
            return Err(Error::invalid(format!(
                "a converter: expected extensions and a program, found {extensions:?} and {words:?}"
            )));
        }
        Ok(Self { extensions, words })
    }

    /// Whether it is meant for a file.
    pub fn reads(&self, path: &Path) -> bool {
        let extension = path.extension().unwrap_or_default();
        (self.extensions.iter()).any(|own| own != SCANS && extension.eq_ignore_ascii_case(own))
    }

    pub(super) fn reads_scans(&self) -> bool {
        self.extensions.iter().any(|own| own == SCANS)
    }

    /// The command for a file, whose path must be absolute so that it cannot pass for an option.
    pub(super) fn command(&self, path: &Path) -> Command {
        let mut command = Command::new(&self.words[0]);
        for word in &self.words[1..] {
            let parts = Vec::from_iter(word.split(PLACEHOLDER).map(OsString::from));
            command.arg(parts.join(path.as_os_str()));
        }
        if !self.words.iter().any(|word| word.contains(PLACEHOLDER)) {
            command.arg(path);
        }
        command
    }
}
