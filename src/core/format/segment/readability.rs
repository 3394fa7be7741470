//! The properties of a segment's Parquet file that decide whether other programs read it right.

use ::parquet::file::statistics::Statistics;

use super::dialect::Dialect;
use super::footer::Footer;
use crate::types::AttrId;

impl Footer {
    /// Whether the file has the schema that Iceberg readers need.
    pub fn has_iceberg_schema(&self) -> bool {
        Dialect::of_file(self.parquet().schema()) == Dialect::Iceberg
    }

    /// Whether a column of integers, or of lists of them, may hold one that is negative when read as signed.
    pub fn has_negative_integers(&self, attr: AttrId) -> bool {
        let Some(column) = self.column(attr) else {
            return false;
        };
        let metadata = self.parquet().metadata();
        let schema = metadata.file_metadata().schema_descr();
        let leaf =
            (0..schema.num_columns()).find(|leaf| schema.get_column_root_idx(*leaf) == column.root);
        let mut chunks = metadata
            .row_groups()
            .iter()
            .map(|group| group.columns().get(leaf?)?.statistics());
        chunks.any(|statistics| match statistics {
            Some(Statistics::Int64(statistics)) => statistics.min_opt().is_some_and(|min| *min < 0),
            _ => true,
        })
    }
}
