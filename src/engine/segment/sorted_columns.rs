//! Sorted columns in memory, for the numeric attributes that vector searches keep filtering by new ranges.

use std::sync::Arc;

use super::load_trigger::DueLoad;
use super::reader::SegmentReader;
use crate::error::Result;
use crate::index::{ColumnRead, NumberRange, RangeFilter, SortedColumn};
use crate::store::cache::Purpose;
use crate::types::AttrId;

/// Scans of a column that cost about as much as sorting it.
const SCANS_PER_SORT: u64 = 64;
/// A sorted column may take at most 1/N of the memory for codes.
const MEMORY_DIVISOR: u64 = 8;

impl SegmentReader {
    /// The filter of some ranges; `None` unless there is one, and the columns of all are resident.
    pub fn range_filter(&self, ranges: &[NumberRange]) -> Option<RangeFilter> {
        let with_column =
            |range: &NumberRange| Some((range.clone(), self.sorted_column(range.attr)?));
        RangeFilter::new(ranges.iter().map(with_column).collect::<Option<_>>()?)
    }

    /// Records that a filter scanned stored columns. Returns their load once sorting would have cost no more.
    pub fn record_column_scan(&self) -> Option<DueLoad> {
        self.column_trigger().add(1, SCANS_PER_SORT)
    }

    /// Loads and sorts the columns of some ranges, if they fit. Errors: as `run_rounds`. Cancel safe.
    pub async fn load_sorted_columns(&self, ranges: &[NumberRange], load: DueLoad) -> Result<()> {
        let n_bytes = self.segment().rows * SortedColumn::ROW_BYTES;
        let fits = n_bytes <= self.cache().codes_room_bytes() / MEMORY_DIVISOR;
        for range in ranges {
            if fits && self.sorted_column(range.attr).is_none() {
                let purpose = Purpose::load();
                let values = self.run_rounds(ColumnRead::new(range), &purpose).await?;
                let column = self
                    .run(move || Arc::new(SortedColumn::new(values)))
                    .await?;
                self.cache()
                    .keep_codes(&self.sorted_key(range.attr), column, n_bytes);
            }
        }
        load.finish(self.range_filter(ranges).is_some());
        Ok(())
    }

    pub(crate) fn sorted_column(&self, attr: AttrId) -> Option<Arc<SortedColumn>> {
        self.cache()
            .codes((self.shortcuts(), attr.0), || self.sorted_key(attr))
    }

    fn sorted_key(&self, attr: AttrId) -> Arc<str> {
        format!("{}#{}/sorted", self.path(), attr.0).into()
    }
}
