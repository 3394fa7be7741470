//! The requests that files have cost piece by piece. Pure.
//!
//! Fetching a file once these have cost as much as the whole takes at most twice the least possible (ski rental). Requests count
//! only while the cache would still hold their bytes, so a cache that is far too small fetches few files whole.

use std::collections::BTreeMap;

/// Files with an account, beyond which all accounts begin again.
const FILES_MAX: usize = 65_536;

/// The accounts of all files, by cache key.
#[derive(Debug, Default)]
pub(super) struct Rents {
    accounts: BTreeMap<u128, Account>,
    /// All bytes that were fetched, by which the cache turns over.
    fetched_bytes: u64,
}

#[derive(Debug, Clone, Copy)]
struct Account {
    n_requests: u64,
    /// The value of `fetched_bytes` at which the account lapses.
    lapses_at_bytes: u64,
    is_claimed: bool,
}

impl Rents {
    /// Records requests for `n_bytes` of a file, in a cache that holds `room_bytes`.
    pub(super) fn charge(&mut self, file: u128, n_requests: u64, n_bytes: u64, room_bytes: u64) {
        if self.accounts.len() >= FILES_MAX {
            self.accounts.retain(|_, account| account.is_claimed);
        }
        let new_account = Account {
            n_requests: 0,
            lapses_at_bytes: self.fetched_bytes.saturating_add(room_bytes / 2),
            is_claimed: false,
        };
        let account = self.accounts.entry(file).or_insert(new_account);
        if !account.is_claimed && account.lapses_at_bytes < self.fetched_bytes {
            *account = new_account;
        }
        account.n_requests += n_requests;
        self.fetched_bytes += n_bytes;
    }

    /// The requests of a file that still count.
    pub(super) fn n_requests(&self, file: u128) -> u64 {
        match self.accounts.get(&file) {
            Some(account) if self.fetched_bytes <= account.lapses_at_bytes => account.n_requests,
            _ => 0,
        }
    }

    /// Claims the fetch of a whole file. Returns `false` if a fetch is claimed already, or the file has no account.
    pub(super) fn claim(&mut self, file: u128) -> bool {
        let account = self.accounts.get_mut(&file);
        account.is_some_and(|account| !std::mem::replace(&mut account.is_claimed, true))
    }

    pub(super) fn is_claimed(&self, file: u128) -> bool {
        let account = self.accounts.get(&file);
        account.is_some_and(|account| account.is_claimed)
    }

    /// Ends a claim, and begins the count again.
    pub(super) fn release(&mut self, file: u128) {
        self.accounts.remove(&file);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn requests_stop_counting_once_half_of_the_cache_has_turned_over() {
        let mut rents = Rents::default();
        rents.charge(1, 3, 10, 100);
        rents.charge(2, 1, 40, 100);
        assert_eq!(rents.n_requests(1), 3);
        rents.charge(2, 1, 1, 100);
        assert_eq!((rents.n_requests(1), rents.n_requests(2)), (0, 2));
        rents.charge(1, 1, 1, 100);
        assert_eq!(rents.n_requests(1), 1);
    }

    #[test]
    fn file_is_claimed_once_and_pays_anew_afterwards() {
        let mut rents = Rents::default();
        assert!(!rents.claim(1));
        rents.charge(1, 3, 1, 100);
        assert!(rents.claim(1));
        rents.charge(1, 3, 1_000, 100);
        rents.charge(1, 3, 1, 100);
        assert!(!rents.claim(1));
        rents.release(1);
        assert_eq!(rents.n_requests(1), 0);
    }
}
