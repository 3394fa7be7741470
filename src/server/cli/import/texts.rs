//! Imports Markdown and text files as chunks, and writes only the files that differ from what the namespace holds.
//!
//! The namespace is the only record of earlier imports: a file is current if all its chunks, and no others, have its digest.

use std::collections::BTreeMap;

use backon::Retryable;
use indicatif::{ProgressBar, ProgressStyle};
use serde_json::{Map, Value, json};

use super::arguments::{ImportArgs, searchable_text};
use super::chunks::{self, ChunkSizes, ChunkedFile};
use super::text_files::{self, TextFiles};
use super::transfer::BACKOFF;
use crate::cli::client::{Client, NamespaceCall, sleep};
use crate::error::{Error, ErrorKind, Result};
use crate::types::NamespaceName;

/// The attributes of a chunk besides its text.
const OWN_ATTRIBUTES: [(&str, &str); 4] = [
    ("source", "string"),
    ("line", "uint"),
    ("chunk", "uint"),
    ("digest", "string"),
];
/// Chunks of one write. A local model embeds them in seconds, well within the time limit of a request.
const CHUNKS_PER_WRITE: usize = 64;
const GROUPS_PER_PAGE: usize = 1_000;

/// For each source in the namespace, its digests and the chunks that have each.
type StoredFiles = BTreeMap<String, Vec<(String, u64)>>;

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

/// Collects changes, and sends them in writes.
struct Writer<'a> {
    client: &'a Client,
    name: &'a NamespaceName,
    text_attribute: &'a str,
    schema: Map<String, Value>,
    is_dry_run: bool,
    rows: Vec<Value>,
    /// Filters for the chunks that are outdated once `rows` are stored.
    outdated: Vec<Value>,
}

/// Imports the files. Errors: stops at the first that fails, unless invalid ones are skipped; earlier files stay imported.
pub(super) async fn import(
    client: &Client,
    name: &NamespaceName,
    files: &TextFiles,
    stored_schema: Option<&Value>,
    args: &ImportArgs,
) -> Result<()> {
    let sizes = ChunkSizes::new(args.chunk_size, args.chunk_overlap)?;
    let mut writer = Writer::new(client, name, stored_schema, args)?;
    let mut stored_files = match stored_schema.is_some_and(|schema| !schema["digest"].is_null()) {
        true => writer.stored_files().await?,
        false => StoredFiles::new(),
    };
    let (mut summary, bar) = (Summary::default(), progress_bar(files.paths.len()));
    for (source, path) in &files.paths {
        bar.set_message(format!("{} chunks", summary.chunks_written));
        bar.inc(1);
        let stored_versions = stored_files.remove(source).unwrap_or_default();
        let file = match tokio::task::block_in_place(|| {
            text_files::read(path, args.encoding.as_deref())
        }) {
            Ok(text) => chunks::cut(source, &text, text_files::is_markdown(path), sizes),
            Err(error) if args.on_error == "skip" => {
                bar.suspend(|| eprintln!("elacsym: skipped {}", error.message()));
                summary.files_failed += 1;
                continue;
            }
            Err(error) => return writer.send().await.and(Err(error)),
        };
        let version =
            (!file.chunks.is_empty()).then(|| (file.digest.clone(), file.chunks.len() as u64));
        if stored_versions.iter().eq(&version) {
            summary.files_unchanged += 1;
            continue;
        }
        let is_new = stored_versions.is_empty();
        *if is_new {
            &mut summary.files_added
        } else {
            &mut summary.files_changed
        } += 1;
        summary.chunks_written += file.chunks.len() as u64;
        writer.add(file, is_new).await?;
    }
    let is_in_folder = |source: &String| files.folders.iter().any(|folder| lies_in(source, folder));
    let missing_sources: Vec<String> = stored_files.into_keys().filter(is_in_folder).collect();
    for source in missing_sources.iter().filter(|_| args.prune) {
        writer.remove(json!(["source", "Eq", source])).await?;
        summary.files_removed += 1;
    }
    writer.send().await?;
    writer
        .declare_missing_embedding(stored_schema, args)
        .await?;
    bar.finish_and_clear();
    print(name, &summary, missing_sources.len(), args);
    Ok(())
}

/// Whether a source lies below a folder, which is empty for the current one.
fn lies_in(source: &str, folder: &str) -> bool {
    let is_below = |rest: &str| !rest.starts_with("../") && !std::path::Path::new(rest).has_root();
    source.strip_prefix(folder).is_some_and(is_below)
}

fn progress_bar(n_files: usize) -> ProgressBar {
    let bar = ProgressBar::new(n_files as u64);
    if let Ok(style) = ProgressStyle::with_template("{bar:30} {pos}/{len} files, {msg}, {eta} left")
    {
        bar.set_style(style);
    }
    bar
}

fn print(name: &NamespaceName, summary: &Summary, n_missing: usize, args: &ImportArgs) {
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
    if n_missing > 0 && !args.prune {
        eprintln!("  files that are gone, and whose chunks --prune would delete: {n_missing}");
    }
}

impl<'a> Writer<'a> {
    /// Errors: `InvalidRequest` for the arguments, or for a namespace with other ids.
    fn new(
        client: &'a Client,
        name: &'a NamespaceName,
        stored_schema: Option<&Value>,
        args: &'a ImportArgs,
    ) -> Result<Self> {
        let (text_attribute, stored_schema) = (
            args.embed.as_deref().unwrap_or("text"),
            stored_schema.unwrap_or(&Value::Null),
        );
        if text_attribute == "id"
            || OWN_ATTRIBUTES
                .iter()
                .any(|(name, _)| *name == text_attribute)
        {
            return Err(Error::invalid(format!(
                "--embed: chunks use `{text_attribute}` for their position: name another, such as `text`"
            )));
        }
        if let Some(kind) = stored_schema["id"]["type"]
            .as_str()
            .filter(|kind| *kind != "string")
        {
            return Err(Error::invalid(format!(
                "`{name}` has ids of type {kind}, and chunks need strings: name another namespace"
            )));
        }
        let mut schema = args.declarations(None)?.unwrap_or_default();
        let own_attributes = OWN_ATTRIBUTES.map(|(name, kind)| (name, Value::from(kind)));
        let defaults = own_attributes
            .into_iter()
            .chain([("id", "string".into()), (text_attribute, searchable_text())]);
        for (name, declaration) in defaults.filter(|(name, _)| stored_schema[name].is_null()) {
            schema.entry(name).or_insert(declaration);
        }
        Ok(Self {
            client,
            name,
            text_attribute,
            schema,
            is_dry_run: args.dry_run,
            rows: Vec::new(),
            outdated: Vec::new(),
        })
    }

    async fn call(&self, call: NamespaceCall<'_>) -> Result<Value> {
        let send = || self.client.call_namespace(self.name, call);
        send.retry(BACKOFF)
            .sleep(sleep)
            .when(|error| error.kind() == ErrorKind::Unavailable)
            .await
    }

    async fn stored_files(&self) -> Result<StoredFiles> {
        let (mut files, mut cursor) = (StoredFiles::new(), Value::Bool(true));
        while !cursor.is_null() {
            let body = json!({"aggregate_by": {"count": ["Count"]}, "group_by": ["source", "digest"], "limit": GROUPS_PER_PAGE, "cursor": cursor});
            let mut page = self.call(NamespaceCall::Query(&body)).await?;
            for group in page["aggregation_groups"].as_array().into_iter().flatten() {
                if let (Some(source), Some(digest)) =
                    (group["source"].as_str(), group["digest"].as_str())
                {
                    let version = (
                        digest.to_owned(),
                        group["count"].as_u64().unwrap_or_default(),
                    );
                    files.entry(source.to_owned()).or_default().push(version);
                }
            }
            cursor = page["next_cursor"].take();
        }
        Ok(files)
    }

    /// Adds a file. Its old chunks go with the last of the new ones, so a search always finds one version or both.
    async fn add(&mut self, file: ChunkedFile, is_new: bool) -> Result<()> {
        let ChunkedFile {
            source,
            digest,
            chunks,
        } = file;
        for (number, chunk) in chunks.into_iter().enumerate() {
            if self.rows.len() == CHUNKS_PER_WRITE {
                self.send().await?;
            }
            let mut row = json!({"id": chunk.id, "source": source, "line": chunk.line, "chunk": number, "digest": digest});
            row[self.text_attribute] = chunk.text.into();
            self.rows.push(row);
        }
        match is_new {
            true => Ok(()),
            false => {
                self.remove(json!([
                    "And",
                    [["source", "Eq", source], ["digest", "NotEq", digest]]
                ]))
                .await
            }
        }
    }

    async fn remove(&mut self, filter: Value) -> Result<()> {
        self.outdated.push(filter);
        match self.outdated.len() < CHUNKS_PER_WRITE {
            true => Ok(()),
            false => self.send().await,
        }
    }

    /// Sends what has been collected. A write deletes before it upserts, so a chunk that stays is written again.
    async fn send(&mut self) -> Result<()> {
        let (rows, outdated) = (
            std::mem::take(&mut self.rows),
            std::mem::take(&mut self.outdated),
        );
        if self.is_dry_run || (rows.is_empty() && outdated.is_empty()) {
            return Ok(());
        }
        let mut body = json!({"schema": self.schema});
        if !rows.is_empty() {
            body["upsert_rows"] = rows.into();
        }
        if !outdated.is_empty() {
            // Other documents with this source are not chunks.
            body["delete_by_filter"] =
                json!(["And", [["digest", "NotEq", null], ["Or", outdated]]]);
        }
        self.call(NamespaceCall::Write(&body)).await.map(drop)
    }

    /// Starts the embedding of chunks that were imported without one, even if no file has changed.
    async fn declare_missing_embedding(
        &self,
        stored_schema: Option<&Value>,
        args: &ImportArgs,
    ) -> Result<()> {
        let stored_text = stored_schema.map_or(&Value::Null, |schema| &schema[self.text_attribute]);
        if args.embed.is_some()
            && !args.dry_run
            && !stored_text.is_null()
            && stored_text["embed"].is_null()
        {
            self.call(NamespaceCall::Write(&json!({"schema": self.schema})))
                .await?;
            eprintln!("elacsym: a server embeds the stored chunks in the background");
        }
        Ok(())
    }
}
