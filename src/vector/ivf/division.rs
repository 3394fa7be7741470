//! Grouping of rows by cluster, and cluster encoding.

use std::ops::Range;

use super::clumps;
use super::index::{Cluster, Index};
use super::tree::Tree;
use crate::clustering::kmeans::{self, chosen_rows};
use crate::clustering::outliers;
use crate::kernel;
use crate::rabitq::{BLOCK_ROWS, RowCodeBits, Space, encode_cluster};

/// Target rows per cluster.
pub(super) const CLUSTER_ROWS: usize = 256;

/// Larger clusters are split.
const CLUSTER_ROWS_MAX: usize = 4 * CLUSTER_ROWS;
/// Maximum bytes of placed rows buffered for encoding; larger clusters are split.
const PLACED_BYTES_MAX: usize = 32 << 20;

/// The rows of each cluster.
#[derive(Debug)]
pub struct ClusterMembers {
    /// Row numbers, grouped by cluster and ascending within each.
    rows: Vec<u32>,
    /// Start of each cluster in `rows`, and the end of the last one, which has the outliers.
    starts: Vec<usize>,
    /// Centroids of all clusters but the last, if shared with other indexes.
    shared_centroids: Option<Vec<f32>>,
}

impl ClusterMembers {
    /// Sorts rows by cluster; `assignments` holds each row's cluster in `tree`.
    pub fn new(tree: &Tree, assignments: &[u32]) -> Self {
        let clusters = tree.clusters() + 1;
        let mut starts = vec![0; clusters + 1];
        for cluster in assignments {
            starts[*cluster as usize + 1] += 1;
        }
        for cluster in 0..clusters {
            starts[cluster + 1] += starts[cluster];
        }
        let mut next_slots = starts.clone();
        let mut rows = vec![0; assignments.len()];
        for (row, cluster) in (0..).zip(assignments) {
            rows[next_slots[*cluster as usize]] = row;
            next_slots[*cluster as usize] += 1;
        }
        Self {
            rows,
            starts,
            shared_centroids: tree.shared_centroids().map(<[f32]>::to_vec),
        }
    }

    /// Number of clusters to encode, counting the outliers as one.
    pub fn clusters(&self) -> usize {
        self.starts.len() - 1
    }

    /// Encodes a range of clusters; `read_row` writes the `dims` components of a row. Uses 64 MiB of working memory.
    ///
    /// Empty clusters are dropped and large ones split, so the cluster count may differ from the range's length. Results must
    /// be concatenated in range order.
    pub fn encode(
        &self,
        space: &Space,
        bits: RowCodeBits,
        clusters: Range<usize>,
        read_row: impl Fn(u32, &mut [f32]),
    ) -> Index {
        let batch_rows = PLACED_BYTES_MAX / (4 * space.padded_dims());
        let batch_rows = batch_rows.next_multiple_of(BLOCK_ROWS);
        let mut encoder = Encoder::new(space, bits);
        let mut placed = Vec::new();
        let dims = space.padded_dims();
        for cluster in clusters {
            let shared_centroids = self.shared_centroids.as_ref();
            let shared_centroids = shared_centroids
                .and_then(|centroids| centroids.get(cluster * dims..(cluster + 1) * dims));
            for rows in self.rows(cluster).chunks(batch_rows) {
                place(space, rows, &read_row, &mut placed);
                match shared_centroids {
                    _ if cluster + 1 == self.clusters() => encoder.push_outliers(rows, &placed),
                    Some(centroid) => encoder.push_around(centroid, rows, &placed),
                    None => encoder.push(rows, &placed),
                }
            }
        }
        encoder.index
    }

    fn rows(&self, cluster: usize) -> &[u32] {
        &self.rows[self.starts[cluster]..self.starts[cluster + 1]]
    }
}

/// Accumulates encoded clusters.
struct Encoder<'a> {
    space: &'a Space,
    bits: RowCodeBits,
    index: Index,
}

impl<'a> Encoder<'a> {
    fn new(space: &'a Space, bits: RowCodeBits) -> Self {
        Self {
            space,
            bits,
            index: Index::default(),
        }
    }

    /// Adds a cluster centred on the mean of its rows, splitting it if it is too large or clumped.
    fn push(&mut self, rows: &[u32], placed: &[f32]) {
        let dims = self.space.padded_dims();
        if rows.len() > CLUSTER_ROWS_MAX {
            let tree = Tree::train(placed, dims, rows.len().div_ceil(CLUSTER_ROWS), 0);
            let mut assignments = Vec::with_capacity(rows.len());
            tree.assign(placed, &mut assignments);
            self.push_subclusters(rows, placed, tree.clusters(), &assignments);
        } else if let Some((clumps, assignments)) = clumps::find(placed, dims) {
            self.push_subclusters(rows, placed, clumps, &assignments);
        } else {
            self.push_unsplit(rows, placed);
        }
    }

    /// Adds a cluster around a shared centroid, unless the rows' own mean fits much better, as it does for data that was rare
    /// in the other indexes.
    fn push_around(&mut self, centroid: &[f32], rows: &[u32], placed: &[f32]) {
        // Rows from the same distribution lose only a few percent with a shared centroid.
        const ERROR_RATIO_MAX: f64 = 1.5;
        /// The mean of fewer rows overfits.
        const OWN_MEAN_ROWS_MIN: usize = 16;
        let mean = kmeans::mean(placed, centroid.len());
        let error = |centroid: &[f32]| {
            let mut distances = vec![0.0; rows.len()];
            kernel::active().l2_squared(centroid, placed, &mut distances);
            distances.into_iter().map(f64::from).sum::<f64>()
        };
        let is_poor_fit =
            rows.len() >= OWN_MEAN_ROWS_MIN && error(centroid) > ERROR_RATIO_MAX * error(&mean);
        if is_poor_fit || clumps::find(placed, centroid.len()).is_some() {
            return self.push(rows, placed);
        }
        self.push_codes(centroid, rows, placed);
    }

    fn push_unsplit(&mut self, rows: &[u32], placed: &[f32]) {
        let centroid = kmeans::mean(placed, self.space.padded_dims());
        self.push_codes(&centroid, rows, placed);
    }

    /// Adds clusters of outliers, grouped by norm, since outliers can have outliers of their own.
    fn push_outliers(&mut self, rows: &[u32], placed: &[f32]) {
        const ORDINARY_SHARE: f64 = 0.5;
        let dims = self.space.padded_dims();
        let squared_norms: Vec<f32> = outliers::squared_lengths(placed, dims).collect();
        let mut remaining_members: Vec<u32> = (0..).take(rows.len()).collect();
        while !remaining_members.is_empty() {
            let lengths = remaining_members
                .iter()
                .map(|member| squared_norms[*member as usize]);
            let max_squared_norm = outliers::limit(lengths.collect(), ORDINARY_SHARE);
            let (members, longer_members): (Vec<u32>, Vec<u32>) = remaining_members
                .into_iter()
                .partition(|member| squared_norms[*member as usize] <= max_squared_norm);
            remaining_members = longer_members;
            let (rows, placed) = gather_members(rows, placed, dims, &members);
            self.push(&rows, &placed);
        }
    }

    /// Adds each part of a split cluster; `assignments` holds each row's part.
    fn push_subclusters(
        &mut self,
        rows: &[u32],
        placed: &[f32],
        n_subclusters: usize,
        assignments: &[u32],
    ) {
        let dims = self.space.padded_dims();
        let mut members = vec![Vec::new(); n_subclusters];
        for (member, subcluster) in (0..).zip(assignments) {
            members[*subcluster as usize].push(member);
        }
        for members in members {
            // K-means cannot separate identical rows, so split them by count.
            for members in members.chunks(CLUSTER_ROWS_MAX) {
                let (rows, placed) = gather_members(rows, placed, dims, members);
                self.push_unsplit(&rows, &placed);
            }
        }
    }

    /// Adds one cluster.
    fn push_codes(&mut self, centroid: &[f32], rows: &[u32], placed: &[f32]) {
        let Index { scan, codes, .. } = &mut self.index;
        encode_cluster(self.space, centroid, placed, self.bits, scan, codes);
        self.index.clusters.push(Cluster::around(centroid, placed));
        self.index.centroids.extend_from_slice(centroid);
        self.index.rows.extend_from_slice(rows);
    }
}

/// Gathers the row numbers and vectors of `members`.
fn gather_members(
    rows: &[u32],
    placed: &[f32],
    dims: usize,
    members: &[u32],
) -> (Vec<u32>, Vec<f32>) {
    let row_numbers = members.iter().map(|member| rows[*member as usize]);
    let vectors = chosen_rows(placed, dims, members).flatten();
    (row_numbers.collect(), vectors.copied().collect())
}

/// Overwrites `placed_rows` with the placed vectors of `rows`.
pub(super) fn place(
    space: &Space,
    rows: &[u32],
    read_row: impl Fn(u32, &mut [f32]),
    placed_rows: &mut Vec<f32>,
) {
    let dims = space.padded_dims();
    placed_rows.resize(rows.len() * dims, 0.0);
    // All are read first, so that the cache misses of scattered rows overlap.
    for (row, placed) in rows.iter().zip(placed_rows.chunks_exact_mut(dims)) {
        read_row(*row, &mut placed[..space.dims()]);
    }
    let mut vector = vec![0.0; space.dims()];
    for placed in placed_rows.chunks_exact_mut(dims) {
        vector.copy_from_slice(&placed[..space.dims()]);
        space.place(&vector, placed);
    }
}
