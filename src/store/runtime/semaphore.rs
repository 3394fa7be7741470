//! A keyed fair semaphore: heavy users queue behind light ones.
//!
//! A permit goes to the key that holds the fewest, with ties broken by longest wait: max-min fairness over keys
//! (Bertsekas and Gallager, Data Networks, section 6.5.2). Waiters with the same key are served in FIFO order.

use std::collections::{BTreeMap, VecDeque};
use std::fmt;
use std::sync::Arc;

use tokio::sync::oneshot;

use super::clock::within_ms;
use crate::types::lock::Mutex;

/// Limits on permits and waiters.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SemaphoreLimits {
    /// Total permits.
    pub total: usize,
    /// Maximum permits per key, so that a key that never releases cannot starve the others.
    pub per_key: usize,
    /// Maximum waiters. On overflow, a waiter of the key with the longest queue is rejected immediately.
    pub waiting: usize,
    /// Maximum wait, milliseconds.
    pub wait_ms: u64,
}

/// The reason a permit was not granted.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Rejection {
    /// The key is at its limit.
    KeyBusy,
    /// All permits are in use.
    AllBusy,
}

/// A fair semaphore, shared by clones.
#[derive(Debug, Clone)]
pub struct FairSemaphore(Arc<SharedSemaphore>);

#[derive(Debug)]
struct SharedSemaphore {
    limits: SemaphoreLimits,
    state: Mutex<State>,
}

/// A permit, released on drop.
#[must_use = "the permit is released when dropped"]
pub struct FairPermit {
    semaphore: FairSemaphore,
    key: u64,
}

impl fmt::Debug for FairPermit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("FairPermit")
            .field("key", &self.key)
            .finish_non_exhaustive()
    }
}

impl Drop for FairPermit {
    fn drop(&mut self) {
        self.semaphore.0.state.lock().release(self.key);
        self.semaphore.grant_to_waiters();
    }
}

impl FairSemaphore {
    /// Creates a semaphore.
    pub fn new(limits: SemaphoreLimits) -> Self {
        let state = Mutex::new(State {
            n_free: limits.total,
            ..State::default()
        });
        Self(Arc::new(SharedSemaphore { limits, state }))
    }

    /// Acquires a permit for `key`. Cancel safe: no permit is taken.
    ///
    /// Errors: [`Rejection`] on timeout or queue overflow.
    pub async fn take(&self, key: u64) -> Result<FairPermit, Rejection> {
        let limits = &self.0.limits;
        let (ticket, receiver) = {
            let mut state = self.0.state.lock();
            if state.grant(key, limits) {
                drop(state);
                return Ok(self.permit(key));
            }
            if state.n_waiting >= limits.waiting && !state.shed_longest_queue(key) {
                return Err(state.rejection(key, limits));
            }
            state.wait(key)
        };
        let _entry = QueueEntry {
            semaphore: self,
            key,
            ticket,
        };
        match within_ms(limits.wait_ms, receiver).await {
            Some(Ok(permit)) => Ok(permit),
            Some(Err(_)) | None => Err(self.0.state.lock().rejection(key, limits)),
        }
    }

    /// Acquires a permit for `key` if one is free now.
    pub fn try_take(&self, key: u64) -> Option<FairPermit> {
        let is_granted = self.0.state.lock().grant(key, &self.0.limits);
        is_granted.then(|| self.permit(key))
    }

    /// The current number of waiters. For metrics only.
    pub fn waiting(&self) -> usize {
        self.0.state.lock().n_waiting
    }

    /// The current number of permits that are taken. For metrics only.
    pub fn in_use(&self) -> usize {
        self.0.limits.total - self.0.state.lock().n_free
    }

    fn permit(&self, key: u64) -> FairPermit {
        let semaphore = self.clone();
        FairPermit { semaphore, key }
    }

    /// Grants free permits to waiters.
    fn grant_to_waiters(&self) {
        loop {
            let next_waiter = self.0.state.lock().pop_next_waiter(&self.0.limits);
            let Some((key, sender)) = next_waiter else {
                return;
            };
            // Outside the lock: dropping an undelivered permit locks again to release it.
            drop(sender.send(self.permit(key)));
        }
    }
}

/// A queue entry, removed on drop.
struct QueueEntry<'a> {
    semaphore: &'a FairSemaphore,
    key: u64,
    ticket: u64,
}

impl Drop for QueueEntry<'_> {
    fn drop(&mut self) {
        self.semaphore
            .0
            .state
            .lock()
            .leave_queue(self.key, self.ticket);
    }
}

/// Holders and waiters, by key.
#[derive(Debug, Default)]
struct State {
    n_free: usize,
    n_waiting: usize,
    next_ticket: u64,
    keys: BTreeMap<u64, KeyState>,
}

#[derive(Debug, Default)]
struct KeyState {
    n_held: usize,
    /// Tickets, ascending.
    waiting: VecDeque<(u64, oneshot::Sender<FairPermit>)>,
}

impl State {
    /// Takes a permit for a key if one is available immediately.
    fn grant(&mut self, key: u64, limits: &SemaphoreLimits) -> bool {
        let n_held = self.keys.get(&key).map_or(0, |key_state| key_state.n_held);
        // No queue jumping: if permits are free, all waiters are at their key's limit.
        if self.n_free == 0 || n_held >= limits.per_key {
            return false;
        }
        self.n_free -= 1;
        self.keys.entry(key).or_default().n_held += 1;
        true
    }

    fn wait(&mut self, key: u64) -> (u64, oneshot::Receiver<FairPermit>) {
        let (sender, receiver) = oneshot::channel();
        let ticket = self.next_ticket;
        self.next_ticket += 1;
        self.n_waiting += 1;
        let key_state = self.keys.entry(key).or_default();
        key_state.waiting.push_back((ticket, sender));
        (ticket, receiver)
    }

    /// Rejects the newest waiter of the longest queue, if that makes the queues more even. Source: longest queue drop,
    /// McKenney, Stochastic Fairness Queueing (1990).
    fn shed_longest_queue(&mut self, key: u64) -> bool {
        let queue_len = self
            .keys
            .get(&key)
            .map_or(0, |key_state| key_state.waiting.len());
        let longest_queue = self
            .keys
            .values_mut()
            .max_by_key(|key_state| key_state.waiting.len());
        match longest_queue {
            Some(key_state) if key_state.waiting.len() > queue_len + 1 => {
                key_state.waiting.pop_back();
                self.n_waiting -= 1;
                true
            }
            _ => false,
        }
    }

    fn leave_queue(&mut self, key: u64, ticket: u64) {
        let Some(key_state) = self.keys.get_mut(&key) else {
            return;
        };
        if let Ok(position) = key_state
            .waiting
            .binary_search_by_key(&ticket, |waiter| waiter.0)
        {
            key_state.waiting.remove(position);
            self.n_waiting -= 1;
        }
        self.forget_idle(key);
    }

    fn release(&mut self, key: u64) {
        self.n_free += 1;
        if let Some(key_state) = self.keys.get_mut(&key) {
            key_state.n_held = key_state.n_held.saturating_sub(1);
        }
        self.forget_idle(key);
    }

    fn forget_idle(&mut self, key: u64) {
        let is_idle = |key_state: &KeyState| key_state.n_held == 0 && key_state.waiting.is_empty();
        if self.keys.get(&key).is_some_and(is_idle) {
            self.keys.remove(&key);
        }
    }

    /// Takes a free permit for the next waiter in fair order.
    fn pop_next_waiter(
        &mut self,
        limits: &SemaphoreLimits,
    ) -> Option<(u64, oneshot::Sender<FairPermit>)> {
        if self.n_free == 0 || self.n_waiting == 0 {
            return None;
        }
        let first_waiters = self.keys.iter_mut().filter_map(|(key, key_state)| {
            let (ticket, _) = key_state.waiting.front()?;
            (key_state.n_held < limits.per_key).then_some((
                key_state.n_held,
                *ticket,
                *key,
                key_state,
            ))
        });
        let (_, _, key, key_state) =
            first_waiters.min_by_key(|(n_held, ticket, ..)| (*n_held, *ticket))?;
        let (_, sender) = key_state.waiting.pop_front()?;
        key_state.n_held += 1;
        self.n_free -= 1;
        self.n_waiting -= 1;
        Some((key, sender))
    }

    fn rejection(&self, key: u64, limits: &SemaphoreLimits) -> Rejection {
        let n_held = self.keys.get(&key).map_or(0, |key_state| key_state.n_held);
        if n_held >= limits.per_key && limits.per_key < limits.total {
            Rejection::KeyBusy
        } else {
            Rejection::AllBusy
        }
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;

    const NEVER_MS: u64 = 3_600_000;

    fn semaphore(total: usize, per_key: usize) -> FairSemaphore {
        FairSemaphore::new(SemaphoreLimits {
            total,
            per_key,
            waiting: 100,
            wait_ms: NEVER_MS,
        })
    }

    /// Starts an acquisition and asserts that it has to wait.
    fn waiting<'a>(
        semaphore: &'a FairSemaphore,
        key: u64,
    ) -> futures::future::BoxFuture<'a, Result<FairPermit, Rejection>> {
        let mut permit = semaphore.take(key).boxed();
        assert!((&mut permit).now_or_never().is_none(), "{key} did not wait");
        permit
    }

    fn take_now(semaphore: &FairSemaphore, key: u64) -> FairPermit {
        let permit = semaphore.take(key).now_or_never().expect("no wait");
        permit.expect("a turn")
    }

    #[tokio::test]
    async fn freed_permit_goes_to_the_key_with_fewest_permits_then_the_longest_waiting() {
        let semaphore = semaphore(3, 3);
        let mut permits = vec![
            take_now(&semaphore, 1),
            take_now(&semaphore, 1),
            take_now(&semaphore, 2),
        ];
        let mut busy_key_waiters = [waiting(&semaphore, 1), waiting(&semaphore, 1)];
        let mut other_key_waiters = [waiting(&semaphore, 2), waiting(&semaphore, 3)];
        // Keys 1 and 2 hold one permit each, key 3 none.
        drop(permits.remove(0));
        let key_3_permit = (&mut other_key_waiters[1])
            .now_or_never()
            .expect("its turn");
        // Key 1 holds none, so it goes before key 2.
        drop(permits.remove(0));
        assert!((&mut other_key_waiters[0]).now_or_never().is_none());
        let key_1_permit = (&mut busy_key_waiters[0]).now_or_never().expect("its turn");
        // Both have one; 1 has waited longer.
        drop(key_3_permit);
        assert!((&mut other_key_waiters[0]).now_or_never().is_none());
        let second_key_1_permit = (&mut busy_key_waiters[1]).now_or_never().expect("its turn");
        drop((key_1_permit, second_key_1_permit));
        assert!((&mut other_key_waiters[0]).now_or_never().is_some());
        drop((permits, busy_key_waiters, other_key_waiters));
        let state = semaphore.0.state.lock();
        assert_eq!((state.n_free, state.n_waiting, state.keys.len()), (3, 0, 0));
    }

    #[tokio::test]
    async fn key_at_its_limit_does_not_block_other_keys() {
        let semaphore = semaphore(2, 1);
        let held_permit = take_now(&semaphore, 1);
        let mut second = waiting(&semaphore, 1);
        drop(take_now(&semaphore, 2));
        assert!((&mut second).now_or_never().is_none());
        drop(held_permit);
        assert!((&mut second).now_or_never().is_some());
    }

    #[tokio::test]
    async fn full_queue_evicts_the_newest_waiter_of_the_key_with_most_waiters() {
        let semaphore = FairSemaphore::new(SemaphoreLimits {
            total: 1,
            per_key: 1,
            waiting: 3,
            wait_ms: NEVER_MS,
        });
        let held_permit = take_now(&semaphore, 1);
        let mut busy_key_waiters = [(); 3].map(|()| waiting(&semaphore, 1));
        let rejection = semaphore.take(1).now_or_never().expect("no place");
        assert_eq!(rejection.err(), Some(Rejection::AllBusy));
        let other_key_waiter = waiting(&semaphore, 2);
        let newest_waiter = (&mut busy_key_waiters[2])
            .now_or_never()
            .expect("it was sent away");
        assert_eq!(newest_waiter.err(), Some(Rejection::AllBusy));
        assert_eq!(semaphore.waiting(), 3);
        drop(held_permit);
        let [first, second, _] = busy_key_waiters;
        for permit in [first, second, other_key_waiter] {
            assert!(permit.now_or_never().expect("its turn").is_ok());
        }
        assert_eq!(semaphore.waiting(), 0);
    }

    #[tokio::test]
    async fn cancelled_waiter_does_not_leak_a_permit() {
        let semaphore = semaphore(1, 1);
        let held_permit = take_now(&semaphore, 1);
        drop(waiting(&semaphore, 2));
        let cancelled_waiter = waiting(&semaphore, 3);
        let mut newest_waiter = waiting(&semaphore, 4);
        assert_eq!(semaphore.waiting(), 2);
        drop(held_permit);
        // Cancelled after the permit was granted.
        drop(cancelled_waiter);
        assert!((&mut newest_waiter).now_or_never().is_some());
    }

    #[tokio::test]
    async fn timeout_or_full_queue_reports_whether_the_key_or_the_semaphore_is_busy() {
        for (waiting, wait_ms) in [(0, NEVER_MS), (1, 1)] {
            let semaphore = FairSemaphore::new(SemaphoreLimits {
                total: 2,
                per_key: 1,
                waiting,
                wait_ms,
            });
            let _first = take_now(&semaphore, 1);
            assert_eq!(semaphore.take(1).await.err(), Some(Rejection::KeyBusy));
            let _second = take_now(&semaphore, 2);
            assert_eq!(semaphore.take(3).await.err(), Some(Rejection::AllBusy));
            assert_eq!(semaphore.waiting(), 0);
        }
    }
}
