//! The current span of a thread. A flag guards it, so that requests without a span run the same code as with tracing off.

use std::cell::{Cell, RefCell};
use std::pin::Pin;
use std::task::{self, Poll};

use opentelemetry::Context;

thread_local! {
    static IS_SET: Cell<bool> = const { Cell::new(false) };
    static CURRENT: RefCell<Option<Context>> = const { RefCell::new(None) };
}

/// Returns the context of the innermost [`Scope`] that is being polled.
#[inline(always)]
pub(super) fn current() -> Option<Context> {
    #[cold]
    fn cloned() -> Option<Context> {
        CURRENT.with_borrow(Clone::clone)
    }
    IS_SET.get().then(cloned).flatten()
}

pin_project_lite::pin_project! {
    /// A future whose span is current while it is polled.
    #[derive(Debug)]
    pub struct Scope<F> {
        #[pin]
        future: F,
        context: Option<Context>,
    }
}

impl<F> Scope<F> {
    pub(super) fn new(context: Context, future: F) -> Self {
        Self {
            future,
            context: Some(context),
        }
    }
}

impl<F: Future> Future for Scope<F> {
    type Output = F::Output;

    fn poll(self: Pin<&mut Self>, task: &mut task::Context<'_>) -> Poll<F::Output> {
        let this = self.project();
        swap(this.context);
        let _guard = ScopeGuard(this.context);
        this.future.poll(task)
    }
}

/// Restores the outer span, also after a panic.
struct ScopeGuard<'a>(&'a mut Option<Context>);

impl Drop for ScopeGuard<'_> {
    fn drop(&mut self) {
        swap(self.0);
    }
}

#[inline(never)]
fn swap(context: &mut Option<Context>) {
    IS_SET.set(context.is_some());
    *context = CURRENT.replace(context.take());
}
