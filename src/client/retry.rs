//! The two reasons for which a call is repeated: a rate limit, and a service that is unavailable.

use crate::error::{Code, Error, ErrorKind, Result};
use crate::runtime::Backoff;
use crate::runtime::clock::sleep_ms;

/// A limited number of retries, which several calls may share.
#[derive(Debug)]
pub struct Retries {
    backoff: Backoff,
    n_allowed: u32,
    n_used: u32,
}

impl Retries {
    /// The retries while a service is unavailable: after 0.5, 1, 2 and 4 seconds.
    pub fn for_outage() -> Self {
        Self::new(500, 4_000, 4)
    }

    /// Four retries a second, for a minute.
    fn for_rate_limit() -> Self {
        Self::new(250, 250, 240)
    }

    fn new(first_ms: u64, max_ms: u64, n_allowed: u32) -> Self {
        Self {
            backoff: Backoff { first_ms, max_ms },
            n_allowed,
            n_used: 0,
        }
    }

    /// Sends a request until it succeeds or no retry is left. Before each retry, `should_retry` may decline it.
    pub async fn run<T, E, F>(
        &mut self,
        mut send: impl FnMut() -> F,
        should_retry: impl Fn(&E) -> bool,
    ) -> Result<T, E>
    where
        F: Future<Output = Result<T, E>>,
    {
        loop {
            match send().await {
                Err(error) if self.n_used < self.n_allowed && should_retry(&error) => {}
                outcome => return outcome,
            }
            self.n_used += 1;
            sleep_ms(self.backoff.pause_ms(self.n_used)).await;
        }
    }
}

pub(crate) async fn while_rate_limited<T, F>(send: impl FnMut() -> F) -> Result<T>
where
    F: Future<Output = Result<T>>,
{
    let is_rate_limited = |error: &Error| error.code() == Code::RateLimited;
    Retries::for_rate_limit().run(send, is_rate_limited).await
}

/// Sends a request, and repeats it as [`Retries::for_outage`] allows while it fails as `Unavailable`.
pub async fn while_unavailable<T, F>(send: impl FnMut() -> F) -> Result<T>
where
    F: Future<Output = Result<T>>,
{
    let is_unavailable = |error: &Error| error.kind() == ErrorKind::Unavailable;
    Retries::for_outage().run(send, is_unavailable).await
}
