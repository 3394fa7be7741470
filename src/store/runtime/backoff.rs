//! The pauses between the attempts of work that keeps failing.

/// A pause that doubles with each failure, up to a limit.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Backoff {
    /// The pause after the first failure, milliseconds.
    pub first_ms: u64,
    /// The longest pause, milliseconds.
    pub max_ms: u64,
}

impl Backoff {
    /// The pause after `n_failures` in a row, milliseconds.
    pub fn pause_ms(self, n_failures: u32) -> u64 {
        let factor = 2_u64.saturating_pow(n_failures.saturating_sub(1));
        self.first_ms.saturating_mul(factor).min(self.max_ms)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pause_doubles_with_each_failure_up_to_its_limit() {
        let backoff = Backoff {
            first_ms: 50,
            max_ms: 300,
        };
        let pauses = [1, 2, 3, 4, 65, u32::MAX].map(|n_failures| backoff.pause_ms(n_failures));
        assert_eq!(pauses, [50, 100, 200, 300, 300, 300]);
    }
}
