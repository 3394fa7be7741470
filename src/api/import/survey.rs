//! Reads tables whole before they are loaded, so that the types of their columns fit all rows of all files.

use std::io::{self, Read};

use bytes::Bytes;

use super::decompress::Decompressor;
use super::format::Format;
use super::options::ImportOptions;
use crate::error::{Error, Result};
use crate::files::table::{QuoteStyle, SurveyedTable, Table, TableOptions, retype};
use crate::files::text::{SAMPLE_BYTES, is_utf8_despite};
use crate::types::NamespaceSchema;

/// Bytes that are read at a time.
const FRAME_BYTES: u64 = 1 << 20;

/// A look at all files of an import. A load sees only the first 8 MiB of one table when it decides on the types.
#[derive(Debug, Default)]
pub struct Survey {
    tables: Vec<SurveyedTable>,
    /// For each table, its quoting if the first piece does not show it.
    quotings: Vec<Option<QuoteStyle>>,
}

/// The options that a survey adds to the load of one file.
#[derive(Debug, Default)]
pub struct Findings {
    /// Parameters for [`ImportOptions::parse`].
    pub parameters: Vec<(&'static str, String)>,
    /// The reasons for those that may surprise.
    pub notes: Vec<String>,
}

impl Survey {
    /// Adds the next file. It is read if the options name the format of a table, and again if its quotes need another look.
    /// `compression` is `gzip` or `zstd`.
    ///
    /// Errors: `InvalidRequest` or `TooLarge` for a table that cannot be loaded; `Unavailable` if it cannot be read.
    pub fn add<R: Read>(
        &mut self,
        options: &ImportOptions,
        compression: Option<&str>,
        open: impl Fn() -> io::Result<R>,
    ) -> Result<()> {
        if Format::detect(options.format.as_deref(), None)? != Format::Table {
            self.skip();
            return Ok(());
        }
        let read = |quoting: Option<QuoteStyle>| {
            let mut table = Table::new(TableOptions {
                quoting,
                ..options.for_table(&NamespaceSchema::default())
            });
            let outcome = open()
                .map_err(read_error)
                .and_then(|mut file| read_table(&mut table, &mut file, options, compression));
            (table, outcome)
        };
        let ((mut table, mut outcome), mut quoting) = (read(options.quoting), None);
        for other_quoting in table.other_quotings() {
            let (other_table, other_outcome) = read(Some(other_quoting));
            if other_outcome.is_ok() && !other_table.has_quote_faults() {
                (table, outcome, quoting) = (other_table, other_outcome, Some(other_quoting));
                break;
            }
        }
        outcome?;
        self.tables.push(table.surveyed());
        self.quotings.push(quoting);
        Ok(())
    }

    /// The encoding of a file that is UTF-8, if the options name another. Errors: as [`Self::add`].
    pub fn own_encoding<R: Read>(
        options: &ImportOptions,
        compression: Option<&str>,
        open: impl FnOnce() -> io::Result<R>,
    ) -> Result<Option<&'static str>> {
        let format = Format::detect(options.format.as_deref(), None)?;
        let (Some(named), Format::Table | Format::Json) = (&options.encoding, format) else {
            return Ok(None);
        };
        let mut sample = Vec::new();
        let mut file = open().map_err(read_error)?;
        read_plain(&mut file, compression, |bytes, _| {
            sample.extend_from_slice(&bytes);
            if sample.is_ascii() && !sample.contains(&0) {
                sample.clear();
            }
            Ok(sample.len() < SAMPLE_BYTES)
        })?;
        let is_utf8 = !sample.is_empty() && is_utf8_despite(named, &sample);
        Ok(is_utf8.then_some("UTF-8"))
    }

    /// Adds a file that cannot be read twice.
    pub fn skip(&mut self) {
        self.tables.push(SurveyedTable::default());
        self.quotings.push(None);
    }

    /// The findings for each file, in the order in which they were added.
    pub fn finish(self) -> Vec<Findings> {
        let mut all_findings = Vec::new();
        for (columns, quoting) in retype(&self.tables).into_iter().zip(self.quotings) {
            let mut findings = Findings::default();
            findings
                .parameters
                .extend(quoting.map(|quoting| ("quoting", quoting.name().to_owned())));
            for column in columns {
                let parameter = format!("{}={}", column.label, column.column_type.name());
                findings.parameters.push(("column", parameter));
                findings.notes.extend(column.note);
            }
            all_findings.push(findings);
        }
        all_findings
    }
}

fn read_table(
    table: &mut Table,
    file: &mut dyn Read,
    options: &ImportOptions,
    compression: Option<&str>,
) -> Result<()> {
    let mut decoder = options.text_decoder()?;
    read_plain(file, compression, |plain_bytes, is_last| {
        table.push(decoder.push(&plain_bytes, is_last)?.as_bytes());
        table.survey(is_last).map(|()| true)
    })
}

/// Decompresses a file. `push` gets each part and whether it is the last, and returns whether it wants more.
fn read_plain(
    file: &mut dyn Read,
    compression: Option<&str>,
    mut push: impl FnMut(Bytes, bool) -> Result<bool>,
) -> Result<()> {
    let mut decompressor = Decompressor::new(compression)?;
    loop {
        let mut frame = Vec::new();
        if file
            .take(FRAME_BYTES)
            .read_to_end(&mut frame)
            .map_err(read_error)?
            == 0
        {
            return push(decompressor.finish()?, true).map(drop);
        }
        let mut frame = Bytes::from(frame);
        while !frame.is_empty() {
            if !push(decompressor.decompress(&mut frame)?, false)? {
                return Ok(());
            }
        }
    }
}

fn read_error(cause: io::Error) -> Error {
    let own_error = cause.downcast::<Error>();
    own_error
        .unwrap_or_else(|cause| Error::unavailable("the file cannot be read").with_source(cause))
}
