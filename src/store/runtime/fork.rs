//! Keeps the process-wide state of this library usable in the child of a `fork`, which has none of its parent's other threads.
//!
//! Such a thread may hold a lock of mimalloc, which prepares for no fork, or that of standard error.
#![allow(unsafe_code)]

use std::sync::atomic::{AtomicBool, Ordering};

static IS_CHILD: AtomicBool = AtomicBool::new(false);

/// Whether this process was forked from one that had called [`prepare`]. If so, it must not call mimalloc.
#[inline]
pub fn is_child() -> bool {
    IS_CHILD.load(Ordering::Relaxed)
}

/// Prepares for all later forks. A library calls it before it starts its first thread.
#[cfg(unix)]
pub fn prepare() {
    use std::cell::Cell;
    use std::io::{StderrLock, stderr};

    static IS_PREPARED: AtomicBool = AtomicBool::new(false);

    thread_local! {
        static LOG_LOCK: Cell<Option<StderrLock<'static>>> = const { Cell::new(None) };
    }

    extern "C" fn before_fork() {
        // Fails only while the thread ends.
        let _ = LOG_LOCK.try_with(|lock| lock.set(Some(stderr().lock())));
    }

    extern "C" fn in_parent() {
        let _ = LOG_LOCK.try_with(|lock| drop(lock.take()));
    }

    extern "C" fn in_child() {
        IS_CHILD.store(true, Ordering::Relaxed);
        in_parent();
    }

    if !IS_PREPARED.swap(true, Ordering::Relaxed) {
        // SAFETY: the handlers do not unwind, and in the child they only set a flag and release the forking thread's own lock.
        unsafe { libc::pthread_atfork(Some(before_fork), Some(in_parent), Some(in_child)) };
    }
}

/// Does nothing: only Unix forks.
#[cfg(not(unix))]
pub fn prepare() {}
