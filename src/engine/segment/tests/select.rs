//! Filter evaluation on the indexes of a stored segment.

use super::*;
use crate::filter::pattern::Syntax;
use crate::filter::{self, BoundFilter, Comparison, Members, Pattern, RowMask, Target};

fn compare(target: Target, comparison: Comparison, operand: Value) -> BoundFilter {
    BoundFilter::Compare {
        target,
        comparison,
        operand,
    }
}

const COMPARISONS: [Comparison; 5] = [
    Comparison::Eq,
    Comparison::Lt,
    Comparison::Lte,
    Comparison::Gt,
    Comparison::Gte,
];

/// A filter of each kind that indexes support.
fn filters() -> Vec<BoundFilter> {
    let (number_target, text_target) = (Target::Attribute(NUMBER), Target::Attribute(TEXT));
    let long = format!("{} ", 4_000).repeat(700);
    let glob = Pattern::compile("31*", Syntax::Glob { fold_case: false }).expect("legal");
    vec![
        compare(number_target, Comparison::Gte, Value::Int(97)),
        compare(text_target, Comparison::Eq, Value::String(long.into())),
        compare(text_target, Comparison::Lt, Value::String("3".into())),
        BoundFilter::Missing(TEXT),
        BoundFilter::Matches {
            target: text_target,
            pattern: Arc::new(glob),
        },
        compare(Target::Id, Comparison::Gt, Value::Uint(9_999)),
    ]
}

#[tokio::test]
async fn index_selection_matches_filter_evaluation_on_rows() {
    let setup = Setup::new().await;
    let reader = setup.reader();
    let ids = [0, 1, 2, 5_000, 5_001, 2 * N_ROWS - 2, 2 * N_ROWS, u64::MAX];
    let by_id = ids.into_iter().flat_map(|id| {
        COMPARISONS.map(|comparison| compare(Target::Id, comparison, Value::Uint(id)))
    });
    let id_set = Members::of(&ids.map(Value::Uint)).expect("of one type");
    let id_set = BoundFilter::In {
        target: Target::Id,
        members: id_set,
    };
    let simple_filters = filters();
    let conjunction = BoundFilter::And(vec![
        simple_filters[0].clone(),
        BoundFilter::Not(Box::new(simple_filters[5].clone())),
    ]);
    for filter in by_id.chain([id_set, conjunction]).chain(simple_filters) {
        let selection = reader
            .select(&filter, &Purpose::Rows)
            .await
            .expect("selects");
        assert_eq!(selection.rest, None, "{filter:?}");
        assert!(
            selection.rows == filter::eval(&filter, &setup.rows),
            "{filter:?}"
        );
    }
}

#[tokio::test]
async fn filter_with_many_id_ranges_falls_back_to_row_evaluation() {
    let setup = Setup::new().await;
    let id_bounds = (0..17).map(|id| compare(Target::Id, Comparison::Lt, Value::Uint(id)));
    let any = BoundFilter::Or(id_bounds.collect());
    let selection = setup
        .reader()
        .select(&any, &Purpose::Rows)
        .await
        .expect("selects");
    assert_eq!(selection.rest, Some(any));
    assert_eq!(selection.rows.count(), N_ROWS as usize);
}

#[tokio::test]
async fn repeated_filter_reuses_its_cached_selection() {
    let setup = Setup::new().await;
    let reader = setup.reader();
    let [a, b, ..] = &filters()[..] else {
        panic!("two filters at least");
    };
    // Cache no blocks.
    let scan = || Purpose::Scan(ScanShare::new(0));
    let first_selection = reader.select(a, &scan()).await.expect("selects");
    let gets = setup.gets();
    let repeated_selection = reader.select(a, &scan()).await.expect("selects");
    assert_eq!(
        (setup.gets(), &repeated_selection.rows),
        (gets, &first_selection.rows)
    );
    let other_selection = reader.select(b, &scan()).await.expect("selects");
    assert!(setup.gets() > gets && other_selection.rows != first_selection.rows);
    // The mask keeps its identity until the live rows change, so it can serve as a cache key.
    let live_mask = Arc::new(RowMask::all(N_ROWS as usize));
    let live_selection = first_selection.among(&live_mask);
    assert_eq!(*live_selection, first_selection.rows);
    assert!(Arc::ptr_eq(
        &live_selection,
        &repeated_selection.among(&live_mask)
    ));
    let empty_mask = Arc::new(RowMask::none(N_ROWS as usize));
    assert_eq!(repeated_selection.among(&empty_mask).count(), 0);
}

#[tokio::test]
async fn flipped_byte_anywhere_in_an_index_is_an_error_or_changes_no_selection() {
    let setup = Setup::new().await;
    let filters = filters();
    let expected: Vec<RowMask> = filters
        .iter()
        .map(|filter| filter::eval(filter, &setup.rows))
        .collect();
    let path = setup.segment.index.path.clone();
    let (mut n_errors, mut n_unchanged) = (0, 0);
    let footer = setup.reader().footer().await.expect("a footer");
    // Sample the whole file, plus each section's boundaries, as long texts make up most of it.
    let step = setup.segment.index.bytes as usize / 30;
    let spread_offsets = (0..setup.segment.index.bytes).step_by(step);
    let sections = footer
        .sections()
        .values()
        .filter(|(start, end)| start < end);
    let ends = sections.flat_map(|(start, end)| [*start, (start + end) / 2, end - 1]);
    for offset in spread_offsets.chain(ends).collect::<Vec<_>>() {
        setup.damage(&path, offset).await;
        let reader = setup.reader();
        for (filter, expected) in filters.iter().zip(&expected) {
            match reader.select(filter, &Purpose::Rows).await {
                Ok(selection) => {
                    assert!(
                        selection.rest.is_none() && selection.rows == *expected,
                        "{offset} {filter:?}"
                    );
                    n_unchanged += 1;
                }
                Err(error) => {
                    assert_eq!(
                        error.kind(),
                        ErrorKind::Corrupted,
                        "{offset} {filter:?}: {error}"
                    );
                    let names_object = error.object() == Some(path.as_str());
                    assert!(names_object || error.message().contains(&path), "{error}");
                    n_errors += 1;
                }
            }
        }
        setup.damage(&path, offset).await;
    }
    assert!(
        n_errors > 20 && n_unchanged > 60,
        "{n_errors} {n_unchanged}"
    );
}
