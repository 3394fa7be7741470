//! Incremental memory accounting for one request against the shared budget.

use std::cell::{Cell, RefCell};
use std::io;

use super::permit::{MemoryBudget, Permit};
use crate::error::{Code, Error, ErrorKind, Fact, Result};

/// Minimum and maximum reservation step, bytes.
const STEP_BYTES_MIN: u64 = 16 << 10;
const STEP_BYTES_MAX: u64 = 4 << 20;

/// A request's memory meter. Never waits, because it is charged from compute threads.
#[derive(Debug)]
pub struct Meter {
    budget: MemoryBudget,
    /// Bytes the request has reserved outside this meter.
    held_bytes: u64,
    limit_bytes: u64,
    charged_bytes: Cell<u64>,
    reserved_bytes: Cell<u64>,
    permits: RefCell<Vec<Permit>>,
}

impl Meter {
    /// Creates a meter capped at `limit_bytes`, for a request that has already reserved `held_bytes`.
    pub fn new(budget: MemoryBudget, held_bytes: u64, limit_bytes: u64) -> Self {
        Self {
            budget,
            held_bytes,
            limit_bytes,
            charged_bytes: Cell::new(0),
            reserved_bytes: Cell::new(0),
            permits: RefCell::default(),
        }
    }

    /// Creates a meter without a cap that starts with a reservation.
    pub fn with_reserved(budget: MemoryBudget, permit: Option<Permit>) -> Self {
        Self {
            reserved_bytes: Cell::new(permit.as_ref().map_or(0, Permit::bytes)),
            permits: RefCell::new(Vec::from_iter(permit)),
            ..Self::new(budget, 0, u64::MAX)
        }
    }

    /// Counts `bytes` that are about to be allocated.
    ///
    /// Errors: `TooLarge` above the request's limit or the whole budget, `Unavailable` if the budget is exhausted.
    pub fn charge(&self, bytes: u64) -> Result<()> {
        let charged_bytes = self.charged_bytes.get().saturating_add(bytes);
        if charged_bytes > self.limit_bytes {
            let message = format!(
                "the request is too large once parsed: expected at most {} bytes in memory, found at least \
                 {charged_bytes}; send fewer or larger values at a time",
                self.limit_bytes
            );
            let error = Error::new(ErrorKind::TooLarge, Code::TooLarge, message);
            return Err(error.with_fact(Fact::Limit(self.limit_bytes)));
        }
        let reserved_bytes = self.reserved_bytes.get();
        if charged_bytes > reserved_bytes {
            let step_bytes = (charged_bytes / 4).clamp(STEP_BYTES_MIN, STEP_BYTES_MAX);
            let extra_bytes = step_bytes.max(charged_bytes - reserved_bytes);
            let permit = self
                .budget
                .try_reserve(extra_bytes, self.held_bytes + reserved_bytes)?;
            self.permits.borrow_mut().push(permit);
            self.reserved_bytes.set(reserved_bytes + extra_bytes);
        }
        self.charged_bytes.set(charged_bytes);
        Ok(())
    }

    /// Refunds freed bytes.
    pub fn refund(&self, bytes: u64) {
        self.charged_bytes
            .set(self.charged_bytes.get().saturating_sub(bytes));
    }

    /// Bytes currently charged.
    pub fn charged(&self) -> u64 {
        self.charged_bytes.get()
    }

    /// Like `into_permits`, but releases the memory that is not charged.
    pub fn into_charged_permits(self) -> Vec<Permit> {
        let mut left_bytes = self.charged();
        let mut permits = self.into_permits();
        for permit in &mut permits {
            permit.keep(left_bytes.min(permit.bytes()));
            left_bytes -= permit.bytes();
        }
        permits
    }

    /// Returns the permits, which keep the memory reserved until dropped.
    pub fn into_permits(self) -> Vec<Permit> {
        self.permits.into_inner()
    }
}

/// Bytes that are charged to a meter as they are written, for output whose size is not known before.
#[derive(Debug)]
pub struct MeteredBuffer<'a> {
    bytes: Vec<u8>,
    meter: &'a Meter,
    refusal: Option<Error>,
}

impl<'a> MeteredBuffer<'a> {
    /// Returns what `write` writes, starting with room for `expected_bytes`. Errors: those of the meter; otherwise those of `write`.
    pub fn fill(
        meter: &'a Meter,
        expected_bytes: u64,
        write: impl FnOnce(&mut Self) -> Result<()>,
    ) -> Result<Vec<u8>> {
        meter.charge(expected_bytes)?;
        let mut buffer = Self {
            bytes: Vec::with_capacity(expected_bytes as usize),
            meter,
            refusal: None,
        };
        let outcome = write(&mut buffer);
        buffer.refusal.map_or(outcome, Err)?;
        let mut bytes = buffer.bytes;
        meter.refund((bytes.capacity() - bytes.len()) as u64);
        bytes.shrink_to_fit();
        Ok(bytes)
    }

    #[cold]
    fn grow(&mut self, min_capacity: usize) -> io::Result<()> {
        let old_capacity = self.bytes.capacity();
        let capacity = min_capacity.max(old_capacity + old_capacity / 4);
        if let Err(error) = self.meter.charge((capacity - old_capacity) as u64) {
            self.refusal = Some(error);
            return Err(io::ErrorKind::OutOfMemory.into());
        }
        self.bytes.reserve_exact(capacity - self.bytes.len());
        Ok(())
    }
}

impl io::Write for MeteredBuffer<'_> {
    #[inline]
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.write_all(bytes).map(|()| bytes.len())
    }

    #[inline]
    fn write_all(&mut self, bytes: &[u8]) -> io::Result<()> {
        let length = self.bytes.len() + bytes.len();
        if length > self.bytes.capacity() {
            self.grow(length)?;
        }
        self.bytes.extend_from_slice(bytes);
        Ok(())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: u64 = 1 << 20;

    #[test]
    fn charged_bytes_stay_reserved_until_the_permits_are_dropped() {
        let budget = MemoryBudget::new("bodies", 8 * MIB, 1);
        let meter = Meter::new(budget.clone(), 0, 8 * MIB);
        meter.charge(3 * MIB).expect("fits");
        meter.refund(2 * MIB);
        meter.charge(2 * MIB).expect("was freed before");
        assert_eq!(meter.charged(), 3 * MIB);
        assert_eq!(budget.free_bytes(), 5 * MIB);
        let permits = meter.into_permits();
        assert_eq!(budget.free_bytes(), 5 * MIB);
        drop(permits);
        assert_eq!(budget.free_bytes(), 8 * MIB);
    }

    #[test]
    fn buffer_keeps_only_its_real_size_whatever_size_was_expected() {
        for real_mib in [1, 4, 6] {
            let budget = MemoryBudget::new("bodies", 8 * MIB, 1);
            let permit = budget.try_reserve(4 * MIB, 0).expect("fits");
            let meter = Meter::with_reserved(budget.clone(), Some(permit));
            let text = vec![7; (real_mib * MIB) as usize];
            let write = |buffer: &mut MeteredBuffer<'_>| {
                io::Write::write_all(buffer, &text).map_err(|_| Error::internal("refused"))
            };
            assert!(MeteredBuffer::fill(&meter, 4 * MIB, write).expect("fits") == text);
            let _permits = meter.into_charged_permits();
            assert_eq!(budget.free_bytes(), (8 - real_mib) * MIB);
        }
    }

    #[test]
    fn memory_charge_over_the_limit_or_the_whole_budget_fails_as_too_large() {
        let budget = MemoryBudget::new("bodies", 4 * MIB, 1);
        let meter = Meter::new(budget.clone(), 0, MIB);
        let error = meter.charge(MIB + 1).expect_err("over the limit");
        assert_eq!(error.kind(), ErrorKind::TooLarge);
        let meter = Meter::new(budget, 2 * MIB, 8 * MIB);
        meter.charge(MIB).expect("fits");
        let error = meter
            .charge(2 * MIB)
            .expect_err("with what it holds, over the budget");
        assert_eq!(error.kind(), ErrorKind::TooLarge);
    }

    #[test]
    fn memory_charge_fails_as_unavailable_while_others_hold_the_budget() {
        let budget = MemoryBudget::new("bodies", 4 * MIB, 1);
        let _other = budget.try_reserve(3 * MIB, 0).expect("fits");
        let meter = Meter::new(budget, 0, 4 * MIB);
        let error = meter.charge(2 * MIB).expect_err("in use");
        assert_eq!(error.kind(), ErrorKind::Unavailable);
        assert!(error.retry_after_ms().is_some());
    }
}
