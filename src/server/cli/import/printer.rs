//! Shows the events and the progress of an import in a terminal.

use std::sync::Arc;

use elacsym_importer::{CopyReport, Event, Observer, Progress, Summary, Work};
use indicatif::{ProgressBar, ProgressStyle};
use serde_json::json;

use super::{ImportCommand, flag_names, report};
use crate::types::NamespaceName;
use crate::types::lock::Mutex;

/// Prints results to standard output, and notes and progress to standard error.
pub(in crate::cli) struct Printer {
    prints_json: bool,
    is_dry_run: bool,
    /// The last bar, which a note must not overwrite.
    bar: Mutex<ProgressBar>,
}

struct Bar {
    bar: ProgressBar,
    /// Describes the rows that are done, given their number and the seconds that they took.
    describe_rows: fn(u64, f64) -> String,
}

impl Printer {
    pub(in crate::cli) fn new(command: &ImportCommand) -> Self {
        Self {
            prints_json: command.json,
            is_dry_run: command.args.dry_run,
            bar: Mutex::new(ProgressBar::hidden()),
        }
    }

    pub(in crate::cli) fn summary_line(&self, name: &NamespaceName, summary: &Summary) -> String {
        if self.prints_json {
            return json!(summary).to_string();
        }
        let verb = if self.is_dry_run {
            "would be written"
        } else {
            "written"
        };
        let failures = match summary.files_failed {
            0 => String::new(),
            n_failed => format!(", {n_failed} not read"),
        };
        format!(
            "files: {} new, {} changed, {} unchanged, {} removed{failures}; chunks {verb} to `{name}`: {}",
            summary.files_added,
            summary.files_changed,
            summary.files_unchanged,
            summary.files_removed,
            summary.chunks_written
        )
    }

    /// Names of files may hold the control characters of a terminal.
    fn print_note(&self, note: &str) {
        let line = flag_names::in_message(note).replace(char::is_control, "\u{fffd}");
        self.bar.lock().suspend(|| eprintln!("elacsym: {line}"));
    }

    fn print_copy(&self, copy: &CopyReport<'_>) {
        if self.prints_json {
            let n_upserted = copy.n_points - copy.n_earlier;
            println!(
                "{}",
                json!({"rows_upserted": n_upserted, "rows_repeated": copy.n_earlier})
            );
        } else {
            println!(
                "{}: {} points in `{}`, {:.1} s",
                copy.label, copy.n_points, copy.name, copy.seconds
            );
        }
    }
}

impl Observer for Printer {
    fn tell(&self, event: Event<'_>) {
        match event {
            Event::LanguageChosen(_) | Event::RowsReplaced { .. } if self.prints_json => {}
            Event::Note(note) | Event::LanguageChosen(note) => self.print_note(note),
            Event::FileLoaded(file) => report::print(file, self.prints_json, self.is_dry_run),
            Event::RowsReplaced {
                name,
                n_documents,
                n_replaced,
            } => eprintln!(
                "`{name}` has {n_documents} documents: {n_replaced} of the rows were replaced by later ones with the same id"
            ),
            Event::PassEnded(name, summary) => println!("{}", self.summary_line(name, summary)),
            Event::PassFailed(error) => {
                eprintln!("elacsym: {}", flag_names::in_message(&error.chain()))
            }
            Event::CollectionPreviewed(preview) => println!("{preview}"),
            Event::CollectionCopied(copy) => self.print_copy(copy),
        }
    }

    fn begin(&self, work: Work<'_>) -> Option<Arc<dyn Progress>> {
        let (length, template) = match work {
            Work::File(_, None) => (None, "{prefix} {bytes} {binary_bytes_per_sec} {msg}"),
            Work::File(_, n_bytes) => (
                n_bytes,
                "{prefix} {bar:30} {bytes}/{total_bytes} {binary_bytes_per_sec} {msg} {eta} left",
            ),
            Work::Documents(n_files) => (
                Some(n_files),
                "{bar:30} {pos}/{len} files, {msg}, {eta} left",
            ),
            Work::Vectors(n_chunks) => (
                Some(n_chunks),
                "{bar:30} {pos}/{len} chunks embedded, {eta} left",
            ),
            Work::Points(n_points) => (Some(n_points), "{bar:30} {pos}/{len} points, {eta} left"),
        };
        let bar = length.map_or_else(ProgressBar::no_length, ProgressBar::new);
        // A bar is drawn only on a terminal.
        if bar.is_hidden() {
            return None;
        }
        bar.set_style(ProgressStyle::with_template(template).ok()?);
        let describe_rows = match work {
            Work::File(label, _) => {
                bar.set_prefix(label.to_owned());
                describe_rate
            }
            Work::Documents(_) | Work::Vectors(_) | Work::Points(_) => describe_chunks,
        };
        *self.bar.lock() = bar.clone();
        Some(Arc::new(Bar { bar, describe_rows }))
    }
}

fn describe_rate(n_rows: u64, seconds: f64) -> String {
    if n_rows == 0 {
        return String::new();
    }
    format!("{:.0} rows/s", n_rows as f64 / seconds.max(0.001))
}

fn describe_chunks(n_chunks: u64, _: f64) -> String {
    format!("{n_chunks} chunks")
}

impl Progress for Bar {
    fn update(&self, n_units: u64, n_rows: u64) {
        self.bar.set_position(n_units);
        self.bar.set_message((self.describe_rows)(
            n_rows,
            self.bar.elapsed().as_secs_f64(),
        ));
    }

    fn end(&self) {
        self.bar.finish_and_clear();
    }
}
