//! The targets of `tests/fuzz/`, on seeded mutations of their valid inputs.

use std::panic::catch_unwind;

use elacsym_engine::runtime::SeededEntropy;
use elacsym_engine::types::Entropy;

use crate::fuzz_targets::TARGETS;

/// Mutations for each target, unless `ELACSYM_TEST_FUZZ_CASES` is set.
const CASES: u64 = 100;

/// Bytes that decoders treat specially: the extremes of lengths in each encoding, and syntax.
#[rustfmt::skip]
const SPECIAL: &[&[u8]] = &[
    b"\0", b"\xff", b"\x7f", b"\x80", b"\xff\xff\xff\x7f", b"\xff\xff\xff\xff\xff\xff\xff\x7f", b"\xfe\xff\xff\xff\x0f", b"\0\0\0\0",
    b"\"", b"'", b"\\", b",", b"\n", b"\r", b"(", b")", b"[", b"]", b"{", b"}", b":", b"*", b"^", b"~", b"-", b".", b" ",
    b"\xc3\xa9", b"\xef\xbb\xbf", b"\xf0\x9f\x98\x80", b"\\ud800", b"null", b"1e999", b"18446744073709551616", b"-9223372036854775808",
];

fn mutation(seeds: &[Vec<u8>], case: u64) -> Vec<u8> {
    let entropy = SeededEntropy::new(case);
    let below = |end: usize| (entropy.next_u128() % end as u128) as usize;
    let mut bytes = seeds[below(seeds.len())].clone();
    // A shift breaks all offsets of a binary file at once.
    let n_kinds = if bytes.is_ascii() || below(8) == 0 {
        8
    } else {
        4
    };
    for _ in 0..=below(3) {
        if bytes.is_empty() {
            break;
        }
        let (at, special) = (below(bytes.len()), SPECIAL[below(SPECIAL.len())]);
        let end = bytes.len().min(at + 1 + below(12));
        match below(n_kinds) {
            0 => bytes[at] ^= 1 << below(8),
            1 => bytes[at] = bytes[at].wrapping_add([1, 2, 254, 255][below(4)]),
            2 | 3 => bytes[at..]
                .iter_mut()
                .zip(special)
                .for_each(|(byte, new)| *byte = *new),
            4 => drop(bytes.splice(at..at, special.repeat([1, 1, 1, 300][below(4)]))),
            5 => drop(bytes.splice(at..at, bytes[at..end].repeat([1, 2, 100][below(3)]))),
            6 => drop(bytes.drain(at..end)),
            _ => bytes.truncate(at),
        }
    }
    bytes
}

#[allow(
    clippy::disallowed_methods,
    reason = "a longer run is asked for by a variable"
)]
fn check(name: &str) {
    let cases = std::env::var("ELACSYM_TEST_FUZZ_CASES")
        .map_or(CASES, |cases| cases.parse().expect("a number"));
    let target = TARGETS
        .iter()
        .find(|target| target.name == name)
        .expect("a target");
    let seeds = (target.seeds)();
    for (at, seed) in seeds.iter().enumerate() {
        assert!((target.run)(seed), "{name}: seed {at} is refused");
    }
    for case in 0..cases {
        let input = mutation(&seeds, case);
        let ran = catch_unwind(|| (target.run)(&input));
        assert!(ran.is_ok(), "{name}, case {case}: {}", input.escape_ascii());
    }
}

macro_rules! targets {
    ($($name:ident)*) => {
        mod mutation_is_no_server_error {
            $(#[test]
            fn $name() {
                super::check(stringify!($name));
            })*
        }

        #[test]
        fn every_fuzz_target_has_a_test() {
            assert_eq!(TARGETS.map(|target| target.name), [$(stringify!($name)),*]);
        }
    };
}

targets!(csv json npy arrow parquet compressed filter sql search token claims);
