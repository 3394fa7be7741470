//! A tree that is built and held in memory, for the tests and for `benches/vector/leaves.rs`.

use std::ops::Range;
use std::sync::Arc;

use super::leaves::{
    Assigner, BuildOptions, Calibration, Entries, Group, Page, RootKind, Round, RowCentroids,
    StoredLeaf, Trainer, Tree, TreePlan, encode_partition,
};

const GROUP_LEAVES: usize = 64;
const BATCH_ROWS: usize = 4_096;

/// The stored bytes of a tree, and the tree with all its pages.
pub(crate) struct MemoryTree {
    /// A root that lists the branches.
    pub(crate) root: Vec<u8>,
    pub(crate) partitions: Vec<Vec<u8>>,
    pub(crate) leaves: Vec<u8>,
    pub(crate) tree: Arc<Tree>,
}

/// A tree that rows are appended to.
#[derive(Clone, Copy)]
pub(crate) struct Base<'a> {
    pub(crate) stored: &'a MemoryTree,
    /// The test of the rows that remain, and their count.
    pub(crate) is_kept: &'a dyn Fn(u32) -> bool,
    pub(crate) n_kept: u32,
}

struct Build<'a> {
    plan: Arc<TreePlan>,
    rows: &'a [u32],
    vectors: &'a [f32],
    base: Option<Base<'a>>,
    /// The most groups of a slice.
    slice_groups: usize,
}

impl MemoryTree {
    /// Builds a tree of rows with ascending numbers, or appends them to `base`.
    pub(crate) fn build(
        options: BuildOptions,
        (rows, vectors): (&[u32], &[f32]),
        n_partitions: usize,
        base: Option<Base<'_>>,
    ) -> Self {
        let base_tree = base.map(|base| &*base.stored.tree);
        let n_sampled = TreePlan::sample_rows(options, base_tree, n_partitions);
        let stride = rows.len().div_ceil(n_sampled);
        let sample_rows = Vec::from_iter(rows.iter().copied().step_by(stride));
        let sample = Vec::from_iter(vectors.chunks(options.dims).step_by(stride)).concat();
        let (plan, parents) =
            TreePlan::new(options, base_tree, (&sample_rows, sample), n_partitions);
        let plan = TreePlan::from_bytes(options.metric, options.dims, &plan.to_bytes());
        let mut build = Build {
            plan: Arc::new(plan.expect("a plan")),
            rows,
            vectors,
            base,
            slice_groups: options.memory_bytes / (3 * GROUP_LEAVES * options.dims),
        };
        let base_groups = base_tree.map(|tree| {
            Vec::from_iter((0..tree.groups()).filter_map(|group| tree.group(group).cloned()))
        });
        let base_partitions = Vec::from_iter(base_groups);
        let mut partitions = build.seed(&parents.groups, &parents.starts);
        for _ in 0..2 {
            partitions = build.refine(&base_partitions, &partitions);
        }
        if partitions.is_empty() && base.is_none() {
            // No row was drawn.
            partitions.push(parents.groups);
        }
        build.fill(options, [base_partitions, partitions].concat())
    }

    pub(crate) fn leaf(&self, leaf: u32) -> &[u8] {
        slice(&self.leaves, self.tree.range(leaf))
    }
}

impl Build<'_> {
    /// The records of each partition, and the share in the calibration.
    fn assign(
        &self,
        round: Round,
        partitions: &[Vec<Group>],
        starts: &[u32],
    ) -> (Vec<Vec<u8>>, Option<Vec<u8>>) {
        let n_groups: usize = partitions.iter().map(Vec::len).sum();
        let slice_partitions = self.slice_groups * partitions.len() / n_groups;
        let mut slices = Vec::<RowCentroids>::new();
        for partitions in partitions.chunks(slice_partitions.max(1)) {
            let first_leaf = slices.last().map_or(0, RowCentroids::end_leaf);
            slices.push(RowCentroids::new(
                &self.plan,
                first_leaf,
                partitions.to_vec(),
            ));
        }
        let (last_slice, earlier_slices) = slices.split_last().expect("a slice");
        let mut assigner = Assigner::new(Arc::clone(&self.plan), round, starts.to_vec());
        let vectors = self.vectors.chunks(BATCH_ROWS * self.plan.space().dims());
        for (rows, vectors) in self.rows.chunks(BATCH_ROWS).zip(vectors) {
            assigner.push(rows, vectors);
            for slice in earlier_slices {
                assigner.compare_batch(slice);
            }
            assigner.write_batch(last_slice);
        }
        (assigner.take_records(), assigner.finish())
    }

    fn train(
        &self,
        round: Round,
        groups: &[Group],
        leaves: Range<usize>,
        records: &[u8],
    ) -> Option<Vec<Group>> {
        let mut trainer = Trainer::new(Arc::clone(&self.plan), round, groups, leaves);
        trainer.push(records);
        Some(trainer.finish()).filter(|groups| !groups.is_empty())
    }

    fn seed(&self, parents: &[Group], starts: &[u32]) -> Vec<Vec<Group>> {
        let (records, _) = self.assign(Round::Seed, &[parents.to_vec()], starts);
        let seed_partition = |(partition, records): (usize, &Vec<u8>)| {
            let next_start = starts.get(partition + 1);
            let end = next_start.map_or(GROUP_LEAVES * parents.len(), |start| *start as usize);
            self.train(
                Round::Seed,
                parents,
                starts[partition] as usize..end,
                records,
            )
        };
        records
            .iter()
            .enumerate()
            .filter_map(seed_partition)
            .collect()
    }

    fn refine(&self, base: &[Vec<Group>], partitions: &[Vec<Group>]) -> Vec<Vec<Group>> {
        if partitions.is_empty() {
            return Vec::new();
        }
        let all_partitions = [base, partitions].concat();
        let starts = &bounds(&all_partitions)[base.len()..all_partitions.len()];
        let (records, _) = self.assign(Round::Refine, &all_partitions, starts);
        let refine_partition = |(groups, records): (&Vec<Group>, Vec<u8>)| {
            self.train(
                Round::Refine,
                groups,
                0..GROUP_LEAVES * groups.len(),
                &records,
            )
        };
        partitions
            .iter()
            .zip(records)
            .filter_map(refine_partition)
            .collect()
    }

    fn fill(&mut self, options: BuildOptions, partitions: Vec<Vec<Group>>) -> MemoryTree {
        let starts = bounds(&partitions);
        let (records, share) = self.assign(Round::Fill, &partitions, &starts);
        if let Some(share) = share {
            self.plan = Arc::new(self.calibrate(&share, &partitions));
        }
        let (leaves, stored_leaves) = self.write_leaves(&starts, records);
        let (group_leaves, outliers) = stored_leaves.as_chunks::<GROUP_LEAVES>();
        let mut group_leaves = group_leaves.iter();
        let encode = |groups: Vec<Group>| {
            let groups = groups.into_iter().zip(group_leaves.by_ref());
            let groups = Vec::from_iter(groups.map(|(group, leaves)| group.with_leaves(leaves)));
            encode_partition(&groups, |_| 0)
        };
        let partitions = Vec::from_iter(partitions.into_iter().map(encode));
        let n_rows = options.rows + self.base.map_or(0, |base| base.n_kept);
        let root = self
            .plan
            .encode_root(
                RootKind::Branches,
                n_rows,
                &self.root_parts(&partitions),
                outliers[0],
            )
            .expect("a root");
        let tree = Tree::from_root(RootKind::Branches, options.metric, options.dims, &root);
        let tree = tree.expect("a tree");
        for (number, bytes) in partitions.iter().enumerate() {
            tree.load_partition(number, bytes).expect("its pages");
        }
        MemoryTree {
            root,
            partitions,
            leaves,
            tree: Arc::new(tree),
        }
    }

    fn root_parts(&self, partitions: &[Vec<u8>]) -> Vec<Vec<u8>> {
        let part =
            |bytes: &Vec<u8>| RootKind::Branches.encode_part(self.plan.space(), bytes, |_| 0);
        partitions
            .iter()
            .map(|bytes| part(bytes).expect("a part"))
            .collect()
    }

    fn calibrate(&self, share: &[u8], partitions: &[Vec<Group>]) -> TreePlan {
        let mut calibration = Calibration::new(&self.plan);
        calibration.add(share).expect("a share");
        let partitions = Vec::from_iter(
            partitions
                .iter()
                .map(|groups| encode_partition(groups, |_| 0)),
        );
        let tree = self
            .plan
            .open_centroids(RootKind::Branches, &self.root_parts(&partitions));
        let tree = Arc::new(tree.expect("a tree"));
        let mut searches = calibration.into_searches(Arc::clone(&self.plan));
        while load(&tree, &partitions, &searches.run(&tree)) > 0 {}
        searches.finish(&tree)
    }

    /// Writes the leaves of each partition, and last that of the outliers.
    fn write_leaves(&self, starts: &[u32], records: Vec<Vec<u8>>) -> (Vec<u8>, Vec<StoredLeaf>) {
        let mut leaves = Vec::new();
        let mut stored_leaves = Vec::new();
        let renumber = |row| (self.base?.is_kept)(row).then_some(row);
        for (partition, records) in records.into_iter().enumerate() {
            let next_start = starts.get(partition + 1);
            let n_leaves = next_start.map_or(1, |end| end - starts[partition]);
            let mut entries = Entries::new(&self.plan, 0..n_leaves);
            entries.push(&records);
            for leaf in 0..n_leaves {
                let base_leaf = match (self.base, partition, next_start) {
                    (Some(base), _, None) => base.stored.leaf(base.stored.tree.outlier_leaf()),
                    (Some(base), 0, _) => base.stored.leaf(leaf),
                    _ => &[],
                };
                let start = leaves.len();
                entries.write_leaf(leaf, base_leaf, renumber, &mut leaves);
                stored_leaves.push(StoredLeaf {
                    bytes: (leaves.len() - start) as u64,
                    checksum: 0,
                });
            }
        }
        (leaves, stored_leaves)
    }
}

/// The first leaf of each partition, and the end of the last.
fn bounds(partitions: &[Vec<Group>]) -> Vec<u32> {
    partitions.iter().fold(vec![0], |mut bounds, groups| {
        bounds.push(bounds[bounds.len() - 1] + (GROUP_LEAVES * groups.len()) as u32);
        bounds
    })
}

/// Loads pages, and the branches that they need. Returns the number of both.
pub(crate) fn load(tree: &Tree, partitions: &[Vec<u8>], pages: &[Page]) -> usize {
    let load_next = || {
        let missing = tree.locate_missing(pages);
        for (page, location) in &missing {
            let bytes = slice(&partitions[location.partition], location.range.clone());
            tree.load(*page, bytes).expect("a page");
        }
        missing.len()
    };
    // The branches, and then their groups.
    load_next() + load_next()
}

fn slice(bytes: &[u8], range: Range<u64>) -> &[u8] {
    &bytes[range.start as usize..range.end as usize]
}
