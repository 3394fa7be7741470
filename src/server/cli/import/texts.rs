//! Imports Markdown and text files as chunks, and writes only the files that differ from what the namespace holds.
//!
//! The namespace is the only record of earlier imports: a file is current if all its chunks, and no others, have its digest.

use std::path::Path;

use elacsym_api::import::ImportOptions;
use indicatif::{ProgressBar, ProgressStyle};
use serde_json::{Value, json};

use super::arguments::ImportArgs;
use super::chunks::{self, ChunkSizes, ChunkedFile};
use super::flags;
use super::sources::{Matcher, Sources, StoredFile};
use super::text_files::{TextFiles, is_markdown};
use super::walk::enumerate;
use super::writer::Writer;
use crate::cli::client::Client;
use crate::error::Result;
use crate::files::language::TextSample;
use crate::files::text::Text;
use crate::types::NamespaceName;

/// Files whose first chunks show the language. Fewer files give more chunks each.
const SAMPLED_FILES: usize = 32;

/// The counts of files, and of the chunks that were written.
#[derive(Debug, Default, serde::Serialize)]
struct Summary {
    files_added: u64,
    files_changed: u64,
    files_unchanged: u64,
    files_removed: u64,
    files_failed: u64,
    chunks_written: u64,
}

/// Imports the files. Errors: stops at the first that fails, unless invalid ones are skipped; earlier files stay imported.
pub(super) async fn import(
    client: &Client,
    name: &NamespaceName,
    files: &TextFiles,
    stored_schema: &Value,
    args: &ImportArgs,
) -> Result<()> {
    // No write may come that would refuse an invalid value.
    drop(ImportOptions::parse(
        &args.parameters(None)?.into_iter().collect(),
    )?);
    args.encoding
        .as_deref()
        .map(Text::in_encoding)
        .transpose()?;
    let sizes = ChunkSizes::new(args.chunk_size, args.chunk_overlap)?;
    let read = |source: &str, path: &Path| -> Result<(ChunkedFile, Option<&str>)> {
        let (text, encoding) = files.read(path, args.encoding.as_deref())?;
        Ok((
            chunks::cut(source, &text, is_markdown(path), sizes),
            encoding,
        ))
    };
    let mut writer = Writer::new(client, name, stored_schema, args)?;
    let stored_files = writer.stored_files().await?;
    let sources = tokio::task::block_in_place(|| {
        let is_unchanged = |source: &str, path: &Path| {
            path.is_file()
                && read(source, path)
                    .is_ok_and(|(file, _)| is_current(stored_files.get(source), &file))
        };
        Matcher::new(files, args.moved, &is_unchanged)?.pair(&stored_files)
    })?;
    if let Some(source) = sources
        .files
        .keys()
        .find(|source| stored_files.contains_key(*source))
    {
        writer.check_text_attribute(source).await?;
    }
    let sample = || {
        let (mut sample, step) = (
            TextSample::default(),
            sources.files.len() / SAMPLED_FILES + 1,
        );
        let files = sources.files.iter().step_by(step);
        // An unreadable file is reported when its turn comes.
        for (file, _) in files.filter_map(|(source, path)| read(source, path).ok()) {
            let chunks = file
                .chunks
                .iter()
                .take(SAMPLED_FILES.div_ceil(sources.files.len()));
            chunks.for_each(|chunk| sample.add(&chunk.text));
        }
        sample
    };
    let note = tokio::task::block_in_place(|| writer.choose_analysis(sample));
    if let Some(note) = note.filter(|_| !args.json && !sources.files.is_empty()) {
        eprintln!("  {}", flags::in_message(&note));
    }
    writer.declare().await?;
    writer.update_roots(&sources, &stored_files).await?;
    let (mut summary, bar) = (Summary::default(), progress_bar(sources.files.len()));
    for (source, path) in &sources.files {
        bar.set_message(format!("{} chunks", summary.chunks_written));
        bar.inc(1);
        let (file, encoding) = match tokio::task::block_in_place(|| read(source, path)) {
            Ok(outcome) => outcome,
            Err(error) if args.on_error == "skip" => {
                bar.suspend(|| {
                    eprintln!("elacsym: skipped {}", flags::in_message(error.message()))
                });
                summary.files_failed += 1;
                continue;
            }
            Err(error) => return writer.send().await.and(Err(error)),
        };
        if let Some(encoding) = encoding {
            bar.suspend(|| {
                eprintln!(
                    "elacsym: `{}` was read as {encoding} (--encoding)",
                    path.display()
                )
            });
        }
        let stored_file = stored_files.get(source);
        if is_current(stored_file, &file) {
            summary.files_unchanged += 1;
            // An expiry counts from the last import, so the chunks are written again. They keep their vectors.
            if args.ttl_seconds.is_none() {
                continue;
            }
        } else if stored_file.is_none() {
            summary.files_added += 1;
        } else {
            summary.files_changed += 1;
        }
        summary.chunks_written += file.chunks.len() as u64;
        writer
            .add(file, sources.roots.get(source), stored_file.is_none())
            .await?;
    }
    let pruned_sources = sources.missing.iter().filter(|_| args.prune);
    for source in pruned_sources.chain(&sources.duplicates) {
        writer.remove(source).await?;
        summary.files_removed += 1;
    }
    writer.send().await?;
    bar.finish_and_clear();
    print(name, &summary, args);
    print_kept_files(&sources, files, args);
    Ok(())
}

/// Whether the namespace has all chunks of a file, and no others.
fn is_current(stored_file: Option<&StoredFile>, file: &ChunkedFile) -> bool {
    let n_chunks = file.chunks.len() as u64;
    let stored_versions = stored_file.into_iter().flat_map(|stored| &stored.versions);
    stored_versions.eq((n_chunks > 0).then_some((&file.digest, &n_chunks)))
}

fn progress_bar(n_files: usize) -> ProgressBar {
    let bar = ProgressBar::new(n_files as u64);
    if let Ok(style) = ProgressStyle::with_template("{bar:30} {pos}/{len} files, {msg}, {eta} left")
    {
        bar.set_style(style);
    }
    bar
}

fn print(name: &NamespaceName, summary: &Summary, args: &ImportArgs) {
    let Summary {
        files_added,
        files_changed,
        files_unchanged,
        files_removed,
        chunks_written,
        ..
    } = summary;
    if args.json {
        println!("{}", json!(summary));
    } else {
        let verb = if args.dry_run {
            "would be written"
        } else {
            "written"
        };
        println!(
            "files: {files_added} new, {files_changed} changed, {files_unchanged} unchanged, {files_removed} removed; chunks {verb} to `{name}`: {chunks_written}"
        );
    }
}

/// Tells of the chunks that stay though their files may be gone.
fn print_kept_files(sources: &Sources, files: &TextFiles, args: &ImportArgs) {
    if !args.prune && !sources.missing.is_empty() {
        eprintln!(
            "  files that are gone, and whose chunks --prune would delete: {}",
            sources.missing.len()
        );
    }
    if args.prune && files.scopes.is_empty() {
        eprintln!(
            "  --prune found nothing to look through: name a folder, or put the pattern in quotes"
        );
    }
    if args.prune && !sources.elsewhere.is_empty() {
        eprintln!(
            "  --prune kept files that are not here, but still in the folder that they were imported from: {}",
            enumerate(sources.elsewhere.iter())
        );
    }
    if args.prune && !sources.doubtful.is_empty() {
        eprintln!(
            "  --prune kept files that seem to have been imported in another folder; if they are gone from this one, add --moved: {}",
            enumerate(sources.doubtful.iter())
        );
    }
}
