//! The columns of a table as an id and attributes. Pure.

use serde_json::{Map, Value, json};
use sha2::{Digest, Sha256};
use xxhash_rust::xxh3::xxh3_64;

use super::changes::{Field, Key, Row};
use super::plan::{Choice, Plan};
use super::postgres::{Cell, Column, Table, quote_name, quote_text};
use super::values::{Conversion, Element, Kind, quote};
use crate::error::{Error, Result};
use crate::types::limits::ID_BYTES_MAX;

/// The end of a shortened id: `~` and 32 digits of a hash.
const ID_HASH_BYTES: usize = 33;

#[derive(Debug)]
pub(super) struct Attribute {
    pub(super) name: String,
    /// The name in JSON.
    pub(super) label: String,
    pub(super) kind: Kind,
    /// The place in [`ColumnMap::columns`].
    column: usize,
    /// The attribute that a model fills from it.
    pub(super) embedding: Option<String>,
}

#[derive(Debug)]
pub(super) struct ColumnMap {
    /// The columns that are read. Those of the key come first.
    pub(super) columns: Vec<Column>,
    n_key_columns: usize,
    id_kind: Element,
    pub(super) attributes: Vec<Attribute>,
    /// The fields of the write that creates a namespace for it.
    pub(super) creation: Value,
}

fn operand<'a>(choices: &[Choice<'a>], column: &Column) -> Option<&'a str> {
    choices
        .iter()
        .find(|(name, _)| *name == column.name)
        .map(|(_, operand)| *operand)
}

fn kind_of(plan: &Plan<'_>, column: &Column) -> Result<Kind> {
    Ok(match Kind::of(column) {
        _ if operand(&plan.strings, column).is_some() => Kind::Single(Element::Text),
        kind if operand(&plan.json, column).is_none() => kind,
        Kind::List(element) | Kind::Nested(element) => Kind::Nested(element),
        kind @ Kind::Single(Element::Json) => kind,
        _ => {
            return Err(Error::invalid(format!(
                "--as-json: expected an array in `{}`, found another type",
                column.name
            )));
        }
    })
}

/// The key, and then the other columns that are followed.
fn chosen_columns(plan: &Plan<'_>, table: &Table) -> Result<Vec<Column>> {
    if let Some(name) = plan
        .named_columns()
        .find(|name| table.columns.iter().all(|column| column.name != *name))
    {
        let names = Vec::from_iter(table.columns.iter().map(|column| column.name.as_str()));
        return Err(Error::invalid(format!(
            "{} has no column `{name}`: expected one of `{}`",
            table.name,
            names.join("`, `")
        )));
    }
    let key = table
        .key
        .iter()
        .filter_map(|number| table.columns.iter().find(|column| column.number == *number));
    let others = table.columns.iter().filter(|column| {
        let is_default = plan.columns.is_empty() && !column.is_generated;
        !table.key.contains(&column.number)
            && (is_default || plan.named_columns().any(|name| name == column.name))
    });
    let columns = Vec::from_iter(key.chain(others).cloned());
    match columns.iter().find(|column| column.is_generated) {
        None => Ok(columns),
        Some(column) => Err(Error::invalid(format!(
            "`{}` of {} is generated, and PostgreSQL sends no changes of such a column: follow those that it is made of",
            column.name, table.name
        ))),
    }
}

/// Fits a text into an id. One that looks like a result is shortened too, so that no row can take the id of another.
fn shorten(text: &str) -> String {
    let suffix = text
        .len()
        .checked_sub(ID_HASH_BYTES)
        .and_then(|start| text.get(start..)?.strip_prefix('~'));
    let looks_shortened =
        suffix.is_some_and(|digits| digits.bytes().all(|digit| digit.is_ascii_hexdigit()));
    if (1..=ID_BYTES_MAX).contains(&text.len()) && !looks_shortened {
        return text.to_owned();
    }
    let digits = String::from_iter(
        Sha256::digest(text)[..ID_HASH_BYTES / 2]
            .iter()
            .map(|byte| format!("{byte:02x}")),
    );
    format!(
        "{}~{digits}",
        &text[..text.floor_char_boundary(ID_BYTES_MAX - ID_HASH_BYTES)]
    )
}

impl ColumnMap {
    /// Errors: `InvalidRequest` for flags that do not fit the table.
    pub(super) fn new(plan: &Plan<'_>, table: &Table) -> Result<Self> {
        let columns = chosen_columns(plan, table)?;
        let n_key_columns = table.key.len();
        let (id_kind, id_type) = match &columns[..n_key_columns.min(columns.len())] {
            [column]
                if kind_of(plan, column)? == Kind::Single(Element::Int)
                    && column.base_type != "numeric" =>
            {
                (Element::Int, "uint")
            }
            [column] if kind_of(plan, column)? == Kind::Single(Element::Uuid) => {
                (Element::Uuid, "uuid")
            }
            _ => (Element::Text, "string"),
        };
        let mut schema = Map::from_iter([("id".to_owned(), id_type.into())]);
        let mut attributes = Vec::new();
        for (place, column) in columns.iter().enumerate() {
            let name = operand(&plan.renamed, column).unwrap_or(&column.name);
            if name == "id" && place < n_key_columns {
                continue;
            }
            let (kind, model) = (kind_of(plan, column)?, operand(&plan.embedded, column));
            let mut declaration = kind.declaration();
            if operand(&plan.searched, column).is_some() {
                declaration["full_text_search"] = true.into();
            }
            if let Some(model) = model {
                declaration["embed"] = model.into();
            }
            if name.contains('.')
                || name.starts_with('$')
                || schema.insert(name.to_owned(), declaration).is_some()
            {
                return Err(Error::invalid(format!(
                    "{}: the attribute name `{name}` is taken, or has a dot or a first `$`: pass --rename '{}=NAME'",
                    table.name, column.name
                )));
            }
            attributes.push(Attribute {
                name: name.to_owned(),
                label: quote(name),
                kind,
                column: place,
                embedding: model.map(|_| format!("embed_{name}")),
            });
        }
        let mut creation = json!({"schema": schema});
        if attributes.iter().any(|attribute| {
            attribute.embedding.is_some() || matches!(attribute.kind, Kind::Vector { .. })
        }) {
            creation["distance_metric"] = plan.metric.into();
        }
        Ok(Self {
            columns,
            n_key_columns,
            id_kind,
            attributes,
            creation,
        })
    }

    /// A hash of all that decides the documents of given rows.
    pub(super) fn fingerprint(&self) -> String {
        let columns = self.columns.iter().map(|column| {
            json!([
                column.name,
                column.number,
                column.type_id,
                column.modifier,
                column.labels
            ])
        });
        let names = self
            .attributes
            .iter()
            .map(|attribute| json!([attribute.name, attribute.column]));
        let parts = json!([
            Value::from_iter(columns),
            Value::from_iter(names),
            self.n_key_columns,
            self.creation
        ]);
        format!("{:016x}", xxh3_64(parts.to_string().as_bytes()))
    }

    /// A hash that changes whenever one of its columns is altered.
    pub(super) fn revision(&self) -> String {
        let versions = Vec::from_iter(self.columns.iter().map(|column| column.version.as_str()));
        format!("{:016x}", xxh3_64(versions.join(",").as_bytes()))
    }

    pub(super) fn has_embeddings(&self) -> bool {
        self.attributes
            .iter()
            .any(|attribute| attribute.embedding.is_some())
    }

    /// The key of a row with all its columns. Errors: `Unavailable` if a part of it is missing.
    pub(super) fn key(&self, cells: &[Cell<'_>]) -> Result<Key> {
        let missing = || Error::unavailable("PostgreSQL has sent a row without its key");
        let parts = cells
            .iter()
            .take(self.n_key_columns)
            .map(|cell| cell.text().map(str::to_owned));
        let parts: Vec<String> = parts.collect::<Option<_>>().ok_or_else(missing)?;
        let id = match (self.id_kind, &parts[..]) {
            (Element::Int, [part]) => part
                .parse::<i64>()
                .map_err(|_| missing())?
                .cast_unsigned()
                .to_string(),
            (_, [part]) => quote(&shorten(part)),
            _ => {
                let escaped = Vec::from_iter(
                    parts
                        .iter()
                        .map(|part| part.replace('\\', "\\\\").replace(':', "\\:")),
                );
                quote(&shorten(&escaped.join(":")))
            }
        };
        Ok(Key { id, parts })
    }

    /// Converts a row with all its columns. Errors: as [`key`](Self::key).
    pub(super) fn row(&self, cells: &[Cell<'_>]) -> Result<Row> {
        let field = |attribute: &Attribute| match cells[attribute.column] {
            Cell::Null => Ok(Field::Absent),
            Cell::Unchanged => Ok(Field::Unchanged),
            Cell::Text(text) => match attribute.kind.convert(text) {
                Ok(value) => Ok(value.map_or(Field::Absent, Field::Json)),
                Err(problem) => Err(format!(
                    "`{}`: {problem}",
                    self.columns[attribute.column].name
                )),
            },
        };
        let fields: Conversion<_> = self.attributes.iter().map(field).collect();
        Ok(Row {
            key: self.key(cells)?,
            fields,
        })
    }

    fn list(&self, n_columns: usize) -> String {
        Vec::from_iter(
            self.columns
                .iter()
                .take(n_columns)
                .map(|column| quote_name(&column.name)),
        )
        .join(", ")
    }

    /// The query for all rows in the order of the key, after this one unless it is empty.
    pub(super) fn rows_after_sql(&self, table: &Table, parts: &[String]) -> String {
        let key = self.list(self.n_key_columns);
        let condition = if parts.is_empty() {
            "true".to_owned()
        } else {
            format!("({key}) > {}", tuple(parts))
        };
        format!(
            "SELECT {} FROM {} WHERE {condition} ORDER BY {key}",
            self.list(usize::MAX),
            table.source()
        )
    }

    /// The query for the rows with these keys.
    pub(super) fn rows_of_sql(&self, table: &Table, keys: &[Key]) -> String {
        let tuples = Vec::from_iter(keys.iter().map(|key| tuple(&key.parts))).join(", ");
        format!(
            "SELECT {} FROM {} WHERE ({}) IN ({tuples})",
            self.list(usize::MAX),
            table.source(),
            self.list(self.n_key_columns)
        )
    }
}

fn tuple(parts: &[String]) -> String {
    format!(
        "({})",
        Vec::from_iter(parts.iter().map(|part| quote_text(part))).join(", ")
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn different_keys_get_different_ids_that_fit() {
        let long = "é".repeat(40);
        let keys = [
            String::new(),
            "x".repeat(64),
            "x".repeat(65),
            "x".repeat(66),
            shorten(""),
            shorten(&long),
            long,
        ];
        let ids = std::collections::BTreeSet::from_iter(keys.iter().map(|key| shorten(key)));
        assert_eq!(ids.len(), keys.len());
        assert!(ids.contains(&keys[1]));
        assert!(
            ids.iter().all(|id| (1..=ID_BYTES_MAX).contains(&id.len())),
            "{ids:?}"
        );
    }
}
