//! Trees: built in partitions, grown, and searched through their pages.

use super::*;
use crate::leaves::{Page, RootKind, Step};

const DIMS: usize = 32;

/// A tree without any page.
fn open(index: &TestIndex) -> Arc<Tree> {
    let tree = Tree::from_root(
        RootKind::Branches,
        index.options.metric,
        DIMS,
        &index.stored.root,
    );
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
            let pages = groups.concat();
            n_pages += pages
                .iter()
                .filter(|page| matches!(page, Page::Group(_)))
                .count();
            memory_tree::load(&cold, &index.stored.partitions, &pages);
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
    let opens = |length: &usize| {
        Tree::from_root(
            RootKind::Branches,
            index.options.metric,
            DIMS,
            &root[..*length],
        )
        .is_ok()
    };
    assert_eq!(
        (0..root.len()).filter(opens).count(),
        index.stored.partitions.len() - 1,
        "only at the end of a partition"
    );
    let page_of = |page: Page| {
        let tree = open(&index);
        if page == Page::Group(0) {
            memory_tree::load(&tree, &index.stored.partitions, &[Page::Branch(0)]);
        }
        let range = tree.locate_missing(&[page]).remove(0).1.range;
        let bytes = &index.stored.partitions[0][range.start as usize..range.end as usize];
        (tree, bytes.to_vec())
    };
    for page in [Page::Branch(0), Page::Group(0)] {
        let (tree, mut bytes) = page_of(page);
        for length in [0, bytes.len() / 2, bytes.len() - 1] {
            assert!(tree.load(page, &bytes[..length]).is_err(), "{page:?}");
        }
        // The blocks of the first group, and of the first leaf.
        let offset = match page {
            Page::Branch(_) => 8,
            Page::Group(_) => bytes.len() - 2 * 256,
        };
        bytes[offset] += 1;
        assert!(tree.load(page, &bytes).is_err(), "{page:?}");
    }
}

#[test]
fn build_that_holds_one_partition_of_centroids_at_a_time_makes_as_good_a_tree() {
    let (vectors, queries) = (texts(12_000, DIMS, 6, 1), texts(150, DIMS, 6, 2));
    for metric in DistanceMetric::ALL {
        let whole = TestIndex::in_partitions(metric, vectors.clone(), DIMS, 4);
        let options = BuildOptions {
            memory_bytes: 1,
            ..whole.options
        };
        let rows = Vec::from_iter((0..12_000).map(row_number));
        let sliced = TestIndex {
            stored: MemoryTree::build(options, (&rows, &vectors), 4, None),
            options,
            vectors: vectors.clone(),
        };
        let [whole, sliced] = [whole, sliced].map(|index| index.ten_nearest(&queries));
        assert!(
            sliced.recall >= 0.975 && sliced.probed <= 1.2 * whole.probed,
            "{metric:?}: {sliced:?} beside {whole:?}"
        );
    }
}
