//! Filters, in the array syntax of the JSON format.

use serde_json::{Value as Json, json};

use super::value::{object_json, value_json};
use crate::error::{Error, Result};
use crate::grpc::json::{enum_value, required};
use crate::grpc::proto::v1::comparison::Operand;
use crate::grpc::proto::v1::filter::Kind;
use crate::grpc::proto::v1::{Comparison, Filter, FilterList, Operator};

pub(super) fn filter_json(filter: Filter) -> Result<Json> {
    match filter.kind {
        Some(Kind::Sql(text)) => Ok(text.into()),
        _ => nested_filter_json(filter),
    }
}

/// Converts a filter that is part of another, or of a score.
pub(super) fn nested_filter_json(filter: Filter) -> Result<Json> {
    let list = |list: FilterList| {
        list.filters
            .into_iter()
            .map(nested_filter_json)
            .collect::<Result<Json>>()
    };
    let (connective, operand) = match required(filter.kind, "Filter.kind")? {
        Kind::Sql(_) => {
            return Err(Error::invalid(
                "`sql` cannot be part of another filter or of a score: use `comparison` there",
            ));
        }
        Kind::Comparison(comparison) => return comparison_json(comparison),
        Kind::All(filters) => ("And", list(filters)?),
        Kind::Any(filters) => ("Or", list(filters)?),
        Kind::Negated(filter) => ("Not", nested_filter_json(*filter)?),
    };
    Ok(Json::Array(vec![connective.into(), operand]))
}

fn comparison_json(comparison: Comparison) -> Result<Json> {
    let operator: Operator = enum_value(comparison.operator, "operator")?;
    let operand = match required(comparison.operand, "Comparison.value")? {
        Operand::Value(value) => value_json(value)?,
        Operand::RefNew(attribute) => json!({"$ref_new": attribute}),
    };
    let mut items = vec![
        comparison.attribute.into(),
        keyword(operator.as_str_name()),
        operand,
    ];
    if !comparison.options.is_empty() {
        items.push(object_json(comparison.options)?.into());
    }
    Ok(items.into())
}

/// Turns the name of an enum value, such as `OPERATOR_NOT_EQ`, into the JSON format's `NotEq`.
pub(super) fn keyword(enum_name: &str) -> Json {
    let words = enum_name.split('_').skip(1).map(|word| word.split_at(1));
    words
        .map(|(initial, rest)| initial.to_owned() + &rest.to_ascii_lowercase())
        .collect::<String>()
        .into()
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;
    use crate::types::filter::{CompareOp, ListOp, PatternOp, TokenOp};

    #[test]
    fn grpc_has_exactly_the_filter_operators_of_the_json_format() {
        let operators = (1..).map_while(|number| Operator::try_from(number).ok());
        let keywords: Vec<Json> = operators
            .map(|operator| keyword(operator.as_str_name()))
            .collect();
        let mut expected = BTreeSet::from(["In", "NotIn", "Fuzzy"]);
        expected.extend(CompareOp::ALL.map(CompareOp::name));
        expected.extend(ListOp::ALL.map(ListOp::name));
        expected.extend(PatternOp::ALL.map(PatternOp::name));
        expected.extend(TokenOp::ALL.map(TokenOp::name));
        assert_eq!(
            keywords
                .iter()
                .filter_map(Json::as_str)
                .collect::<BTreeSet<_>>(),
            expected
        );
    }
}
