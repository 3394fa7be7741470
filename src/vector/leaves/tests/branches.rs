//! A tree with so many groups that a search scans only some of its branches. Its leaves are empty.

use std::sync::Arc;

use super::memory_tree;
use crate::kernel::distance_squared;
use crate::kernel::tests::Numbers;
use crate::leaves::centroids::Centroids;
use crate::leaves::probes::Probes;
use crate::leaves::tree::{RootFields, Tuning};
use crate::leaves::{Group, Page, RootKind, StoredLeaf, Tree, encode_partition};
use crate::rabitq::{BLOCK_ROWS, CodeQuery, RowCodeBits, Space};
use crate::types::DistanceMetric::EuclideanSquared;

const DIMS: usize = 64;
const PARTITIONS: usize = 120;
/// A full branch, and a part of another.
const PARTITION_GROUPS: usize = 100;

/// Up to 64 points around each of some others.
fn scatter(centres: &[f32], count: usize, radius: f32, seed: u64) -> Vec<f32> {
    let noise = Numbers(seed).take(count * DIMS);
    let centre = |index: usize| centres[index / DIMS / BLOCK_ROWS * DIMS + index % DIMS];
    let component = |(index, noise): (usize, f32)| centre(index) + radius * noise;
    noise.into_iter().enumerate().map(component).collect()
}

/// The bytes of a partition, and its centroids. Only the first leaves of each group have one.
fn partition(seed: u64) -> (Vec<u8>, Vec<Vec<f32>>) {
    let means = scatter(
        &Numbers(seed).take(2 * DIMS),
        PARTITION_GROUPS,
        0.7,
        seed + 1_000,
    );
    let group = |(mean, number): (&[f32], u64)| {
        let mut points = scatter(mean, 4, 0.5, seed << 20 | number);
        let centroids = Centroids::new(DIMS, RowCodeBits::Four, &mut points, vec![0.0; 4]);
        (Group::split(&centroids).remove(0), points)
    };
    let (groups, points): (Vec<Group>, _) = means.chunks(DIMS).zip(0..).map(group).unzip();
    (encode_partition(&groups, |_| 0), points)
}

#[test]
fn search_loads_only_near_branches_and_ranks_as_with_a_root_that_lists_all_groups() {
    let (partitions, points): (Vec<_>, Vec<_>) = (1..=PARTITIONS as u64).map(partition).unzip();
    let points = points.concat();
    let fields = RootFields {
        space: Space::new(EuclideanSquared, DIMS, 1, &[0.0; DIMS]),
        rows: 1,
        query_norm: 0.0,
        tuning: Tuning::default(),
        outliers: StoredLeaf::default(),
    };
    let open = |kind: RootKind| {
        let part = |bytes: &Vec<u8>| {
            kind.encode_part(&fields.space, bytes, |_| 0)
                .expect("a part")
        };
        let root = fields.encode(&Vec::from_iter(partitions.iter().map(part)));
        Arc::new(Tree::from_root(kind, EuclideanSquared, DIMS, &root).expect("a tree"))
    };
    let first_leaves = |tree: &Arc<Tree>, query: &CodeQuery| {
        let mut probes = Probes::new(Arc::clone(tree), query);
        while memory_tree::load(tree, &partitions, &probes.missing_pages(query, 64)) > 0 {}
        Vec::from_iter(probes.first(query, 64).iter().map(|probe| probe.leaf))
    };
    let listing_groups = open(RootKind::Groups);
    for group in (0..points.len()).step_by(997) {
        let query = CodeQuery::placed_at(scatter(&points[group], 1, 0.5, group as u64));
        let cold = open(RootKind::Branches);
        assert!(30 * cold.memory_bytes() < open(RootKind::Groups).memory_bytes());
        let leaves = first_leaves(&cold, &query);
        assert_eq!(leaves, first_leaves(&listing_groups, &query));
        let distance = |leaf: &u32| {
            let centroids = &points[*leaf as usize / BLOCK_ROWS];
            distance_squared(
                &centroids[*leaf as usize % BLOCK_ROWS * DIMS..][..DIMS],
                query.placed(),
            )
        };
        let all_leaves = (0..cold.outlier_leaf()).filter(|leaf| *leaf as usize % BLOCK_ROWS < 4);
        let nearest = all_leaves.min_by(|a, b| distance(a).total_cmp(&distance(b)));
        assert_eq!(Some(leaves[0]), nearest);
        let count_loaded = |pages: Vec<Page>| {
            pages
                .into_iter()
                .filter(|page| cold.is_loaded(*page))
                .count()
        };
        let n_branches = count_loaded(cold.branch_pages().collect());
        assert!(
            n_branches < 3 * cold.n_branches() / 4,
            "{n_branches} branches"
        );
        assert_eq!(count_loaded(cold.group_pages().collect()), 128);
    }
}
