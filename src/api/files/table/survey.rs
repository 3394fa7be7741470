//! The types of columns as whole files show them, where a streamed load sees only the first piece of one.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::cell::DateOrder;
use super::column::{ColumnType, Kind};
use super::infer::Decision;

/// A column of one file.
#[derive(Debug, Clone)]
pub(super) struct SurveyedColumn {
    pub(super) label: String,
    pub(super) name: Arc<str>,
    /// The type by the first piece; `None` if that is refused.
    pub(super) first_kind: Option<Kind>,
    /// The type by all rows.
    pub(super) decision: Decision,
    pub(super) is_blank: bool,
    /// Whether it has dates that may begin with the day or the month.
    pub(super) has_ambiguous_dates: bool,
    /// Whether it has integers that a float cannot hold, and negative numbers.
    pub(super) has_large_integers: bool,
    pub(super) has_negatives: bool,
}

/// The columns of one file.
#[derive(Debug, Clone, Default)]
pub(crate) struct SurveyedTable(pub(super) Vec<SurveyedColumn>);

/// A column that its file's first piece would misjudge.
#[derive(Debug)]
pub(crate) struct TypeChange {
    pub(crate) label: String,
    pub(crate) column_type: ColumnType,
    pub(crate) note: Option<String>,
}

/// For each table, the columns that need another type so that all rows of all tables fit.
pub(crate) fn retype(tables: &[SurveyedTable]) -> Vec<Vec<TypeChange>> {
    let mut by_attribute: BTreeMap<&str, Vec<&SurveyedColumn>> = BTreeMap::new();
    for column in tables
        .iter()
        .flat_map(|table| &table.0)
        .filter(|column| !column.is_blank)
    {
        by_attribute.entry(&column.name).or_default().push(column);
    }
    let common_kinds: BTreeMap<&str, Kind> = (by_attribute.into_iter())
        .map(|(name, columns)| (name, common_kind(&columns)))
        .collect();
    let retyped = |column: &SurveyedColumn| {
        let (own_kind, common_kind) = (column.decision.kind, *common_kinds.get(&*column.name)?);
        let kind = match (own_kind, common_kind) {
            (Kind::Int(style) | Kind::Float(style), Kind::Float(_)) => Kind::Float(style),
            (Kind::Int(style), Kind::Uint(_)) => Kind::Uint(style),
            _ if own_kind.attribute() == common_kind.attribute() => own_kind,
            _ => common_kind,
        };
        let note = match kind == own_kind {
            true => column.decision.note.clone(),
            false => (kind == Kind::Text).then(|| {
                format!(
                    "column `{}` is text, since the files disagree on its type",
                    column.label
                )
            }),
        };
        (column.first_kind != Some(kind)).then(|| TypeChange {
            label: column.label.clone(),
            column_type: ColumnType(kind),
            note,
        })
    };
    let of_table = |table: &SurveyedTable| table.0.iter().filter_map(retyped).collect();
    tables.iter().map(of_table).collect()
}

/// The type that holds the values of all columns.
fn common_kind(columns: &[&SurveyedColumn]) -> Kind {
    let kinds = || {
        columns
            .iter()
            .filter(|column| !column.has_ambiguous_dates)
            .map(|column| column.decision.kind)
    };
    let merge = |first: Kind, second: Kind| match (first, second) {
        (Kind::Int(_), wider @ (Kind::Float(_) | Kind::Uint(_)))
        | (wider @ (Kind::Float(_) | Kind::Uint(_)), Kind::Int(_)) => wider,
        _ if first.attribute() == second.attribute() => first,
        _ => Kind::Text,
    };
    let kind = kinds().reduce(merge).unwrap_or(Kind::Text);
    let has_one_order = matches!(kind, Kind::Date(order) if order != DateOrder::YearMonthDay)
        && kinds().all(|other| other == kind);
    let is_lossy = |column: &&SurveyedColumn| match kind {
        _ if column.has_ambiguous_dates => !has_one_order,
        Kind::Float(_) => column.has_large_integers,
        Kind::Uint(_) => column.has_negatives,
        _ => false,
    };
    if columns.iter().any(is_lossy) {
        Kind::Text
    } else {
        kind
    }
}
