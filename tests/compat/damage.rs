//! Decoding detects any corruption in storage or transit, and never panics.

use std::panic::{AssertUnwindSafe, catch_unwind};

use elacsym_engine::error::{Error, ErrorKind};
use elacsym_engine::format::wal;

use super::goldens::{GOLDENS, Golden};

/// The error from decoding corrupt bytes; fails if decoding panics or succeeds.
pub(crate) fn refusal(golden: &Golden, bytes: &[u8], damage: &str) -> Error {
    let object = golden.object;
    let decoded = catch_unwind(AssertUnwindSafe(|| (golden.decodes)(bytes)))
        .unwrap_or_else(|_| panic!("{object}, {damage}: decoding panics"));
    match decoded {
        Err(error) => error,
        Ok(_) => panic!("{object}, {damage}: decodes"),
    }
}

#[test]
fn golden_object_with_any_flipped_bit_or_byte_is_reported_as_corrupt() {
    for golden in GOLDENS {
        let good = golden.read();
        for at in 0..good.len() {
            for mask in [0xff, 1, 2, 4, 8, 16, 32, 64, 128] {
                let mut bad = good.clone();
                bad[at] ^= mask;
                let damage = format!("byte {at} xor {mask:#x}");
                let error = refusal(golden, &bad, &damage);
                // Never `unknown_format`: checksums are verified before the level.
                assert_eq!(
                    error.kind(),
                    ErrorKind::Corrupted,
                    "{}, {damage}: {error}",
                    golden.object
                );
            }
        }
    }
}

#[test]
fn golden_object_truncated_at_any_length_is_reported_as_corrupt() {
    for golden in GOLDENS {
        let good = golden.read();
        for length in 0..good.len() {
            let error = refusal(golden, &good[..length], &format!("cut to {length}"));
            assert_eq!(error.kind(), ErrorKind::Corrupted, "{}", golden.object);
        }
    }
}

#[test]
fn golden_object_with_an_appended_byte_is_reported_as_corrupt() {
    for golden in GOLDENS {
        let mut bad = golden.read();
        bad.push(0);
        let error = refusal(golden, &bad, "one byte more");
        assert_eq!(error.kind(), ErrorKind::Corrupted, "{}", golden.object);
    }
}

/// An anchor check reads only the header, so the header must be verifiable alone.
#[test]
fn flipped_byte_in_a_slot_header_is_detected_without_the_body() {
    for golden in GOLDENS.iter().filter(|golden| golden.is_slot()) {
        let good = golden.read();
        assert!(wal::decode_header("slot", &good[..wal::HEADER_BYTES]).is_ok());
        for at in 0..wal::HEADER_BYTES {
            let mut bad = good[..wal::HEADER_BYTES].to_vec();
            bad[at] ^= 0xff;
            let error = wal::decode_header("slot", &bad).expect_err("a damaged header is refused");
            assert_eq!(error.kind(), ErrorKind::Corrupted, "byte {at}");
            assert!(wal::decode_header("slot", &good[..at]).is_err());
        }
    }
}

/// An object is never decoded as another kind, even with valid checksums.
#[test]
fn golden_object_decoded_as_another_kind_is_reported_as_corrupt() {
    for golden in GOLDENS {
        for other in GOLDENS.iter().filter(|other| !other.is_of_kind_of(golden)) {
            let damage = format!("the bytes of {}", other.object);
            let error = refusal(golden, &other.read(), &damage);
            assert_eq!(error.kind(), ErrorKind::Corrupted, "{}", golden.object);
        }
    }
}
