//! The imports of a tenant, within its quotas and its key's share of memory and disk.

use std::sync::Arc;

use futures::FutureExt;

use super::Call;
use super::action::Action;
use super::tenant::Tenant;
use crate::engine::Engine;
use crate::engine::describe::Description;
use crate::import::{ImportOptions, LoadReply, SpoolFile, Target, Upload, load};
use crate::query::reply::QueryResponse;
use crate::query::request::QueryRequest;
use crate::runtime::{ComputePool, MemoryBudget};
use crate::types::{Clock, NamespaceName};

impl Tenant {
    /// Loads a file of any size, or previews it in a dry run. Needs [`Action::Write`], for as long as it runs.
    ///
    /// Not atomic: what was committed before an error or a cancellation stays. Errors: `InvalidRequest` for the idempotency key,
    /// the format, the encoding or the content; `Unavailable` for a stalled upload.
    pub fn import(&self, options: ImportOptions, upload: Upload) -> Call<'_, LoadReply> {
        self.perform(Action::Write, load(self, options, upload))
    }
}

impl Target for Tenant {
    fn engine(&self) -> &Engine {
        Tenant::engine(self)
    }

    fn name(&self) -> &NamespaceName {
        Tenant::name(self)
    }

    fn author(&self) -> Option<Arc<str>> {
        Tenant::author(self)
    }

    fn describe(&self) -> Call<'_, Description> {
        self.visible_description().boxed()
    }

    fn query<'a>(&'a self, request: &'a mut QueryRequest) -> Call<'a, QueryResponse> {
        self.run(request).boxed()
    }

    fn confirm(&self) -> Call<'_, ()> {
        Tenant::confirm(self, Action::Write).boxed()
    }

    fn compute(&self) -> &ComputePool {
        &self.caller().service().parts().compute
    }

    fn clock(&self) -> &dyn Clock {
        self.caller().service().clock()
    }

    fn budget(&self) -> MemoryBudget {
        self.caller().budget()
    }

    fn spool_file(&self, stored_bytes: u64) -> SpoolFile {
        let (caller, quota) = (self.caller(), self.quotas().max_storage_bytes);
        let free_bytes = quota.map(|max_bytes| max_bytes.saturating_sub(stored_bytes));
        let key_name = (!caller.principal().is_operator()).then(|| caller.name());
        caller
            .service()
            .spools()
            .file(self.name(), free_bytes, key_name)
    }
}
