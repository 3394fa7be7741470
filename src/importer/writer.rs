//! The chunks in a namespace: reads which files it holds, and writes the changes.

use std::collections::BTreeMap;

use elacsym_api::wire::parameters::Parameters;
use elacsym_client::{Load, Namespace, allowed_rows};
use elacsym_documents::chunks::row::{CHUNK_COUNT, ROOT};
use futures::StreamExt;
use serde_json::{Map, Value, json};

use super::attributes::{GIT_MARK, text_attribute};
use super::context::Context;
use super::destination::Destination;
use super::sources::{Sources, StoredFile, StoredFiles};
use super::vectors::StoredVectors;
use crate::error::{Error, Result};
use crate::runtime::SystemClock;
use crate::types::{Clock, NamespaceName};

/// Chunks of the first write with a model, and of the largest.
const FIRST_EMBEDDED_CHUNKS: usize = 16;
const EMBEDDED_CHUNKS_PER_WRITE: usize = 64;
/// The time that a write with a model should take, well within the limit of a request. A local model on a busy machine takes
/// longer than that limit for the largest write.
const EMBEDDED_WRITE_MS: u64 = 10_000;
/// Chunks of any other write, and files whose chunks one write deletes.
const CHUNKS_PER_WRITE: usize = 256;
const GROUPS_PER_PAGE: usize = 1_000;

/// Collects changes, and sends them in writes.
pub(super) struct Writer<'a> {
    namespace: Namespace,
    relatives: Vec<Namespace>,
    text_attribute: &'a str,
    schema: Map<String, Value>,
    /// The declaration of the model, while the chunks are written without it.
    deferred_embedding: Option<Value>,
    /// Whether any chunk was written.
    has_written: bool,
    stored_schema: &'a Value,
    context: Context<'a>,
    vectors: Option<StoredVectors<'a>>,
    rows: Vec<Map<String, Value>>,
    /// The rows of one write, as far as a quota has shown.
    rows_allowed: usize,
    /// The rows of one write with a model, as far as its speed has shown.
    embedded_rows_max: usize,
    /// Filters for the chunks that are outdated once all rows are stored.
    outdated: Vec<Value>,
}

impl<'a> Writer<'a> {
    pub(super) fn new(context: Context<'a>, destination: &Destination<'a>) -> Self {
        let client = context.client.with_retries();
        Self {
            namespace: client.namespace(destination.name),
            relatives: destination
                .relatives
                .iter()
                .map(|name| client.namespace(name))
                .collect(),
            text_attribute: text_attribute(context.args),
            schema: Map::new(),
            deferred_embedding: None,
            has_written: false,
            stored_schema: destination.stored_schema,
            context,
            vectors: None,
            rows: Vec::new(),
            rows_allowed: usize::MAX,
            embedded_rows_max: FIRST_EMBEDDED_CHUNKS,
            outdated: Vec::new(),
        }
    }

    pub(super) fn name(&self) -> &NamespaceName {
        self.namespace.name()
    }

    /// Whether the chunks can be written before the embedding is declared, so that a backfill makes their vectors. A schema or a metric
    /// may need the vectors from the start.
    pub(super) fn may_defer_vectors(&self) -> bool {
        let args = self.context.args;
        args.embed.is_some()
            && self.stored_schema[self.text_attribute]["embed"].is_null()
            && args.schema.is_none()
            && args.distance_metric.is_none()
            && !args.dry_run
    }

    fn is_embedded(&self) -> bool {
        let declarations = [
            self.schema.get(self.text_attribute),
            self.stored_schema.get(self.text_attribute),
        ];
        declarations
            .into_iter()
            .flatten()
            .any(|options| !options["embed"].is_null())
    }

    /// The fields that every write has.
    fn declarations(&self) -> Value {
        let mut body = json!({"schema": self.schema});
        if let Some(metric) = &self.context.args.distance_metric {
            body["distance_metric"] = metric.as_str().into();
        }
        body
    }

    pub(super) async fn stored_files(&self) -> Result<StoredFiles> {
        let mut files = StoredFiles::new();
        if self.stored_schema["digest"].is_null() {
            return Ok(files);
        }
        let mut keys = vec!["source", "digest"];
        keys.extend(
            [ROOT, CHUNK_COUNT]
                .into_iter()
                .filter(|name| !self.stored_schema[name].is_null()),
        );
        let mut cursor = Value::Bool(true);
        let mut limit = GROUPS_PER_PAGE;
        while !cursor.is_null() {
            let body = json!({"aggregate_by": {"count": ["Count"]}, "group_by": keys, "limit": limit, "cursor": cursor});
            let page = match self.namespace.query(&body).await {
                Ok(page) => page,
                Err(error) => {
                    limit = allowed_rows(error, limit)?;
                    continue;
                }
            };
            for group in &page.aggregation_groups {
                let Some((source, digest)) = group["source"].as_str().zip(group["digest"].as_str())
                else {
                    continue;
                };
                let root = group[ROOT].as_str().map(str::to_owned);
                let file = files
                    .entry(source.to_owned())
                    .or_insert_with(|| StoredFile {
                        root: root.clone(),
                        ..StoredFile::default()
                    });
                // An interrupted import may have given the root to only some chunks.
                file.root
                    .take_if(|earlier_root| Some(&*earlier_root) != root.as_ref());
                let (n_stored, n_chunks) = file.versions.entry(digest.to_owned()).or_default();
                *n_stored += group["count"].as_u64().unwrap_or_default();
                *n_chunks = group[CHUNK_COUNT].as_u64();
            }
            cursor = page.next_cursor.into();
        }
        Ok(files)
    }

    /// Checks that a stored source has its text where this import would put it. Errors: `InvalidRequest`.
    pub(super) async fn check_text_attribute(&self, source: &str) -> Result<()> {
        let attribute = self.text_attribute;
        if self.stored_schema.get(attribute).is_some() {
            let filters = json!(["And", [["source", "Eq", source], ["digest", "NotEq", null]]]);
            let body = json!({"rank_by": ["id", "asc"], "limit": 1, "filters": filters, "include_attributes": [attribute]});
            let rows = self.namespace.query(&body).await?.take_rows()?;
            // The chunk may have expired since it was counted.
            if rows.first().is_none_or(|row| !row[attribute].is_null()) {
                return Ok(());
            }
        }
        Err(Error::invalid(format!(
            "the chunks of `{source}` have their text in another attribute than `{attribute}`: name that (--embed), or another namespace"
        )))
    }

    /// Records the roots that the namespace lacks, or has from before a move.
    pub(super) async fn update_roots(
        &self,
        sources: &Sources,
        stored_files: &StoredFiles,
    ) -> Result<()> {
        if self.context.args.dry_run {
            return Ok(());
        }
        let mut by_root: BTreeMap<&String, Vec<&String>> = BTreeMap::new();
        for (source, root) in &sources.roots {
            if stored_files
                .get(source)
                .is_some_and(|file| file.root.as_ref() != Some(root))
            {
                by_root.entry(root).or_default().push(source);
            }
        }
        for (root, sources) in by_root {
            for sources in sources.chunks(GROUPS_PER_PAGE) {
                let filters = json!([
                    "And",
                    [
                        ["digest", "NotEq", null],
                        ["source", "In", sources],
                        [ROOT, "NotEq", root]
                    ]
                ]);
                let mut body = self.declarations();
                body["patch_by_filter"] = json!({"filters": filters, "patch": {ROOT: root}});
                body["patch_by_filter_allow_partial"] = true.into();
                while self.namespace.write(&body).await?.rows_remaining {}
            }
        }
        Ok(())
    }

    /// Adds the chunks of a file.
    pub(super) async fn add(&mut self, rows: Vec<Map<String, Value>>) -> Result<()> {
        let rows_max = if self.is_embedded() {
            EMBEDDED_CHUNKS_PER_WRITE
        } else {
            CHUNKS_PER_WRITE
        };
        for row in rows {
            if self.rows.len() == rows_max {
                self.send(&[]).await?;
            }
            self.rows.push(row);
        }
        Ok(())
    }

    /// Has the chunks of a source deleted at the end, if they have another digest. A search always finds one version or both.
    pub(super) fn remove_other_versions(&mut self, source: &str, digest: &str) {
        self.outdated.push(json!([
            "And",
            [["source", "Eq", source], ["digest", "NotEq", digest]]
        ]));
    }

    /// Has all chunks of a source deleted at the end.
    pub(super) fn remove(&mut self, source: &str) {
        self.outdated.push(json!(["source", "Eq", source]));
    }

    pub(super) fn has_outdated(&self) -> bool {
        !self.outdated.is_empty()
    }

    /// Leaves the outdated chunks to a later import.
    pub(super) fn keep_outdated(&mut self) {
        self.outdated.clear();
    }

    /// Sends the last rows, deletes the outdated chunks, and declares a deferred embedding.
    pub(super) async fn finish(&mut self) -> Result<()> {
        for filters in std::mem::take(&mut self.outdated).chunks(CHUNKS_PER_WRITE) {
            self.send(filters).await?;
        }
        self.send(&[]).await?;
        if let Some(embedding) = self.deferred_embedding.take()
            && (self.has_written || self.stored_schema.get("id").is_some())
        {
            self.schema[self.text_attribute]["embed"] = embedding;
            self.namespace.write(&self.declarations()).await?;
        }
        Ok(())
    }

    /// Sends the collected rows. A write deletes before it upserts, so a chunk that stays is written again.
    async fn send(&mut self, outdated: &[Value]) -> Result<()> {
        let mut rows = std::mem::take(&mut self.rows);
        if self.context.args.dry_run || (rows.is_empty() && outdated.is_empty()) {
            return Ok(());
        }
        if self.vectors.is_none() && self.is_embedded() && !rows.is_empty() {
            self.vectors =
                StoredVectors::find(&self.namespace, &self.relatives, self.text_attribute).await?;
        }
        if let Some(vectors) = &mut self.vectors {
            vectors.fill(&mut rows).await?;
        }
        let (mut unsent, clock, is_embedded) =
            (&rows[..], SystemClock::default(), self.is_embedded());
        loop {
            let (piece, rest) =
                unsent.split_at(unsent.len().min(self.rows_allowed).min(if is_embedded {
                    self.embedded_rows_max
                } else {
                    usize::MAX
                }));
            let began_ms = clock.monotonic_ms();
            match self
                .write(piece, if rest.is_empty() { outdated } else { &[] })
                .await
            {
                Ok(()) => {
                    self.has_written = true;
                    self.embedded_rows_max =
                        rows_in_time(piece.len(), clock.monotonic_ms() - began_ms);
                    if rest.is_empty() {
                        return Ok(());
                    }
                    unsent = rest;
                }
                Err(error) => self.rows_allowed = allowed_rows(error, piece.len())?,
            }
        }
    }

    async fn write(&self, rows: &[Map<String, Value>], outdated: &[Value]) -> Result<()> {
        let mut body = self.declarations();
        if !rows.is_empty() {
            if let Some(seconds) = self.context.args.ttl_seconds {
                body["ttl_seconds"] = seconds.into();
            }
            body["upsert_rows"] = json!(rows);
        }
        if !outdated.is_empty() {
            // Other documents with this source are not chunks.
            body["delete_by_filter"] =
                json!(["And", [["digest", "NotEq", null], ["Or", outdated]]]);
        }
        self.namespace.write(&body).await.map(drop)
    }

    /// Sets the schema of all writes, and applies the options that concern the whole namespace, even if no file has changed. A dry run only checks them.
    pub(super) async fn declare(
        &mut self,
        schema: Map<String, Value>,
        defers_vectors: bool,
    ) -> Result<()> {
        self.schema = schema;
        if defers_vectors
            && let Some(Value::Object(options)) = self.schema.get_mut(self.text_attribute)
        {
            self.deferred_embedding = options.remove("embed");
            return Ok(());
        }
        let (args, stored_text) = (self.context.args, &self.stored_schema[self.text_attribute]);
        let starts_embedding =
            args.embed.is_some() && !stored_text.is_null() && stored_text["embed"].is_null();
        let has_other_model =
            (args.model.as_deref()).is_some_and(|model| stored_text["embed"]["model"] != model);
        if !(starts_embedding
            || has_other_model
            || (args.documents.git && self.stored_schema.get(GIT_MARK).is_none())
            || args.schema.is_some()
            || args.distance_metric.is_some())
        {
            return Ok(());
        }
        if args.dry_run {
            return self.preview().await;
        }
        // The first chunks declare a new namespace.
        if self.stored_schema.get("id").is_some() {
            self.namespace.write(&self.declarations()).await?;
        }
        if starts_embedding {
            self.context
                .note("a server embeds the stored chunks in the background");
        }
        Ok(())
    }

    /// Has the declarations checked, as those of a load without rows.
    async fn preview(&self) -> Result<()> {
        let schema = json!(self.schema).to_string();
        let parameters = [
            ("format", "ndjson"),
            ("dry_run", "true"),
            ("schema", &schema),
        ];
        let metric = self
            .context
            .args
            .distance_metric
            .as_deref()
            .map(|metric| ("distance_metric", metric));
        let parameters: Parameters = parameters.into_iter().chain(metric).collect();
        let load = Load {
            parameters: parameters.pairs(),
            ..Load::default()
        };
        let no_rows = futures::stream::empty().boxed();
        self.namespace.load(load, no_rows).await.map(drop)
    }
}

/// The rows of the next write with a model, after one that took `elapsed_ms`.
fn rows_in_time(n_rows: usize, elapsed_ms: u64) -> usize {
    let n_rows = n_rows as u64 * EMBEDDED_WRITE_MS / elapsed_ms.max(1);
    n_rows.clamp(4, EMBEDDED_CHUNKS_PER_WRITE as u64) as usize
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn writes_with_a_model_shrink_as_it_slows_and_grow_again() {
        let writes = [
            (16, 0),
            (16, 2_000),
            (16, 12_000),
            (64, 46_000),
            (4, 50_000),
            (4, 1_000),
        ];
        assert_eq!(
            writes.map(|(n_rows, ms)| rows_in_time(n_rows, ms)),
            [64, 64, 13, 13, 4, 40]
        );
    }
}
