//! The memory that one computation of a request may allocate.
//!
//! The program's allocator [records](record) what each thread allocates. A computation that passes its allowance unwinds at its next
//! [`checkpoint`](super::cancellation::checkpoint), so no code has to predict the size of what it builds. Under an allocator that
//! records nothing, no computation is ended.

use std::cell::Cell;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use super::{Code, Error, ErrorKind, Fact, Result};

/// The allowance while the process is about to run out of memory, bytes.
const SHORTAGE_BYTES_MAX: i64 = 16 << 20;
const RETRY_AFTER_MS: u64 = 1_000;

static PROCESS_BYTES_MAX: AtomicU64 = AtomicU64::new(u64::MAX);
static IS_MEMORY_SHORT: AtomicBool = AtomicBool::new(false);

// Neither has a destructor, so an allocator may use them at any time.
thread_local! {
    static ALLOCATED_BYTES: Cell<i64> = const { Cell::new(0) };
    static CURRENT: Cell<Option<Allowance>> = const { Cell::new(None) };
}

#[derive(Debug, Clone, Copy)]
struct Allowance {
    start_bytes: i64,
    max_bytes: u64,
}

/// The payload with which a computation unwinds.
struct Overdraft(Error);

/// Counts bytes that this thread has allocated, or freed if they are negative.
#[inline]
pub fn record(bytes: i64) {
    ALLOCATED_BYTES.set(ALLOCATED_BYTES.get().wrapping_add(bytes));
}

/// The bytes that this thread has allocated, less those that it has freed. Only the difference of two calls has a meaning.
#[inline]
pub fn allocated_bytes() -> i64 {
    ALLOCATED_BYTES.get()
}

/// Sets the largest allowance in this process.
pub fn set_max_bytes(bytes: u64) {
    PROCESS_BYTES_MAX.store(bytes, Ordering::Relaxed);
}

/// Tells whether the process is about to run out of memory, which ends all large computations.
pub fn set_shortage(is_short: bool) {
    IS_MEMORY_SHORT.store(is_short, Ordering::Relaxed);
}

/// Runs `work`, which may allocate `max_bytes` or the process's largest allowance, whichever is less. An enclosing allowance does not
/// count that memory.
///
/// Errors: `TooLarge` beyond the allowance; `Unavailable` during a shortage.
pub fn within<T>(max_bytes: u64, work: impl FnOnce() -> T) -> Result<T> {
    let start_bytes = allocated_bytes();
    let outer = CURRENT.replace(Some(Allowance {
        start_bytes,
        max_bytes: max_bytes.min(PROCESS_BYTES_MAX.load(Ordering::Relaxed)),
    }));
    let outcome = catch_unwind(AssertUnwindSafe(work));
    CURRENT.set(outer.map(|outer| Allowance {
        start_bytes: outer.start_bytes + (allocated_bytes() - start_bytes),
        ..outer
    }));
    outcome.map_err(|payload| match payload.downcast::<Overdraft>() {
        Ok(overdraft) => overdraft.0,
        Err(payload) => resume_unwind(payload),
    })
}

/// Unwinds if this thread's computation has passed its allowance.
#[inline]
pub(super) fn check() {
    let Some(allowance) = CURRENT.get() else {
        return;
    };
    let used_bytes = allocated_bytes() - allowance.start_bytes;
    if used_bytes > 0 && used_bytes as u64 > allowance.max_bytes {
        refuse(allowance.max_bytes, used_bytes);
    }
    if used_bytes > SHORTAGE_BYTES_MAX && IS_MEMORY_SHORT.load(Ordering::Relaxed) {
        give_way();
    }
}

#[cold]
fn refuse(max_bytes: u64, used_bytes: i64) -> ! {
    let message = format!(
        "the request needs too much memory: expected at most {max_bytes} bytes for one of its steps, found at least {used_bytes}; ask for \
         fewer rows, or send fewer conditions and values at a time"
    );
    let error = Error::new(ErrorKind::TooLarge, Code::TooLarge, message);
    resume_unwind(Box::new(Overdraft(error.with_fact(Fact::Limit(max_bytes)))))
}

#[cold]
fn give_way() -> ! {
    let error = Error::unavailable(
        "the server is at its memory limit, and has ended this large request: try again, or raise `memory.limit`",
    );
    resume_unwind(Box::new(Overdraft(
        error.with_retry_after_ms(RETRY_AFTER_MS),
    )))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::error::cancellation::{Cancellation, checkpoint};

    fn allocate(bytes: i64) {
        record(bytes);
        checkpoint();
    }

    #[test]
    fn computation_ends_once_it_holds_more_than_its_allowance() {
        let mut n_steps = 0;
        let outcome = within(100, || {
            for bytes in [60, -60, 60, 40, 1, 1] {
                allocate(bytes);
                n_steps += 1;
            }
        });
        assert_eq!(
            outcome.map_err(|error| error.kind()),
            Err(ErrorKind::TooLarge)
        );
        assert_eq!(n_steps, 4);
        // Outside an allowance, nothing is limited.
        allocate(1_000);
    }

    #[test]
    fn inner_allowance_has_its_own_count_and_its_own_refusal() {
        let outcome = within(100, || {
            allocate(90);
            assert!(within(500, || allocate(400)).is_ok());
            assert!(within(500, || allocate(501)).is_err());
            allocate(10);
        });
        assert!(outcome.is_ok());
    }

    #[test]
    fn cancellation_passes_through_an_allowance() {
        let cancellation = Cancellation::default();
        drop(cancellation.guard());
        assert!(cancellation.run(|| within(100, checkpoint)).is_err());
    }
}
