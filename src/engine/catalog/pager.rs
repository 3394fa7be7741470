//! The walk over all names, a page at a time.

use std::sync::Arc;

use super::listing::{self, DeletedNames, NamespacePage};
use crate::error::Result;
use crate::namespace::NodeState;
use crate::types::NamespaceName;
use crate::{ThreadSafe, boxed};

const NAMES_PER_PAGE: usize = 500;

/// Lists the live namespaces with a prefix, in order.
#[derive(Debug, ThreadSafe)]
pub struct NamePager {
    shared: Arc<NodeState>,
    prefix: String,
    /// The name after which the next page begins.
    last_name: Option<NamespaceName>,
    has_ended: bool,
}

impl NamePager {
    pub(super) fn new(shared: &Arc<NodeState>, prefix: &str) -> Self {
        Self {
            shared: Arc::clone(shared),
            prefix: prefix.to_owned(),
            last_name: None,
            has_ended: false,
        }
    }

    /// Continues an earlier walk, which has passed `last_name`.
    pub(crate) fn after(self, last_name: Option<NamespaceName>) -> Self {
        Self { last_name, ..self }
    }

    /// Whether the last page has been returned.
    pub(crate) fn has_ended(&self) -> bool {
        self.has_ended
    }

    /// Returns the next page, which may be empty; `None` after the last.
    ///
    /// Errors: `Unavailable`, `Corrupted`; the next call asks for the same page. Cancel safe.
    #[boxed]
    pub async fn next(&mut self) -> Result<Option<Vec<NamespaceName>>> {
        if self.has_ended {
            return Ok(None);
        }
        let last_name = self.last_name.as_ref();
        let page = list_page(
            &self.shared,
            &self.prefix,
            last_name,
            NAMES_PER_PAGE,
            DeletedNames::Walk,
        )
        .await?;
        self.has_ended = page.next_after.is_none();
        self.last_name = page.next_after;
        Ok(Some(page.names))
    }
}

/// Lists `limit` live namespaces after `start_after`, in order. Errors: `Unavailable`, `Corrupted`. Cancel safe.
pub(super) async fn list_page(
    shared: &Arc<NodeState>,
    prefix: &str,
    start_after: Option<&NamespaceName>,
    limit: usize,
    deleted_names: DeletedNames,
) -> Result<NamespacePage> {
    let page = listing::list(&*shared.bucket, prefix, start_after, limit, deleted_names).await;
    shared.inspect_damage(page.map(NamespacePage::from))
}
