//! Turns spreadsheets into CSV, which is then imported like any other.

use std::io::{self, Seek, Write};
use std::path::Path;
use std::sync::Arc;

use tokio::task::block_in_place;
use xxhash_rust::xxh3::xxh3_128;

use super::context::Context;
use super::input::Input;
use super::location::{Location, unreadable_error};
use crate::error::Result;
use crate::types::lock::Mutex;

/// Bytes of a download or a pipe that are read. The reader refuses a smaller file.
const COPY_BYTES_MAX: u64 = 1 << 30;

/// Replaces a spreadsheet by one of its sheets. Errors: `InvalidRequest` if the file cannot be read as one; `Unavailable`.
pub(super) fn convert(context: Context<'_>, input: &mut Input) -> Result<()> {
    let label = Path::new(&input.label);
    let unreadable = |error| unreadable_error(label, error);
    let reader = context.args.reader(&context.process.reader_command, true);
    let sheet = block_in_place(|| {
        let file = local_copy(&input.location).map_err(unreadable)?;
        reader.read_sheet(label, file, context.args.tables.sheet.as_deref())
    })?;
    for note in &sheet.notes {
        context.note(&format!("`{}`: {note}", input.label));
    }
    let decimal = context.args.tables.decimal.as_deref();
    let csv = sheet.into_csv(matches!(decimal, Some("," | "comma")));
    let mut file = tempfile::tempfile().map_err(unreadable)?;
    file.write_all(&csv).map_err(unreadable)?;
    input.location = Location::Sheet {
        csv: Arc::new(Mutex::new(file)),
        size_bytes: csv.len() as u64,
        version: format!("{} {:x}", input.label, xxh3_128(&csv)),
    };
    "csv".clone_into(&mut input.format);
    Ok(())
}

fn local_copy(location: &Location) -> io::Result<std::fs::File> {
    if let Some(path) = location.regular_file() {
        return std::fs::File::open(path);
    }
    let mut copy = tempfile::tempfile()?;
    io::copy(
        &mut io::Read::take(location.open_blocking()?, COPY_BYTES_MAX),
        &mut copy,
    )?;
    copy.rewind()?;
    Ok(copy)
}
