//! Retries of calls that a rate limit refused.

use std::time::Duration;

use backon::{ConstantBuilder, Retryable};
use serde_json::Value;

use crate::error::{Code, Error, Result};
use crate::runtime::clock::sleep_ms;

/// Waits a minute in total.
const RATE_LIMIT_BACKOFF: ConstantBuilder = ConstantBuilder::new()
    .with_delay(Duration::from_millis(250))
    .with_max_times(240);

/// Sends a request, again while a rate limit refuses it.
pub(super) async fn while_rate_limited<F>(send: impl FnMut() -> F) -> Result<Value>
where
    F: Future<Output = Result<Value>>,
{
    send.retry(RATE_LIMIT_BACKOFF)
        .sleep(sleep)
        .when(|error: &Error| error.code() == Code::RateLimited)
        .await
}

/// Waits between two attempts.
pub(in crate::cli) async fn sleep(delay: Duration) {
    sleep_ms(u64::try_from(delay.as_millis()).unwrap_or(u64::MAX)).await;
}

#[cfg(test)]
mod tests {
    use std::future::ready;

    use super::*;
    use crate::error::ErrorKind;

    #[tokio::test(start_paused = true)]
    async fn client_retries_only_rate_limited_calls_up_to_an_attempt_limit() {
        for (code, expected_calls) in [(Code::RateLimited, 241), (Code::QuotaExceeded, 1)] {
            let mut n_attempts = 0;
            let outcome = while_rate_limited(|| {
                n_attempts += 1;
                ready(Err(Error::new(ErrorKind::Unavailable, code, "refused")))
            })
            .await;
            assert_eq!(outcome.expect_err("always refused").code(), code);
            assert_eq!(n_attempts, expected_calls);
        }
    }
}
