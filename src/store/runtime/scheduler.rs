//! The operating system's scheduler: thread priorities and CPU time.

#![allow(unsafe_code, reason = "system calls that no dependency wraps")]

/// The priority of a thread.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Priority {
    Normal,
    /// A `nice` value. Under contention, 5 gets a third of a normal thread's CPU time, and 10 a tenth.
    Nice(i32),
    Idle,
}

impl Priority {
    /// Gives the current thread this priority. Best effort.
    pub(super) fn apply(self) {
        match self {
            Self::Normal => {}
            Self::Nice(niceness) => lower_priority_to(niceness),
            Self::Idle => run_when_idle(),
        }
    }
}

#[cfg_attr(not(target_os = "linux"), expect(unused_variables))]
fn lower_priority_to(niceness: i32) {
    // Only Linux has per-thread priorities; elsewhere this would affect the whole process.
    #[cfg(target_os = "linux")]
    // A privileged process that was started with a lower priority would otherwise raise it.
    if rustix::process::getpriority_process(None).is_ok_and(|current| current < niceness) {
        let _ = rustix::process::setpriority_process(None, niceness);
    }
}

/// Lets the current thread run only on cores that no other thread wants. Best effort, and only on Linux.
///
/// Under a `nice` value, a waking thread may wait for the rest of this thread's time slice, a few milliseconds.
fn run_when_idle() {
    #[cfg(target_os = "linux")]
    // SAFETY: zeroes are a valid `sched_param`, which outlives the call; id 0 is the calling thread.
    unsafe {
        let sched_params: libc::sched_param = std::mem::zeroed();
        libc::sched_setscheduler(0, libc::SCHED_IDLE, &raw const sched_params);
    }
}

/// The CPU time of the current thread, microseconds; 0 if the system does not report it.
pub(super) fn thread_cpu_us() -> u64 {
    #[cfg(unix)]
    {
        // SAFETY: zeroes are a valid `timespec`, which outlives the call that fills it.
        let cpu_time = unsafe {
            let mut cpu_time: libc::timespec = std::mem::zeroed();
            libc::clock_gettime(libc::CLOCK_THREAD_CPUTIME_ID, &raw mut cpu_time);
            cpu_time
        };
        cpu_time.tv_sec as u64 * 1_000_000 + cpu_time.tv_nsec as u64 / 1_000
    }
    #[cfg(not(unix))]
    0
}
