//! Usage metering, for a server with tenants.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::ThreadSafe;
use crate::catalog::Catalog;
use crate::format::usage::Usage;
use crate::namespace::NodeState;
use crate::types::NamespaceName;

/// The counters of what each namespace has used.
#[derive(Debug, Clone, ThreadSafe)]
pub struct UsageMeter {
    shared: Arc<NodeState>,
    catalog: Arc<Catalog>,
}

impl UsageMeter {
    pub(crate) fn new(catalog: &Arc<Catalog>) -> Self {
        Self {
            shared: Arc::clone(&catalog.shared),
            catalog: Arc::clone(catalog),
        }
    }

    /// Meters the namespaces that are opened from here on. The caller must `take_usage` regularly, which frees their counters.
    pub fn meter_usage(&self) {
        self.shared.ledger.enable();
    }

    /// Counts a request to a namespace, if it is open.
    pub fn count_request(&self, name: &NamespaceName) {
        if let Some(namespace) = self.catalog.get(name) {
            namespace.account.add_request();
        }
    }

    /// Takes the usage since the last call.
    pub fn take_usage(&self) -> BTreeMap<NamespaceName, Usage> {
        self.shared.ledger.take()
    }
}
