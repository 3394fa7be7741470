//! Finds stored vectors for the texts of new chunks, so that a model never sees a text that has only moved.

use std::collections::BTreeMap;

use elacsym_client::{Namespace, allowed_rows};
use elacsym_documents::chunks::row::TEXT_DIGEST;
use serde_json::{Map, Value, json};

use super::destination::if_readable;
use crate::error::Result;

/// The namespaces whose texts one model has embedded.
pub(super) struct StoredVectors<'a> {
    text_attribute: &'a str,
    vector_attribute: String,
    namespaces: Vec<Namespace>,
    /// The rows of one query, as far as a quota has shown.
    rows_allowed: usize,
}

/// The key may not read, or a relative was deleted: either only costs calls to the model.
fn or_empty<T: Default>(outcome: Result<T>) -> Result<T> {
    if_readable(outcome).map(Option::unwrap_or_default)
}

impl<'a> StoredVectors<'a> {
    /// Finds those among a namespace and its relatives that embed like it; `None` if it does not embed yet.
    pub(super) async fn find(
        namespace: &Namespace,
        relatives: &[Namespace],
        text_attribute: &'a str,
    ) -> Result<Option<Self>> {
        let schema = or_empty(namespace.schema().await)?;
        let embedding = &schema[text_attribute]["embed"];
        let Some(vector_attribute) = embedding["attribute"]
            .as_str()
            .filter(|_| !schema[TEXT_DIGEST].is_null())
        else {
            return Ok(None);
        };
        let mut namespaces = vec![namespace.clone()];
        for relative in relatives {
            let other = or_empty(relative.schema().await)?;
            let is_alike =
                other[text_attribute]["embed"] == *embedding && !other[TEXT_DIGEST].is_null();
            if is_alike {
                namespaces.push(relative.clone());
            }
        }
        Ok(Some(Self {
            text_attribute,
            vector_attribute: vector_attribute.to_owned(),
            namespaces,
            rows_allowed: usize::MAX,
        }))
    }

    /// Gives rows the vectors that are stored for their texts.
    pub(super) async fn fill(&mut self, rows: &mut [Map<String, Value>]) -> Result<()> {
        let mut n_done = 0;
        while n_done < rows.len() {
            let n_rows = self.rows_allowed.min(rows.len() - n_done);
            match self.fill_at_once(&mut rows[n_done..][..n_rows]).await {
                Ok(()) => n_done += n_rows,
                Err(error) => self.rows_allowed = allowed_rows(error, n_rows)?,
            }
        }
        Ok(())
    }

    async fn fill_at_once(&self, rows: &mut [Map<String, Value>]) -> Result<()> {
        let (text, vector) = (self.text_attribute, self.vector_attribute.as_str());
        for namespace in &self.namespaces {
            let digests = Vec::from_iter(
                rows.iter()
                    .filter(|row| !row.contains_key(vector))
                    .map(|row| &row[TEXT_DIGEST]),
            );
            if digests.is_empty() {
                break;
            }
            let body = json!({
                "rank_by": ["id", "asc"], "filters": [TEXT_DIGEST, "In", digests], "include_attributes": [TEXT_DIGEST, text, vector],
                "limit": {"total": digests.len(), "per": {"attributes": [TEXT_DIGEST], "limit": 1}},
            });
            let response = or_empty(namespace.query(&body).await)?;
            // By the text itself, which a patch may have changed without its digest.
            let found = response
                .rows
                .iter()
                .flatten()
                .filter(|row| !row[vector].is_null());
            let by_text = BTreeMap::from_iter(found.map(|row| (row[text].as_str(), &row[vector])));
            for row in rows.iter_mut() {
                if let Some(found) = by_text.get(&row[text].as_str()).copied().cloned() {
                    row.entry(vector).or_insert(found);
                }
            }
        }
        Ok(())
    }
}
