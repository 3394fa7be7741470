//! Rendezvous hashing: a server that joins or leaves moves only its own share.

use std::cmp::Reverse;

use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

/// Consecutive rows whose full vectors belong to one server: many blocks long, and short enough to divide one segment evenly.
pub const STRIPE_ROWS: u32 = 2_048;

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

/// The servers that search a namespace, each with its key.
#[derive(Debug, Clone)]
pub struct Placement<S> {
    servers: Vec<(u64, S)>,
    n_replicas: usize,
    /// For each server, the part of its stripes that it keeps. Empty if all keep all.
    kept_shares: Vec<f64>,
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
            kept_shares: Vec::new(),
        }
    }

    /// Moves stripes away from the servers that hold `other_loads`, given as keys and bytes, so that all hold about as many bytes.
    pub fn balance(&mut self, striped_bytes: u64, other_loads: impl Iterator<Item = (u64, u64)>) {
        if self.n_replicas > 1 || striped_bytes == 0 {
            return;
        }
        let mut loads = vec![0.0; self.servers.len()];
        for (key, bytes) in other_loads {
            loads[self.holder(key, None, 0)] += bytes as f64;
        }
        let n_servers = loads.len() as f64;
        let mean_load = loads.iter().sum::<f64>() / n_servers;
        let kept_share = |load: &f64| 1.0 - (load - mean_load) * n_servers / striped_bytes as f64;
        self.kept_shares = loads.iter().map(kept_share).collect();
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

    #[test]
    fn server_that_holds_an_index_gets_as_many_bytes_fewer_in_stripes() {
        for (index_bytes, expected_stripes) in [(0, 3_000), (1_500, 2_000), (9_000, 0)] {
            let mut placement = placement(3, 3, 1);
            placement.balance(9_000, [(7, index_bytes)].into_iter());
            let scanner = placement.holder(7, None, 0);
            let stripes =
                (0..9_000).filter(|key| placement.stripe_holder(*key, None, 0) == scanner);
            let n_stripes = stripes.count();
            assert!(
                n_stripes.abs_diff(expected_stripes) < 150,
                "{index_bytes}: {n_stripes}"
            );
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
