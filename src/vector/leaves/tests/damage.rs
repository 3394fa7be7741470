use std::sync::Arc;

use super::{TestIndex, texts};
use crate::error::Result;
use crate::ivf::DEFAULT_MISS_RATE;
use crate::leaves::{JointSearch, RootKind, Tree};
use crate::types::DistanceMetric::DotProduct;

const DIMS: usize = 8;

fn small_index() -> TestIndex {
    TestIndex::new(DotProduct, texts(300, DIMS, 6, 1), DIMS)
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
    for tree in roots.chain(pages).flatten() {
        search(Arc::new(tree), &stored.leaves);
    }
    for leaves in damaged_copies(stored.leaves.clone()) {
        search(index.tree(), &leaves);
    }
}
