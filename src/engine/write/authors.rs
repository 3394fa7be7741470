//! Attributes the changes of an entry to the API keys that wrote them, and to the undo that they carry out. Pure.

use std::sync::Arc;

use super::stage::NewestVersion;
use crate::lsm::entry::Author;
use crate::types::{NamespaceSchema, WalSeq};

/// The first word of the author that marks an undo.
const UNDO_AUTHOR_PREFIX: &str = "$undo";
/// The author of writes that only give texts their vectors. No API key can have its name.
pub(crate) const MODEL_AUTHOR: &str = "$model";

/// The writes that an undo takes back.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Selection {
    /// The last position before them.
    pub(crate) after_seq: WalSeq,
    /// The position of the last one.
    pub(crate) until_seq: WalSeq,
    /// Their API key; `None` for all.
    pub(crate) key: Option<Arc<str>>,
}

impl Selection {
    /// Whether it includes the write of `key` at `seq`.
    pub(crate) fn contains(&self, seq: WalSeq, key: Option<&Arc<str>>) -> bool {
        self.after_seq < seq
            && seq <= self.until_seq
            && (self.key.is_none() || self.key.as_ref() == key)
    }

    /// The mark in an undo's entry: an author of nothing, which changes no row's author for readers that do not know it.
    fn mark(&self) -> Author {
        let key = self.key.iter().map(|key| format!(" {key}"));
        let key: String = key.collect();
        Author {
            key: format!(
                "{UNDO_AUTHOR_PREFIX} {} {}{key}",
                self.after_seq.0, self.until_seq.0
            )
            .into(),
            rows: 0,
            deletes: 0,
        }
    }

    /// Parses a mark; `None` for any other author.
    pub(crate) fn from_mark(author: &Author) -> Option<Self> {
        let mut words = author.key.splitn(4, ' ');
        if author.rows > 0 || author.deletes > 0 || words.next() != Some(UNDO_AUTHOR_PREFIX) {
            return None;
        }
        Some(Self {
            after_seq: WalSeq(words.next()?.parse().ok()?),
            until_seq: WalSeq(words.next()?.parse().ok()?),
            key: words.next().map(Arc::from),
        })
    }
}

/// The API keys of a group's requests. Consecutive requests with the same key share an author.
#[derive(Debug, Default)]
pub(super) struct Authors {
    authors: Vec<Author>,
    /// The author of each request.
    by_request: Vec<usize>,
    /// The author of each batch of rows.
    by_batch: Vec<usize>,
    /// Whether even requests without a key are listed.
    lists_keyless: bool,
}

impl Authors {
    /// Adds a request and its API key, if any.
    pub(super) fn add(&mut self, key: Option<&Arc<str>>) {
        let key = key.map_or_else(|| Arc::from(""), Arc::clone);
        if self
            .authors
            .last()
            .is_none_or(|last_author| last_author.key != key)
        {
            self.authors.push(Author {
                key,
                rows: 0,
                deletes: 0,
            });
        }
        self.by_request.push(self.authors.len() - 1);
    }

    /// Attributes the new batches, up to `count`, to the latest request.
    pub(super) fn attribute_batches(&mut self, count: usize) {
        let newest_author = self.authors.len().saturating_sub(1);
        self.by_batch.resize(count, newest_author);
    }

    /// The author of a request, by its number in the group.
    pub(super) fn request_author(&self, request: usize) -> usize {
        self.by_request.get(request).copied().unwrap_or_default()
    }

    /// Whether the requests so far have more than one key.
    pub(super) fn has_several_keys(&self) -> bool {
        self.authors.len() > 1
    }

    /// Whether the key of the latest request wrote an earlier version.
    pub(super) fn is_of_latest_key(&self, version: NewestVersion) -> bool {
        let author = match version {
            NewestVersion::Row { batch, .. } => self.by_batch.get(batch),
            NewestVersion::Deleted { deleter_position } => self.by_request.get(deleter_position),
        };
        let author = author.and_then(|author| self.authors.get(*author));
        author.map(|author| &author.key) == self.authors.last().map(|latest| &latest.key)
    }

    /// Counts rows of a batch.
    pub(super) fn count_rows(&mut self, batch: usize, rows: usize) {
        let author = self.by_batch.get(batch).copied().unwrap_or_default();
        if let Some(author) = self.authors.get_mut(author) {
            author.rows += rows as u64;
        }
    }

    /// Counts a delete of an author.
    pub(super) fn count_delete(&mut self, author: usize) {
        if let Some(author) = self.authors.get_mut(author) {
            author.deletes += 1;
        }
    }

    /// Tells the deletes of requests from a purge, which has no author, if `schema` can hide documents.
    pub(super) fn sign_deletes(&mut self, schema: &NamespaceSchema) {
        self.lists_keyless = schema.system_attributes().next().is_some()
            && self.authors.iter().any(|author| author.deletes > 0);
    }

    /// Lists the authors that changed something, for the log entry; empty if no request had a key, unless a reader needs them.
    pub(super) fn into_entry_authors(self, undo: Option<&Selection>) -> Vec<Author> {
        let is_needed = undo.is_some() || self.lists_keyless;
        if !is_needed && self.authors.iter().all(|author| author.key.is_empty()) {
            return Vec::new();
        }
        let authors = self.authors.into_iter();
        authors
            .filter(|author| author.rows + author.deletes > 0)
            .chain(undo.map(Selection::mark))
            .collect()
    }
}
