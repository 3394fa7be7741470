//! Rendezvous hashing: a server that joins or leaves moves only its own share.

use std::cmp::Reverse;
use std::sync::Arc;

use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

/// Consecutive rows whose full vectors belong to one server: many blocks long, and short enough to divide one segment evenly.
pub const STRIPE_ROWS: u32 = 2_048;
/// The most stripes that [`Placement::balance`] counts. Chance divides more of them evenly enough.
const COUNTED_STRIPES_MAX: u64 = 4_096;
/// The times that it counts them, and corrects the shares.
const CORRECTIONS: usize = 3;

/// The key of a name or an address.
pub fn name_key(name: &str) -> u64 {
    xxh3_64(name.as_bytes())
}

/// The key of a row's stripe in the file with this hash.
pub fn stripe_key(file_hash: u128, row: u32) -> u64 {
    (file_hash as u64).wrapping_add(u64::from(row / STRIPE_ROWS))
}

/// The weight of a server for a key. The heaviest is preferred.
pub fn rendezvous_weight(server_key: u64, key: u64) -> u64 {
    xxh3_64_with_seed(&key.to_le_bytes(), server_key)
}

/// The bytes that the servers of a namespace divide.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Loads {
    /// The hash, the rows and the bytes of each file that is dealt out in stripes.
    pub striped_files: Vec<(u128, u64, u64)>,
    /// The key and the bytes of each item that one server holds whole.
    pub whole_items: Vec<(u64, u64)>,
}

impl Loads {
    /// The key and the bytes of each stripe.
    fn stripes(&self) -> impl Iterator<Item = (u64, f64)> {
        self.striped_files.iter().flat_map(|(hash, n_rows, bytes)| {
            (0..*n_rows).step_by(STRIPE_ROWS as usize).map(move |row| {
                let share = (n_rows - row).min(STRIPE_ROWS.into()) as f64 / *n_rows as f64;
                // A segment's row count fits in a u32.
                (stripe_key(*hash, row as u32), share * *bytes as f64)
            })
        })
    }
}

/// The result of the last [`Placement::balance`], which holds until the servers or the files change.
#[derive(Debug, Default)]
pub struct Balance {
    server_keys: Vec<u64>,
    loads: Loads,
    kept_shares: Arc<[f64]>,
}

/// The servers that search a namespace, each with its key.
#[derive(Debug, Clone)]
pub struct Placement<S> {
    servers: Vec<(u64, S)>,
    n_replicas: usize,
    /// For each server, the part of its stripes that it keeps. Empty if all keep all.
    kept_shares: Arc<[f64]>,
}

impl<S> Placement<S> {
    /// Picks a server for each replica of each shard, as far as there are servers.
    pub fn new(
        mut servers: Vec<(u64, S)>,
        namespace_key: u64,
        n_shards: u32,
        n_replicas: u32,
    ) -> Self {
        servers.sort_by_key(|(key, _)| Reverse(rendezvous_weight(*key, namespace_key)));
        servers.truncate(n_shards.saturating_mul(n_replicas).max(1) as usize);
        // Shards come first: a replica is of no use if it does not fit in memory.
        let n_replicas = (servers.len() / n_shards.max(1) as usize).max(1);
        Self {
            servers,
            n_replicas,
            kept_shares: Arc::default(),
        }
    }

    /// Moves stripes away from the servers that hold most, so that all hold about as many bytes. Reuses or replaces `last`.
    pub fn balance(&mut self, loads: Loads, last: &mut Balance) {
        if self.n_replicas > 1 {
            return;
        }
        let server_keys = self.servers.iter().map(|(key, _)| *key);
        if last.loads == loads && last.server_keys.iter().copied().eq(server_keys.clone()) {
            self.kept_shares = Arc::clone(&last.kept_shares);
            return;
        }
        let server_keys = server_keys.collect();
        self.set_shares(&loads);
        *last = Balance {
            server_keys,
            loads,
            kept_shares: Arc::clone(&self.kept_shares),
        };
    }

    fn set_shares(&mut self, loads: &Loads) {
        let files = loads.striped_files.iter();
        let striped_bytes: u64 = files.clone().map(|(_, _, bytes)| bytes).sum();
        if striped_bytes == 0 {
            return;
        }
        let mut whole_bytes = vec![0.0; self.servers.len()];
        for (key, bytes) in &loads.whole_items {
            whole_bytes[self.holder(*key, None, 0)] += *bytes as f64;
        }
        self.kept_shares = vec![1.0; self.servers.len()].into();
        self.correct_shares(&whole_bytes, striped_bytes);
        let n_stripes = files.map(|(_, n_rows, _)| n_rows.div_ceil(STRIPE_ROWS.into()));
        if n_stripes.sum::<u64>() > COUNTED_STRIPES_MAX {
            return;
        }
        for _ in 0..CORRECTIONS {
            let mut held_bytes = whole_bytes.clone();
            for (key, bytes) in loads.stripes() {
                held_bytes[self.stripe_holder(key, None, 0)] += bytes;
            }
            self.correct_shares(&held_bytes, striped_bytes);
        }
    }

    /// Lowers the share of each server that holds more than the mean, and raises the others.
    fn correct_shares(&mut self, held_bytes: &[f64], striped_bytes: u64) {
        let n_servers = held_bytes.len() as f64;
        let mean_bytes = held_bytes.iter().sum::<f64>() / n_servers;
        let shares = self.kept_shares.iter().zip(held_bytes);
        let shares = shares
            .map(|(share, bytes)| share - (bytes - mean_bytes) * n_servers / striped_bytes as f64);
        self.kept_shares = shares.collect();
    }

    /// Like [`Self::holder`], for a stripe: the first server in its order that keeps it.
    pub fn stripe_holder(&self, key: u64, own_position: Option<usize>, turn: usize) -> usize {
        if self.kept_shares.is_empty() {
            return self.holder(key, own_position, turn);
        }
        let draw = xxh3_64(&key.to_le_bytes()) as f64 / u64::MAX as f64;
        let keepers =
            (0..self.servers.len()).filter(|position| draw <= self.kept_shares[*position]);
        let rank = |position: &usize| Reverse(rendezvous_weight(self.servers[*position].0, key));
        keepers.min_by_key(rank).unwrap_or(0)
    }

    /// The servers, most preferred first.
    pub fn servers(&self) -> impl ExactSizeIterator<Item = &S> {
        self.servers.iter().map(|(_, server)| server)
    }

    /// The number of servers that hold each key.
    pub fn n_replicas(&self) -> usize {
        self.n_replicas.min(self.servers.len())
    }

    /// The position of the server that a query asks for `key`: `own_position` if that holds it, or else the holder whose turn it is.
    pub fn holder(&self, key: u64, own_position: Option<usize>, turn: usize) -> usize {
        let rank = |position: &usize| Reverse(rendezvous_weight(self.servers[*position].0, key));
        if self.n_replicas == 1 {
            return (0..self.servers.len()).min_by_key(rank).unwrap_or(0);
        }
        let mut holders: Vec<usize> = (0..self.servers.len()).collect();
        holders.sort_by_cached_key(rank);
        holders.truncate(self.n_replicas);
        own_position
            .filter(|position| holders.contains(position))
            .unwrap_or(holders[turn % self.n_replicas])
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn placement(n_servers: usize, n_shards: u32, n_replicas: u32) -> Placement<usize> {
        let servers = (0..n_servers).map(|server| (name_key(&format!("host{server}")), server));
        Placement::new(servers.collect(), name_key("books"), n_shards, n_replicas)
    }

    fn holders(n_servers: usize) -> Vec<usize> {
        let placement = placement(n_servers, 256, 1);
        (0..10_000)
            .map(|key| placement.servers[placement.holder(key, None, 0)].1)
            .collect()
    }

    #[test]
    fn server_that_joins_takes_an_even_share_and_no_other_key_moves() {
        let pairs = holders(4).into_iter().zip(holders(5));
        let moved: Vec<_> = pairs.filter(|(before, after)| before != after).collect();
        assert!(moved.iter().all(|(_, after)| *after == 4));
        assert!((1_850..2_150).contains(&moved.len()), "{}", moved.len());
    }

    /// A file with one byte in each stripe, and an index.
    fn loads(file: u64, n_stripes: u64, index_bytes: u64) -> Loads {
        let n_rows = n_stripes * u64::from(STRIPE_ROWS);
        Loads {
            striped_files: vec![(u128::from(file) << 32, n_rows, n_stripes)],
            whole_items: vec![(7, index_bytes)],
        }
    }

    fn count_stripes(placement: &Placement<usize>, loads: &Loads, server: usize) -> u64 {
        let stripes = loads.stripes();
        let own = stripes.filter(|(key, _)| placement.stripe_holder(*key, None, 0) == server);
        own.count() as u64
    }

    #[test]
    fn server_that_holds_an_index_gets_as_many_bytes_fewer_in_stripes() {
        for (index_bytes, expected_stripes) in [(0, 3_000), (1_500, 2_000), (9_000, 0)] {
            let (mut placement, loads) = (placement(3, 3, 1), loads(0, 9_000, index_bytes));
            placement.balance(loads.clone(), &mut Balance::default());
            let n_stripes = count_stripes(&placement, &loads, placement.holder(7, None, 0));
            assert!(
                n_stripes.abs_diff(expected_stripes) < 150,
                "{index_bytes}: {n_stripes}"
            );
        }
    }

    /// By chance alone, the fullest server would on average hold 6 % more than the mean.
    #[test]
    fn few_stripes_are_divided_more_evenly_than_by_chance() {
        let most_bytes = |file| {
            let (mut placement, loads) = (placement(3, 3, 1), loads(file, 540, 60));
            placement.balance(loads.clone(), &mut Balance::default());
            let index_bytes = |server| 60 * u64::from(placement.holder(7, None, 0) == server);
            let bytes = |server| count_stripes(&placement, &loads, server) + index_bytes(server);
            (0..3).map(bytes).max().unwrap_or(0)
        };
        let mean = (0..50).map(most_bytes).sum::<u64>() / 50;
        assert!((200..206).contains(&mean), "{mean}");
    }

    #[test]
    fn remembered_balance_is_that_of_a_new_server_whatever_has_changed() {
        let mut last = Balance::default();
        for (n_servers, file) in [(3, 1), (3, 1), (3, 2), (4, 2), (3, 2)] {
            let [mut old, mut new] = [(); 2].map(|()| placement(n_servers, 4, 1));
            old.balance(loads(file, 100, 10), &mut last);
            new.balance(loads(file, 100, 10), &mut Balance::default());
            assert_eq!(old.kept_shares, new.kept_shares);
        }
    }

    #[test]
    fn each_key_has_as_many_holders_as_the_servers_allow_replicas() {
        for (n_servers, n_used, n_replicas) in [(1, 1, 1), (3, 3, 1), (4, 4, 2), (9, 6, 3)] {
            let placement = placement(n_servers, 2, 3);
            assert_eq!(placement.servers().len(), n_used);
            for key in 0..100 {
                let holders =
                    (0..n_used).filter(|server| placement.holder(key, Some(*server), 0) == *server);
                assert_eq!(holders.count(), n_replicas);
            }
        }
    }
}
