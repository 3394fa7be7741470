use std::sync::Arc;

use super::{TestIndex, texts};
use crate::error::{ErrorKind, Result};
use crate::ivf::DEFAULT_MISS_RATE;
use crate::leaves::bytes::put_words;
use crate::leaves::{JointSearch, RootKind, Tree};
use crate::types::DistanceMetric::DotProduct;

const DIMS: usize = 8;

fn small_index() -> TestIndex {
    TestIndex::new(DotProduct, texts(300, DIMS, 6, 1), DIMS)
}

/// The directory of format level 6 that has the centroids of a tree with one group.
fn directory(tree: &Tree) -> Vec<u8> {
    let centroids = &tree.group(0).expect("a page").centroids;
    let n_centroids = centroids.n_ranked() as u32;
    let mut bytes = Vec::new();
    put_words(&mut bytes, [n_centroids + 1]);
    put_words(&mut bytes, (0..=n_centroids).map(|_| 0));
    bytes.extend(tree.space.seed().to_le_bytes());
    put_words(
        &mut bytes,
        [DIMS as u32, tree.rows, n_centroids, centroids.bits.count()],
    );
    let biases = &centroids.biases[..n_centroids as usize];
    let floats = [
        &[tree.query_norm],
        &tree.tuning.patience.0[..],
        tree.space.mean(),
        biases,
    ];
    put_words(&mut bytes, floats.concat().into_iter().map(f32::to_bits));
    let block_bytes = crate::leaves::block::block_bytes(centroids.dims);
    let ranges = (0..n_centroids)
        .chain([tree.outlier_leaf()])
        .map(|leaf| tree.range(leaf));
    put_words(
        &mut bytes,
        ranges.map(|range| (range.count() / block_bytes) as u32),
    );
    let codes = &centroids.codes[..biases.len() * centroids.bits.row_bytes(centroids.dims)];
    [&bytes, &centroids.mean_codes, codes, &centroids.scan].concat()
}

/// Searches to the end, with no bytes for a leaf that lies outside `leaves`. Returns the candidates.
fn search(tree: Arc<Tree>, leaves: &[u8]) -> Vec<(usize, u32)> {
    let mut search = JointSearch::new(vec![Arc::clone(&tree)], &[1.0; DIMS], 10, DEFAULT_MISS_RATE);
    let leaf_bytes = |leaf| {
        let range = tree.range(leaf);
        leaves
            .get(range.start as usize..range.end as usize)
            .unwrap_or_default()
    };
    while search.next_round().is_some() {
        search.scan(0, leaf_bytes, |_| true);
    }
    assert!(search.work(0).clusters <= tree.leaves() as u64);
    search.finish()
}

fn open(kind: RootKind, root: &[u8], partition: &[u8]) -> Result<Tree> {
    let tree = Tree::from_root(kind, DotProduct, DIMS, root)?;
    tree.load_partition(0, partition).map(|()| tree)
}

#[test]
fn directory_of_an_older_level_is_searched_like_a_tree_of_the_same_centroids() {
    let index = small_index();
    let tree = Tree::from_directory(DotProduct, DIMS, &directory(&index.tree())).expect("a tree");
    let leaves = &index.stored.leaves;
    assert_eq!(search(Arc::new(tree), leaves), search(index.tree(), leaves));
}

#[test]
fn directory_with_wrong_length_or_dimensions_is_reported_as_corrupt() {
    let bytes = directory(&small_index().tree());
    let longer_bytes = [&bytes[..], &[0]].concat();
    let wrong_inputs = (0..bytes.len()).map(|length| (DIMS, &bytes[..length]));
    for (dims, bytes) in wrong_inputs.chain([(DIMS, &longer_bytes[..]), (DIMS + 1, &bytes[..])]) {
        let error = Tree::from_directory(DotProduct, dims, bytes).expect_err("a refusal");
        assert_eq!(error.kind(), ErrorKind::Corrupted);
    }
}

#[test]
fn no_damaged_byte_makes_a_search_panic_or_loop() {
    let index = small_index();
    let stored = &index.stored;
    let damaged_copies = |bytes: Vec<u8>| {
        (0..bytes.len()).flat_map(move |offset| {
            [0x00, 0x7f, 0xff].map(|byte| {
                let mut bytes = bytes.clone();
                bytes[offset] = byte;
                bytes
            })
        })
    };
    let directories = damaged_copies(directory(&stored.tree));
    let trees = directories.map(|bytes| Tree::from_directory(DotProduct, DIMS, &bytes));
    let partition = &stored.partitions[0];
    let part = |kind: RootKind| {
        kind.encode_part(&stored.tree.space, partition, |_| 0)
            .expect("a part")
    };
    let fields = stored
        .root
        .strip_suffix(&part(RootKind::Branches)[..])
        .expect("one part");
    let roots = [RootKind::Groups, RootKind::Branches]
        .into_iter()
        .flat_map(|kind| {
            damaged_copies([fields, &part(kind)].concat())
                .map(move |root| open(kind, &root, partition))
        });
    let pages = damaged_copies(partition.clone())
        .map(|bytes| open(RootKind::Branches, &stored.root, &bytes));
    let trees = trees.chain(roots).chain(pages);
    for tree in trees.flatten() {
        search(Arc::new(tree), &stored.leaves);
    }
    for leaves in damaged_copies(stored.leaves.clone()) {
        search(index.tree(), &leaves);
    }
}
