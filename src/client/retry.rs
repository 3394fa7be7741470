//! The two reasons for which a call is repeated: a rate limit, and a service that is unavailable.

use std::time::Duration;

use backon::{ConstantBuilder, ExponentialBuilder, Retryable};

use crate::error::{Code, Error, ErrorKind, Result};
use crate::runtime::clock::sleep_ms;

/// Waits a minute in total.
const RATE_LIMIT_BACKOFF: ConstantBuilder = ConstantBuilder::new()
    .with_delay(Duration::from_millis(250))
    .with_max_times(240);

/// The waits while a service is unavailable: 0.5, 1, 2 and 4 seconds.
pub const BACKOFF: ExponentialBuilder = ExponentialBuilder::new()
    .with_min_delay(Duration::from_millis(500))
    .with_max_times(4);

pub(crate) async fn while_rate_limited<T, F>(send: impl FnMut() -> F) -> Result<T>
where
    F: Future<Output = Result<T>>,
{
    send.retry(RATE_LIMIT_BACKOFF)
        .sleep(sleep)
        .when(|error: &Error| error.code() == Code::RateLimited)
        .await
}

/// Sends a request, and again after each wait of [`BACKOFF`] while it fails as `Unavailable`.
pub async fn while_unavailable<T, F>(send: impl FnMut() -> F) -> Result<T>
where
    F: Future<Output = Result<T>>,
{
    send.retry(BACKOFF)
        .sleep(sleep)
        .when(|error: &Error| error.kind() == ErrorKind::Unavailable)
        .await
}

/// Waits between two attempts.
pub async fn sleep(delay: Duration) {
    sleep_ms(u64::try_from(delay.as_millis()).unwrap_or(u64::MAX)).await;
}
