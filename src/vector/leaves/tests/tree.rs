//! Trees: built in partitions, grown, and searched through their pages.

use super::*;
use crate::leaves::Step;

const DIMS: usize = 32;

/// A tree without any page.
fn open(index: &TestIndex) -> Arc<Tree> {
    let tree = Tree::from_bytes(index.options.metric, DIMS, &index.stored.root);
    Arc::new(tree.expect("a root"))
}

#[test]
fn tree_of_many_partitions_finds_as_much_in_as_few_leaves_as_a_tree_of_one() {
    let (vectors, queries) = (clumps(24_000, DIMS, 1), clumps(120, DIMS, 2));
    for metric in DistanceMetric::ALL {
        let single = TestIndex::new(metric, vectors.clone(), DIMS).ten_nearest(&queries);
        let index = TestIndex::in_partitions(metric, vectors.clone(), DIMS, 8);
        let outcome = index.ten_nearest(&queries);
        assert!(index.stored.partitions.len() > 4, "{metric:?}");
        assert!(
            outcome.recall >= 0.975 && outcome.probed <= 1.5 * single.probed,
            "{metric:?}: {outcome:?} beside {single:?}"
        );
    }
}

#[test]
fn tree_keeps_its_recall_and_every_row_while_topics_drift_and_outliers_come() {
    let (mut vectors, metric) = (clumps(16_000, DIMS, 1), DistanceMetric::EuclideanSquared);
    for row in [5, 12_345] {
        vectors[row * DIMS..][..DIMS]
            .iter_mut()
            .for_each(|x| *x *= 1e6);
    }
    let mut index = TestIndex::in_partitions(metric, vectors[..8_000 * DIMS].to_vec(), DIMS, 4);
    for end in [10_000, 12_000, 16_000] {
        index = index.appended(&vectors[index.vectors.len()..end * DIMS], 2, |_| true);
        let outcome = index.ten_nearest(&clumps(160, DIMS, 2)[..end / 100 * DIMS]);
        assert!(outcome.recall >= 0.975, "{end} rows: {outcome:?}");
    }
    let (mut rows, _) = index.search(&vectors[..DIMS], 16_000, DEFAULT_MISS_RATE, |_| true);
    rows.sort_unstable();
    assert!(rows.into_iter().eq((0..16_000).map(row_number)));
}

#[test]
fn search_of_a_tree_loads_only_near_pages_and_does_not_depend_on_the_loaded_ones() {
    // A partition has at least one group, so this makes many of few rows.
    let index =
        TestIndex::in_partitions(DistanceMetric::Cosine, clumps(30_000, DIMS, 1), DIMS, 400);
    for query in clumps(8, DIMS, 2).chunks(DIMS) {
        let cold = open(&index);
        let mut search = JointSearch::new(vec![Arc::clone(&cold)], query, 10, DEFAULT_MISS_RATE);
        let mut n_pages = 0;
        while let Some(step) = search.next_step() {
            let Step::Load(groups) = step else {
                search.scan(0, |leaf| index.leaf(leaf), |_| true);
                continue;
            };
            for group in groups.concat() {
                cold.load(group, index.stored.page(group)).expect("a page");
                n_pages += 1;
            }
        }
        let n_probed = search.work(0).clusters;
        let warm = index.search(query, 10, DEFAULT_MISS_RATE, |_| true);
        assert_eq!((found_rows(search), n_probed), warm);
        assert!(
            n_pages <= 128 && cold.groups() > 200,
            "{n_pages} of {}",
            cold.groups()
        );
    }
}

#[test]
fn cut_root_or_page_is_refused() {
    let index = TestIndex::in_partitions(DistanceMetric::Cosine, clumps(600, DIMS, 1), DIMS, 2);
    let root = &index.stored.root;
    let opens =
        |length: &usize| Tree::from_bytes(index.options.metric, DIMS, &root[..*length]).is_ok();
    assert_eq!(
        (0..root.len()).filter(opens).count(),
        index.stored.partitions.len() - 1,
        "only at the end of a partition"
    );
    let page = index.stored.page(0);
    for length in [0, page.len() / 2, page.len() - 1] {
        assert!(open(&index).load(0, &page[..length]).is_err());
    }
    let mut longer_leaf = page.to_vec();
    longer_leaf[page.len() - 2 * 256] += 1;
    assert!(open(&index).load(0, &longer_leaf).is_err());
}
