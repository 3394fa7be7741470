//! Filter evaluation.

use super::*;
use crate::types::AttributeStats;

#[test]
fn index_selection_matches_row_scan_for_every_leaf_filter() {
    for (seed, kind) in (1..).zip(kinds()) {
        for (spread, n_rows) in SPREADS
            .into_iter()
            .flat_map(|spread| [1, 64, 1_025, 20_000].map(|n_rows| (spread, n_rows)))
        {
            let sample = Sample::new(kind, spread, n_rows, seed);
            verify(&sample.index, &sample.chunks, ATTR, &sample.pages()).unwrap();
            for leaf in sample.leaves(&mut TestRng(seed)) {
                let (found, _) = sample.select(&leaf, &sample.file).unwrap();
                let expected = filter::eval(&leaf, &sample.whole);
                assert!(found == expected, "{kind} {spread:?} {n_rows}: {leaf:?}");
            }
        }
    }
}

#[test]
fn index_selection_matches_row_scan_for_nested_filters() {
    for (seed, kind) in (100..).zip(kinds()) {
        let sample = Sample::new(kind, Spread::Few(40), 3_000, seed);
        let mut seeded = TestRng(seed);
        for _ in 0..40 {
            let mut leaves = sample.leaves(&mut seeded);
            let mut pick = || leaves.swap_remove(seeded.below(leaves.len() as u64) as usize);
            let not = |filter| BoundFilter::Not(Box::new(filter));
            let elsewhere = BoundFilter::Missing(AttrId(9));
            let tree = match pick() {
                a if a == pick() => a,
                a => BoundFilter::Or(vec![
                    BoundFilter::And(vec![a, not(pick()), elsewhere]),
                    not(BoundFilter::Or(vec![pick(), pick()])),
                    BoundFilter::And(vec![]),
                    BoundFilter::Constant(false),
                ]),
            };
            let tree = match tree {
                BoundFilter::Or(mut parts) => {
                    parts.swap_remove(2);
                    BoundFilter::Or(parts)
                }
                other => other,
            };
            let (found, _) = sample.select(&tree, &sample.file).unwrap();
            assert!(
                found == filter::eval(&tree, &sample.whole),
                "{kind}: {tree:?}"
            );
        }
    }
}

#[test]
fn partly_indexed_filter_splits_into_index_and_scan_parts() {
    let sample = Sample::new(
        AttributeType::Array(ScalarType::Int),
        Spread::Few(3),
        100,
        5,
    );
    let lookup = |attr| match attr {
        ATTR => IndexCoverage::By(Arc::clone(&sample.index)),
        _ => IndexCoverage::Not,
    };
    let here = BoundFilter::Missing(ATTR);
    let there = BoundFilter::Missing(AttrId(1));
    let both = BoundFilter::And(vec![here.clone(), there.clone()]);
    assert_eq!(
        split(&both, by_lookup(&lookup)),
        (Some(here.clone()), Some(there.clone()))
    );
    let any = BoundFilter::Or(vec![here.clone(), there.clone()]);
    assert_eq!(split(&any, by_lookup(&lookup)), (None, Some(any.clone())));
    let not = BoundFilter::Not(Box::new(here.clone()));
    assert_eq!(split(&not, by_lookup(&lookup)), (Some(not.clone()), None));
    // Containing every element is necessary for list equality, but not sufficient.
    let list = BoundFilter::Compare {
        target: Target::Attribute(ATTR),
        comparison: Comparison::Eq,
        operand: Value::Array([Value::Int(-3), Value::Int(-1)].into()),
    };
    let (by_index, by_rows) = split(&list, by_lookup(&lookup));
    assert_eq!(by_rows.as_ref(), Some(&list));
    let (found, _) = sample.select(&by_index.unwrap(), &sample.file).unwrap();
    let exact = filter::eval(&list, &sample.whole);
    assert!(exact.count() > 0 && exact.iter().all(|row| found.contains(row)));
    assert!(found.count() < 60);
}

#[test]
fn id_filters_and_mismatched_operands_fall_back_to_row_scan() {
    let sample = Sample::new(
        AttributeType::Scalar(ScalarType::Int),
        Spread::Few(3),
        100,
        5,
    );
    let lookup = |_| IndexCoverage::By(Arc::clone(&sample.index));
    let compare = |target, operand| BoundFilter::Compare {
        target,
        comparison: Comparison::Eq,
        operand,
    };
    for filter in [
        compare(Target::Id, Value::Uint(1)),
        compare(Target::Attribute(ATTR), Value::Float(f64::NAN)),
        compare(Target::Attribute(ATTR), Value::Uint(1)),
        BoundFilter::AnyElement {
            attr: ATTR,
            comparison: Comparison::Eq,
            operand: Value::Int(1),
        },
    ] {
        let (by_index, by_rows) = split(&filter, by_lookup(&lookup));
        assert!(by_index.is_none() && by_rows.is_some(), "{filter:?}");
    }
}

#[test]
fn index_selection_fetches_at_most_once_for_numbers_and_twice_for_strings() {
    let compare = |comparison, operand| BoundFilter::Compare {
        target: Target::Attribute(ATTR),
        comparison,
        operand,
    };
    let numbers = Sample::new(
        AttributeType::Scalar(ScalarType::Int),
        Spread::Few(90),
        50_000,
        1,
    );
    let texts = Sample::new(
        AttributeType::Scalar(ScalarType::String),
        Spread::Few(90),
        50_000,
        2,
    );
    let text = texts
        .values
        .iter()
        .find(|value| **value != Value::Null)
        .unwrap()
        .clone();
    let rising = Sample::new(
        AttributeType::Scalar(ScalarType::Uint),
        Spread::Rising,
        50_000,
        3,
    );
    for (sample, filter, expected) in [
        (&numbers, compare(Comparison::Lt, Value::Int(3)), 1),
        (&numbers, compare(Comparison::Lt, Value::Int(-9)), 1),
        (&numbers, compare(Comparison::Gt, Value::Int(1_000)), 0),
        (&numbers, BoundFilter::Missing(ATTR), 1),
        (&texts, compare(Comparison::Eq, text.clone()), 2),
        (&texts, compare(Comparison::Lt, text.clone()), 2),
        (&rising, compare(Comparison::Gt, Value::Uint(40_000)), 0),
        (
            &numbers,
            BoundFilter::And(vec![
                compare(Comparison::Lt, Value::Int(3)),
                compare(Comparison::Gt, Value::Int(1)),
                BoundFilter::Missing(ATTR),
            ]),
            1,
        ),
    ] {
        let (found, rounds) = sample.select(&filter, &sample.file).unwrap();
        // Fewer if an earlier fetch covered adjacent bytes.
        assert!(rounds <= expected, "{rounds} rounds: {filter:?}");
        assert!(found == filter::eval(&filter, &sample.whole));
    }
}

#[test]
fn range_filter_on_sorted_column_reads_only_boundary_groups() {
    let kind = AttributeType::Scalar(ScalarType::Uint);
    let values = (0..200_000).map(Value::Uint).collect();
    let sample = Sample::of(kind, values);
    let range = BoundFilter::And(vec![
        BoundFilter::Compare {
            target: Target::Attribute(ATTR),
            comparison: Comparison::Gte,
            operand: Value::Uint(30_000),
        },
        BoundFilter::Compare {
            target: Target::Attribute(ATTR),
            comparison: Comparison::Lt,
            operand: Value::Uint(150_000),
        },
    ]);
    let lookup = |_| IndexCoverage::By(Arc::clone(&sample.index));
    let stats = nothing_known();
    let mut selection = Selection::new(&range, 200_000, &stats, &lookup, &[]);
    let mut pages = Pages::new();
    assert!(selection.resume(&mut pages).unwrap().is_none());
    let ranges = pages.end_round();
    let bytes: u64 = ranges.iter().map(|range| range.end - range.start).sum();
    assert_eq!(ranges.len(), 2);
    assert!(bytes * 5 < sample.file.len() as u64, "{bytes}");
    let (found, rounds) = sample.select(&range, &sample.file).unwrap();
    assert_eq!((found.count(), rounds), (120_000, 1));
}

/// Estimates need not be exact, but plan quality depends on them.
#[test]
fn selectivity_estimate_is_close_to_the_true_share() {
    let compare = |comparison, operand| BoundFilter::Compare {
        target: Target::Attribute(ATTR),
        comparison,
        operand,
    };
    let scalar = AttributeType::Scalar;
    let ints = Sample::new(scalar(ScalarType::Int), Spread::Few(1_000), 20_000, 1);
    let floats = Sample::new(scalar(ScalarType::Float), Spread::Few(4_000), 20_000, 2);
    let rising = Sample::new(scalar(ScalarType::Uint), Spread::Rising, 50_000, 3);
    let texts = Sample::new(scalar(ScalarType::String), Spread::Few(50), 20_000, 4);
    let text = texts
        .values
        .iter()
        .find(|value| **value != Value::Null)
        .unwrap();
    let not = |filter| BoundFilter::Not(Box::new(filter));
    let ten = compare(Comparison::Lt, Value::Int(97));
    for (sample, filter) in [
        (&ints, ten.clone()),
        (&ints, not(ten.clone())),
        (&ints, compare(Comparison::Eq, Value::Int(500))),
        (&ints, BoundFilter::Missing(ATTR)),
        (&floats, compare(Comparison::Gt, Value::Float(300.0))),
        (&rising, compare(Comparison::Gte, Value::Uint(9_000))),
        (&texts, compare(Comparison::Eq, text.clone())),
        (
            &texts,
            BoundFilter::Or(vec![
                compare(Comparison::Eq, text.clone()),
                BoundFilter::Missing(ATTR),
            ]),
        ),
    ] {
        let lookup = |_| IndexCoverage::By(Arc::clone(&sample.index));
        let guess = estimate(&filter, &nothing_known(), &lookup);
        let exact = filter::eval(&filter, &sample.whole).count() as f64;
        let exact = exact / sample.values.len() as f64;
        let off = (guess.share - exact).abs();
        // Half of the floats are 0, which min/max statistics cannot show.
        assert!(off < 0.15, "{filter:?}: {guess:?}, in truth {exact}");
        assert!(guess.bytes <= sample.file.len() as u64);
    }
}

#[test]
fn range_filters_on_sorted_columns_match_row_scan() {
    let mut n_checked = 0;
    for ((seed, kind), spread) in (1..)
        .zip(kinds())
        .flat_map(|case| SPREADS.map(|spread| (case, spread)))
    {
        let (sample, n_rows) = (Sample::new(kind, spread, 1_100, seed), 1_100);
        let lookup = |_| IndexCoverage::By(Arc::clone(&sample.index));
        let leaves = sample.leaves(&mut TestRng(seed));
        let (mut column, mut seeded) = (None, TestRng(seed));
        for leaf in &leaves {
            let other_leaf = &leaves[seeded.below(leaves.len() as u64) as usize];
            let both = BoundFilter::And(vec![leaf.clone(), other_leaf.clone()]);
            let (ranges, rest) = crate::index::split_ranges(&both, &lookup);
            let Some(range) = ranges.first() else {
                continue;
            };
            let column = column.get_or_insert_with(|| {
                let values = crate::index::ColumnRead::new(range).resume(&mut sample.pages());
                Arc::new(crate::index::SortedColumn::new(values.unwrap().unwrap()))
            });
            // Twice, so that one of them is not the narrowest.
            let ranges = vec![(range.clone(), Arc::clone(column)); 2];
            let range_filter = crate::index::RangeFilter::new(ranges).unwrap();
            for stride in [1, 50] {
                let mut rows = RowMask::from_fn(n_rows, |row| row % stride == 0);
                let mut expected = filter::eval(&both, &sample.whole);
                expected.and(&rows);
                rest.iter()
                    .for_each(|rest| rows.and(&filter::eval(rest, &sample.whole)));
                assert!(
                    range_filter.narrow(&rows) == expected,
                    "{kind} {spread:?}: {both:?}"
                );
                n_checked += 1;
            }
        }
    }
    assert!(n_checked > 500, "{n_checked}");
}

#[test]
fn selectivity_of_a_range_with_two_bounds_is_its_width_and_at_least_one_integer() {
    let stats = Stats {
        attributes: vec![AttributeStats {
            attr: ATTR,
            nulls: 0,
            min: Some(Bound::Int(0)),
            max: Some(Bound::Int(1_000)),
            values: None,
            schedule: None,
        }],
        ..nothing_known()
    };
    let bound = |comparison: Comparison, number: i64| BoundFilter::Compare {
        target: Target::Attribute(ATTR),
        comparison,
        operand: Value::Int(number),
    };
    for (low, high, expected_share) in [(400, 500, 0.1), (100, 900, 0.8), (500, 500, 1.0 / 1_001.0)]
    {
        let lower = bound(Comparison::Gte, low);
        let upper = bound(Comparison::Lte, high);
        let is_present = BoundFilter::Not(Box::new(BoundFilter::Missing(ATTR)));
        let upper_as_in_sql = BoundFilter::And(vec![upper.clone(), is_present]);
        for upper in [upper, upper_as_in_sql] {
            let range = BoundFilter::And(vec![lower.clone(), upper]);
            let share = selectivity(&range, &stats, 10_000, &|_| IndexCoverage::Not);
            let is_close = (share - expected_share).abs() < 1e-9;
            assert!(is_close, "{range:?}: {share}");
        }
    }
}
