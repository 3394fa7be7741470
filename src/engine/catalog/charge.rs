//! Charges a namespace for the calls of models that a request makes.

use super::Catalog;
use crate::models::ModelMeter;
use crate::types::NamespaceName;

/// The meter of a request, which draws on its namespace's quota of tokens, and is added to its usage however the request ends.
pub(crate) struct ModelCharge<'a> {
    catalog: &'a Catalog,
    name: &'a NamespaceName,
    pub(crate) meter: ModelMeter,
}

impl<'a> ModelCharge<'a> {
    pub(crate) fn new(catalog: &'a Catalog, name: &'a NamespaceName, is_query: bool) -> Self {
        let n_sharing = |n_running| catalog.shared.claim_quota_share(name, n_running);
        let quota = catalog
            .shared
            .quotas
            .tokens(name, &catalog.shared.clock, n_sharing);
        let meter = ModelMeter::new(name.as_str(), is_query).with_quota(quota);
        Self {
            catalog,
            name,
            meter,
        }
    }
}

impl Drop for ModelCharge<'_> {
    fn drop(&mut self) {
        if let Some(namespace) = self.catalog.get(self.name) {
            namespace.account.add_models(&self.meter);
        }
    }
}
