//! The directory of an index from before format level 11, which is read as a tree with all its pages.

use super::group::{Group, StoredLeaf};
use super::{PilotChoices, RootFields, Tree};
use crate::error::Result;
use crate::leaves::block::block_bytes;
use crate::leaves::bytes::{Reader, corrupted};
use crate::leaves::centroids::{Centroids, group_biases};
use crate::leaves::stop::{CALIBRATED_MISS_RATES, Patience};
use crate::rabitq::{BLOCK_ROWS, RowCodeBits, Space, scan_bytes};
use crate::types::DistanceMetric;

impl Tree {
    /// Decodes a directory of vectors with `dims` components, at least 1. Allocates about twice as much as `bytes` has.
    ///
    /// Errors: `Corrupted`.
    pub fn from_directory(metric: DistanceMetric, dims: usize, bytes: &[u8]) -> Result<Self> {
        let mut reader = Reader(bytes);
        let n_leaves = reader.read_u32()? as usize;
        let checksums = reader.words(n_leaves)?;
        let seed = reader.seed(dims)?;
        let rows = reader.read_u32()?;
        let n_centroids = reader.read_u32()? as usize;
        if n_centroids + 1 != n_leaves {
            return Err(corrupted(format!(
                "one leaf more than its {n_centroids} centroids, found {n_leaves}"
            )));
        }
        let bits = reader.code_bits()?;
        let query_norm = reader.floats(1)?[0];
        let patience = Patience(reader.floats(CALIBRATED_MISS_RATES)?.as_chunks().0[0]);
        let space = Space::new(metric, dims, seed, &reader.floats(dims)?);
        let dims = space.padded_dims();
        let biases = reader.floats(n_centroids)?;
        let sizes = reader.words(n_leaves)?;
        if sizes
            .iter()
            .copied()
            .try_fold(0, u32::checked_add)
            .is_none()
        {
            return Err(corrupted("fewer than 2^32 blocks, found more"));
        }
        let n_groups = n_centroids.div_ceil(BLOCK_ROWS);
        let mut read = |count, size| reader.read_bytes(count, size).map(<[u8]>::to_vec);
        let centroids = Centroids {
            dims,
            bits,
            mean_codes: read(n_groups, RowCodeBits::Eight.row_bytes(dims))?,
            codes: read(n_centroids, bits.row_bytes(dims))?,
            scan: read(n_groups, scan_bytes(BLOCK_ROWS, dims))?,
            group_biases: group_biases(&biases),
            biases,
        };
        reader.finish()?;

        let stored_leaf = |leaf: usize| StoredLeaf {
            bytes: u64::from(sizes[leaf]) * block_bytes(dims) as u64,
            checksum: checksums[leaf],
        };
        let mut leaves: Vec<StoredLeaf> = (0..n_centroids).map(stored_leaf).collect();
        leaves.resize(n_groups * BLOCK_ROWS, StoredLeaf::default());
        let groups = Group::split(&centroids)
            .into_iter()
            .zip(leaves.as_chunks().0);
        let groups = groups.map(|(group, leaves)| group.with_leaves(leaves));
        let fields = RootFields {
            space,
            rows,
            query_norm,
            tuning: PilotChoices {
                patience,
                // Nothing is appended to such an index.
                max_spill_cost: 0,
            },
            outliers: stored_leaf(n_centroids),
        };
        Ok(Self::of_groups(fields, vec![groups.collect()]))
    }
}
