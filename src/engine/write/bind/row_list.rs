//! The lists of a write, by which an error locates a row.

use std::fmt;

use crate::error::{Error, Fact};

/// The part of a request that holds a row. Displays as the words before the row's index in a message.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum RowList {
    Upserts,
    Patches,
    /// The single patch of a `patch_by_filter`.
    FilterPatch,
    Deletes,
    Operations,
    /// A document that is validated by itself.
    Document,
}

impl RowList {
    /// Adds the facts by which a client finds the row.
    pub(super) fn locate(self, row: usize, error: Error) -> Error {
        let error = error.with_fact(Fact::Row(row));
        let list = match self {
            Self::Upserts => Fact::UPSERTS,
            Self::Patches => Fact::PATCHES,
            Self::Deletes => Fact::List("deletes"),
            Self::Operations => Fact::List("operations"),
            Self::FilterPatch | Self::Document => return error,
        };
        error.with_fact(list)
    }
}

impl fmt::Display for RowList {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(match self {
            Self::Upserts => "upsert row",
            Self::Patches => "patch row",
            Self::FilterPatch => "`patch_by_filter` patch",
            Self::Deletes => "delete",
            Self::Operations => "operation",
            Self::Document => "document",
        })
    }
}
