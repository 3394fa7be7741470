//! Speculative execution on a cached view while the store confirms that the view is current.
//!
//! Over a network the freshness proof takes as long as the read, so the two run concurrently. The result is used only if
//! the proof holds.

use std::sync::Arc;

use futures::future::{BoxFuture, Either, select};

use super::handle::Namespace;
use super::prefetch::Prefetch;
use super::view::View;
use crate::error::Result;
use crate::types::NamespaceSchema;

/// Runs `work` while `proving` fetches the newest state. Returns that state, and the result of `work` if `is_guess_right` accepts it.
///
/// Errors: those of `proving`. Cancel safe if both futures are.
pub(crate) async fn while_proving<P, T>(
    proving: impl Future<Output = Result<P>>,
    is_guess_right: impl Fn(&P) -> bool,
    work: BoxFuture<'_, T>,
) -> Result<(P, Option<T>)> {
    // Boxed because the future is large and `select` moves it.
    match select(Box::pin(proving), work).await {
        Either::Left((proven_state, work)) => {
            let proven_state = proven_state?;
            let result = if is_guess_right(&proven_state) {
                Some(work.await)
            } else {
                None
            };
            Ok((proven_state, result))
        }
        Either::Right((result, proving)) => {
            let proven_state = proving.await?;
            let result = is_guess_right(&proven_state).then_some(result);
            Ok((proven_state, result))
        }
    }
}

/// Work that can start on a view before the view is proven current.
pub(crate) trait Speculation<T>: Sync {
    /// The indexes to fetch for the work while a namespace with this schema is being opened.
    fn prefetch(&self, schema: &NamespaceSchema) -> Prefetch;

    /// Runs the work on `guessed_view`. Returns `None` if it cannot run speculatively.
    fn speculate<'a>(
        &'a self,
        namespace: &'a Arc<Namespace>,
        guessed_view: &'a Arc<View>,
    ) -> BoxFuture<'a, Option<T>>;
}

/// A view that is fresh enough for the caller.
pub(crate) struct FreshView<T> {
    pub(crate) view: Arc<View>,
    /// The result of speculating on this view, if any.
    pub(crate) early: Option<T>,
}
