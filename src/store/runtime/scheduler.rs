//! The operating system's scheduler: thread priorities and CPU time.

#![allow(unsafe_code, reason = "system calls that no dependency wraps")]

/// Lets the current thread run only on cores that no other thread wants. Best effort, and only on Linux.
///
/// A `nice` value is not enough: a waking thread would wait for the rest of this one's time slice, a few milliseconds.
pub(super) fn run_when_idle() {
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
