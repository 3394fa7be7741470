//! Aggregates must equal a naive loop over all documents, wherever those are stored.

use super::*;
use crate::query::BoundTotals;
use crate::query::reply::{Group, SubqueryResult, Total};
use crate::query::request::{Aggregate, Fold, GroupBy, Paging};
use crate::read::aggregate::totals;

fn aggregate(groups: &[(&str, bool)], limit: usize, filter: Option<Filter>) -> Aggregate {
    let fold = |label: &str, fold| (label.to_owned(), fold);
    Aggregate {
        offset: 0,
        folds: vec![
            fold("count", Fold::Count),
            fold("ints", Fold::Sum("int".to_owned())),
            fold("floats", Fold::Sum("float".to_owned())),
        ],
        groups: groups
            .iter()
            .map(|(name, each)| GroupBy {
                label: (*name).to_owned(),
                attribute: (*name).to_owned(),
                each: *each,
            })
            .collect(),
        limit,
        paging: Paging::Off,
        filter,
    }
}

/// The group keys of a document.
fn keys_of(world: &World, document: &Document, groups: &[(&str, bool)]) -> Vec<Vec<Value>> {
    let mut keys = vec![Vec::new()];
    for (name, each) in groups {
        let attr = world.attr(name);
        let entry = document.iter().find(|(entry_attr, _)| *entry_attr == attr);
        let values = match (entry.map(|(_, value)| value), each) {
            (None, _) => vec![Value::Null],
            (Some(Value::Array(elements)), true) => {
                let mut distinct: Vec<Value> = Vec::new();
                for element in elements.iter() {
                    if !distinct.contains(element) {
                        distinct.push(element.clone());
                    }
                }
                distinct
            }
            (Some(value), _) => vec![value.clone()],
        };
        keys = keys
            .into_iter()
            .flat_map(|key| {
                values.iter().map(move |value| {
                    let mut key: Vec<Value> = key.clone();
                    key.push(value.clone());
                    key
                })
            })
            .collect();
    }
    keys
}

/// Sums of halves are exact in any order.
fn naive_totals(world: &World, request: &Aggregate, groups: &[(&str, bool)]) -> Vec<Group> {
    let rows = batch(&world.schema, &world.documents);
    let is_match = match &request.filter {
        None => RowMask::all(rows.num_rows()),
        Some(filter) => filter::eval(&world.bind_filter(filter), &rows),
    };
    let (int, float) = (world.attr("int"), world.attr("float"));
    let mut group_totals: Vec<(Vec<Value>, (i128, i128, f64))> = Vec::new();
    for (row, document) in world.documents.values().enumerate() {
        if !is_match.contains(row) {
            continue;
        }
        for key in keys_of(world, document, groups) {
            let has_same_key = |other_key: &Vec<Value>| {
                let pairs = other_key.iter().zip(&key);
                pairs.into_iter().all(|(a, b)| a.total_cmp(b).is_eq())
            };
            let group_index = match group_totals
                .iter()
                .position(|(other_key, _)| has_same_key(other_key))
            {
                Some(group_index) => group_index,
                None => {
                    group_totals.push((key, (0, 0, 0.0)));
                    group_totals.len() - 1
                }
            };
            let totals = &mut group_totals[group_index].1;
            totals.0 += 1;
            for (attr, value) in document {
                match value {
                    Value::Int(value) if *attr == int => totals.1 += i128::from(*value),
                    Value::Float(value) if *attr == float => totals.2 += value,
                    _ => {}
                }
            }
        }
    }
    group_totals.sort_by(|(a, _), (b, _)| {
        let pairs = a.iter().zip(b);
        let mut orders = pairs.map(|(a, b)| a.total_cmp(b));
        orders
            .find(|order| order.is_ne())
            .unwrap_or(std::cmp::Ordering::Equal)
    });
    group_totals.truncate(request.limit);
    let groups = group_totals
        .into_iter()
        .map(|(key, (count, ints, floats))| Group {
            key,
            totals: vec![
                Total::Integer(count),
                Total::Integer(ints),
                Total::Float(floats),
            ],
        });
    groups.collect()
}

async fn totals_of(source: &Source, request: &Aggregate) -> SubqueryResult {
    let plan = BoundTotals::bind(request, &source.schema).expect("legal");
    let output = totals::run(source, &Arc::new(plan)).await;
    output.expect("an answer").result
}

#[tokio::test]
async fn aggregates_match_a_naive_loop_in_tail_and_segments_under_every_plan() {
    let kinds: [&[(&str, bool)]; 6] = [
        &[],
        &[("int", false)],
        &[("text", false), ("flag", false)],
        &[("float", false), ("int", false)],
        &[("tags", true)],
        &[("text", false), ("tags", true), ("int", false)],
    ];
    for world_seed in 0..2 {
        let mut seed = Seed(world_seed);
        let world = World::new(&mut seed).await;
        let spread = world.spread();
        for round in 0..42 {
            let groups = kinds[round % 6];
            let limit = *seed.pick(&[1, 3, 10_000]);
            let filter = (seed.below(3) > 0).then(|| filter_of(&mut seed, 2));
            let request = aggregate(groups, limit, filter);
            let expected = naive_totals(&world, &request, groups);
            let spread = plans().map(|plan| (format!("{plan:?}"), spread.clone().with_plan(plan)));
            let tail = ("tail".to_owned(), world.together.clone());
            for (place, source) in std::iter::once(tail).chain(spread) {
                let result = match totals_of(&source, &request).await {
                    SubqueryResult::Groups { groups, .. } => groups,
                    SubqueryResult::Totals(totals) => {
                        let totals: Vec<Total> =
                            totals.into_iter().map(|(_, total)| total).collect();
                        // Empty input yields no groups, but ungrouped aggregates are always returned.
                        match totals[0] {
                            Total::Integer(0) => Vec::new(),
                            _ => vec![Group {
                                key: Vec::new(),
                                totals,
                            }],
                        }
                    }
                    other => panic!("no numbers: {other:?}"),
                };
                assert_eq!(result, expected, "{place} {world_seed} {round} {request:?}");
            }
        }
    }
}

#[tokio::test]
async fn unfiltered_count_sends_no_store_requests() {
    let world = World::new(&mut Seed(3)).await;
    let mut request = aggregate(&[], 10_000, None);
    request.folds.truncate(1);
    let result = totals_of(&world.spread(), &request).await;
    let count = Total::Integer(world.documents.len() as i128);
    assert_eq!(
        result,
        SubqueryResult::Totals(vec![("count".into(), count)])
    );
    assert_eq!(world.gets(), 0);
}

#[tokio::test]
async fn aggregate_with_an_indexed_filter_reads_only_indexes_and_caches_them() {
    for (groups, filter) in [
        (&[][..], ints_from(1)),
        (&[("text", false)], ints_from(1)),
        (
            &[],
            Filter::In {
                attribute: "text".to_owned(),
                values: vec![RawValue::String("a".into())],
                negated: false,
            },
        ),
    ] {
        let world = World::new(&mut Seed(4)).await;
        let spread = world.spread();
        let request = aggregate(groups, 10_000, Some(filter));
        totals_of(&spread, &request).await;
        let cold_gets = world.gets();
        let plan = BoundTotals::bind(&request, &spread.schema).expect("legal");
        let output::SubqueryOutput { stats, .. } = totals::run(&spread, &Arc::new(plan))
            .await
            .expect("an answer");
        // Per segment: the footer, and a single read of its small index. The footer of the oldest shows that it has no text.
        let n_searched = stats.segments_searched;
        assert!(n_searched >= 2, "{request:?}");
        assert!(
            (2 * n_searched - 1..=2 * n_searched).contains(&cold_gets),
            "{cold_gets} {request:?}"
        );
        assert_eq!(world.gets(), cold_gets, "{request:?}");
    }
}
