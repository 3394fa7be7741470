//! Trees: built in partitions, grown, and searched through their pages.

use super::*;
use crate::leaves::{
    Assigner, Calibration, Entries, Group, JointSearch, LeafIndex, Round, Step, StoredLeaf,
    Trainer, Tree, TreePlan, encode_partition, partition_head,
};

const DIMS: usize = 32;

struct TestTree {
    metric: DistanceMetric,
    vectors: Vec<f32>,
    root: Vec<u8>,
    partitions: Vec<(Vec<Group>, Vec<u8>)>,
    leaves: Vec<u8>,
}

/// The first leaf of each partition, and the end of the last.
fn bounds<'a>(partitions: impl Iterator<Item = &'a Vec<Group>>) -> Vec<u32> {
    partitions.fold(vec![0], |mut bounds, groups| {
        bounds.push(bounds[bounds.len() - 1] + 64 * groups.len() as u32);
        bounds
    })
}

impl TestTree {
    /// Builds a tree of `vectors`, of which `base` has the first.
    fn build(
        metric: DistanceMetric,
        vectors: &[f32],
        n_partitions: usize,
        base: Option<&Self>,
    ) -> Self {
        let (n_old, old_tree) = (
            base.map_or(0, |base| base.vectors.len()),
            base.map(Self::loaded),
        );
        let old_groups = Vec::from_iter(
            base.iter()
                .flat_map(|base| &base.partitions)
                .map(|(groups, _)| groups.clone()),
        );
        let (new_vectors, rows) = (
            &vectors[n_old..],
            Vec::from_iter((n_old / DIMS..vectors.len() / DIMS).map(row_number)),
        );
        let sample_rows = Vec::from_iter(rows.iter().copied().step_by(3));
        let sample = Vec::from_iter(new_vectors.chunks(DIMS).step_by(3).flatten().copied());
        let options = options(metric, new_vectors, DIMS);
        let (plan, parents) = TreePlan::new(
            options,
            old_tree.as_deref(),
            (&sample_rows, sample),
            n_partitions,
        );
        let mut plan =
            Arc::new(TreePlan::from_bytes(metric, DIMS, &plan.to_bytes()).expect("a plan"));
        let assign = |plan: &Arc<TreePlan>, round, groups: &[Vec<Group>], starts: &[u32]| {
            let mut assigner = Assigner::new(
                Arc::clone(plan),
                round,
                groups.iter().flatten(),
                starts.to_vec(),
            );
            assigner.push(&rows, new_vectors);
            (assigner.take_records(), assigner.finish())
        };
        let train = |plan: &Arc<TreePlan>, round, groups: &[Group], leaves, records: &[u8]| {
            let mut trainer = Trainer::new(Arc::clone(plan), round, groups, leaves);
            trainer.push(records);
            Some(trainer.finish()).filter(|groups| !groups.is_empty())
        };
        let (records, _) = assign(
            &plan,
            Round::Seed,
            std::slice::from_ref(&parents.groups),
            &parents.starts,
        );
        let ends = parents
            .starts
            .iter()
            .skip(1)
            .copied()
            .chain([u32::from(u16::MAX)]);
        let seed = |((start, end), records): ((&u32, u32), Vec<u8>)| {
            train(
                &plan,
                Round::Seed,
                &parents.groups,
                *start as usize..end as usize,
                &records,
            )
        };
        let mut groups = Vec::from_iter(
            parents
                .starts
                .iter()
                .zip(ends)
                .zip(records)
                .filter_map(seed),
        );
        for _ in 0..2 {
            let all_groups = [&old_groups[..], &groups].concat();
            let (records, _) = assign(
                &plan,
                Round::Refine,
                &all_groups,
                &bounds(all_groups.iter())[old_groups.len()..all_groups.len()],
            );
            let refine = |(groups, records): (&Vec<Group>, Vec<u8>)| {
                train(&plan, Round::Refine, groups, 0..64 * groups.len(), &records)
            };
            groups = groups.iter().zip(records).filter_map(refine).collect();
        }
        let groups = [old_groups, groups].concat();
        let starts = bounds(groups.iter());
        let (records, share) = assign(&plan, Round::Fill, &groups, &starts);
        if let Some(share) = share {
            let mut calibration = Calibration::new(&plan);
            calibration.add(&share).expect("a share");
            plan = Arc::new(calibration.finish(&plan, groups.concat()).expect("a plan"));
        }
        let old_leaf = |leaf: u32| {
            let (base, tree) = base.zip(old_tree.as_ref())?;
            let leaf = match leaf == starts[groups.len()] {
                true => tree.outlier_leaf(),
                false => Some(leaf).filter(|leaf| *leaf < tree.outlier_leaf())?,
            };
            Some(base.bytes(tree.leaf(leaf)?.0))
        };
        let (mut leaves, mut stored) = (Vec::new(), Vec::new());
        for (partition, records) in records.iter().enumerate() {
            let n_leaves = groups
                .get(partition)
                .map_or(1, |groups| 64 * groups.len() as u32);
            let mut entries = Entries::new(&plan, 0..n_leaves);
            entries.push(records);
            for leaf in 0..n_leaves {
                let start = leaves.len();
                entries.write_leaf(
                    leaf,
                    old_leaf(starts[partition] + leaf).unwrap_or_default(),
                    Some,
                    &mut leaves,
                );
                stored.push(StoredLeaf {
                    bytes: (leaves.len() - start) as u64,
                    checksum: 0,
                });
            }
        }
        let (mut group_leaves, outliers) = (stored.as_chunks().0.iter(), stored[stored.len() - 1]);
        let encode = |groups: Vec<Group>| {
            let groups = Vec::from_iter(
                groups
                    .into_iter()
                    .map(|group| group.with_leaves(group_leaves.next().expect("leaves"))),
            );
            let bytes = encode_partition(&groups, |_| 0);
            (groups, bytes)
        };
        let partitions = Vec::from_iter(groups.iter().cloned().map(encode));
        let heads = partitions.iter().map(|(_, bytes)| {
            partition_head(plan.space(), bytes)
                .expect("a head")
                .to_vec()
        });
        let root = plan.encode_root(
            (vectors.len() / DIMS) as u32,
            &Vec::from_iter(heads),
            outliers,
        );
        Self {
            metric,
            vectors: vectors.to_vec(),
            root: root.expect("a root"),
            partitions,
            leaves,
        }
    }

    fn bytes(&self, range: Range<u64>) -> &[u8] {
        &self.leaves[range.start as usize..range.end as usize]
    }

    fn open(&self) -> Arc<Tree> {
        Arc::new(Tree::from_bytes(self.metric, DIMS, &self.root).expect("a root"))
    }

    fn page(&self, tree: &Tree, group: u32) -> &[u8] {
        let location = tree.locate(group);
        &self.partitions[location.partition].1
            [location.range.start as usize..location.range.end as usize]
    }

    fn loaded(&self) -> Arc<Tree> {
        let tree = self.open();
        (0..tree.groups())
            .for_each(|group| tree.load(group, self.page(&tree, group)).expect("a page"));
        tree
    }

    /// The candidates of a search, and the leaves that it probed.
    fn search(&self, tree: &Arc<Tree>, query: &[f32], k: usize) -> (Vec<u32>, u64) {
        let index = LeafIndex::Tree(Arc::clone(tree));
        let mut search = JointSearch::new(vec![index.clone()], query, k, DEFAULT_MISS_RATE);
        while let Some(step) = search.next_step() {
            match step {
                Step::Load(groups) => groups[0]
                    .iter()
                    .for_each(|group| tree.load(*group, self.page(tree, *group)).expect("a page")),
                Step::Scan(_) => search.scan(0, |leaf| self.bytes(index.range(leaf)), |_| true),
            }
        }
        let n_probed = search.work(0).clusters;
        (
            search.finish().into_iter().map(|(_, row)| row).collect(),
            n_probed,
        )
    }

    /// The recall of the ten nearest, and the mean number of probes.
    fn measure(&self, queries: &[f32]) -> (f64, f64) {
        let (tree, n_queries, mut sums) = (self.open(), (queries.len() / DIMS) as f64, (0.0, 0.0));
        for query in queries.chunks(DIMS) {
            let (candidates, n_probed) = self.search(&tree, query, 10);
            let (query, mut nearest) = (PreparedQuery::new(self.metric, query), TopK::new(10));
            for (ordinal, vector) in self.vectors.chunks(DIMS).enumerate() {
                nearest.push(query.finite_distance(vector), row_number(ordinal));
            }
            let hits = nearest
                .into_sorted()
                .into_iter()
                .filter(|(_, row)| candidates.contains(row));
            sums = (
                sums.0 + hits.count() as f64 / 10.0,
                sums.1 + n_probed as f64,
            );
        }
        (sums.0 / n_queries, sums.1 / n_queries)
    }
}

#[test]
fn tree_of_many_partitions_finds_as_much_in_as_few_leaves_as_a_whole_index() {
    let (vectors, queries) = (clumps(24_000, DIMS, 1), clumps(120, DIMS, 2));
    for metric in DistanceMetric::ALL {
        let whole = TestIndex::new(metric, vectors.clone(), DIMS);
        let whole_probes = whole.ten_nearest(&queries).probed * whole.directory.leaves() as f64;
        let tree = TestTree::build(metric, &vectors, 8, None);
        let (recall, probes) = tree.measure(&queries);
        assert!(tree.partitions.len() > 4, "{metric:?}");
        assert!(
            recall >= 0.975 && probes <= 1.5 * whole_probes,
            "{metric:?}: {recall}, {probes} and {whole_probes}"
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
    let mut tree = TestTree::build(metric, &vectors[..8_000 * DIMS], 4, None);
    for end in [10_000, 12_000, 16_000] {
        tree = TestTree::build(metric, &vectors[..end * DIMS], 2, Some(&tree));
        let (recall, _) = tree.measure(&clumps(160, DIMS, 2)[..end / 100 * DIMS]);
        assert!(recall >= 0.975, "{end} rows: {recall}");
    }
    let (mut rows, _) = tree.search(&tree.open(), &vectors[..DIMS], 16_000);
    rows.sort_unstable();
    assert!(rows.into_iter().eq((0..16_000).map(row_number)));
}

#[test]
fn search_of_a_tree_loads_only_near_pages_and_does_not_depend_on_the_loaded_ones() {
    // A partition has at least one group, so this makes many of few rows.
    let tree = TestTree::build(DistanceMetric::Cosine, &clumps(30_000, DIMS, 1), 400, None);
    let loaded = tree.loaded();
    for query in clumps(8, DIMS, 2).chunks(DIMS) {
        let cold = tree.open();
        assert_eq!(
            tree.search(&cold, query, 10),
            tree.search(&loaded, query, 10)
        );
        let n_pages = (0..cold.groups())
            .filter(|group| cold.group(*group).is_some())
            .count();
        assert!(
            n_pages <= 128 && cold.groups() > 200,
            "{n_pages} of {}",
            cold.groups()
        );
    }
}

#[test]
fn damaged_root_or_page_is_refused_or_searched_without_a_panic() {
    let tree = TestTree::build(DistanceMetric::Cosine, &clumps(600, DIMS, 1), 2, None);
    let open = |root: &[u8]| Tree::from_bytes(tree.metric, DIMS, root);
    let n_whole = (0..tree.root.len())
        .filter(|length| open(&tree.root[..*length]).is_ok())
        .count();
    assert_eq!(
        n_whole,
        tree.partitions.len() - 1,
        "only at the end of a partition"
    );
    let page = tree.page(&tree.open(), 0);
    for position in 0..tree.root.len() {
        let mut root = tree.root.clone();
        root[position] ^= 0x81;
        let _ = open(&root).map(|tree| tree.load(0, page));
    }
    for length in [0, page.len() / 2, page.len() - 1] {
        assert!(tree.open().load(0, &page[..length]).is_err());
    }
    let mut longer_leaf = page.to_vec();
    longer_leaf[page.len() - 2 * 256] += 1;
    assert!(tree.open().load(0, &longer_leaf).is_err());
}
