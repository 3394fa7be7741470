//! The leaves of a tree that is too large for one server. Each file of leaves has its server, which scans the leaves that a search
//! probes, and returns the entries that come close enough. The root filters these hits in the order of its probes, so its result is
//! that of a single server.

use std::collections::BTreeMap;

use bytes::Bytes;
use futures::future::try_join_all;

use crate::boxed;
use crate::error::{Error, Result};
use crate::fleet::messages::{PeerRequest, PeerResponse};
use crate::fleet::scans::{LeafHits, LeafScan, ProbedLeaf};
use crate::lsm::VectorIndex;
use crate::peers::{Member, Peer};
use crate::read::source::{Spread, remote_or_local};
use crate::runtime::ComputePool;
use crate::segment::{Leaves, VectorIndexReader};
use crate::store::cache::Admission;
use crate::vector::leaves::{Cutoffs, HitFinder, HitQuery, JointSearch, LeafData};

/// Leaves by their numbers.
pub(super) type FetchedLeaves = Vec<(u32, LeafData<Bytes>)>;

/// The state of a search at the time of a round trip.
pub(super) struct SharedScan<'a> {
    spread: &'a Spread,
    query: HitQuery,
    centroid_distances: BTreeMap<u32, f32>,
}

impl<'a> SharedScan<'a> {
    /// Describes the search of the index at `position`.
    pub(super) fn new(spread: &'a Spread, search: &JointSearch, position: usize) -> Self {
        Self {
            spread,
            query: search.hit_query(position),
            centroid_distances: search.centroid_distances(position).collect(),
        }
    }

    /// Gets the hits of distinct upcoming leaves from their servers, and the codes of the leaves that this server must scan. Empty
    /// leaves are skipped. Errors: as [`Leaves::read`]. Cancel safe.
    #[boxed]
    pub(super) async fn fetch(
        &self,
        index: &VectorIndex,
        leaves: &Leaves,
        mut numbers: Vec<u32>,
    ) -> Result<FetchedLeaves> {
        numbers.sort_unstable();
        let with_key = |leaf: u32| {
            let location = leaves.locate(leaf)?;
            let probed_leaf = ProbedLeaf::new(&location, self.centroid_distances[&leaf]);
            Some((index.leaves[location.file].hash as u64, (leaf, probed_leaf)))
        };
        let keyed_leaves = numbers.into_iter().filter_map(with_key);
        let mut fetches = Vec::new();
        for (member, share) in self.spread.shards.deal(keyed_leaves) {
            fetches.push(async move {
                let (numbers, probed_leaves): (Vec<u32>, _) = share.into_iter().unzip();
                let local = read_codes(leaves, numbers.clone());
                let Member::Remote(peer) = member else {
                    return local.await;
                };
                remote_or_local(self.ask(&peer, index, numbers, probed_leaves), local).await
            });
        }
        Ok(try_join_all(fetches).await?.concat())
    }

    async fn ask(
        &self,
        peer: &Peer,
        index: &VectorIndex,
        numbers: Vec<u32>,
        leaves: Vec<ProbedLeaf>,
    ) -> Option<FetchedLeaves> {
        let request = PeerRequest::ScanLeaves(Box::new(LeafScan {
            list: self.spread.list(std::iter::empty()),
            directory: index.key().to_owned(),
            placed: self.query.placed.clone(),
            deviations: self.query.deviations,
            threshold: self.query.cutoffs.threshold,
            witness_distance: self.query.cutoffs.witness_distance,
            leaves,
        }));
        let PeerResponse::Hits(hits) = peer.call(&request).await else {
            return None;
        };
        let hits = hits.split(numbers.len())?.into_iter().map(LeafData::Hits);
        Some(numbers.into_iter().zip(hits).collect())
    }
}

/// Reads distinct leaves on this server. Errors: as [`Leaves::read`]. Cancel safe.
pub(super) async fn read_codes(leaves: &Leaves, numbers: Vec<u32>) -> Result<FetchedLeaves> {
    let codes = leaves.read(numbers, Admission::Keep).await?.into_iter();
    Ok(Vec::from_iter(
        codes.map(|(leaf, codes)| (leaf, LeafData::Codes(codes))),
    ))
}

/// Scans the leaves that a root asks for. Errors: from the cache; `InvalidRequest` if they or the query do not fit the tree.
/// Cancel safe.
pub(in crate::read) async fn scan_for_peer(
    reader: &VectorIndexReader,
    request: LeafScan,
    compute: &ComputePool,
) -> Result<LeafHits> {
    let query = HitQuery {
        placed: request.placed,
        deviations: request.deviations,
        cutoffs: Cutoffs {
            threshold: request.threshold,
            witness_distance: request.witness_distance,
        },
    };
    let finder = HitFinder::new(query, reader.dims()).ok_or_else(|| {
        Error::invalid("expected a query with the dimensions of the index, found another")
    })?;
    let locations = Vec::from_iter(request.leaves.iter().map(ProbedLeaf::location));
    let codes = reader.read_located(&locations).await?;
    let n_bytes: usize = codes.iter().map(Bytes::len).sum();
    let scan = move || {
        let mut sizes = Vec::with_capacity(codes.len());
        let mut bytes = Vec::new();
        for (codes, leaf) in codes.iter().zip(&request.leaves) {
            let start = bytes.len();
            finder.append_hits(codes, leaf.centroid_distance(), &mut bytes);
            sizes.push(bytes.len() - start);
        }
        LeafHits {
            sizes,
            bytes: bytes.into(),
        }
    };
    compute.run_sized(n_bytes as u64, scan).await
}
