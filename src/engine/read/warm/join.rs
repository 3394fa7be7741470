//! Builds the joined index of a group of segments.

use std::collections::HashMap;
use std::sync::Arc;

use super::joined_index;
use crate::error::Result;
use crate::format::joined::{JoinedClusters, MEMBERS_BYTES};
use crate::format::segment::VectorClusters;
use crate::format::{self, path};
use crate::namespace::NodeState;
use crate::runtime::allocator::use_huge_pages;
use crate::segment::{ResidentCodes, SegmentReader};
use crate::store::{Bucket, GetOutcome};
use crate::types::{AttrId, NamespaceId};
use crate::vector::ivf::{Assignment, ClusterBytes, Clusters, JointIndex, Source};
use crate::vector::rabitq::Space;

/// Segments whose codes are to be joined.
#[derive(Debug)]
pub(in crate::read) struct Group {
    pub(in crate::read) attribute: AttrId,
    pub(in crate::read) segments: Vec<(SegmentReader, Arc<VectorClusters>)>,
}

/// The codes of a segment, in memory.
struct ResidentSegment {
    rows: u32,
    clusters: Arc<VectorClusters>,
    codes: Arc<ResidentCodes>,
}

impl Source for ResidentSegment {
    fn space(&self) -> &Space {
        &self.clusters.space
    }

    fn clusters(&self) -> &Clusters {
        &self.clusters.clusters
    }

    fn bytes(&self, cluster: usize) -> ClusterBytes<'_> {
        let codes = self.codes.of(&self.clusters, cluster);
        let (scan, codes) = codes.map_or((&[][..], &[][..]), |codes| (codes.scan, codes.rows));
        let (scan, rows) = self.clusters.split(cluster, scan);
        ClusterBytes { rows, scan, codes }
    }

    fn rows(&self) -> u32 {
        self.rows
    }
}

impl Group {
    /// Joins the codes, evicts the per-segment codes, and loads the full vectors. Does nothing if the codes do not fit in memory.
    ///
    /// Reuses a clustering stored in the bucket, and stores a newly trained one there.
    ///
    /// Errors: from the readers, when reloading evicted codes; from the store. Cancel safe.
    pub(in crate::read) async fn join(self, shared: &NodeState, id: NamespaceId) -> Result<()> {
        let Self {
            attribute,
            segments,
        } = self;
        let Some((first, clusters)) = segments.first() else {
            return Ok(());
        };
        let all: u64 = segments
            .iter()
            .map(|(_, clusters)| clusters.codes_bytes())
            .sum();
        // The extra eighth is for centroids and row positions.
        if all + all / 8 > first.cache().codes_room_bytes() {
            return Ok(());
        }
        let mut held = Vec::with_capacity(segments.len());
        let mut members = Vec::with_capacity(segments.len());
        for (reader, clusters) in &segments {
            if !reader.resident_codes(attribute).is_whole() {
                reader.load_codes(attribute, clusters).await?;
            }
            let codes = reader.resident_codes(attribute);
            let Some(rows) = u32::try_from(reader.segment().rows)
                .ok()
                .filter(|_| codes.is_whole())
            else {
                return Ok(());
            };
            members.push((reader.segment().index.hash, rows));
            held.push(ResidentSegment {
                rows,
                clusters: Arc::clone(clusters),
                codes,
            });
        }
        // Each code exists twice until the per-segment codes are released.
        let work = first.cache().reserve_work(all).await?;
        let key = path::joined(id, attribute);
        let known = known(&*shared.bucket, &key).await;
        let clusters = Arc::clone(clusters);
        let join = move || {
            let (space, bits) = (&clusters.space, clusters.clusters.bits());
            let names_all = |known: &JoinedClusters| {
                let mut members = members.iter();
                members.all(|member| known.members.contains(member))
            };
            let are_all_known = known.as_ref().is_some_and(names_all);
            let assignment = known.and_then(|known| assignment(known, &members, space));
            let is_kept = are_all_known && assignment.is_some();
            let joint = JointIndex::new(space, bits, &held, assignment.as_ref())?;
            joint.arrays().for_each(use_huge_pages);
            let found = (!is_kept).then(|| {
                format::joined::encode(&JoinedClusters {
                    members,
                    // The dimension count fits in a u32.
                    padded_dims: space.padded_dims() as u32,
                    assignment: joint.assignment(),
                })
            });
            Some((joint, found))
        };
        let Some((joint, found)) = shared.compute.run_background(join).await? else {
            return Ok(());
        };
        let segments: Vec<SegmentReader> = segments.into_iter().map(|(reader, _)| reader).collect();
        joined_index::keep(joint, &segments, attribute);
        if let Some(found) = found {
            shared.bucket.put(&key, found.into()).await?;
        }
        drop(work);
        for reader in &segments {
            reader.load_vectors(attribute).await?;
        }
        Ok(())
    }
}

/// Reads the stored clustering; `None` if it is missing or unreadable and must be retrained.
async fn known(bucket: &dyn Bucket, key: &str) -> Option<JoinedClusters> {
    let bytes = bucket.get(key).await.ok()?.into_bytes()?;
    match format::joined::decode(key, &bytes) {
        Ok(known) => Some(known),
        Err(error) => {
            tracing::warn!(error = %error.chain(), "stored clusters of joined segments are unreadable, retraining");
            None
        }
    }
}

/// Maps the stored cluster assignment onto `members`; `None` if the clusters must be retrained.
fn assignment(known: JoinedClusters, members: &[(u128, u32)], space: &Space) -> Option<Assignment> {
    let mut rest = &known.assignment.clusters[..];
    let mut by_member = HashMap::new();
    for (hash, rows) in &known.members {
        let clusters;
        (clusters, rest) = rest.split_at_checked(*rows as usize)?;
        by_member.insert((hash, rows), clusters);
    }
    let (mut clusters, mut n_known) = (Vec::new(), 0);
    for (hash, rows) in members {
        match by_member.get(&(hash, rows)) {
            Some(found) => {
                n_known += found.len();
                clusters.extend_from_slice(found);
            }
            None => clusters.resize(clusters.len() + *rows as usize, Assignment::NONE),
        }
    }
    let (dims, n_rows) = (space.padded_dims(), clusters.len());
    let centroids = known.assignment.centroids;
    let assignment = Assignment {
        centroids,
        clusters,
    };
    let suits = known.padded_dims as usize == dims && assignment.suits(n_known, n_rows, dims);
    suits.then_some(assignment)
}

/// Whether the clustering stored in the bucket includes this segment.
pub(in crate::read) async fn was_joined(
    bucket: &dyn Bucket,
    id: NamespaceId,
    attribute: AttrId,
    reader: &SegmentReader,
) -> bool {
    let key = path::joined(id, attribute);
    let first = bucket.get_range(&key, 0..MEMBERS_BYTES).await;
    let first = first.ok().and_then(GetOutcome::into_bytes);
    let members = first.map(|first| format::joined::members(&key, &first));
    members.is_some_and(|members| members.contains(&reader.segment().index.hash))
}
