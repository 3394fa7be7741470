//! The names under which copies have stored the columns, by which a later copy tells a renamed column from a new one. Pure.

use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::xxh3_64;

/// Stands for a column that is dropped or not followed. It is as long as a digest, and is no base64.
const ABSENT: &str = "----";

/// The name of a column that is stored only as the id. Nothing hides an id, so such a column may take any name later.
pub(super) const ID: &str = "id";

/// The number of a column in `pg_attribute`, which a rename keeps, and the name of its attribute or [`ID`].
pub(super) type NumberedName<'a> = (i16, &'a str);

/// The names of the followed columns of a table.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) struct ColumnNames {
    /// The id of the table. The numbers say nothing about the columns of another table.
    table: u32,
    /// A digest for each column number from 1. The names of a wide table would not fit into a cursor.
    digests: String,
}

fn digest(name: &str) -> String {
    base64_simd::STANDARD.encode_to_string(&xxh3_64(name.as_bytes()).to_le_bytes()[..3])
}

impl ColumnNames {
    /// A column that is not followed keeps the name that it had in an `earlier` copy, since it may be followed again.
    pub(super) fn new(table: u32, columns: &[NumberedName<'_>], earlier: Option<&Self>) -> Self {
        let earlier = earlier.filter(|earlier| earlier.table == table);
        let n_earlier = earlier.map_or(0, |earlier| earlier.digests.len() / ABSENT.len());
        let numbers = columns.iter().map(|column| column.0);
        let last_number = numbers.fold(n_earlier as i16, i16::max);
        let digests = (1..=last_number).map(|number| {
            let column = columns.iter().find(|column| column.0 == number);
            let inherited = earlier.and_then(|earlier| earlier.digest_of(number));
            column.map_or_else(
                || inherited.unwrap_or(ABSENT).to_owned(),
                |column| digest(column.1),
            )
        });
        Self {
            table,
            digests: digests.collect(),
        }
    }

    fn digest_of(&self, number: i16) -> Option<&str> {
        let start = usize::try_from(number).ok()?.checked_sub(1)? * ABSENT.len();
        let stored = self.digests.get(start..start + ABSENT.len())?;
        (stored != ABSENT).then_some(stored)
    }

    /// The present names of the columns that had other names; `None` for another table.
    pub(super) fn renamed<'a>(
        &self,
        table: u32,
        columns: &[NumberedName<'a>],
    ) -> Option<Vec<&'a str>> {
        let renamed = columns.iter().filter(|(number, name)| {
            self.digest_of(*number)
                .is_some_and(|stored| stored != digest(name) && stored != digest(ID))
        });
        (table == self.table).then(|| renamed.map(|column| column.1).collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::limits::POSITION_CURSOR_BYTES_MAX;

    const TABLE: u32 = 7;
    const COLUMNS: [NumberedName<'static>; 3] = [(2, "id"), (1, "floor"), (4, "salary")];

    fn renamed(columns: &[NumberedName<'static>]) -> Vec<&'static str> {
        let earlier = ColumnNames::new(TABLE, &COLUMNS, None);
        earlier.renamed(TABLE, columns).unwrap()
    }

    #[test]
    fn rename_is_found_although_another_column_takes_the_name() {
        assert_eq!(renamed(&[(2, "id"), (4, "pay"), (5, "salary")]), ["pay"]);
        assert_eq!(renamed(&[(1, "salary"), (4, "floor")]), ["salary", "floor"]);
    }

    #[test]
    fn added_dropped_and_newly_followed_columns_are_no_renames() {
        assert!(renamed(&COLUMNS).is_empty());
        assert!(renamed(&[(2, "id"), (3, "team"), (5, "salary")]).is_empty());
    }

    #[test]
    fn joining_the_key_is_a_rename_and_leaving_it_is_none() {
        assert_eq!(renamed(&[(4, ID), (2, "number")]), [ID]);
    }

    #[test]
    fn name_outlasts_a_copy_without_its_column_but_not_another_table() {
        let first = ColumnNames::new(TABLE, &COLUMNS, None);
        for (table, expected) in [(TABLE, &["pay"][..]), (TABLE + 1, &[])] {
            let second = ColumnNames::new(table, &[(2, ID)], Some(&first));
            assert_eq!(second.renamed(table, &[(4, "pay")]).unwrap(), expected);
        }
    }

    #[test]
    fn numbers_of_another_table_are_not_compared() {
        let earlier = ColumnNames::new(TABLE, &COLUMNS, None);
        assert_eq!(earlier.renamed(TABLE + 1, &COLUMNS), None);
    }

    #[test]
    fn widest_table_takes_less_than_half_of_a_cursor() {
        let name = "x".repeat(63);
        let columns = Vec::from_iter((1..=1_600).map(|number| (number, name.as_str())));
        let text = serde_json::to_string(&ColumnNames::new(TABLE, &columns, None)).unwrap();
        assert!(text.len() < POSITION_CURSOR_BYTES_MAX / 2);
    }
}
