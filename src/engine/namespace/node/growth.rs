//! The memory for what the server adds to a request after it is parsed: vectors that it makes, and the missing values of sparse rows.

use std::sync::Arc;

use crate::error::{Error, ErrorKind, Result};
use crate::runtime::{MemoryBudget, Permit};
use crate::types::NamespaceName;

/// Growth that needs no reservation, bytes. A connection's buffers are as large.
const FREE_BYTES_MAX: u64 = 64 << 10;
/// Growth up to which a request does not queue behind large ones, bytes.
const SMALL_BYTES_MAX: u64 = 4 << 20;
/// Eighths of the budget for the requests of one namespace, and for all large ones.
const NAMESPACE_EIGHTHS: u32 = 6;
const LARGE_EIGHTHS: u32 = 7;
/// The longest wait for memory, milliseconds. Its holders may be waiting for a model.
const WAIT_MS: u64 = 10_000;

/// The node's budget.
#[derive(Debug)]
pub(crate) struct GrowthBudget(MemoryBudget);

/// The memory of one request, which is released with the last clone. Work that outlives the request holds one.
#[derive(Debug, Clone, Default)]
pub(crate) struct GrowthPermit(Option<Arc<Permit>>);

impl GrowthPermit {
    pub(crate) fn bytes(&self) -> u64 {
        self.0.as_deref().map_or(0, Permit::bytes)
    }
}

impl GrowthBudget {
    pub(super) fn new(total_bytes: u64) -> Self {
        let purpose = "the vectors and missing values that the server adds";
        Self(MemoryBudget::new(purpose, total_bytes, WAIT_MS))
    }

    /// Reserves memory for a request to a namespace. Errors: `TooLarge`; `Unavailable` after the wait. Cancel safe.
    pub(crate) async fn reserve(&self, name: &NamespaceName, bytes: u64) -> Result<GrowthPermit> {
        if bytes <= FREE_BYTES_MAX {
            return Ok(GrowthPermit::default());
        }
        let permit = Box::pin(self.share(name, bytes).reserve(bytes)).await;
        Ok(GrowthPermit(Some(Arc::new(permit.map_err(with_advice)?))))
    }

    /// Like `reserve`, without waiting.
    pub(crate) fn try_reserve(&self, name: &NamespaceName, bytes: u64) -> Result<GrowthPermit> {
        if bytes <= FREE_BYTES_MAX {
            return Ok(GrowthPermit::default());
        }
        let permit = self.share(name, bytes).try_reserve(bytes, 0);
        Ok(GrowthPermit(Some(Arc::new(permit.map_err(with_advice)?))))
    }

    fn share(&self, name: &NamespaceName, bytes: u64) -> MemoryBudget {
        let share = self
            .0
            .share(&format!("namespace {name}"), NAMESPACE_EIGHTHS);
        if bytes <= SMALL_BYTES_MAX {
            return share;
        }
        share.share("large requests", LARGE_EIGHTHS)
    }
}

fn with_advice(error: Error) -> Error {
    if error.kind() != ErrorKind::TooLarge {
        return error;
    }
    let message = format!(
        "{}: split the request, or raise `server.max_inflight_body_size`",
        error.message()
    );
    Error::new(error.kind(), error.code(), message)
}
