//! Data written by older versions stays readable: every golden object decodes to its expected value, re-encodes to the same
//! bytes, and is rejected if a single bit is flipped.
//!
//! A golden is never rewritten. A new version of an object adds `v2.bin` beside `v1.bin`; whole stores are in
//! `bucket/`.

mod access;
mod bucket;
mod campaign;
mod damage;
mod goldens;
mod load;
mod objects;
mod segment;
mod strange;
mod text;
mod values;
mod vector_index;

use goldens::GOLDENS;

/// The system's allocator would take a sixth of these tests' time.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

#[test]
fn each_golden_file_decodes_to_its_expected_value() {
    for golden in GOLDENS {
        let bytes = golden.read();
        match (golden.decodes)(&bytes) {
            Ok(true) => {}
            Ok(false) => panic!("{}: decodes to another value", golden.path()),
            Err(error) => panic!("{}: does not decode: {}", golden.path(), error.chain()),
        }
    }
}

#[test]
fn each_canonical_golden_value_encodes_to_the_bytes_of_its_file() {
    for golden in GOLDENS.iter().filter(|golden| golden.canonical) {
        let (expected, found) = (golden.read(), (golden.encode)());
        assert!(
            expected == found,
            "{}: bytes changed: expected {}, found {}",
            golden.path(),
            expected.escape_ascii(),
            found.escape_ascii()
        );
    }
}

/// Compressed bytes may differ between zstd versions, but must still round-trip.
#[test]
fn each_golden_value_round_trips_through_the_current_encoder() {
    for golden in GOLDENS {
        let decoded = (golden.decodes)(&(golden.encode)());
        assert!(
            matches!(decoded, Ok(true)),
            "{}: {decoded:?}",
            golden.object
        );
    }
}

#[test]
fn each_golden_file_has_a_page_that_documents_how_it_was_made() {
    for golden in GOLDENS {
        let page = golden.path().replace(".bin", ".md");
        let text = std::fs::read_to_string(&page).unwrap_or_default();
        assert!(
            text.contains("how made"),
            "{page}: expected a page with the words `how made`"
        );
    }
}

/// An erased slot has no contents to decode, and is known by all its bytes.
#[test]
fn erased_slot_is_the_golden_one() {
    use elacsym_engine::format::wal::{erased_slot, is_erased};
    let bytes = goldens::read("tests/golden/erased-slot/v1.bin", erased_slot);
    assert!(is_erased(&bytes) && bytes == erased_slot());
}
