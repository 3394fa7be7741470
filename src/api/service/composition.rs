//! The means of a protocol that composes a request of several operations.

use super::caller::Caller;
use super::tenant::Tenant;
use crate::error::Result;
use crate::runtime::CpuShare;
use crate::runtime::meter::Meter;

impl Caller {
    /// A meter of up to `limit_bytes` of the caller's memory budget.
    pub(crate) fn meter(&self, limit_bytes: u64) -> Meter {
        Meter::new(self.budget(), 0, limit_bytes)
    }
}

impl Tenant {
    /// The quota of rows in a result.
    pub(crate) fn max_results(&self) -> Option<u64> {
        self.quotas().max_results_per_query
    }

    /// Runs work on `n_bytes` of data: on the compute pool within the tenant's share, unless it is small. Cancel safe.
    pub(crate) async fn compute<T: Send + 'static>(
        &self,
        n_bytes: u64,
        work: impl FnOnce() -> Result<T> + Send + 'static,
    ) -> Result<T> {
        let compute = &self.caller().service().parts().compute;
        CpuShare::scope(Some(self.cpu_share()), compute.run_sized(n_bytes, work)).await?
    }
}
