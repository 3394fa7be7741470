//! Segment statistics: truncated min/max bounds, and the distinct values of low-cardinality attributes.

use std::cmp::Ordering;

use arrow_array::{Array, RecordBatch};

use crate::rows::{self, ScalarColumn, layout};
use crate::types::{
    AttrId, AttributeStats, AttributeType, Bound, NamespaceSchema, Stats, limits, order_bits,
    system,
};

/// Computes the stats of sorted rows; `None` if there are none.
pub(super) fn compute(chunks: &[RecordBatch], schema: &NamespaceSchema) -> Option<Stats> {
    let (first, last) = (chunks.first()?, chunks.last()?);
    let last_row = last.num_rows().checked_sub(1)?;
    let attributes = layout::attributes_in_order(schema)
        .into_iter()
        .filter(|(_, attribute)| {
            attribute.filterable && matches!(attribute.kind, AttributeType::Scalar(_))
        })
        .enumerate()
        // Readers take a system attribute without statistics for one without values.
        .filter(|(position, (name, _))| {
            *position < limits::SEGMENT_STATS_MAX || system::is_attribute(name)
        })
        .map(|(_, (_, attribute))| attribute);
    let mut attributes: Vec<AttributeStats> = attributes
        .map(|attribute| {
            let columns = chunks
                .iter()
                .filter_map(|chunk| rows::layout::column(chunk, attribute.id));
            attribute_stats(attribute.id, columns.map(AsRef::as_ref))
        })
        .collect();
    drop_excess_values(&mut attributes);
    Some(Stats {
        id_min: Bound::of_id(&rows::id_at(rows::id_column(first), 0)),
        id_max: Bound::of_id(&rows::id_at(rows::id_column(last), last_row)),
        attributes,
    })
}

/// Drops the value lists that exceed the segment's budget, favouring earlier attributes.
fn drop_excess_values(attributes: &mut [AttributeStats]) {
    let mut n_values = 0;
    for attribute in attributes {
        let fits_limit =
            |values: &mut Vec<Bound>| n_values + values.len() <= limits::SEGMENT_VALUES_MAX;
        attribute.values.take_if(|values| !fits_limit(values));
        n_values += attribute.values.as_ref().map_or(0, Vec::len);
    }
}

fn attribute_stats<'a>(
    attr: AttrId,
    columns: impl Iterator<Item = &'a dyn Array>,
) -> AttributeStats {
    let (mut nulls, mut summary) = (0, None);
    for column in columns {
        nulls += column.null_count() as u64;
        let addend = ScalarColumn::of(column).and_then(summarize_column);
        summary = match (summary, addend) {
            (Some(total), Some(addend)) => Some(ValueSummary::join(total, addend)),
            (total, addend) => total.or(addend),
        };
    }
    let (ends, values) = match summary {
        Some(summary) => (Some((summary.min, summary.max)), summary.values),
        None => (None, Some(Vec::new())),
    };
    let (min, max) = ends.unzip();
    AttributeStats {
        attr,
        nulls,
        min: min.map(truncate_min),
        max: max.and_then(truncate_max),
        values: values.filter(|values| values.iter().all(is_short)),
        schedule: None,
    }
}

/// A summary of an attribute with at least one value.
#[derive(Debug)]
struct ValueSummary {
    min: Bound,
    max: Bound,
    /// The sorted distinct values, unless there are too many.
    values: Option<Vec<Bound>>,
}

impl ValueSummary {
    fn join(self, other: Self) -> Self {
        let merge_values = |mut values: Vec<Bound>, other: Vec<Bound>| {
            values.extend(other);
            values.sort_by(compare_bounds);
            values.dedup();
            (values.len() <= limits::STATS_VALUES_MAX).then_some(values)
        };
        let has_lower_min = compare_bounds(&other.min, &self.min).is_lt();
        let has_higher_max = compare_bounds(&self.max, &other.max).is_lt();
        Self {
            min: if has_lower_min { other.min } else { self.min },
            max: if has_higher_max { other.max } else { self.max },
            values: self
                .values
                .zip(other.values)
                .and_then(|(values, other)| merge_values(values, other)),
        }
    }
}

fn compare_bounds(a: &Bound, b: &Bound) -> Ordering {
    a.to_value().total_cmp(&b.to_value())
}

fn is_short(value: &Bound) -> bool {
    match value {
        Bound::String(text) => text.len() <= limits::STATS_VALUE_BYTES_MAX,
        _ => true,
    }
}

/// Summarises a column; `None` if it has no value.
fn summarize_column(column: ScalarColumn<'_>) -> Option<ValueSummary> {
    match column {
        ScalarColumn::String(array) => summarize(array.iter().flatten(), |text| {
            Bound::String((*text).to_owned())
        }),
        ScalarColumn::Int(array) => summarize(array.iter().flatten(), |value| Bound::Int(*value)),
        ScalarColumn::Uint(array) => summarize(array.iter().flatten(), |value| Bound::Uint(*value)),
        ScalarColumn::Datetime(array) => {
            summarize(array.iter().flatten(), |ms| Bound::Datetime(*ms))
        }
        ScalarColumn::Bool(array) => summarize(array.iter().flatten(), |value| Bound::Bool(*value)),
        ScalarColumn::Uuid(array) => summarize(array.iter().flatten(), |bytes| {
            Bound::Uuid(rows::ids::uuid_of(bytes))
        }),
        ScalarColumn::Float(array) => {
            let bits = array.iter().flatten().map(order_bits::of_float);
            summarize(bits, |bits| {
                Bound::Float(order_bits::to_float(*bits).to_bits())
            })
        }
    }
}

fn summarize<T: Ord + Copy>(
    mut values: impl Iterator<Item = T>,
    bound: impl Fn(&T) -> Bound,
) -> Option<ValueSummary> {
    let first_value = values.next()?;
    let (mut low, mut high) = (first_value, first_value);
    let mut distinct_values = Some(vec![first_value]);
    for value in values {
        (low, high) = (low.min(value), high.max(value));
        if let Some(sorted) = &mut distinct_values
            && let Err(position) = sorted.binary_search(&value)
        {
            sorted.insert(position, value);
        }
        distinct_values.take_if(|sorted| sorted.len() > limits::STATS_VALUES_MAX);
    }
    Some(ValueSummary {
        min: bound(&low),
        max: bound(&high),
        values: distinct_values.map(|values| values.iter().map(bound).collect()),
    })
}

/// A lower bound of at most `STATS_TEXT_BYTES_MAX` bytes: a prefix is never larger.
fn truncate_min(bound: Bound) -> Bound {
    match bound {
        Bound::String(text) => {
            let end = text.floor_char_boundary(limits::STATS_TEXT_BYTES_MAX);
            Bound::String(text.get(..end).unwrap_or_default().to_owned())
        }
        other => other,
    }
}

/// An upper bound of at most `STATS_TEXT_BYTES_MAX` bytes: a prefix with its last character incremented. `None` if no character
/// can be incremented.
fn truncate_max(bound: Bound) -> Option<Bound> {
    let Bound::String(text) = bound else {
        return Some(bound);
    };
    if text.len() <= limits::STATS_TEXT_BYTES_MAX {
        return Some(Bound::String(text));
    }
    // The incremented character may be up to three bytes longer.
    let end = text.floor_char_boundary(limits::STATS_TEXT_BYTES_MAX - 3);
    let mut prefix = text.get(..end)?.to_owned();
    while let Some(last) = prefix.pop() {
        if let Some(next) = next_char(last) {
            prefix.push(next);
            return Some(Bound::String(prefix));
        }
    }
    None
}

/// The next character. UTF-8 byte order matches code point order.
fn next_char(character: char) -> Option<char> {
    match character {
        '\u{d7ff}' => Some('\u{e000}'),
        other => char::from_u32(u32::from(other) + 1),
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use arrow_array::{ArrayRef, Float64Array, Int64Array, StringArray};

    use super::*;

    fn text(text: &str) -> Bound {
        Bound::String(text.to_owned())
    }

    #[test]
    fn truncated_min_and_max_still_bound_the_text() {
        for last in [
            "a",
            "\u{7f}",
            "\u{7ff}",
            "\u{d7ff}",
            "\u{10ffff}",
            "z\u{10ffff}",
        ] {
            let long = format!("{}{}", last.repeat(70), "tail");
            let Bound::String(low) = truncate_min(text(&long)) else {
                panic!("text stays text");
            };
            assert!(low.len() <= limits::STATS_TEXT_BYTES_MAX && low.as_str() <= long.as_str());
            match truncate_max(text(&long)) {
                Some(Bound::String(high)) => {
                    assert!(high.len() <= limits::STATS_TEXT_BYTES_MAX, "{}", high.len());
                    assert!(high.as_str() > long.as_str());
                }
                Some(_) => panic!("text stays text"),
                None => assert_eq!(last, "\u{10ffff}"),
            }
        }
    }

    #[test]
    fn min_and_max_within_the_length_limit_are_not_truncated() {
        let exact = "x".repeat(limits::STATS_TEXT_BYTES_MAX);
        assert_eq!(truncate_max(text(&exact)), Some(text(&exact)));
        assert_eq!(truncate_min(text(&exact)), text(&exact));
    }

    fn values_of(columns: &[ArrayRef]) -> Option<Vec<Bound>> {
        attribute_stats(AttrId(0), columns.iter().map(AsRef::as_ref)).values
    }

    #[test]
    fn distinct_values_are_listed_only_when_few_and_short() {
        let ints = |values: Vec<Option<i64>>| -> ArrayRef { Arc::new(Int64Array::from(values)) };
        let texts = |values: &[&str]| -> ArrayRef { Arc::new(StringArray::from(values.to_vec())) };
        let (few, many) = (limits::STATS_VALUES_MAX, limits::STATS_VALUES_MAX + 1);
        let upto = |n: usize| -> Vec<Option<i64>> { (0..n as i64).map(Some).collect() };
        let listed = |n: i64| Some((0..n).map(Bound::Int).collect());
        // Distinct and sorted across chunks; nulls are ignored.
        let chunks = [
            ints(vec![Some(2), None, Some(0)]),
            ints(vec![Some(1), Some(2)]),
        ];
        assert_eq!(values_of(&chunks), listed(3));
        assert_eq!(values_of(&[ints(vec![None])]), listed(0));
        assert_eq!(values_of(&[ints(upto(few))]), listed(few as i64));
        assert_eq!(values_of(&[ints(upto(many))]), None);
        // Few in each chunk, many together.
        let last = ints(vec![Some(few as i64)]);
        assert_eq!(values_of(&[ints(upto(few)), last]), None);
        let zeros: ArrayRef = Arc::new(Float64Array::from(vec![0.0, -0.0, 1.5]));
        // Negative zero is normalised.
        let bits = [0.0_f64, 1.5].map(|value| Bound::Float(value.to_bits()));
        assert_eq!(values_of(&[zeros]), Some(bits.to_vec()));
        let short = "x".repeat(limits::STATS_VALUE_BYTES_MAX);
        let long = format!("{short}x");
        assert_eq!(
            values_of(&[texts(&["b", &short])]),
            Some(vec![text("b"), text(&short)])
        );
        assert_eq!(values_of(&[texts(&["b", &long])]), None);
    }

    #[test]
    fn listed_distinct_values_are_capped_across_attributes() {
        let listing = |attr: u32, n: usize| AttributeStats {
            attr: AttrId(attr),
            nulls: 0,
            min: None,
            max: None,
            values: Some(vec![Bound::Int(0); n]),
            schedule: None,
        };
        let sizes = [16, 16, 16, 16, 16, 16, 16, 15, 2, 1, 1, 0];
        let mut attributes: Vec<_> = (0..)
            .zip(sizes)
            .map(|(position, n)| listing(position, n))
            .collect();
        drop_excess_values(&mut attributes);
        let kept: Vec<Option<usize>> = attributes
            .iter()
            .map(|one| one.values.as_ref().map(Vec::len))
            .collect();
        let mut expected = sizes.map(Some);
        // Attribute 8 exceeds the budget after 127 values; attribute 9 still fits.
        (expected[8], expected[10]) = (None, None);
        assert_eq!(kept, expected);
    }
}
