//! The size of the units in which a segment is read. Readers of any level take both kinds.

use parquet::file::metadata::{KeyValue, ParquetMetaData};

use super::ids::ID_BLOCK_BYTES_MAX;
use crate::index::TextDetail;

/// The format level from which segments have small pages, small id blocks and positions.
pub const FINE_GRAIN_LEVEL: u16 = 10;

/// The key and the value that mark such a Parquet file.
const FINE_MARK: (&str, &str) = ("elacsym:grain", "fine");

/// The layout of a segment. Its index file follows its Parquet file, also when it is rebuilt.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Grain {
    Coarse,
    Fine,
}

impl Grain {
    pub(super) fn at_level(format_level: u16) -> Self {
        if format_level >= FINE_GRAIN_LEVEL {
            Self::Fine
        } else {
            Self::Coarse
        }
    }

    pub(super) fn of_file(file: &ParquetMetaData) -> Self {
        let mut entries = file
            .file_metadata()
            .key_value_metadata()
            .into_iter()
            .flatten();
        let is_mark = |entry: &KeyValue| {
            (entry.key.as_str(), entry.value.as_deref()) == (FINE_MARK.0, Some(FINE_MARK.1))
        };
        if entries.any(is_mark) {
            Self::Fine
        } else {
            Self::Coarse
        }
    }

    /// The metadata that [`Self::of_file`] looks for.
    pub(super) fn mark(self) -> Option<Vec<KeyValue>> {
        (self == Self::Fine).then(|| {
            vec![KeyValue::new(
                FINE_MARK.0.to_owned(),
                FINE_MARK.1.to_owned(),
            )]
        })
    }

    /// The size at which a page ends. A returned row decodes a page of each column.
    pub(super) fn page_bytes(self) -> usize {
        match self {
            Self::Coarse => 1 << 20,
            Self::Fine => 8 << 10,
        }
    }

    /// The size at which an id block ends. Random ids touch a block each.
    pub(super) fn id_block_bytes(self) -> usize {
        match self {
            Self::Coarse => ID_BLOCK_BYTES_MAX,
            Self::Fine => 8 << 10,
        }
    }

    pub(super) fn text_detail(self) -> TextDetail {
        match self {
            Self::Coarse => TextDetail::Frequencies,
            Self::Fine => TextDetail::Positions,
        }
    }
}
