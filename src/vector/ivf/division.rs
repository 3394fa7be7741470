//! Grouping of rows by cluster, and cluster encoding.

use std::ops::Range;

use super::build::{CLUSTER_ROWS, place};
use super::clumps;
use super::index::{Cluster, Index};
use super::tree::Tree;
use crate::clustering::kmeans::{self, chosen_rows};
use crate::clustering::outliers;
use crate::kernel;
use crate::rabitq::{BLOCK_ROWS, RowCodeBits, Space, encode_cluster};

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
    shared: Option<Vec<f32>>,
}

impl ClusterMembers {
    /// Sorts rows by cluster; `assigned` holds each row's cluster in `tree`.
    pub fn new(tree: &Tree, assigned: &[u32]) -> Self {
        let clusters = tree.clusters() + 1;
        let mut starts = vec![0; clusters + 1];
        for cluster in assigned {
            starts[*cluster as usize + 1] += 1;
        }
        for cluster in 0..clusters {
            starts[cluster + 1] += starts[cluster];
        }
        let mut next = starts.clone();
        let mut rows = vec![0; assigned.len()];
        for (row, cluster) in (0..).zip(assigned) {
            rows[next[*cluster as usize]] = row;
            next[*cluster as usize] += 1;
        }
        Self {
            rows,
            starts,
            shared: tree.shared_centroids().map(<[f32]>::to_vec),
        }
    }

    /// Number of clusters to encode, counting the outliers as one.
    pub fn clusters(&self) -> usize {
        self.starts.len() - 1
    }

    /// Encodes a range of clusters; `read` writes the `dims` components of a row. Uses 64 MiB of working memory.
    ///
    /// Empty clusters are dropped and large ones split, so the cluster count may differ from the range's length. Results must
    /// be concatenated in range order.
    pub fn encode(
        &self,
        space: &Space,
        bits: RowCodeBits,
        clusters: Range<usize>,
        read: impl Fn(u32, &mut [f32]),
    ) -> Index {
        let at_once = PLACED_BYTES_MAX / (4 * space.padded_dims());
        let at_once = at_once.next_multiple_of(BLOCK_ROWS);
        let mut encoder = Encoder::new(space, bits);
        let mut placed = Vec::new();
        let dims = space.padded_dims();
        for cluster in clusters {
            let shared = self.shared.as_ref();
            let shared = shared.and_then(|all| all.get(cluster * dims..(cluster + 1) * dims));
            for rows in self.rows(cluster).chunks(at_once) {
                place(space, rows, &read, &mut placed);
                match shared {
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
            let mut assigned = Vec::with_capacity(rows.len());
            tree.assign(placed, &mut assigned);
            self.push_parts(rows, placed, tree.clusters(), &assigned);
        } else if let Some((clumps, assigned)) = clumps::find(placed, dims) {
            self.push_parts(rows, placed, clumps, &assigned);
        } else {
            self.push_one(rows, placed);
        }
    }

    /// Adds a cluster around a shared centroid, unless the rows' own mean fits much better, as it does for data that was rare
    /// in the other indexes.
    fn push_around(&mut self, centroid: &[f32], rows: &[u32], placed: &[f32]) {
        // Rows from the same distribution lose only a few percent with a shared centroid.
        const ERROR_MOST: f64 = 1.5;
        /// The mean of fewer rows overfits.
        const ROWS_FEW: usize = 16;
        let mean = kmeans::mean(placed, centroid.len());
        let error = |centroid: &[f32]| {
            let mut distances = vec![0.0; rows.len()];
            kernel::active().l2_squared(centroid, placed, &mut distances);
            distances.into_iter().map(f64::from).sum::<f64>()
        };
        let is_foreign = rows.len() >= ROWS_FEW && error(centroid) > ERROR_MOST * error(&mean);
        if is_foreign || clumps::find(placed, centroid.len()).is_some() {
            return self.push(rows, placed);
        }
        self.push_codes(centroid, rows, placed);
    }

    fn push_one(&mut self, rows: &[u32], placed: &[f32]) {
        let centroid = kmeans::mean(placed, self.space.padded_dims());
        self.push_codes(&centroid, rows, placed);
    }

    /// Adds clusters of outliers, grouped by norm, since outliers can have outliers of their own.
    fn push_outliers(&mut self, rows: &[u32], placed: &[f32]) {
        const ORDINARY_SHARE: f64 = 0.5;
        let dims = self.space.padded_dims();
        let squares: Vec<f32> = outliers::squared_lengths(placed, dims).collect();
        let mut left: Vec<u32> = (0..).take(rows.len()).collect();
        while !left.is_empty() {
            let lengths = left.iter().map(|at| squares[*at as usize]);
            let longest = outliers::limit(lengths.collect(), ORDINARY_SHARE);
            let (members, longer): (Vec<u32>, Vec<u32>) = left
                .into_iter()
                .partition(|at| squares[*at as usize] <= longest);
            left = longer;
            let (rows, placed) = chosen(rows, placed, dims, &members);
            self.push(&rows, &placed);
        }
    }

    /// Adds each part of a split cluster; `assigned` holds each row's part.
    fn push_parts(&mut self, rows: &[u32], placed: &[f32], parts: usize, assigned: &[u32]) {
        let dims = self.space.padded_dims();
        let mut members = vec![Vec::new(); parts];
        for (member, part) in (0..).zip(assigned) {
            members[*part as usize].push(member);
        }
        for members in members {
            // K-means cannot separate identical rows, so split them by count.
            for members in members.chunks(CLUSTER_ROWS_MAX) {
                let (rows, placed) = chosen(rows, placed, dims, members);
                self.push_one(&rows, &placed);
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
fn chosen(rows: &[u32], placed: &[f32], dims: usize, members: &[u32]) -> (Vec<u32>, Vec<f32>) {
    let numbers = members.iter().map(|member| rows[*member as usize]);
    let vectors = chosen_rows(placed, dims, members).flatten();
    (numbers.collect(), vectors.copied().collect())
}
