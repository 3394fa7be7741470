//! The caller's means to divide the steps of a build among threads.

use std::ops::Range;

/// An executor that splits a range and processes the parts, serially or in parallel.
pub trait RangeExecutor {
    /// Runs `work` on parts that cover `0..end` and returns the results in order.
    fn run<T: Send>(&self, end: usize, work: impl Fn(Range<usize>) -> T + Sync) -> Vec<T>;
}

/// Processes the whole range as one part.
#[derive(Debug)]
pub struct SerialExecutor;

impl RangeExecutor for SerialExecutor {
    fn run<T: Send>(&self, end: usize, work: impl Fn(Range<usize>) -> T + Sync) -> Vec<T> {
        vec![work(0..end)]
    }
}
