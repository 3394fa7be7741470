//! Prints the outcome of the load of a file.

use std::io::Write;

use elacsym_importer::FileReport;

use super::flag_names;

pub(super) fn print(file: &FileReport<'_>, prints_json: bool, is_dry_run: bool) {
    let FileReport {
        label,
        name,
        reply: response,
        is_resumed,
    } = *file;
    let mut stdout = std::io::stdout().lock();
    // A closed pipe must not fail a completed import.
    let _ = if prints_json {
        writeln!(stdout, "{response}")
    } else if is_dry_run {
        writeln!(stdout, "{response:#}")
    } else {
        let read_count = |field: &str| response[field].as_u64().unwrap_or_default();
        let rows = read_count("rows_upserted") + read_count("rows_repeated");
        let seconds = read_count("duration_ms") as f64 / 1_000.0;
        writeln!(
            stdout,
            "{label}: {rows} rows in `{name}`, {seconds:.1} s, {:.0} rows/s",
            rows as f64 / seconds.max(0.001)
        )
    };
    if prints_json {
        return;
    }
    let items = |field: &str| response[field].as_array().cloned().unwrap_or_default();
    if response["bytes"] == 0 {
        eprintln!("  the file is empty");
    }
    for note in items("notes") {
        eprintln!(
            "  {}",
            flag_names::in_message(note.as_str().unwrap_or_default())
        );
    }
    let n_replaced = response["rows_replaced"].as_u64().unwrap_or_default();
    if n_replaced > 0 {
        eprintln!("  {n_replaced} more rows were replaced by later ones with the same id");
    }
    let n_repeated = response["rows_repeated"].as_u64().unwrap_or_default();
    if is_resumed && n_repeated > 0 {
        eprintln!(
            "  {n_repeated} of them are from an interrupted import and were not written again: repeat the command to write all"
        );
    }
    let n_failed = response["rows_failed"].as_u64().unwrap_or_default();
    if n_failed > 0 {
        eprintln!("  {n_failed} invalid rows were skipped:");
    }
    for error in items("errors") {
        eprintln!(
            "  line {}: {}",
            error["line"],
            flag_names::in_message(error["error"].as_str().unwrap_or_default())
        );
    }
}
