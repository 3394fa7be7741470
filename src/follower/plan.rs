//! The flags for each table. Pure.

use std::collections::BTreeSet;

use xxhash_rust::xxh3::xxh3_64;

use super::arguments::FollowArgs;
use crate::error::{Error, Result};
use crate::types::NamespaceName;

/// With a hash and the suffix of a temporary slot, these stay within the 63 bytes of a name in PostgreSQL.
const SLOT_PREFIX_BYTES_MAX: usize = 20;
const SLOT_NAMESPACE_BYTES_MAX: usize = 22;

/// A column that a flag names, and the text after its `=`.
pub(super) type Choice<'a> = (&'a str, &'a str);

#[derive(Debug)]
pub(super) struct Plan<'a> {
    pub(super) table: &'a str,
    /// The alias under which the table is searched.
    pub(super) name: NamespaceName,
    /// The name of the slot and of the publication.
    pub(super) slot: String,
    pub(super) columns: Vec<Choice<'a>>,
    pub(super) renamed: Vec<Choice<'a>>,
    pub(super) searched: Vec<Choice<'a>>,
    pub(super) embedded: Vec<Choice<'a>>,
    pub(super) strings: Vec<Choice<'a>>,
    pub(super) json: Vec<Choice<'a>>,
    pub(super) metric: &'a str,
}

fn slot_name(prefix: &str, database: &str, name: &NamespaceName) -> Result<String> {
    let is_allowed =
        |letter: char| letter.is_ascii_lowercase() || letter.is_ascii_digit() || letter == '_';
    if !prefix.starts_with(|letter: char| letter.is_ascii_lowercase())
        || prefix.len() > SLOT_PREFIX_BYTES_MAX
        || !prefix.chars().all(is_allowed)
    {
        return Err(Error::invalid(format!(
            "--slot-prefix: expected a small letter, and then such letters, digits or `_`, {SLOT_PREFIX_BYTES_MAX} in all at most, found `{prefix}`"
        )));
    }
    let readable = name
        .as_str()
        .to_lowercase()
        .replace(|letter| !is_allowed(letter), "_");
    let hash = xxh3_64(format!("{database}/{name}").as_bytes()) as u32;
    Ok(format!(
        "{prefix}_{readable:.SLOT_NAMESPACE_BYTES_MAX$}_{hash:08x}"
    ))
}

/// The values of a flag that are for the table of `name`, without that name.
fn choices<'a>(
    flag: &str,
    values: &'a [String],
    name: &str,
    all_names: &[&str],
) -> Result<Vec<Choice<'a>>> {
    let mut own = Vec::new();
    for value in values {
        let (column, operand) = match flag {
            "rename" | "embed" => value.split_once('=').ok_or_else(|| {
                Error::invalid(format!("--{flag}: expected COLUMN=NAME, found `{value}`"))
            })?,
            _ => (value.as_str(), ""),
        };
        match column
            .trim()
            .rsplit_once('.')
            .filter(|(owner, _)| all_names.contains(owner))
        {
            Some((owner, column)) => own.extend((owner == name).then_some((column, operand))),
            None if all_names.len() == 1 => own.push((column.trim(), operand)),
            None => {
                return Err(Error::invalid(format!(
                    "--{flag}: with several tables, expected NAMESPACE.COLUMN for one of `{}`, found `{column}`",
                    all_names.join("`, `")
                )));
            }
        }
    }
    Ok(own)
}

impl<'a> Plan<'a> {
    /// Errors: `InvalidRequest`.
    pub(super) fn all(args: &'a FollowArgs, database: &str) -> Result<Vec<Self>> {
        let bare_name = |table: &'a String| {
            table
                .rsplit('.')
                .next()
                .unwrap_or_default()
                .trim_matches('"')
        };
        let names = if args.namespaces.is_empty() {
            Vec::from_iter(args.tables.iter().map(bare_name))
        } else {
            Vec::from_iter(args.namespaces.iter().map(String::as_str))
        };
        let n_distinct = BTreeSet::from_iter(&names).len();
        if n_distinct != args.tables.len() || n_distinct != names.len() {
            return Err(Error::invalid(format!(
                "expected a --namespace of its own for each of the {} tables, found `{}`",
                args.tables.len(),
                names.join("`, `")
            )));
        }
        let plan = |(table, name): (&'a String, &&str)| {
            let own = |flag, values| choices(flag, values, name, &names);
            let name = NamespaceName::parse(name)?;
            Ok(Self {
                table,
                slot: slot_name(&args.slot_prefix, database, &name)?,
                name,
                columns: own("columns", &args.columns)?,
                renamed: own("rename", &args.rename)?,
                searched: own("search", &args.search)?,
                embedded: own("embed", &args.embed)?,
                strings: own("as-string", &args.as_string)?,
                json: own("as-json", &args.as_json)?,
                metric: &args.metric,
            })
        };
        args.tables.iter().zip(&names).map(plan).collect()
    }

    /// The columns that any flag names.
    pub(super) fn named_columns(&self) -> impl Iterator<Item = &'a str> {
        let lists = [
            &self.columns,
            &self.renamed,
            &self.searched,
            &self.embedded,
            &self.strings,
            &self.json,
        ];
        lists.into_iter().flatten().map(|(column, _)| *column)
    }
}
