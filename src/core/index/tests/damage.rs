//! Corrupt and mismatched indexes.

use super::*;

#[test]
fn attribute_index_directory_round_trips_and_never_panics_if_corrupt() {
    for (kind, spread) in [
        (AttributeType::Scalar(ScalarType::Int), Spread::Wild),
        (AttributeType::Scalar(ScalarType::String), Spread::Wild),
        (AttributeType::Array(ScalarType::Float), Spread::Few(9)),
    ] {
        let sample = Sample::new(kind, spread, 2_000, 8);
        let bytes = sample.index.encode();
        assert_eq!(sample.decode(&bytes).unwrap(), *sample.index, "{kind}");
        for at in 0..bytes.len() {
            let cut = sample.decode(&bytes[..at]).unwrap_err();
            assert_eq!(cut.kind(), ErrorKind::Corrupted);
            for mask in [1, 0x80, 0xff] {
                let mut damaged = bytes.clone();
                damaged[at] ^= mask;
                let Ok(index) = sample.decode(&damaged) else {
                    continue;
                };
                // The footer hash normally catches this.
                let _ = verify(&index, &sample.chunks, ATTR, &sample.pages());
            }
        }
    }
}

#[test]
fn flipped_bit_in_an_index_fails_verification_or_changes_no_result() {
    for (kind, spread, n_rows) in [
        (AttributeType::Scalar(ScalarType::Int), Spread::Wild, 1_500),
        (
            AttributeType::Scalar(ScalarType::Uint),
            Spread::Few(7),
            1_500,
        ),
        (
            AttributeType::Scalar(ScalarType::String),
            Spread::Few(60),
            3_000,
        ),
        (
            AttributeType::Array(ScalarType::String),
            Spread::Few(60),
            3_000,
        ),
        (AttributeType::Array(ScalarType::Bool), Spread::Wild, 9_000),
    ] {
        let sample = Sample::new(kind, spread, n_rows, 9);
        let leaves = sample.leaves(&mut TestRng(3));
        let step = (sample.file.len() - BEFORE).div_ceil(700);
        let mut refused = 0;
        for at in (BEFORE..sample.file.len()).step_by(step) {
            let mut damaged = sample.file.to_vec();
            damaged[at] ^= 1 << (at % 8);
            let damaged = Bytes::from(damaged);
            let proof = verify(&sample.index, &sample.chunks, ATTR, &Pages::whole(&damaged));
            let Err(error) = proof else {
                for leaf in &leaves {
                    let (found, _) = sample.select(leaf, &damaged).unwrap();
                    assert!(found == filter::eval(leaf, &sample.whole), "{kind} at {at}");
                }
                continue;
            };
            refused += 1;
            let known = [ErrorKind::Corrupted, ErrorKind::Internal];
            assert!(known.contains(&error.kind()), "{error}");
            for leaf in &leaves {
                // Checksums normally catch this. A wrong result or an error is fine; a panic is not.
                let _ = sample.select(leaf, &damaged);
            }
        }
        assert!(refused > 100, "{kind}: {refused}");
    }
}

#[test]
fn attribute_index_fails_verification_against_different_rows() {
    for kind in kinds() {
        let sample = Sample::new(kind, Spread::Few(50), 900, 4);
        let other = Sample::new(kind, Spread::Few(50), 900, 5);
        assert!(
            verify(&sample.index, &other.chunks, ATTR, &sample.pages()).is_err(),
            "{kind}"
        );
        let fewer = &sample.chunks[..1];
        assert!(
            verify(&sample.index, fewer, ATTR, &sample.pages()).is_err(),
            "{kind}"
        );
    }
}
