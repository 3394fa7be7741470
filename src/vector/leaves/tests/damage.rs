use std::sync::Arc;

use super::{TestIndex, texts};
use crate::error::ErrorKind;
use crate::ivf::DEFAULT_MISS_RATE;
use crate::leaves::{Directory, Search};
use crate::types::DistanceMetric::DotProduct;

const DIMS: usize = 8;

fn small_index() -> TestIndex {
    TestIndex::new(DotProduct, texts(300, DIMS, 6, 1), DIMS)
}

/// Searches to the end, with no bytes for a leaf that lies outside `leaves`.
fn search(directory: Arc<Directory>, leaves: &[u8]) {
    let mut search = Search::new(Arc::clone(&directory), &[1.0; DIMS], 10, DEFAULT_MISS_RATE);
    let leaf_bytes = |leaf| {
        let range = directory.range(leaf);
        leaves
            .get(range.start as usize..range.end as usize)
            .unwrap_or_default()
    };
    while search.next_round().is_some() {
        search.scan(leaf_bytes, |_| true);
    }
    assert!(search.work().clusters <= directory.leaves() as u64);
    search.finish();
}

#[test]
fn directory_with_wrong_length_or_dimensions_is_reported_as_corrupt() {
    let bytes = small_index().directory.to_bytes();
    let longer_bytes = [&bytes[..], &[0]].concat();
    let wrong_inputs = (0..bytes.len()).map(|length| (DIMS, &bytes[..length]));
    for (dims, bytes) in wrong_inputs.chain([(DIMS, &longer_bytes[..]), (DIMS + 1, &bytes[..])]) {
        let error = Directory::from_bytes(DotProduct, dims, bytes).expect_err("a refusal");
        assert_eq!(error.kind(), ErrorKind::Corrupted);
    }
}

#[test]
fn no_damaged_byte_makes_a_search_panic_or_loop() {
    let index = small_index();
    let damaged_copies = |bytes: Vec<u8>| {
        (0..bytes.len()).flat_map(move |offset| {
            [0x00, 0x7f, 0xff].map(|byte| {
                let mut bytes = bytes.clone();
                bytes[offset] = byte;
                bytes
            })
        })
    };
    for bytes in damaged_copies(index.directory.to_bytes()) {
        if let Ok(directory) = Directory::from_bytes(DotProduct, DIMS, &bytes) {
            search(Arc::new(directory), &index.leaves);
        }
    }
    damaged_copies(index.leaves.clone())
        .for_each(|leaves| search(Arc::clone(&index.directory), &leaves));
}
