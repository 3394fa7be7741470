//! The kinds of work that a server ranks, for its CPU and for a store that throttles.

tokio::task_local! {
    static CURRENT: WorkClass;
}

/// The kind of work that a task does. A spawned task does not inherit the class.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum WorkClass {
    /// A read, or any work that a read waits for.
    #[default]
    Query,
    /// A request that changes data.
    Write,
    /// A flush, on which both the cost of queries and the rate of writes depend.
    Flush,
    /// The loading of data that running queries use.
    Warmup,
    /// A merge, an index build or garbage collection.
    Maintenance,
}

impl WorkClass {
    /// Runs a future as work of this class.
    pub fn scope<F: Future>(self, future: F) -> impl Future<Output = F::Output> {
        CURRENT.scope(self, future)
    }

    /// The class of the running task.
    pub fn current() -> Self {
        CURRENT.try_with(|class| *class).unwrap_or_default()
    }

    /// Whether no request waits for such work.
    pub fn is_deferrable(self) -> bool {
        matches!(self, Self::Warmup | Self::Maintenance)
    }
}
