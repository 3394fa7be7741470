//! Row-level security in past states: a filtered reader sees an earlier version only if the current version passes the filter too.
//!
//! Otherwise removing a reader from a document would leave it readable through `as_of`, a snapshot or a cursor.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::diff::Diff;
use super::documents::Documents;
use super::evolution::selects_alike;
use crate::boxed;
use crate::error::{Code, Error, ErrorKind, Result};
use crate::filter;
use crate::namespace::{Namespace, ReportDue, View};
use crate::query::request::QueryRequest;
use crate::read::matching::matching_ids;
use crate::read::scan::policy;
use crate::read::source::Source;
use crate::rows::raw;
use crate::types::DocId;
use crate::types::filter::Filter;
use crate::types::policy::RowPolicy;

/// Changed ids that are looked up at a time.
const BATCH_IDS: usize = 8_192;
/// Limit on the documents that one query leaves out of a past state. It bounds memory.
const REVOKED_IDS_MAX: usize = 100_000;

/// The filter of a reader in one namespace.
#[derive(Clone, Copy)]
pub(super) struct RowFilter<'a> {
    namespace: &'a Arc<Namespace>,
    filter: &'a Filter,
    report: ReportDue,
}

pub(super) fn policy_filter(request: &QueryRequest) -> Option<&Filter> {
    request.policy.as_ref()?.filter.as_ref()
}

pub(super) fn id_filter<'a>(ids: impl IntoIterator<Item = &'a DocId>, negated: bool) -> Filter {
    Filter::In {
        attribute: "id".to_owned(),
        values: ids.into_iter().map(raw::of_id).collect(),
        negated,
    }
}

/// Narrows the policy of a request on a past `view` to the documents that it still shows today; `None` if that is all of them.
///
/// Errors: `Gone` if too many have left it; from the readers. Cancel safe.
#[boxed]
pub(in crate::read) async fn without_revoked(
    request: &QueryRequest,
    namespace: &Arc<Namespace>,
    view: &Arc<View>,
    report: ReportDue,
) -> Result<Option<Box<QueryRequest>>> {
    let Some(row_filter) = RowFilter::of(request, namespace, report) else {
        return Ok(None);
    };
    let revoked_ids = row_filter.revoked_since(view).await?;
    if revoked_ids.is_empty() {
        return Ok(None);
    }
    let mut narrowed_request = Box::new(request.clone());
    if let Some(policy) = &mut narrowed_request.policy {
        let filters = vec![row_filter.filter.clone(), id_filter(&revoked_ids, true)];
        Arc::make_mut(policy).filter = Some(Filter::And(filters));
    }
    Ok(Some(narrowed_request))
}

impl<'a> RowFilter<'a> {
    pub(super) fn of(
        request: &'a QueryRequest,
        namespace: &'a Arc<Namespace>,
        report: ReportDue,
    ) -> Option<Self> {
        Some(Self {
            namespace,
            filter: policy_filter(request)?,
            report,
        })
    }

    /// The documents of the newest known state.
    pub(super) async fn newest_documents(&self) -> Result<Documents> {
        self.documents(self.namespace.view()).await
    }

    /// Whether the filter selects the same stored rows in both views.
    pub(super) fn selects_alike(&self, old: &View, new: &View) -> bool {
        selects_alike(Some(self.filter), &old.schema, &new.schema)
    }

    /// The documents of a view, with only those rows of its segments that pass the filter. Other readers' rows then cost a diff nothing.
    async fn narrowed_documents(&self, view: Arc<View>) -> Result<Documents> {
        let mut documents = self.documents(view).await?;
        let Documents { view, cutoffs, .. } = &documents;
        let visibility = self.namespace.visibility(view, *cutoffs).await?;
        let source = Source::new(view, visibility, &self.namespace.shared);
        let row_policy = RowPolicy {
            filter: Some(self.filter.clone()),
            hidden: Vec::new(),
        };
        documents.live_masks = policy::restrict(source, &row_policy).await?.live_masks;
        Ok(documents)
    }

    async fn documents(&self, view: Arc<View>) -> Result<Documents> {
        let cutoffs = self.namespace.cutoffs(&view);
        Documents::visible(self.namespace, view, cutoffs).await
    }

    /// The ids that pass the filter in `documents`, among `ids`.
    pub(super) async fn visible_ids(
        &self,
        documents: &Documents,
        ids: &[DocId],
    ) -> Result<BTreeSet<DocId>> {
        if ids.is_empty() {
            return Ok(BTreeSet::new());
        }
        let Documents { view, cutoffs, .. } = documents;
        // A restore can change the type of the ids.
        let ids_of_kind = ids
            .iter()
            .filter(|id| Some(id.kind()) == view.schema.id_kind);
        let filter = Filter::And(vec![id_filter(ids_of_kind, false), self.filter.clone()]);
        // A filter that does not fit a schema shows nothing.
        let Ok(filter) = filter::bind(&filter, &view.schema) else {
            return Ok(BTreeSet::new());
        };
        let matches = matching_ids(
            self.namespace,
            view,
            &filter,
            *cutoffs,
            ids.len(),
            self.report,
        );
        Ok(matches.await?.0.into_iter().collect())
    }

    /// The documents that pass the filter in a past view, but not in the newest.
    async fn revoked_since(&self, past_view: &Arc<View>) -> Result<Vec<DocId>> {
        let mut revoked_ids = Vec::new();
        if self.namespace.view().seq <= past_view.seq {
            return Ok(revoked_ids);
        }
        let past = self.narrowed_documents(Arc::clone(past_view)).await?;
        let newest = self.narrowed_documents(self.namespace.view()).await?;
        let mut diff = if self.selects_alike(&past.view, &newest.view) {
            Diff::new(past.clone(), newest.clone(), None).await?
        } else {
            Diff::including_unwritten(past.clone(), newest.clone(), None).await?
        };
        while let Some(changed_ids) = diff.next_ids(BATCH_IDS).await? {
            let past_ids = Vec::from_iter(self.visible_ids(&past, &changed_ids).await?);
            let kept_ids = self.visible_ids(&newest, &past_ids).await?;
            revoked_ids.extend(past_ids.into_iter().filter(|id| !kept_ids.contains(id)));
            if revoked_ids.len() > REVOKED_IDS_MAX {
                let message = format!(
                    "more than {REVOKED_IDS_MAX} documents of namespace `{}` have left the key's filter since {}: read a later state",
                    self.namespace.name, past_view.seq
                );
                return Err(Error::new(ErrorKind::Gone, Code::StateNotRetained, message));
            }
        }
        Ok(revoked_ids)
    }
}
