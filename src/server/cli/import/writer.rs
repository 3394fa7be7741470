//! The chunks in a namespace: reads which files it holds, and writes the changes.

use std::collections::BTreeMap;

use backon::Retryable;
use futures::StreamExt;
use serde_json::{Map, Value, json};

use super::arguments::ImportArgs;
use super::chunks::ChunkedFile;
use super::sources::{Sources, StoredFile, StoredFiles};
use super::transfer::BACKOFF;
use crate::cli::client::{Client, ImportCall, NamespaceCall, sleep};
use crate::error::{Error, ErrorKind, Result};
use crate::files::language::TextSample;
use crate::types::{Language, NamespaceName};

/// The attribute with the folder that a relative source starts from.
const ROOT: &str = "source_root";
/// The attributes of a chunk besides its text.
const OWN_ATTRIBUTES: [(&str, &str); 5] = [
    ("source", "string"),
    (ROOT, "string"),
    ("line", "uint"),
    ("chunk", "uint"),
    ("digest", "string"),
];
/// Chunks of one write. A local model embeds them in seconds, well within the time limit of a request.
const CHUNKS_PER_WRITE: usize = 64;
const GROUPS_PER_PAGE: usize = 1_000;

/// Collects changes, and sends them in writes.
pub(super) struct Writer<'a> {
    client: &'a Client,
    name: &'a NamespaceName,
    text_attribute: &'a str,
    /// Whether `--schema` decides on the full-text search of that attribute.
    is_text_declared: bool,
    schema: Map<String, Value>,
    stored_schema: &'a Value,
    args: &'a ImportArgs,
    rows: Vec<Value>,
    /// Filters for the chunks that are outdated once `rows` are stored.
    outdated: Vec<Value>,
}

impl<'a> Writer<'a> {
    /// Errors: `InvalidRequest` for the arguments, or for a namespace with other ids.
    pub(super) fn new(
        client: &'a Client,
        name: &'a NamespaceName,
        stored_schema: &'a Value,
        args: &'a ImportArgs,
    ) -> Result<Self> {
        let text_attribute = args.embed.as_deref().unwrap_or("text");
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
        let declaration = schema.get(text_attribute);
        let is_text_declared = declaration.is_some_and(|declaration| {
            args.embed.is_none() || declaration.get("full_text_search").is_some()
        });
        let own_attributes = OWN_ATTRIBUTES.map(|(name, kind)| (name, Value::from(kind)));
        let defaults = own_attributes.into_iter().chain([
            ("id", "string".into()),
            (text_attribute, json!({"type": "string"})),
        ]);
        for (name, declaration) in defaults.filter(|(name, _)| stored_schema[name].is_null()) {
            schema.entry(name).or_insert(declaration);
        }
        Ok(Self {
            client,
            name,
            text_attribute,
            is_text_declared,
            schema,
            stored_schema,
            args,
            rows: Vec::new(),
            outdated: Vec::new(),
        })
    }

    /// Has a new text attribute indexed for full-text search in the language of a sample, unless the user has declared it. Returns
    /// the note on that.
    pub(super) fn choose_analysis(
        &mut self,
        sample: impl FnOnce() -> TextSample,
    ) -> Option<String> {
        let name = self.text_attribute;
        if !self.stored_schema[name].is_null() || self.is_text_declared {
            return None;
        }
        // The default model knows English.
        let choice = sample().choose(Some(Language::English));
        self.schema.get_mut(name)?["full_text_search"] = choice.to_json();
        Some(choice.note(name))
    }

    async fn call(&self, call: NamespaceCall<'_>) -> Result<Value> {
        let send = || self.client.call_namespace(self.name, call);
        send.retry(BACKOFF)
            .sleep(sleep)
            .when(|error| error.kind() == ErrorKind::Unavailable)
            .await
    }

    /// The fields that every write has.
    fn declarations(&self) -> Value {
        let mut body = json!({"schema": self.schema});
        if let Some(metric) = &self.args.distance_metric {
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
        keys.extend(self.stored_schema.get(ROOT).map(|_| ROOT));
        let mut cursor = Value::Bool(true);
        while !cursor.is_null() {
            let body = json!({"aggregate_by": {"count": ["Count"]}, "group_by": keys, "limit": GROUPS_PER_PAGE, "cursor": cursor});
            let mut page = self.call(NamespaceCall::Query(&body)).await?;
            for group in page["aggregation_groups"].as_array().into_iter().flatten() {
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
                *file.versions.entry(digest.to_owned()).or_default() +=
                    group["count"].as_u64().unwrap_or_default();
            }
            cursor = page["next_cursor"].take();
        }
        Ok(files)
    }

    /// Checks that a stored source has its text where this import would put it. Errors: `InvalidRequest`.
    pub(super) async fn check_text_attribute(&self, source: &str) -> Result<()> {
        let attribute = self.text_attribute;
        if self.stored_schema.get(attribute).is_some() {
            let filters = json!(["And", [["source", "Eq", source], ["digest", "NotEq", null]]]);
            let body = json!({"rank_by": ["id", "asc"], "limit": 1, "filters": filters, "include_attributes": [attribute]});
            let page = self.call(NamespaceCall::Query(&body)).await?;
            // The chunk may have expired since it was counted.
            if page["rows"]
                .get(0)
                .is_none_or(|row| !row[attribute].is_null())
            {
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
        let mut by_root: BTreeMap<&String, Vec<&String>> = BTreeMap::new();
        for (source, root) in sources.roots.iter().filter(|_| !self.args.dry_run) {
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
                while self.call(NamespaceCall::Write(&body)).await?["rows_remaining"] == true {}
            }
        }
        Ok(())
    }

    /// Adds a file. Its old chunks go with the last of the new ones, so a search always finds one version or both.
    pub(super) async fn add(
        &mut self,
        file: ChunkedFile,
        root: Option<&String>,
        is_new: bool,
    ) -> Result<()> {
        let ChunkedFile {
            source,
            digest,
            chunks,
        } = file;
        for (number, chunk) in chunks.into_iter().enumerate() {
            if self.rows.len() == CHUNKS_PER_WRITE {
                self.send().await?;
            }
            let mut row = json!({"id": chunk.id, "source": source, ROOT: root, "line": chunk.line, "chunk": number, "digest": digest});
            row[self.text_attribute] = chunk.text.into();
            self.rows.push(row);
        }
        if is_new {
            return Ok(());
        }
        self.remove_matches(json!([
            "And",
            [["source", "Eq", source], ["digest", "NotEq", digest]]
        ]))
        .await
    }

    /// Removes all chunks of a source.
    pub(super) async fn remove(&mut self, source: &str) -> Result<()> {
        self.remove_matches(json!(["source", "Eq", source])).await
    }

    async fn remove_matches(&mut self, filter: Value) -> Result<()> {
        self.outdated.push(filter);
        if self.outdated.len() < CHUNKS_PER_WRITE {
            return Ok(());
        }
        self.send().await
    }

    /// Sends what has been collected. A write deletes before it upserts, so a chunk that stays is written again.
    pub(super) async fn send(&mut self) -> Result<()> {
        let (rows, outdated) = (
            std::mem::take(&mut self.rows),
            std::mem::take(&mut self.outdated),
        );
        if self.args.dry_run || (rows.is_empty() && outdated.is_empty()) {
            return Ok(());
        }
        let mut body = self.declarations();
        if !rows.is_empty() {
            if let Some(seconds) = self.args.ttl_seconds {
                body["ttl_seconds"] = seconds.into();
            }
            body["upsert_rows"] = rows.into();
        }
        if !outdated.is_empty() {
            // Other documents with this source are not chunks.
            body["delete_by_filter"] =
                json!(["And", [["digest", "NotEq", null], ["Or", outdated]]]);
        }
        self.call(NamespaceCall::Write(&body)).await.map(drop)
    }

    /// Applies the options that concern the whole namespace, even if no file has changed. A dry run only checks them.
    pub(super) async fn declare(&self) -> Result<()> {
        let (args, stored_text) = (self.args, &self.stored_schema[self.text_attribute]);
        let starts_embedding =
            args.embed.is_some() && !stored_text.is_null() && stored_text["embed"].is_null();
        let has_other_model =
            (args.model.as_deref()).is_some_and(|model| stored_text["embed"]["model"] != model);
        if !(starts_embedding
            || has_other_model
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
            self.call(NamespaceCall::Write(&self.declarations()))
                .await?;
        }
        if starts_embedding {
            eprintln!("elacsym: a server embeds the stored chunks in the background");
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
            .args
            .distance_metric
            .as_deref()
            .map(|metric| ("distance_metric", metric));
        let load = ImportCall {
            namespace: self.name,
            parameters: &parameters.into_iter().chain(metric).collect(),
            compression: None,
            idempotency_key: None,
            stream: futures::stream::empty().boxed(),
        };
        self.client.import(load).await.map(drop)
    }
}
