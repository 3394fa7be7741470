//! Prints the outcome of an import.

use std::io::Write;

use serde_json::Value;

use super::arguments::ImportArgs;
use super::flags;
use crate::types::NamespaceName;

/// Prints a response. `is_resumed` says whether the file had the key of an earlier run.
pub(super) fn print(
    label: &str,
    name: &NamespaceName,
    response: &Value,
    (args, is_resumed): (&ImportArgs, bool),
) {
    let mut stdout = std::io::stdout().lock();
    // A closed pipe must not fail a completed import.
    let _ = if args.json {
        writeln!(stdout, "{response}")
    } else if args.dry_run {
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
    if args.json {
        return;
    }
    let items = |field: &str| response[field].as_array().cloned().unwrap_or_default();
    if response["bytes"] == 0 {
        eprintln!("  the file is empty");
    }
    for note in items("notes") {
        eprintln!("  {}", flags::in_message(note.as_str().unwrap_or_default()));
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
            flags::in_message(error["error"].as_str().unwrap_or_default())
        );
    }
}

/// Tells if a new namespace has fewer documents than the rows that were written to it.
pub(super) fn print_replaced(name: &NamespaceName, n_written: u64, stats: &Value) {
    let counts = ["rows", "expired_rows", "soft_deleted_rows"].map(|count| stats[count].as_u64());
    let n_documents: u64 = counts.into_iter().flatten().sum();
    if n_written > n_documents {
        eprintln!(
            "`{name}` has {n_documents} documents: {} of the rows were replaced by later ones with the same id",
            n_written - n_documents
        );
    }
}
