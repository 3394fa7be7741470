//! The leaves of a tree that is too large for one server. Each file of leaves has its server, and a search asks only those that hold
//! what it probes. It scans them itself, so its result is that of a single server.

use bytes::Bytes;
use futures::future::try_join_all;

use crate::boxed;
use crate::error::Result;
use crate::fleet::messages::{PeerRequest, PeerResponse};
use crate::fleet::scans::LeafRead;
use crate::format::vector_index::LeafLocation;
use crate::lsm::VectorIndex;
use crate::peers::{Member, Peer};
use crate::read::source::{Spread, remote_or_local};
use crate::segment::Leaves;
use crate::store::cache::Admission;

/// Reads distinct leaves from their servers, and returns those that are not empty. Errors: as [`Leaves::read`]. Cancel safe.
#[boxed]
pub(super) async fn read(
    spread: &Spread,
    index: &VectorIndex,
    leaves: &Leaves,
    mut numbers: Vec<u32>,
) -> Result<Vec<(u32, Bytes)>> {
    numbers.sort_unstable();
    let with_key = |leaf: u32| {
        let location = leaves.locate(leaf)?;
        Some((index.leaves[location.file].hash as u64, (leaf, location)))
    };
    let mut reads = Vec::new();
    for (member, share) in spread.shards.deal(numbers.into_iter().filter_map(with_key)) {
        reads.push(async move {
            let local = leaves.read(
                share.iter().map(|(leaf, _)| *leaf).collect(),
                Admission::Keep,
            );
            match member {
                Member::Local => local.await,
                Member::Remote(peer) => {
                    remote_or_local(ask(&peer, spread, index, &share), local).await
                }
            }
        });
    }
    Ok(try_join_all(reads).await?.concat())
}

async fn ask(
    peer: &Peer,
    spread: &Spread,
    index: &VectorIndex,
    share: &[(u32, LeafLocation)],
) -> Option<Vec<(u32, Bytes)>> {
    let request = PeerRequest::Leaves(Box::new(LeafRead {
        list: spread.list(std::iter::empty()),
        directory: index.key().to_owned(),
        leaves: share.iter().map(|(_, location)| location.clone()).collect(),
    }));
    let PeerResponse::Leaves(mut bytes) = peer.call(&request).await else {
        return None;
    };
    let next_leaf = |(leaf, location): &(u32, LeafLocation)| {
        let leaf_bytes = bytes.split_to(
            bytes
                .len()
                .min((location.range.end - location.range.start) as usize),
        );
        (crc32c::crc32c(&leaf_bytes) == location.checksum).then_some((*leaf, leaf_bytes))
    };
    share.iter().map(next_leaf).collect()
}
