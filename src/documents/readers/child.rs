//! The child process that reads one file, so that a crash, a loop or a flood of memory costs only that file.

use std::io::{self, Read, Write};

use serde::Serialize;

#[cfg(feature = "formats")]
use super::formats::{read, spreadsheet::read as read_sheet};
use super::kind::DocumentKind;
use super::refusal::Refusal;
use super::sheet::Sheet;
use crate::chunks::Document;
use crate::error::{Error, Result};

/// Maximum memory of the child, bytes.
pub(super) const MEMORY_BYTES_MAX: u64 = 2 << 30;

#[cfg(not(feature = "formats"))]
fn read(format: super::kind::ReadFormat, _: Vec<u8>, _: Option<&str>) -> Result<Document, Refusal> {
    Err(Refusal::Other(format!(
        "this build cannot read `.{}` files: build Elacsym with the Cargo feature `documents`, or name a program (`convert`)",
        format.extension()
    )))
}

#[cfg(not(feature = "formats"))]
fn read_sheet(_: &[u8], _: Option<&str>) -> Result<Sheet, Refusal> {
    Err(Refusal::Other(
        "this build cannot read spreadsheets: build Elacsym with the Cargo feature `documents`, or save the sheet as CSV".to_owned(),
    ))
}

/// Reads a file with this extension from standard input, and prints the outcome for the parent. `option` is the encoding of a
/// document, or the sheet of a spreadsheet.
///
/// Errors: `InvalidRequest` for the extension; `Unavailable`.
pub fn run_child(extension: &str, seconds: u64, option: Option<&str>) -> Result<()> {
    match DocumentKind::of_extension(extension) {
        Some(DocumentKind::Read(format)) => {
            answer::<Document>(seconds, |bytes| read(format, bytes, option))
        }
        _ if Sheet::is_format(extension) => {
            answer::<Sheet>(seconds, |bytes| read_sheet(&bytes, option))
        }
        _ => Err(Error::invalid(format!(
            "expected the extension of a document, found `{extension}`"
        ))),
    }
}

fn answer<T: Serialize>(
    seconds: u64,
    read: impl FnOnce(Vec<u8>) -> Result<T, Refusal>,
) -> Result<()> {
    let run = || {
        set_limits(seconds)?;
        let mut bytes = Vec::new();
        io::stdin().read_to_end(&mut bytes)?;
        let mut output = io::stdout().lock();
        output.write_all(&serde_json::to_vec(&read(bytes))?)?;
        output.flush()
    };
    run().map_err(|error| Error::unavailable("cannot pass on the file").with_source(error))
}

/// The limit of CPU time ends a child whose parent was killed.
#[cfg(unix)]
fn set_limits(seconds: u64) -> io::Result<()> {
    use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
    let lower = |resource: Resource, limit: u64| {
        let limit = getrlimit(resource)
            .current
            .map_or(limit, |current| current.min(limit));
        let limits = Rlimit {
            current: Some(limit),
            maximum: Some(limit),
        };
        setrlimit(resource, limits)
    };
    lower(Resource::Core, 0)?;
    lower(Resource::Cpu, seconds.saturating_add(1))?;
    // Only Linux counts mapped memory as data.
    if cfg!(target_os = "linux") {
        lower(Resource::Data, MEMORY_BYTES_MAX)?;
    }
    Ok(())
}

#[cfg(not(unix))]
fn set_limits(_: u64) -> io::Result<()> {
    Ok(())
}
