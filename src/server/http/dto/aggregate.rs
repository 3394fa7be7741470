//! Aggregations: `aggregate_by` and `group_by`.

use std::collections::BTreeSet;

use serde_json::{Map, Value};

use super::json::{clip, invalid, malformed, unknown_variant, wrong_type};
use super::query::{given, parse_limit_of, unsigned};
use crate::error::{Error, Result};
use crate::filter;
use crate::query::request::{Aggregate, Fold, GroupBy, Paging};
use crate::types::limits;

const BY: &str = "aggregate_by";
const GROUPS: &str = "group_by";

/// Fields that identify a row query: the API distinguishes it from an aggregation by shape.
const OF_ROWS: [&str; 3] = ["rank_by", "include_attributes", "exclude_attributes"];

/// Names of the aggregate functions.
const FOLDS: [&str; 6] = ["Count", "Sum", "Avg", "Min", "Max", "ApproxPercentile"];

/// Fields valid only in a row query.
const WITH_ROWS: [&str; 1] = ["distance_metric"];

/// Parses an aggregation query.
///
/// Errors: `Malformed` for row-query fields and unknown functions, `InvalidRequest` for invalid values or combinations.
pub(super) fn parse_aggregate(
    fields: &Map<String, Value>,
    by: &Value,
    paging: Paging,
) -> Result<Aggregate> {
    for name in OF_ROWS {
        if given(fields, name).is_some() {
            let message = format!("expected `{BY}` or `{name}`, found both");
            return Err(Error::malformed(message));
        }
    }
    for name in WITH_ROWS {
        if given(fields, name).is_some() {
            return Err(invalid(name, format!("not expected with `{BY}`")));
        }
    }
    let folds = parse_folds(by)?;
    let groups = match given(fields, GROUPS) {
        None => Vec::new(),
        Some(value) => parse_groups(value, &folds)?,
    };
    let limit = parse_limit_of(fields)?;
    if groups.is_empty() && limit.is_some() {
        return Err(Error::invalid(
            "`limit` (or `top_k`) with `aggregate_by` needs `group_by`",
        ));
    }
    let offset = match given(fields, "offset") {
        None => 0,
        Some(_) if groups.is_empty() || paging.is_on() => {
            let message = "requires `group_by` and cannot be combined with `cursor`";
            return Err(invalid("offset", message));
        }
        Some(value) => usize::try_from(unsigned("offset", value)?).unwrap_or(usize::MAX),
    };
    Ok(Aggregate {
        folds,
        groups,
        offset,
        limit: limit.unwrap_or(limits::QUERY_LIMIT_MAX.saturating_sub(offset).max(1)),
        paging,
        filter: given(fields, "filters").map(filter::parse).transpose()?,
    })
}

fn parse_folds(by: &Value) -> Result<Vec<(String, Fold)>> {
    let Value::Object(folds) = by else {
        return Err(wrong_type(BY, by, "a map"));
    };
    if !(1..=limits::AGGREGATES_MAX).contains(&folds.len()) {
        let message = format!(
            "expected 1 to {}, found {}",
            limits::AGGREGATES_MAX,
            folds.len()
        );
        return Err(invalid(BY, message));
    }
    let folds = folds.iter().map(|(label, fold)| {
        let at = format!("{BY}.{}", clip(label));
        Ok((label.clone(), parse_fold(&at, fold)?))
    });
    folds.collect()
}

fn parse_fold(at: &str, fold: &Value) -> Result<Fold> {
    let Value::Array(parts) = fold else {
        return Err(wrong_type(at, fold, "a sequence"));
    };
    match parts.as_slice() {
        [Value::String(name)] if name == "Count" => Ok(Fold::Count),
        // Older clients count ids.
        [Value::String(name), Value::String(id)] if name == "Count" => match id.as_str() {
            "id" => Ok(Fold::Count),
            other => Err(invalid(
                at,
                format!("`Count` counts documents, not `{}`", clip(other)),
            )),
        },
        [Value::String(name), Value::String(attribute)] if name == "Sum" => {
            Ok(Fold::Sum(attribute.clone()))
        }
        [Value::String(name), Value::String(attribute)] if name == "Avg" => {
            Ok(Fold::Mean(attribute.clone()))
        }
        [Value::String(name), Value::String(attribute)] if name == "Min" => {
            Ok(Fold::Least(attribute.clone()))
        }
        [Value::String(name), Value::String(attribute)] if name == "Max" => {
            Ok(Fold::Greatest(attribute.clone()))
        }
        [Value::String(name), Value::String(attribute), share] if name == "ApproxPercentile" => {
            match share.as_f64() {
                Some(share) if (0.0..=1.0).contains(&share) => {
                    Ok(Fold::Percentile(attribute.clone(), share))
                }
                _ => Err(invalid(
                    at,
                    format!(
                        "expected a fraction from 0 to 1, such as 0.99 for the 99th percentile, found {share}"
                    ),
                )),
            }
        }
        [Value::String(name), ..] if !FOLDS.contains(&name.as_str()) => {
            Err(unknown_variant(at, name, &FOLDS))
        }
        _ => Err(malformed(
            at,
            "unknown form: expected [\"Count\"], [\"Sum\", attribute] or [\"ApproxPercentile\", attribute, 0.99]",
        )),
    }
}

fn parse_groups(value: &Value, folds: &[(String, Fold)]) -> Result<Vec<GroupBy>> {
    let Value::Array(parts) = value else {
        return Err(wrong_type(GROUPS, value, "a sequence"));
    };
    if parts.len() > limits::GROUP_KEYS_MAX {
        let message = format!(
            "too many attributes: expected at most {}, found {}",
            limits::GROUP_KEYS_MAX,
            parts.len()
        );
        return Err(invalid(GROUPS, message));
    }
    let groups: Vec<GroupBy> = parts.iter().map(parse_group).collect::<Result<_>>()?;
    if groups.iter().filter(|group| group.each).count() > 1 {
        return Err(invalid(GROUPS, "at most one `ForEachUnique` is allowed"));
    }
    let mut labels: BTreeSet<&str> = folds.iter().map(|(label, _)| label.as_str()).collect();
    let mut attributes = BTreeSet::new();
    for group in &groups {
        if group.attribute == "id" {
            return Err(invalid(GROUPS, "cannot group by `id`"));
        }
        if !labels.insert(&group.label) || !attributes.insert(&group.attribute) {
            let message = format!("`{}` appears twice", clip(&group.label));
            return Err(invalid(GROUPS, message));
        }
    }
    Ok(groups)
}

fn parse_group(part: &Value) -> Result<GroupBy> {
    let (alias, each) = match part {
        Value::String(attribute) => {
            return Ok(GroupBy {
                label: attribute.clone(),
                attribute: attribute.clone(),
                each: false,
            });
        }
        Value::Object(entry) if entry.len() == 1 => match entry.iter().next() {
            Some(entry) => entry,
            None => return Err(form_of_group()),
        },
        _ => return Err(form_of_group()),
    };
    match each.as_array().map(Vec::as_slice) {
        Some([Value::String(name), Value::String(attribute)]) if name == "ForEachUnique" => {
            Ok(GroupBy {
                label: alias.clone(),
                attribute: attribute.clone(),
                each: true,
            })
        }
        Some([Value::String(name), ..]) if name != "ForEachUnique" => {
            Err(unknown_variant(GROUPS, name, &["ForEachUnique"]))
        }
        _ => Err(form_of_group()),
    }
}

fn form_of_group() -> Error {
    malformed(
        GROUPS,
        "unknown form: expected an attribute or {alias: [\"ForEachUnique\", attribute]}",
    )
}
