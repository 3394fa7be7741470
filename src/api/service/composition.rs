//! The means of a protocol that composes a request of several operations.

use super::caller::Caller;
use super::tenant::Tenant;
use crate::error::Result;
use crate::runtime::CpuShare;
use crate::runtime::meter::Meter;
use crate::tenancy::check_batch;

impl Caller {
    /// A meter of up to `limit_bytes` of the caller's memory budget.
    pub fn meter(&self, limit_bytes: u64) -> Meter {
        Meter::new(self.budget(), 0, limit_bytes)
    }
}

impl Tenant {
    /// The quota of rows in a result.
    pub fn max_results(&self) -> Option<u64> {
        self.quotas().max_results_per_query
    }

    /// Checks the number of documents that all writes of the request name together. Errors: `QuotaExceeded`.
    pub fn check_batch_size(&self, n_documents: usize) -> Result<()> {
        check_batch(self.quotas(), n_documents as u64)
    }

    /// Raises the number of requests that this one counts as in the rate limit. Errors: `QuotaExceeded`.
    pub fn raise_request_count(&self, n_counted: usize, n_requests: usize) -> Result<()> {
        let tenancy = self.caller().service().tenancy();
        let rate = tenancy.take_more_tokens(
            self.name(),
            &self.quotas(),
            n_counted as u64,
            n_requests as u64,
        )?;
        self.caller().apply_rate(rate)
    }

    /// Runs work on `n_bytes` of data: on the compute pool within the tenant's share, unless it is small. Cancel safe.
    pub async fn compute<T: Send + 'static>(
        &self,
        n_bytes: u64,
        work: impl FnOnce() -> Result<T> + Send + 'static,
    ) -> Result<T> {
        let compute = &self.caller().service().parts().compute;
        CpuShare::scope(Some(self.cpu_share()), compute.run_sized(n_bytes, work)).await?
    }
}
