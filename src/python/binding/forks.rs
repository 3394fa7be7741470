//! Whether this process is a fork of the one that made a value. Every call asks, and a system call would be a tenth of its cost.

use std::sync::atomic::{AtomicU32, Ordering};

/// The forks between the import of the module and this process.
static FORKS: AtomicU32 = AtomicU32::new(0);

/// A process, as distinct from its ancestors.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Process(u32);

impl Process {
    pub(super) fn current() -> Self {
        Self(FORKS.load(Ordering::Relaxed))
    }
}

/// Starts counting. Python's own hooks would be too late: it drops the values of other threads before it calls them.
#[cfg(unix)]
#[allow(unsafe_code, reason = "std has no hook for forks")]
pub(super) fn watch() -> std::io::Result<()> {
    extern "C" fn count_fork() {
        FORKS.fetch_add(1, Ordering::Relaxed);
    }
    // SAFETY: the handler only changes an atomic, and Python never unloads an extension module.
    match unsafe { libc::pthread_atfork(None, None, Some(count_fork)) } {
        0 => Ok(()),
        code => Err(std::io::Error::from_raw_os_error(code)),
    }
}
