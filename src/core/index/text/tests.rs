#![allow(clippy::indexing_slicing, reason = "tests index what they made")]

use std::sync::Arc;

use arrow_array::{RecordBatch, StringArray, UInt64Array};
use bytes::Bytes;
use proptest::prelude::*;

use super::list::{BLOCK_ROWS, Block, List, put_list};
use super::*;
use crate::filter::RowMask;
use crate::index::ScoredRow;
use crate::rows::layout;
use crate::types::tokens::{Occurrence, Symbols};
use crate::types::{AttrId, AttributeType, Factor, FullText, NamespaceSchema, ScalarType};

const ATTR: AttrId = AttrId(0);

/// A whitespace tokenizer.
fn cut(texts: &[&str], each: &mut dyn FnMut(&str, Occurrence)) {
    let tokens = texts.iter().flat_map(|text| text.split_whitespace());
    tokens.zip(0..).for_each(|(token, position)| {
        each(
            token,
            Occurrence {
                position,
                ..Occurrence::default()
            },
        )
    });
}

fn rows(texts: &[Option<String>]) -> RecordBatch {
    let mut schema = NamespaceSchema::default();
    let kind = AttributeType::Scalar(ScalarType::String);
    schema.add("t", kind, false).expect("legal");
    let ids = UInt64Array::from_iter_values(0..texts.len() as u64);
    let texts = StringArray::from_iter(texts);
    let columns: Vec<arrow_array::ArrayRef> = vec![Arc::new(ids), Arc::new(texts)];
    RecordBatch::try_new(layout::arrow_schema(&schema), columns).expect("rows")
}

/// Builds an index, and a file that holds it at a non-zero offset.
fn made(texts: &[Option<String>]) -> (TextIndex, Bytes) {
    let chunks = [rows(texts)];
    let draft = build_text(&chunks, ATTR, 100, cut).expect("built");
    let mut file = vec![7; 100];
    let mut places = Vec::new();
    for (section, bytes) in draft.sections {
        let start = file.len() as u64;
        file.extend(bytes);
        places.push((section, start..file.len() as u64));
    }
    let file = Bytes::from(file);
    let place = |wanted: TextSection| {
        let found = places.iter().find(|(section, _)| *section == wanted);
        Ok(found.expect("a section").1.clone())
    };
    let index = TextIndex::decode(texts.len() as u32, place, &draft.index.encode());
    let index = index.expect("decodes");
    assert_eq!(index, draft.index);
    verify_text(&index, &draft.sums, &file).expect("proved");
    verify_positions(&index, draft.position_sum, &file).expect("proved");
    (index, file)
}

fn postings(index: &TextIndex, file: &Bytes, tokens: &[&str], prefix: Option<&str>) -> Postings {
    let part = |range: Range<u64>| {
        let bytes = file.slice(range.start as usize..range.end as usize);
        (range, bytes)
    };
    let tokens: Vec<Box<str>> = tokens.iter().map(|token| (*token).into()).collect();
    let blocks: Vec<_> = index
        .blocks(&tokens, prefix)
        .into_iter()
        .map(part)
        .collect();
    let found = index.find(&tokens, prefix, &blocks).expect("found");
    let lists: Vec<_> = found.lists().into_iter().map(part).collect();
    let (_, lengths) = part(index.lengths());
    Postings::open(index, found, &lists, lengths).expect("opened")
}

/// Term `n` occurs in about one in `n + 1` texts; lengths vary widely.
fn texts(n_rows: usize, seed: u64) -> Vec<Option<String>> {
    let mut state = seed;
    let mut next = move || {
        state = state
            .wrapping_mul(6_364_136_223_846_793_005)
            .wrapping_add(1);
        state >> 33
    };
    let text = |row: usize, next: &mut dyn FnMut() -> u64| {
        if next().is_multiple_of(23) {
            return None;
        }
        let n_words = match row / 3_000 % 2 {
            0 => next() % 12,
            _ => next() % 90,
        };
        let word = |_| {
            let spread = next() % 400 + 1;
            format!("w{}", next() % spread)
        };
        Some((0..n_words).map(word).collect::<Vec<_>>().join(" "))
    };
    (0..n_rows).map(|row| text(row, &mut next)).collect()
}

/// Brute-force BM25.
fn naive(
    texts: &[Option<String>],
    live: &RowMask,
    settings: &FullText,
    asked: &[(&str, u32)],
) -> Vec<(u32, f64)> {
    let words = |row: usize| -> Vec<&str> {
        let text = texts[row].as_deref().unwrap_or_default();
        text.split_whitespace().collect()
    };
    let all: Vec<(usize, Vec<&str>)> = live.iter().map(|row| (row, words(row))).collect();
    let with_text: Vec<_> = all.iter().filter(|(_, words)| !words.is_empty()).collect();
    let n_texts = with_text.len() as f64;
    let n_words: usize = with_text.iter().map(|(_, words)| words.len()).sum();
    let average = n_words as f64 / n_texts;
    let FullText { k1, b, k3, .. } = *settings;
    let n_having = |token| {
        all.iter()
            .filter(|(_, words)| words.contains(token))
            .count() as f64
    };
    let having: Vec<f64> = asked.iter().map(|(token, _)| n_having(token)).collect();
    let mut scored = Vec::new();
    for (row, words) in &all {
        let mut score = 0.0;
        for ((token, times), having) in asked.iter().zip(&having) {
            let count = words.iter().filter(|word| *word == token).count() as f64;
            if count == 0.0 {
                continue;
            }
            let rarity = (1.0 + (n_texts - having + 0.5) / (having + 0.5)).ln();
            let length = words.len() as f64 / average;
            let part = count * (k1.0 + 1.0) / (count + k1.0 * (1.0 - b.0 + b.0 * length));
            let times = f64::from(*times);
            score += rarity * part * times * (k3.0 + 1.0) / (times + k3.0);
        }
        if score > 0.0 {
            scored.push((*row as u32, score));
        }
    }
    scored.sort_by(|a, b| b.1.total_cmp(&a.1).then(a.0.cmp(&b.0)));
    scored
}

fn assert_alike(found: &[ScoredRow], expected: &[(u32, f64)], what: &str) {
    assert_eq!(found.len(), expected.len(), "{what}");
    for (found, (row, score)) in found.iter().zip(expected) {
        let is_near = (found.score - score).abs() <= 1e-9 * score;
        assert!(is_near, "{what}: {found:?}, expected {row} {score}");
    }
    // Rows whose scores differ by rounding may change places.
    let mut rows: Vec<u32> = found.iter().map(|found| found.row).collect();
    let mut others: Vec<u32> = expected.iter().map(|(row, _)| *row).collect();
    let last = expected.last().map_or(0.0, |(_, score)| *score);
    let above = |(_, score): &&(u32, f64)| *score > last * (1.0 + 1e-9);
    let sure = expected.iter().filter(above).count();
    rows.truncate(sure);
    others.truncate(sure);
    rows.sort_unstable();
    others.sort_unstable();
    assert_eq!(rows, others, "{what}");
}

#[test]
fn bm25_top_k_matches_reference_for_varied_parameters_and_deletions() {
    let texts = texts(9_000, 5);
    let (index, file) = made(&texts);
    let all = RowMask::all(texts.len());
    let half = RowMask::from_fn(texts.len(), |row| {
        row % 3 != 1 && !(2_000..4_500).contains(&row)
    });
    let nearly_all = RowMask::from_fn(texts.len(), |row| row != 17 && row % 2_500 != 2_499);
    let queries: [&[(&str, u32)]; 7] = [
        &[("w0", 1)],
        &[("w0", 1), ("w1", 1), ("w150", 1)],
        &[("w2", 3), ("w399", 1)],
        &[("none", 1), ("w7", 1)],
        &[("none", 1)],
        &[],
        &[
            ("w0", 1),
            ("w1", 2),
            ("w2", 1),
            ("w3", 1),
            ("w4", 1),
            ("w5", 5),
        ],
    ];
    for (k1, b, k3) in [(1.2, 0.75, 8.0), (0.1, 0.0, 0.5), (30.0, 1.0, 1e6)] {
        let settings = FullText {
            k1: Factor(k1),
            b: Factor(b),
            k3: Factor(k3),
            ..FullText::default()
        };
        for (asked, live) in queries
            .iter()
            .flat_map(|asked| [&all, &half, &nearly_all].map(|live| (asked, live)))
        {
            let what = format!("{k1} {b} {k3} {asked:?} of {}", live.count());
            let tokens: Vec<&str> = asked.iter().map(|(token, _)| *token).collect();
            let times: Vec<u32> = asked.iter().map(|(_, times)| *times).collect();
            let postings = postings(&index, &file, &tokens, None);
            let scorer = Scorer::new(&settings, &times, &postings.count(live).expect("counted"));
            let expected = naive(&texts, live, &settings, asked);
            for k in [1, 10, 200, 20_000] {
                let found = postings.best(&scorer, live, k, 0.0).expect("searched");
                let expected = &expected[..k.min(expected.len())];
                assert_alike(&found, expected, &what);
                // An external score floor must not prune competitive rows.
                let floor = expected
                    .last()
                    .map_or(1.0, |(_, score)| score * (1.0 - 1e-9));
                let floored = postings.best(&scorer, live, k, floor).expect("searched");
                assert_eq!(floored, found, "{what}");
            }
            let mut every = postings.all(&scorer, live).expect("searched");
            assert!(every.is_sorted_by(|a, b| a.row < b.row), "{what}");
            every.sort_by(|a, b| b.score.total_cmp(&a.score).then(a.row.cmp(&b.row)));
            assert_alike(&every, &expected, &what);
        }
    }
}

#[test]
fn pruned_search_of_long_queries_equals_the_head_of_a_full_ranking() {
    let texts = texts(20_000, 7);
    let (index, file) = made(&texts);
    let masks = [
        RowMask::all(texts.len()),
        RowMask::from_fn(texts.len(), |row| row % 7 == 0),
    ];
    for n_tokens in 2..=24_usize {
        // Squares give a few frequent tokens and many rare ones.
        let mut tokens: Vec<String> = (0..n_tokens)
            .map(|at| format!("w{}", at * at * 399 / (n_tokens - 1).pow(2)))
            .collect();
        tokens.sort();
        tokens.dedup();
        let tokens: Vec<&str> = tokens.iter().map(String::as_str).collect();
        let prefix = (n_tokens % 3 == 0).then_some("w38");
        let postings = postings(&index, &file, &tokens, prefix);
        let corpus = postings.count(&masks[0]).expect("counted");
        let scorer = Scorer::new(&FullText::default(), &vec![1; tokens.len()], &corpus);
        for rows in &masks {
            let mut ranking = postings.all(&scorer, rows).expect("searched");
            ranking.sort_by(|a, b| b.score.total_cmp(&a.score).then(a.row.cmp(&b.row)));
            for k in [1, 10, 100] {
                let found = postings.best(&scorer, rows, k, 0.0).expect("searched");
                assert_eq!(found, ranking[..k], "{tokens:?} {prefix:?} {k}");
            }
        }
    }
}

#[test]
fn bm25_with_extreme_k1_still_scores_every_matching_row() {
    let texts = texts(900, 11);
    let (index, file) = made(&texts);
    let all = RowMask::all(texts.len());
    let asked = ["w0", "w1", "w9"].map(|token| (token, 1));
    let postings = postings(&index, &file, &asked.map(|(token, _)| token), None);
    let counted = postings.count(&all).expect("counted");
    let weighed = |k1| FullText {
        k1: Factor(k1),
        ..FullText::default()
    };
    let search = |k1| {
        let scorer = Scorer::new(&weighed(k1), &[1, 1, 1], &counted);
        let mut found = postings.all(&scorer, &all).expect("searched");
        found.sort_by(|a, b| b.score.total_cmp(&a.score).then(a.row.cmp(&b.row)));
        found
    };
    let expected = naive(&texts, &all, &weighed(1e17), &asked);
    assert_alike(&search(1e17), &expected, "1e17");
    // The reference formula overflows for this value.
    let found = search(f64::MAX);
    assert!(found.len() == expected.len() && found.iter().all(|one| one.score > 0.0));
}

#[test]
fn postings_from_pruned_windows_do_not_score_in_later_windows() {
    // Blocks of the frequent token start in pruned windows. With 4,096-row windows, their earlier rows share window offsets
    // with rows of the rare token.
    let text = |row: usize| match (row % 40, row % 10_000) {
        (0, _) => "often",
        (_, 16) => "rare",
        _ => "other words",
    };
    let texts: Vec<Option<String>> = (0..50_000).map(|row| Some(text(row).to_owned())).collect();
    let (index, file) = made(&texts);
    let all = RowMask::all(texts.len());
    let postings = postings(&index, &file, &["often", "rare"], None);
    let settings = FullText::default();
    let scorer = Scorer::new(&settings, &[1, 1], &postings.count(&all).expect("counted"));
    let expected = naive(&texts, &all, &settings, &[("often", 1), ("rare", 1)]);
    for k in 1..=5 {
        let found = postings.best(&scorer, &all, k, 0.0).expect("searched");
        assert_alike(&found, &expected[..k], &k.to_string());
    }
}

#[test]
fn prefix_match_scores_one_and_token_filters_match_all_or_any() {
    let texts = ["ab ab x", "abc", "x y", "ab y", ""].map(|text| Some(text.to_owned()));
    let (index, file) = made(&texts);
    let rows = |mask: RowMask| mask.iter().collect::<Vec<_>>();
    let x = postings(&index, &file, &["x"], Some("ab"));
    let all = RowMask::all(texts.len());
    let scorer = Scorer::new(&FullText::default(), &[1], &x.count(&all).expect("counted"));
    let found = x.all(&scorer, &all).expect("searched");
    let found: Vec<(u32, bool)> = found
        .iter()
        .map(|one| (one.row, one.score == 1.0))
        .collect();
    assert_eq!(found, [(0, false), (1, true), (2, false), (3, true)]);
    assert_eq!(rows(x.matching(true).expect("found")), [0]);
    assert_eq!(rows(x.matching(false).expect("found")), [0, 1, 2, 3]);
    let none = postings(&index, &file, &["x", "none"], None);
    assert_eq!(rows(none.matching(true).expect("found")), [0; 0]);
    assert_eq!(rows(none.matching(false).expect("found")), [0, 2]);
    assert_eq!(Postings::none(9).matching(false).expect("found").len(), 9);
}

#[test]
fn text_index_fails_verification_against_different_tokens_or_lengths() {
    let texts = |last: &str| ["a b", "a", "", last].map(|text| Some(text.to_owned()));
    let (index, file) = made(&texts("b b c"));
    for (other, is_alike) in [("c b b", true), ("b c c", false), ("b b", false)] {
        let draft = build_text(&[rows(&texts(other))], ATTR, 0, cut).expect("built");
        let proved = verify_text(&index, &draft.sums, &file);
        assert_eq!(proved.is_ok(), is_alike, "{other}");
        assert!(
            verify_positions(&index, draft.position_sum, &file).is_err(),
            "{other}"
        );
    }
    // Corrupt only the lengths.
    let mut damaged = file.to_vec();
    damaged[index.lengths().start as usize] += 1;
    let draft = build_text(&[rows(&texts("b b c"))], ATTR, 0, cut).expect("built");
    assert!(verify_text(&index, &draft.sums, &damaged.into()).is_err());
}

#[test]
fn corrupt_posting_list_is_refused_or_stays_within_row_bounds() {
    let rows: Vec<u32> = (0..1_000).map(|at| at * 7 + at % 3).collect();
    let counts: Vec<u32> = rows.iter().map(|row| 1 + row % 5 * (row % 2)).collect();
    let mut bytes = Vec::new();
    put_list(&mut bytes, &rows, &counts, |row| row % 100);
    let read = |bytes: &[u8]| {
        let list = List::open_stored(Bytes::copy_from_slice(bytes), 1_000, 8_000)?;
        let mut found = Vec::new();
        list.each_posting(|row, count| found.push((row, count)))?;
        Ok::<_, crate::error::Error>(found)
    };
    let expected: Vec<(u32, u32)> = rows.iter().copied().zip(counts).collect();
    assert_eq!(read(&bytes).expect("reads"), expected);
    for at in (0..bytes.len()).step_by(3) {
        let mut damaged = bytes.clone();
        damaged[at] ^= 0x81;
        if let Ok(found) = read(&damaged) {
            assert!(found.iter().all(|(row, _)| *row < 8_000));
        }
        assert!(read(&bytes[..at]).is_err());
    }
}

proptest! {
    #[test]
    fn random_posting_list_round_trips(steps in proptest::collection::vec((1_u32..5_000, 1_u32..70_000), 1..400)) {
        let mut next = 0;
        let (rows, counts): (Vec<u32>, Vec<u32>) = steps
            .iter()
            .map(|(step, count)| {
                next += step;
                (next - 1, *count)
            })
            .unzip();
        let mut bytes = Vec::new();
        put_list(&mut bytes, &rows, &counts, |row| row % 9);
        let list = List::open_stored(bytes.into(), rows.len() as u32, next).expect("opens");
        let mut block = Block::default();
        for at in 0..rows.len().div_ceil(BLOCK_ROWS) {
            list.read(at, &mut block).expect("reads");
            let part = at * BLOCK_ROWS..rows.len().min((at + 1) * BLOCK_ROWS);
            prop_assert_eq!(block.rows(), &rows[part.clone()]);
            prop_assert_eq!(block.counts(), &counts[part]);
        }
    }
}

#[test]
fn terms_with_prefixes_are_those_of_a_full_listing_across_blocks() {
    let word = |number: u32| format!("{:x}", number.wrapping_mul(2_654_435_761) >> (number % 20));
    let texts = Vec::from_iter((0..20_000).map(|number| Some(word(number))));
    let index = TextInMemory::of(&[rows(&texts)], ATTR, cut).expect("an index");
    let all = index.terms(&[String::new()], |_| true).expect("terms");
    for (length, step) in [(1, 2), (2, 3), (3, 1), (4, 7), (5, 101)] {
        let numbers = (0..1_u32 << (4 * length)).step_by(step);
        let prefixes = Vec::from_iter(numbers.map(|number| format!("{number:0length$x}")));
        let has_prefix = |term: &str| {
            term.get(..length)
                .is_some_and(|start| prefixes.binary_search(&start.to_owned()).is_ok())
        };
        let expected = Vec::from_iter(all.iter().filter(|term| has_prefix(term)).cloned());
        assert!(!expected.is_empty());
        assert_eq!(
            index.terms(&prefixes, |_| true).expect("terms"),
            expected,
            "{length}"
        );
    }
}

#[test]
fn symbols_are_stored_in_the_high_bits_of_a_position() {
    let with_symbols = |_: &[&str], each: &mut dyn FnMut(&str, Occurrence)| {
        each(
            "c",
            Occurrence {
                position: 3,
                symbols: Symbols::among(b"+@"),
            },
        );
    };
    let draft = build_text(&[rows(&[Some(String::new())])], ATTR, 0, with_symbols);
    let positions = vec![0x83, 0x80, 0x80, 0x80, 0x80, 0x80, 0xc0, 0x10];
    assert_eq!(
        draft.expect("built").sections[0],
        (TextSection::Positions, positions)
    );
}

#[test]
fn near_best_has_the_top_rows_of_a_weighted_sum_and_few_others() {
    let n_rows = 9_000;
    let clauses = [
        (1, ["w0", "w7"], None, 1.0),
        (2, ["w1", "w30"], Some("w2"), 0.3),
        (1, ["w12", "w3"], None, 2.5),
    ];
    let live = RowMask::from_fn(n_rows, |row| row % 5 > 0);
    let clauses = clauses.map(|(seed, tokens, prefix, factor)| {
        let (index, file) = made(&texts(n_rows, seed));
        let postings = postings(&index, &file, &tokens, prefix);
        let scorer = Scorer::new(
            &FullText::default(),
            &[1, 1],
            &postings.count(&live).expect("counts"),
        );
        (postings, scorer, factor)
    });
    let addends = clauses.each_ref().map(|(postings, scorer, factor)| Addend {
        postings,
        scorer,
        factor: *factor,
    });
    let mut sums = vec![0.0; n_rows];
    for addend in &addends {
        for hit in addend.postings.all(addend.scorer, &live).expect("scores") {
            sums[hit.row as usize] += addend.factor * hit.score;
        }
    }
    let mut descending = sums.clone();
    descending.sort_by(|a, b| b.total_cmp(a));
    for k in [1, 10, 300] {
        let (found, floor) = near_best(&addends, &live, k, 0.0).expect("rows");
        let kth_score = descending[k - 1];
        assert!(0.0 < floor && floor <= kth_score);
        for (row, sum) in sums.iter().enumerate() {
            assert!(
                found.contains(row) == (*sum >= kth_score) || (sum - kth_score).abs() < 1e-6,
                "{k}: {row}"
            );
            assert!(found.contains(row) || *sum < kth_score, "{k}: {row}");
        }
    }
}
