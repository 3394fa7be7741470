//! The columns of a table as an id and attributes. Pure.

use std::sync::Arc;

use serde_json::{Map, Value, json};
use sha2::{Digest, Sha256};
use xxhash_rust::xxh3::xxh3_64;

use super::changes::{Field, Key, Losses, Row};
use super::plan::{Choice, Plan};
use super::postgres::{
    Cell, Charset, Column, Table, UNDECODABLE, quote_name, quote_value, unconverted, with_role_path,
};
use super::renames::{ID, NumberedName};
use super::values::{Conversion, Element, Kind, Loss, quote};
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
    /// Whether `--search` names the column.
    pub(super) is_searched: bool,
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
    /// The places of the columns whose values lose their final spaces.
    padded_columns: Vec<usize>,
    id_kind: Element,
    pub(super) attributes: Vec<Attribute>,
    /// The fields of the write that creates a namespace for it.
    pub(super) creation: Value,
    pub(super) charset: Arc<Charset>,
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
    match columns.iter().find(|column| !table.can_send(column)) {
        None => Ok(columns),
        Some(column) => Err(Error::invalid(format!(
            "`{}` of {} is generated, and PostgreSQL sends such a column only from version 18 and if it is STORED: follow those that it is made of",
            column.name, table.name
        ))),
    }
}

fn ends_in_hash(text: &str) -> bool {
    let suffix = text
        .len()
        .checked_sub(ID_HASH_BYTES)
        .and_then(|start| text.get(start..)?.strip_prefix('~'));
    suffix.is_some_and(|digits| digits.bytes().all(|digit| digit.is_ascii_hexdigit()))
}

/// Fits a text into an id. One that looks like a result is shortened too, so that no row can take the id of another.
fn shorten(text: &str) -> String {
    let readable = text.split(UNDECODABLE).next().unwrap_or_default();
    if (1..=ID_BYTES_MAX).contains(&text.len()) && !ends_in_hash(text) && readable == text {
        return text.to_owned();
    }
    let digits = String::from_iter(
        Sha256::digest(text)[..ID_HASH_BYTES / 2]
            .iter()
            .map(|byte| format!("{byte:02x}")),
    );
    format!(
        "{}~{digits}",
        &readable[..readable.floor_char_boundary(ID_BYTES_MAX - ID_HASH_BYTES)]
    )
}

impl ColumnMap {
    pub(super) fn column_of(&self, attribute: &Attribute) -> &Column {
        &self.columns[attribute.column]
    }

    /// The name under which each column is stored. A column of the key that has an attribute keeps that name, since an id shows only
    /// the start of a long value. The name is then quoted, so that joining the key counts as a rename.
    pub(super) fn numbered_names(&self) -> Vec<NumberedName<'_>> {
        let name_at = |place: usize| {
            let mut attributes = self.attributes.iter();
            match attributes.find(|attribute| attribute.column == place) {
                None => ID,
                Some(attribute) if place < self.n_key_columns => attribute.label.as_str(),
                Some(attribute) => attribute.name.as_str(),
            }
        };
        let columns = self.columns.iter().enumerate();
        Vec::from_iter(columns.map(|(place, column)| (column.number, name_at(place))))
    }

    /// Errors: `InvalidRequest` for flags that do not fit the table.
    pub(super) fn new(plan: &Plan<'_>, table: &Table, charset: Arc<Charset>) -> Result<Self> {
        let columns = chosen_columns(plan, table)?;
        if let Some(column) = columns
            .iter()
            .find(|column| charset.has_garbled(&column.name))
        {
            return Err(Error::invalid(format!(
                "{}: expected UTF-8 in the name of the column `{}`, found other bytes: rename the column, or leave it out with --columns",
                table.name, column.name
            )));
        }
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
        let mut padded_columns = Vec::new();
        for (place, column) in columns.iter().enumerate() {
            if kind_of(plan, column)?.is_padded() {
                padded_columns.push(place);
            }
            let name = operand(&plan.renamed, column).unwrap_or(&column.name);
            if name == "id" && place < n_key_columns {
                continue;
            }
            let (kind, model) = (kind_of(plan, column)?, operand(&plan.embedded, column));
            let mut declaration = kind.declaration();
            let is_searched = operand(&plan.searched, column).is_some();
            if is_searched {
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
                is_searched,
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
            padded_columns,
            id_kind,
            attributes,
            creation,
            charset,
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
        let mut parts = vec![
            Value::from_iter(columns),
            Value::from_iter(names),
            self.n_key_columns.into(),
            self.creation.clone(),
        ];
        // Only a copy that has kept the spaces must be made again.
        if !self.padded_columns.is_empty() {
            parts.push(json!(self.padded_columns));
        }
        format!(
            "{:016x}",
            xxh3_64(Value::from(parts).to_string().as_bytes())
        )
    }

    /// A hash that changes whenever one of its columns is altered.
    pub(super) fn revision(&self) -> String {
        let versions = Vec::from_iter(self.columns.iter().map(|column| column.version.as_str()));
        format!("{:016x}", xxh3_64(versions.join(",").as_bytes()))
    }

    /// A hash that changes whenever a type within one of its columns is altered so that values are printed otherwise.
    pub(super) fn type_definitions(&self) -> String {
        let definitions = self
            .columns
            .iter()
            .filter_map(|column| column.definition.as_deref());
        format!(
            "{:016x}",
            xxh3_64(String::from_iter(definitions).as_bytes())
        )
    }

    pub(super) fn key_columns(&self) -> &[Column] {
        &self.columns[..self.n_key_columns]
    }

    /// Whether a column of the key is no attribute, although an id may not show it.
    pub(super) fn hides_id_column(&self) -> bool {
        let in_key = self
            .attributes
            .iter()
            .filter(|attribute| attribute.column < self.n_key_columns);
        self.id_kind == Element::Text && in_key.count() < self.n_key_columns
    }

    /// Whether the document of a row does not show its whole key.
    pub(super) fn hides_key(&self, key: &Key) -> bool {
        ends_in_hash(key.id.trim_end_matches('"')) && self.hides_id_column()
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
            .map(|cell| match cell {
                Cell::Text(bytes) => Some(self.charset.decode(bytes).into_owned()),
                Cell::Null | Cell::Unchanged => None,
            });
        let mut parts: Vec<String> = parts.collect::<Option<_>>().ok_or_else(missing)?;
        for (place, part) in parts.iter_mut().enumerate() {
            if self.padded_columns.contains(&place) {
                part.truncate(part.trim_end_matches(' ').len());
            }
        }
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

    fn check_text(&self, place: usize, text: &str) -> Conversion<()> {
        if !text.starts_with(UNDECODABLE) {
            return Ok(());
        }
        Err(format!(
            "`{}`: cannot convert its bytes from {} to UTF-8: correct the value",
            self.columns[place].name, self.charset.name
        ))
    }

    /// Converts a row with all its columns. Errors: as [`key`](Self::key).
    pub(super) fn row(&self, cells: &[Cell<'_>]) -> Result<Row> {
        let mut losses = Losses::new();
        let field = |attribute: &Attribute| match cells[attribute.column] {
            Cell::Null => Ok(Field::Absent),
            Cell::Unchanged => Ok(Field::Unchanged),
            Cell::Text(bytes) => {
                let text = self.charset.decode(bytes);
                self.check_text(attribute.column, &text)?;
                let mut on_loss = |loss: Loss| {
                    losses.insert((attribute.column, loss));
                };
                match attribute.kind.convert(&text, &mut on_loss) {
                    Ok(value) => Ok(value.map_or(Field::Absent, Field::Json)),
                    Err(problem) => Err(format!(
                        "`{}`: {problem}",
                        self.columns[attribute.column].name
                    )),
                }
            }
        };
        let key = self.key(cells)?;
        let mut parts = key.parts.iter().enumerate();
        let fields = parts
            .try_for_each(|(place, part)| self.check_text(place, part))
            .and_then(|()| self.attributes.iter().map(field).collect());
        Ok(Row {
            key,
            fields,
            losses,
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

    /// Whether one comparison of rows can name the operators for all columns of the key.
    fn has_builtin_operators(&self) -> bool {
        self.key_columns()
            .iter()
            .all(|column| column.operator_schema.is_none() && column.comparison_type.is_none())
    }

    /// The condition that the first columns of the key equal `parts`, but for the last of those, which is compared by `operator`.
    fn key_comparison(&self, parts: &[String], operator: &str) -> String {
        let comparisons =
            self.columns
                .iter()
                .zip(parts)
                .enumerate()
                .map(|(place, (column, part))| {
                    let cast = (column.comparison_type.as_ref())
                        .map_or_else(String::new, |name| format!("::{name}"));
                    format!(
                        "{}{cast} OPERATOR({}.{}) {}{cast}",
                        quote_name(&column.name),
                        quote_name(column.operator_schema.as_deref().unwrap_or("pg_catalog")),
                        if place + 1 == parts.len() {
                            operator
                        } else {
                            "="
                        },
                        quote_value(part)
                    )
                });
        Vec::from_iter(comparisons).join(" AND ")
    }

    /// The query for all rows in the order of the key, after this one unless it is empty.
    pub(super) fn rows_after_sql(&self, table: &Table, parts: &[String]) -> String {
        let key = self.list(self.n_key_columns);
        let condition = if parts.is_empty() {
            "true".to_owned()
        } else if self.has_builtin_operators() {
            format!("({key}) OPERATOR(pg_catalog.>) {}", tuple(parts))
        } else {
            let later =
                (1..=parts.len()).map(|n_parts| self.key_comparison(&parts[..n_parts], ">"));
            format!(
                "{} AND ({})",
                self.key_comparison(&parts[..1], ">="),
                Vec::from_iter(later).join(" OR ")
            )
        };
        self.select(table, &format!("{condition} ORDER BY {key}"))
    }

    /// The query for any `n_rows` rows.
    pub(super) fn sample_sql(&self, table: &Table, n_rows: usize) -> String {
        self.select(table, &format!("true LIMIT {n_rows}"))
    }

    /// The query for the rows with these keys. `IN` cannot name the schema of its operator.
    pub(super) fn rows_of_sql(&self, table: &Table, keys: &[Key]) -> String {
        let conditions = keys.iter().map(|key| self.key_comparison(&key.parts, "="));
        self.select(table, &Vec::from_iter(conditions).join(" OR "))
    }

    fn select(&self, table: &Table, condition: &str) -> String {
        let columns = self.list(usize::MAX);
        let query = format!("SELECT {columns} FROM {} WHERE {condition}", table.source());
        unconverted(&with_role_path(&query))
    }
}

fn tuple(parts: &[String]) -> String {
    format!(
        "({})",
        Vec::from_iter(parts.iter().map(|part| quote_value(part))).join(", ")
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
