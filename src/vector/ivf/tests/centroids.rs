use proptest::prelude::*;

use super::clumps;
use crate::ivf::tree::Tree;
use crate::kernel::tests::Numbers;

const DIMS: usize = 24;

fn distance(a: &[f32], b: &[f32]) -> f32 {
    a.iter().zip(b).map(|(a, b)| (a - b) * (a - b)).sum()
}

/// Returns the mean squared distance of rows from their assigned centroids, and from the true nearest ones.
fn errors(tree: &Tree, rows: &[f32]) -> (f32, f32) {
    let mut assignments = Vec::new();
    tree.assign(rows, &mut assignments);
    let (mut tree_error, mut min_error) = (0.0, 0.0);
    for (row, cluster) in rows.as_chunks::<DIMS>().0.iter().zip(&assignments) {
        let distances = tree
            .centroids()
            .as_chunks::<DIMS>()
            .0
            .iter()
            .map(|centroid| distance(row, centroid));
        let distances: Vec<f32> = distances.collect();
        tree_error += distances[*cluster as usize];
        min_error += distances.into_iter().fold(f32::INFINITY, f32::min);
    }
    (
        tree_error / assignments.len() as f32,
        min_error / assignments.len() as f32,
    )
}

#[test]
fn tree_assignment_error_is_within_one_percent_of_nearest_centroid() {
    let rows = clumps(20_000, DIMS, 60, 7);
    let tree = Tree::train(&rows, DIMS, 400, 1);
    assert_eq!(tree.clusters(), 400);
    let (tree_error, min_error) = errors(&tree, &rows);
    assert!(tree_error < 1.01 * min_error, "{tree_error} {min_error}");
}

#[test]
fn centroids_fit_every_clump_when_clusters_outnumber_clumps() {
    // Centres are 4 apart at least, which is many times the width of a clump.
    let rows: Vec<f32> = (0..3_000)
        .flat_map(|row| {
            let clump = row % 10;
            let noise = Numbers(row as u64).take(DIMS);
            (0..DIMS).map(move |dim| 0.1 * noise[dim] + if dim == clump { 10.0 } else { 0.0 })
        })
        .collect();
    let tree = Tree::train(&rows, DIMS, 40, 1);
    let (tree_error, _) = errors(&tree, &rows);
    assert!(tree_error < 0.1, "{tree_error}");
}

#[test]
fn duplicate_rows_leave_few_clusters_empty() {
    // Half of all rows are equal, and so are half of the centroids at first.
    let mut rows = clumps(10_000, DIMS, 50, 3);
    rows.resize(2 * rows.len(), 0.25);
    let tree = Tree::train(&rows, DIMS, 100, 1);
    let mut assignments = Vec::new();
    tree.assign(&rows, &mut assignments);
    assignments.sort_unstable();
    assignments.dedup();
    assert!(assignments.len() > 90, "{}", assignments.len());
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    /// Covers identical rows, fewer rows than clusters, and a single row.
    #[test]
    fn few_or_identical_rows_are_all_assigned_to_clusters(
        rows in 1_usize..300,
        distinct in 1_usize..20,
        clusters in 1_usize..100,
    ) {
        let kinds = Numbers(3).take(distinct * DIMS);
        let rows: Vec<f32> = (0..rows)
            .flat_map(|row| kinds[row % distinct * DIMS..][..DIMS].to_vec())
            .collect();
        let tree = Tree::train(&rows, DIMS, clusters, 1);
        prop_assert!((1..=clusters).contains(&tree.clusters()));
        prop_assert!(tree.centroids().iter().all(|x| x.is_finite()));
        let mut assignments = Vec::new();
        tree.assign(&rows, &mut assignments);
        prop_assert_eq!(assignments.len(), rows.len() / DIMS);
        prop_assert!(assignments.iter().all(|cluster| (*cluster as usize) < tree.clusters()));
    }
}
