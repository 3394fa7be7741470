//! VecStore's operations on records, for which a missing namespace is an empty one.

use super::Call;
use super::action::Action;
use super::tenant::Tenant;
use crate::engine::IdempotencyKey;
use crate::error::{Code, Error, Result};
use crate::query::reply::QueryResponse;
use crate::query::request::QueryRequest;
use crate::tenancy::existing;
use crate::types::document::RawValue;
use crate::types::write::{WriteBatch, WriteOutcome};
use crate::wire::vecstore::{VECTOR, VecStoreStats};

impl Tenant {
    /// Like [`write_widening`](Self::write_widening), for clients that declare no schema: new text fields become searchable.
    pub fn write_records(
        &self,
        batch: WriteBatch,
        key: Option<IdempotencyKey>,
    ) -> Call<'_, WriteOutcome> {
        self.perform(Action::Write, async move {
            if let Some(dimension) = self.caller().service().settings().vecstore_dimension {
                check_dimension(&batch, dimension)?;
            }
            self.write_widening(
                WriteBatch {
                    indexes_new_text: true,
                    ..batch
                },
                key,
            )
            .await
        })
    }

    /// Like [`query`](Self::query), but refuses a hybrid query whose text has nothing to search.
    pub fn query_records<'a>(&'a self, request: &'a mut QueryRequest) -> Call<'a, QueryResponse> {
        self.perform(Action::Read, async move {
            let response = match existing(self.query(request).await) {
                // A namespace from the admin API has no vector attribute until its first write.
                Err(error) if error.code() == Code::InvalidRequest && self.describe().await?.schema.id_kind.is_none() => None,
                response => response?,
            };
            let response = response.unwrap_or_default();
            let weighs_text = request.fuse.as_ref().is_some_and(|fuse| fuse.weights.last() != Some(&0.0));
            let mut searches = response.reports.iter().flat_map(|report| &report.interpretation);
            if weighs_text && searches.any(|search| search.fields.is_empty()) {
                return Err(Error::invalid(format!(
                    "`text_query` has no attribute to search: send {{\"text\": {{\"type\": \"string\", \"full_text_search\": true}}}} to \
                     POST /v1/namespaces/{}/schema, with the name of your metadata field",
                    self.name()
                )));
            }
            Ok(response)
        })
    }

    /// Counts the records. Needs [`Action::Inspect`].
    pub fn record_stats(&self) -> Call<'_, VecStoreStats> {
        self.perform(Action::Inspect, async move {
            Ok(existing(self.stats().await)?
                .map(Into::into)
                .unwrap_or_default())
        })
    }
}

/// Checks that every list of numbers in `vector` has `dimension` of them.
fn check_dimension(batch: &WriteBatch, dimension: usize) -> Result<()> {
    let operations = batch.operations().into_iter().flatten();
    for (name, value) in operations.flat_map(|operation| &operation.document.attributes) {
        if let (VECTOR, RawValue::Numbers { values, .. }) = (&**name, value)
            && values.len() != dimension
        {
            return Err(Error::invalid(format!(
                "`vector`: expected {dimension} dimensions, as the server's `--dimension` says, found {}",
                values.len()
            )));
        }
    }
    Ok(())
}
