//! Attributes the changes of a group to the API keys that wrote them. Pure.

use std::sync::Arc;

use super::stage::NewestVersion;
use crate::lsm::entry::Author;

/// The API keys of a group's requests. Consecutive requests with the same key share an author.
#[derive(Debug, Default)]
pub(super) struct Authors {
    all: Vec<Author>,
    /// The author of each request.
    of_requests: Vec<usize>,
    /// The author of each batch of rows.
    of_batches: Vec<usize>,
}

impl Authors {
    /// Adds a request and its API key, if any.
    pub(super) fn add(&mut self, key: Option<&Arc<str>>) {
        let key = key.map_or_else(|| Arc::from(""), Arc::clone);
        if self.all.last().is_none_or(|last| last.key != key) {
            self.all.push(Author {
                key,
                rows: 0,
                deletes: 0,
            });
        }
        self.of_requests.push(self.all.len() - 1);
    }

    /// Attributes the new batches, up to `count`, to the latest request.
    pub(super) fn note_batches(&mut self, count: usize) {
        let newest = self.all.len().saturating_sub(1);
        self.of_batches.resize(count, newest);
    }

    /// The author of a request, by its number in the group.
    pub(super) fn of(&self, request: usize) -> usize {
        self.of_requests.get(request).copied().unwrap_or_default()
    }

    /// Whether the requests so far have more than one key.
    pub(super) fn are_several(&self) -> bool {
        self.all.len() > 1
    }

    /// Whether the key of the latest request wrote an earlier version.
    pub(super) fn is_of_latest_key(&self, version: NewestVersion) -> bool {
        let author = match version {
            NewestVersion::Row { batch, .. } => self.of_batches.get(batch),
            NewestVersion::Deleted { by } => self.of_requests.get(by),
        };
        let author = author.and_then(|author| self.all.get(*author));
        author.map(|author| &author.key) == self.all.last().map(|latest| &latest.key)
    }

    /// Counts rows of a batch.
    pub(super) fn count_rows(&mut self, batch: usize, rows: usize) {
        let author = self.of_batches.get(batch).copied().unwrap_or_default();
        if let Some(author) = self.all.get_mut(author) {
            author.rows += rows as u64;
        }
    }

    /// Counts a delete of an author.
    pub(super) fn count_delete(&mut self, author: usize) {
        if let Some(author) = self.all.get_mut(author) {
            author.deletes += 1;
        }
    }

    /// Lists the authors that changed something, for the log entry; empty if no request had a key.
    pub(super) fn of_entry(self) -> Vec<Author> {
        if self.all.iter().all(|author| author.key.is_empty()) {
            return Vec::new();
        }
        let authors = self.all.into_iter();
        authors
            .filter(|author| author.rows + author.deletes > 0)
            .collect()
    }
}
