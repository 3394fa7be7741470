//! An open service with its runtime, and the wait for a call: without the GIL, and ended by Ctrl-C, a timeout or a cancellation.

use std::cell::RefCell;
use std::mem::ManuallyDrop;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use elacsym::http::{self, Router};
use elacsym_api::{Action, Caller, EmbeddedService, Service, Tenant};
use elacsym_engine::config::Settings;
use elacsym_engine::error::{Error, Result};
use elacsym_engine::runtime::clock::within_ms;
use elacsym_engine::runtime::{SystemClock, fork};
use elacsym_engine::types::{Clock, NamespaceName};
use futures::FutureExt;
use pyo3::prelude::*;
use pyo3::types::PyTuple;
use tokio::runtime::{Builder, Runtime};

use super::errors::{exception, named};

/// Interval between looks at Python's signals, milliseconds.
const SIGNAL_CHECK_MS: u64 = 50;

const FORK_MESSAGE: &str = "this database was opened before a fork, and its threads stayed in the parent: call elacsym.open() in \
                            the child, or start processes with multiprocessing's `spawn`";

thread_local! {
    /// The flag of the `Cancellation` that this thread runs under.
    static IS_CANCELLED: RefCell<Option<Arc<AtomicBool>>> = const { RefCell::new(None) };
}

/// A way to end, from another thread, the calls that a function makes.
#[pyclass(frozen, module = "elacsym._native")]
#[derive(Debug, Default)]
pub(super) struct Cancellation(Arc<AtomicBool>);

#[pymethods]
impl Cancellation {
    #[new]
    fn new() -> Self {
        Self::default()
    }

    fn cancel(&self) {
        self.0.store(true, Ordering::Relaxed);
    }

    fn run<'py>(&self, function: &Bound<'py, PyAny>) -> PyResult<Bound<'py, PyAny>> {
        let outer_flag = IS_CANCELLED.replace(Some(Arc::clone(&self.0)));
        let result = function.call1(PyTuple::empty(function.py()));
        IS_CANCELLED.set(outer_flag);
        result
    }
}

/// A runtime that knows its process.
#[derive(Debug)]
struct ProcessRuntime {
    runtime: Option<Runtime>,
    /// Unlike the id of the process, it is read without a system call.
    forks: forkguard::Guard,
    clock: SystemClock,
}

impl ProcessRuntime {
    fn new() -> Result<Self> {
        fork::prepare();
        let runtime = Builder::new_multi_thread()
            .thread_name("elacsym")
            .enable_all()
            .build();
        let runtime = runtime.map_err(|error| {
            Error::internal("cannot start the async runtime").with_source(error)
        })?;
        Ok(Self {
            runtime: Some(runtime),
            forks: forkguard::new(),
            clock: SystemClock::new(),
        })
    }

    fn is_forked(&self) -> bool {
        // A guard reports a fork only once.
        self.forks.clone().detected_fork()
    }

    /// Runs `work` on this thread. It is dropped if the wait ends early.
    fn wait<T: Send>(
        &self,
        py: Python<'_>,
        timeout: Option<f64>,
        mut work: Pin<&mut (dyn Future<Output = Result<T>> + Send + '_)>,
    ) -> PyResult<T> {
        let Some(runtime) = self.runtime.as_ref().filter(|_| !self.is_forked()) else {
            return Err(named(py, "ForkError", FORK_MESSAGE));
        };
        let timeout = timeout.map(|seconds| (seconds, self.clock.monotonic_ms()));
        loop {
            if IS_CANCELLED.with_borrow(|flag| {
                flag.as_ref()
                    .is_some_and(|flag| flag.load(Ordering::Relaxed))
            }) {
                return Err(named(py, "Error", "the call was cancelled"));
            }
            // A warm query never waits, and so needs no timer.
            let advance = || {
                let result = work.as_mut().now_or_never();
                result.or_else(|| runtime.block_on(within_ms(SIGNAL_CHECK_MS, work.as_mut())))
            };
            if let Some(result) = py.detach(advance) {
                return result.map_err(|error| exception(py, &error));
            }
            py.check_signals()?;
            if let Some((seconds, _)) = timeout.filter(|(seconds, began_ms)| {
                (self.clock.monotonic_ms() - began_ms) as f64 >= seconds * 1_000.0
            }) {
                let message = format!(
                    "the call did not end within {seconds} s: a change may still take effect"
                );
                return Err(named(py, "APITimeoutError", &message));
            }
        }
    }

    /// Like `wait`, and drops `work` inside the runtime, where its guards may start tasks.
    fn run<T: Send>(
        &self,
        py: Python<'_>,
        timeout: Option<f64>,
        work: impl Future<Output = Result<T>> + Send,
    ) -> PyResult<T> {
        let _context = self.runtime.as_ref().map(Runtime::enter);
        let work = pin!(work);
        self.wait(py, timeout, work)
    }
}

impl Drop for ProcessRuntime {
    fn drop(&mut self) {
        match self.runtime.take() {
            Some(runtime) if self.is_forked() => std::mem::forget(runtime),
            // A blocked thread, as on a hung disk, must not hold up Python.
            Some(runtime) => runtime.shutdown_background(),
            None => {}
        }
    }
}

/// The parts of a session that own threads or locks.
#[derive(Debug)]
struct Parts {
    embedded: EmbeddedService,
    router: Router,
    /// An embedded service has no keys, so one authentication lasts.
    caller: Caller,
}

/// An open database. Calls and uploads share it, so it outlives `close` until the last of them has ended.
#[derive(Debug)]
pub(super) struct Session {
    parts: Option<Parts>,
    runtime: ProcessRuntime,
}

impl Session {
    pub(super) fn open(py: Python<'_>, settings: Settings) -> PyResult<Self> {
        let runtime = ProcessRuntime::new().map_err(|error| exception(py, &error))?;
        let embedded = runtime.run(py, None, Box::pin(EmbeddedService::open(settings)))?;
        let router = http::service_router(embedded.service().clone());
        let caller = runtime.run(py, None, embedded.service().authenticate(None))?;
        Ok(Self {
            parts: Some(Parts {
                embedded,
                router,
                caller,
            }),
            runtime,
        })
    }

    fn parts(&self) -> &Parts {
        self.parts.as_ref().expect("only `drop` takes the parts")
    }

    pub(super) fn service(&self) -> &Service {
        self.parts().embedded.service()
    }

    pub(super) fn caller(&self) -> &Caller {
        &self.parts().caller
    }

    pub(super) fn router(&self) -> &Router {
        &self.parts().router
    }

    pub(super) fn is_forked(&self) -> bool {
        self.runtime.is_forked()
    }

    /// Waits for `work`, which runs on this thread. `timeout` is in seconds.
    pub(super) fn run<T: Send>(
        &self,
        py: Python<'_>,
        timeout: Option<f64>,
        work: impl Future<Output = Result<T>> + Send,
    ) -> PyResult<T> {
        self.runtime.run(py, timeout, work)
    }

    pub(super) async fn close(&self) -> Result<()> {
        self.parts().embedded.close().await;
        Ok(())
    }
}

impl Drop for Session {
    fn drop(&mut self) {
        // After a fork, a lock may be held by a thread that does not exist here.
        let parts = ManuallyDrop::new(self.parts.take());
        if !self.is_forked() {
            let _context = self.runtime.runtime.as_ref().map(Runtime::enter);
            drop(ManuallyDrop::into_inner(parts));
        }
    }
}

/// Admits a call to a namespace.
pub(super) async fn admit(caller: &Caller, namespace: &str, action: Action) -> Result<Tenant> {
    caller.enter(NamespaceName::parse(namespace)?, action).await
}
