//! Clusters of joined segments: an advisory object that saves servers from retraining them.
//!
//! Format: `docs/format/joined.md`.

use super::frame::{self, Cursor, HEADER_BYTES, ObjectKind, corrupt};
use crate::error::{Error, Result};
use crate::vector::ivf::Assignment;

/// Prefix length that usually suffices for [`members`].
pub const MEMBERS_BYTES: u64 = 16 << 10;

/// The clustering of a vector attribute across several segments.
#[derive(Debug, Clone, PartialEq)]
pub struct JoinedClusters {
    /// Each segment's index file hash and row count.
    pub members: Vec<(u128, u32)>,
    /// Dimensions of a centroid.
    pub padded_dims: u32,
    /// Centroids, and the cluster of each row, segment after segment.
    pub assignment: Assignment,
}

/// Encodes the object.
pub fn encode(joined: &JoinedClusters) -> Vec<u8> {
    let Assignment {
        centroids,
        clusters,
    } = &joined.assignment;
    let n_bytes = 12 + 20 * joined.members.len() + 4 * (centroids.len() + clusters.len());
    let mut payload = Vec::with_capacity(n_bytes);
    let n_clusters = centroids.len() / joined.padded_dims.max(1) as usize;
    // Row and segment counts fit in a u32.
    for number in [
        joined.members.len() as u32,
        joined.padded_dims,
        n_clusters as u32,
    ] {
        payload.extend_from_slice(&number.to_le_bytes());
    }
    for (hash, rows) in &joined.members {
        payload.extend_from_slice(&hash.to_le_bytes());
        payload.extend_from_slice(&rows.to_le_bytes());
    }
    payload.extend(clusters.iter().flat_map(|cluster| cluster.to_le_bytes()));
    payload.extend(centroids.iter().flat_map(|number| number.to_le_bytes()));
    frame::seal(ObjectKind::Joined, &payload)
}

/// Decodes and verifies an object. Errors: `Corrupted`; `Unavailable` for an unknown format.
pub fn decode(key: &str, bytes: &[u8]) -> Result<JoinedClusters> {
    let mut cursor = Cursor::new(key, frame::open(key, ObjectKind::Joined, bytes)?);
    let (members, padded_dims, n_clusters) = head(&mut cursor)?;
    let n_rows: u64 = members.iter().map(|(_, rows)| u64::from(*rows)).sum();
    let mut numbers = |n: u64| {
        let bytes = cursor.bytes(usize::try_from(n.saturating_mul(4)).unwrap_or(usize::MAX))?;
        Ok::<_, Error>(bytes.as_chunks::<4>().0)
    };
    let clusters = numbers(n_rows)?;
    let centroids = numbers(u64::from(n_clusters) * u64::from(padded_dims))?;
    if !cursor.is_empty() {
        return Err(corrupt(key, "length", "no more bytes", "more"));
    }
    let clusters: Vec<u32> = clusters
        .iter()
        .map(|le_bytes| u32::from_le_bytes(*le_bytes))
        .collect();
    let is_out_of_range = |cluster: &&u32| **cluster >= n_clusters && **cluster != Assignment::NONE;
    if let Some(invalid_value) = clusters.iter().find(is_out_of_range) {
        let expected = format_args!("below {n_clusters}");
        return Err(corrupt(key, "cluster of a row", expected, invalid_value));
    }
    let centroids: Vec<f32> = centroids
        .iter()
        .map(|le_bytes| f32::from_le_bytes(*le_bytes))
        .collect();
    if let Some(invalid_value) = centroids.iter().find(|number| !number.is_finite()) {
        return Err(corrupt(key, "centroid", "finite numbers", invalid_value));
    }
    Ok(JoinedClusters {
        members,
        padded_dims,
        assignment: Assignment {
            centroids,
            clusters,
        },
    })
}

/// Reads the members' index file hashes from an unverified prefix of an object; empty if the prefix is too short.
pub fn members(key: &str, prefix: &[u8]) -> Vec<u128> {
    let payload = prefix.get(HEADER_BYTES..).unwrap_or_default();
    let members = head(&mut Cursor::new(key, payload)).map(|(members, ..)| members);
    let members = members.unwrap_or_default().into_iter();
    members.map(|(hash, _)| hash).collect()
}

type Head = (Vec<(u128, u32)>, u32, u32);

fn head(cursor: &mut Cursor<'_>) -> Result<Head> {
    let (n_members, padded_dims, n_clusters) = (cursor.u32()?, cursor.u32()?, cursor.u32()?);
    let mut members = Vec::new();
    for _ in 0..n_members {
        members.push((cursor.u128()?, cursor.u32()?));
    }
    Ok((members, padded_dims, n_clusters))
}

#[cfg(test)]
#[allow(clippy::indexing_slicing, reason = "tests index what they made")]
mod tests {
    use super::*;

    fn joined() -> JoinedClusters {
        JoinedClusters {
            members: vec![(7, 2), (u128::MAX, 1)],
            padded_dims: 2,
            assignment: Assignment {
                centroids: vec![0.5, -1.0, 2.0, 0.0],
                clusters: vec![1, Assignment::NONE, 0],
            },
        }
    }

    #[test]
    fn joined_object_round_trips_and_its_prefix_lists_the_members() {
        let bytes = encode(&joined());
        assert_eq!(decode("k", &bytes).expect("whole"), joined());
        let first = HEADER_BYTES + 12 + 2 * 20;
        assert_eq!(members("k", &bytes[..first]), [7, u128::MAX]);
        assert!(members("k", &bytes[..first - 1]).is_empty());
        assert!(members("k", &[]).is_empty());
    }

    #[test]
    fn inconsistent_joined_object_is_refused() {
        let mut inconsistent_object = joined();
        inconsistent_object.assignment.clusters[0] = 2;
        assert!(
            decode("k", &encode(&inconsistent_object)).is_err(),
            "no such cluster"
        );
        let mut inconsistent_object = joined();
        inconsistent_object.assignment.centroids[0] = f32::NAN;
        assert!(
            decode("k", &encode(&inconsistent_object)).is_err(),
            "no number"
        );
        let mut inconsistent_object = joined();
        inconsistent_object.members[0].1 = 1;
        assert!(
            decode("k", &encode(&inconsistent_object)).is_err(),
            "rows of nobody"
        );
        let oversized_object = [0, u32::MAX, u32::MAX].map(u32::to_le_bytes).concat();
        let oversized_object = frame::seal(ObjectKind::Joined, &oversized_object);
        assert!(
            decode("k", &oversized_object).is_err(),
            "more than there can be"
        );
    }
}
