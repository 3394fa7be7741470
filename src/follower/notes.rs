//! The notes on what the table shows and its namespace does not. Pure.

use super::changes::{Batch, Field, Key};
use super::mapping::{Attribute, ColumnMap};
use super::plan::Plan;
use super::postgres::Table;
use super::values::{FLOAT_DIGITS_MAX, Loss, significant_digits};
use crate::types::limits::FILTERABLE_VALUE_BYTES_MAX;

/// The tables that a note on inheritance names.
const CHILDREN_MAX: usize = 10;

pub(super) const HIDDEN_ID: &str = "the column `id` is no attribute, and a document's id above 64 bytes ends in a hash, so a result may not lead back to its row: \
    pass --rename id=NAME to keep the column";

pub(super) fn omissions(plan: &Plan<'_>, table: &Table, mapping: &ColumnMap) -> Vec<String> {
    let mut notes = Vec::new();
    for column in &table.columns {
        if column.is_generated && plan.columns.is_empty() && !mapping.columns.contains(column) {
            let reason = if table.can_send(column) {
                ": to follow it, list it in --columns with all other columns that you want"
            } else {
                ", whose changes PostgreSQL does not send"
            };
            notes.push(format!(
                "leaving out the generated column `{}`{reason}",
                column.name
            ));
        }
    }
    if !table.children.is_empty() {
        let (named, others) = table
            .children
            .split_at(CHILDREN_MAX.min(table.children.len()));
        let mut names = named.join(", ");
        if !others.is_empty() {
            names += &format!(" and {} more", others.len());
        }
        notes.push(format!(
            "leaving out the rows of the tables that inherit from {}: {names}. Follow each with a --table of its own",
            table.name
        ));
    }
    // A key of one text is usually its own id, so its note waits for the first id with a hash.
    if mapping.hides_id_column() && table.key.len() > 1 {
        notes.push(HIDDEN_ID.to_owned());
    }
    notes
}

/// The note on an attribute that a row makes unfilterable.
pub(super) fn long_text(plan: &Plan<'_>, attribute: &Attribute, key: &Key) -> String {
    let mut declaration = attribute.kind.declaration();
    declaration["filterable"] = true.into();
    format!(
        "the row {key} has a text above {FILTERABLE_VALUE_BYTES_MAX} bytes in `{}`, so filters and orders on that attribute now get 400. \
        To have them again, shorten such texts, and then POST {{{}:{declaration}}} to /v1/namespaces/{}/schema",
        attribute.name, attribute.label, plan.name
    )
}

/// A note for each `numeric` column of which a batch has a value that a float rounds.
pub(super) fn rounded_numbers(mapping: &ColumnMap, batch: &Batch) -> Vec<String> {
    let mut notes = Vec::new();
    for (place, attribute) in mapping.attributes.iter().enumerate() {
        let column = mapping.column_of(attribute);
        if column.base_type != "numeric"
            || attribute.kind.declaration()["type"]
                .as_str()
                .is_none_or(|name| !name.ends_with("float"))
        {
            continue;
        }
        let versions = batch.rows.values().flatten();
        let mut fields = versions.filter_map(|version| version.fields.get(place));
        if fields.any(
            |field| matches!(field, Field::Json(numbers) if numbers.split(',').any(is_rounded)),
        ) {
            notes.push(format!(
                "the column `{0}` has a number of more than {FLOAT_DIGITS_MAX} digits, which is rounded: pass --as-string {0} to keep every digit",
                column.name
            ));
        }
    }
    notes
}

fn is_rounded(number: &str) -> bool {
    significant_digits(number).count() > FLOAT_DIGITS_MAX
}

/// A note for each column of which a batch has a number that is not finite, or one in JSON that is rounded.
pub(super) fn lost_numbers(mapping: &ColumnMap, batch: &Batch) -> Vec<String> {
    let note = |&(place, loss): &(usize, Loss)| {
        let number = match loss {
            Loss::NonFiniteNumber => {
                "NaN or an infinite number, which is stored as a missing value"
            }
            Loss::RoundedJsonNumber => "a number in its JSON that is rounded to 64 bits",
        };
        let name = &mapping.columns[place].name;
        format!("the column `{name}` has {number}: pass --as-string {name} to keep it")
    };
    batch.losses.iter().map(note).collect()
}
