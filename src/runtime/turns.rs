//! A keyed fair semaphore: heavy users queue behind light ones.
//!
//! A permit goes to the key that holds the fewest, with ties broken by longest wait: max-min fairness over keys
//! (Bertsekas and Gallager, Data Networks, section 6.5.2). Waiters with the same key are served in FIFO order.

use std::collections::{BTreeMap, VecDeque};
use std::fmt;
use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::oneshot;

use super::clock::within_ms;

/// Limits on permits and waiters.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TurnLimits {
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
pub enum NoTurn {
    /// The key is at its limit.
    KeyBusy,
    /// All permits are in use.
    AllBusy,
}

/// A fair semaphore, shared by clones.
#[derive(Debug, Clone)]
pub struct FairTurns(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    limits: TurnLimits,
    book: Mutex<Book>,
}

/// A permit, released on drop.
#[must_use = "the turn is given back when it is dropped"]
pub struct Turn {
    turns: FairTurns,
    key: u64,
}

impl fmt::Debug for Turn {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Turn")
            .field("key", &self.key)
            .finish_non_exhaustive()
    }
}

impl Drop for Turn {
    fn drop(&mut self) {
        self.turns.0.book.lock().give_back(self.key);
        self.turns.hand_out();
    }
}

impl FairTurns {
    /// Creates a semaphore.
    pub fn new(limits: TurnLimits) -> Self {
        let book = Mutex::new(Book {
            free: limits.total,
            ..Book::default()
        });
        Self(Arc::new(Shared { limits, book }))
    }

    /// Acquires a permit for `key`. Cancel safe: no permit is taken.
    ///
    /// Errors: [`NoTurn`] on timeout or queue overflow.
    pub async fn take(&self, key: u64) -> Result<Turn, NoTurn> {
        let limits = &self.0.limits;
        let (ticket, given) = {
            let mut book = self.0.book.lock();
            if book.grant(key, limits) {
                drop(book);
                return Ok(self.turn(key));
            }
            if book.n_waiting >= limits.waiting && !book.make_place(key) {
                return Err(book.why(key, limits));
            }
            book.wait(key)
        };
        let _place = Place {
            turns: self,
            key,
            ticket,
        };
        match within_ms(limits.wait_ms, given).await {
            Some(Ok(turn)) => Ok(turn),
            Some(Err(_)) | None => Err(self.0.book.lock().why(key, limits)),
        }
    }

    /// The current number of waiters. For metrics only.
    pub fn waiting(&self) -> usize {
        self.0.book.lock().n_waiting
    }

    fn turn(&self, key: u64) -> Turn {
        let turns = self.clone();
        Turn { turns, key }
    }

    /// Grants free permits to waiters.
    fn hand_out(&self) {
        loop {
            let next = self.0.book.lock().next(&self.0.limits);
            let Some((key, waiting)) = next else {
                return;
            };
            // Outside the lock: dropping an undelivered permit locks again to release it.
            drop(waiting.send(self.turn(key)));
        }
    }
}

/// A queue entry, removed on drop.
struct Place<'a> {
    turns: &'a FairTurns,
    key: u64,
    ticket: u64,
}

impl Drop for Place<'_> {
    fn drop(&mut self) {
        self.turns.0.book.lock().leave(self.key, self.ticket);
    }
}

/// Holders and waiters, by key.
#[derive(Debug, Default)]
struct Book {
    free: usize,
    n_waiting: usize,
    next_ticket: u64,
    keys: BTreeMap<u64, Share>,
}

#[derive(Debug, Default)]
struct Share {
    held: usize,
    /// Tickets, ascending.
    waiting: VecDeque<(u64, oneshot::Sender<Turn>)>,
}

impl Book {
    /// Takes a permit for a key if one is available immediately.
    fn grant(&mut self, key: u64, limits: &TurnLimits) -> bool {
        let held = self.keys.get(&key).map_or(0, |share| share.held);
        // No queue jumping: if permits are free, all waiters are at their key's limit.
        if self.free == 0 || held >= limits.per_key {
            return false;
        }
        self.free -= 1;
        self.keys.entry(key).or_default().held += 1;
        true
    }

    fn wait(&mut self, key: u64) -> (u64, oneshot::Receiver<Turn>) {
        let (sender, given) = oneshot::channel();
        let ticket = self.next_ticket;
        self.next_ticket += 1;
        self.n_waiting += 1;
        let share = self.keys.entry(key).or_default();
        share.waiting.push_back((ticket, sender));
        (ticket, given)
    }

    /// Rejects the newest waiter of the longest queue, if that makes the queues more even. Source: longest queue drop,
    /// McKenney, Stochastic Fairness Queueing (1990).
    fn make_place(&mut self, key: u64) -> bool {
        let own = self.keys.get(&key).map_or(0, |share| share.waiting.len());
        let longest = self
            .keys
            .values_mut()
            .max_by_key(|share| share.waiting.len());
        match longest {
            Some(share) if share.waiting.len() > own + 1 => {
                share.waiting.pop_back();
                self.n_waiting -= 1;
                true
            }
            _ => false,
        }
    }

    fn leave(&mut self, key: u64, ticket: u64) {
        let Some(share) = self.keys.get_mut(&key) else {
            return;
        };
        if let Ok(at) = share.waiting.binary_search_by_key(&ticket, |place| place.0) {
            share.waiting.remove(at);
            self.n_waiting -= 1;
        }
        self.forget_idle(key);
    }

    fn give_back(&mut self, key: u64) {
        self.free += 1;
        if let Some(share) = self.keys.get_mut(&key) {
            share.held = share.held.saturating_sub(1);
        }
        self.forget_idle(key);
    }

    fn forget_idle(&mut self, key: u64) {
        let idle = |share: &Share| share.held == 0 && share.waiting.is_empty();
        if self.keys.get(&key).is_some_and(idle) {
            self.keys.remove(&key);
        }
    }

    /// Takes a free permit for the next waiter in fair order.
    fn next(&mut self, limits: &TurnLimits) -> Option<(u64, oneshot::Sender<Turn>)> {
        if self.free == 0 || self.n_waiting == 0 {
            return None;
        }
        let waiting = self.keys.iter_mut().filter_map(|(key, share)| {
            let (ticket, _) = share.waiting.front()?;
            (share.held < limits.per_key).then_some((share.held, *ticket, *key, share))
        });
        let (_, _, key, share) = waiting.min_by_key(|(held, ticket, ..)| (*held, *ticket))?;
        let (_, sender) = share.waiting.pop_front()?;
        share.held += 1;
        self.free -= 1;
        self.n_waiting -= 1;
        Some((key, sender))
    }

    fn why(&self, key: u64, limits: &TurnLimits) -> NoTurn {
        let held = self.keys.get(&key).map_or(0, |share| share.held);
        match held >= limits.per_key && limits.per_key < limits.total {
            true => NoTurn::KeyBusy,
            false => NoTurn::AllBusy,
        }
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;

    const NEVER_MS: u64 = 3_600_000;

    fn turns(total: usize, per_key: usize) -> FairTurns {
        FairTurns::new(TurnLimits {
            total,
            per_key,
            waiting: 100,
            wait_ms: NEVER_MS,
        })
    }

    /// Starts an acquisition and asserts that it has to wait.
    fn waiting<'a>(
        turns: &'a FairTurns,
        key: u64,
    ) -> futures::future::BoxFuture<'a, Result<Turn, NoTurn>> {
        let mut turn = turns.take(key).boxed();
        assert!((&mut turn).now_or_never().is_none(), "{key} did not wait");
        turn
    }

    fn taken(turns: &FairTurns, key: u64) -> Turn {
        let turn = turns.take(key).now_or_never().expect("no wait");
        turn.expect("a turn")
    }

    #[tokio::test]
    async fn free_turn_goes_to_the_key_that_holds_fewest_then_to_the_longest_waiting() {
        let turns = turns(3, 3);
        let mut held = vec![taken(&turns, 1), taken(&turns, 1), taken(&turns, 2)];
        let mut many = [waiting(&turns, 1), waiting(&turns, 1)];
        let mut few = [waiting(&turns, 2), waiting(&turns, 3)];
        // Keys 1 and 2 hold one permit each, key 3 none.
        drop(held.remove(0));
        let third = (&mut few[1]).now_or_never().expect("its turn");
        // Key 1 holds none, so it goes before key 2.
        drop(held.remove(0));
        assert!((&mut few[0]).now_or_never().is_none());
        let first = (&mut many[0]).now_or_never().expect("its turn");
        // Both have one; 1 has waited longer.
        drop(third);
        assert!((&mut few[0]).now_or_never().is_none());
        let again = (&mut many[1]).now_or_never().expect("its turn");
        drop((first, again));
        assert!((&mut few[0]).now_or_never().is_some());
        drop((held, many, few));
        let book = turns.0.book.lock();
        assert_eq!((book.free, book.n_waiting, book.keys.len()), (3, 0, 0));
    }

    #[tokio::test]
    async fn key_that_holds_all_it_may_leaves_the_rest_to_others() {
        let turns = turns(2, 1);
        let held = taken(&turns, 1);
        let mut second = waiting(&turns, 1);
        drop(taken(&turns, 2));
        assert!((&mut second).now_or_never().is_none());
        drop(held);
        assert!((&mut second).now_or_never().is_some());
    }

    #[tokio::test]
    async fn wait_where_no_place_is_left_takes_that_of_who_has_most() {
        let turns = FairTurns::new(TurnLimits {
            total: 1,
            per_key: 1,
            waiting: 3,
            wait_ms: NEVER_MS,
        });
        let held = taken(&turns, 1);
        let mut many = [(); 3].map(|()| waiting(&turns, 1));
        let refused = turns.take(1).now_or_never().expect("no place");
        assert_eq!(refused.err(), Some(NoTurn::AllBusy));
        let other = waiting(&turns, 2);
        let last = (&mut many[2]).now_or_never().expect("it was sent away");
        assert_eq!(last.err(), Some(NoTurn::AllBusy));
        assert_eq!(turns.waiting(), 3);
        drop(held);
        let [first, second, _] = many;
        for turn in [first, second, other] {
            assert!(turn.now_or_never().expect("its turn").is_ok());
        }
        assert_eq!(turns.waiting(), 0);
    }

    #[tokio::test]
    async fn wait_that_is_dropped_takes_no_turn() {
        let turns = turns(1, 1);
        let held = taken(&turns, 1);
        drop(waiting(&turns, 2));
        let given_and_dropped = waiting(&turns, 3);
        let mut last = waiting(&turns, 4);
        assert_eq!(turns.waiting(), 2);
        drop(held);
        // Cancelled after the permit was granted.
        drop(given_and_dropped);
        assert!((&mut last).now_or_never().is_some());
    }

    #[tokio::test]
    async fn take_without_a_turn_in_time_or_a_place_to_wait_says_who_is_busy() {
        for (waiting, wait_ms) in [(0, NEVER_MS), (1, 1)] {
            let turns = FairTurns::new(TurnLimits {
                total: 2,
                per_key: 1,
                waiting,
                wait_ms,
            });
            let _first = taken(&turns, 1);
            assert_eq!(turns.take(1).await.err(), Some(NoTurn::KeyBusy));
            let _second = taken(&turns, 2);
            assert_eq!(turns.take(3).await.err(), Some(NoTurn::AllBusy));
            assert_eq!(turns.waiting(), 0);
        }
    }
}
