//! Resolves dictionary ordinals to values.

use std::ops::Range;
use std::sync::Arc;

use super::attribute::AttributeIndex;
use super::cursor::corrupt;
use super::pages::{Pages, WINDOW_BYTES, Work};
use super::term;
use crate::error::Result;
use crate::types::Value;

/// A lookup of values by ordinal in an attribute's dictionary.
#[derive(Debug)]
pub struct OrdinalLookup {
    index: Arc<AttributeIndex>,
    ordinals: Vec<u32>,
    values: Vec<Value>,
}

impl OrdinalLookup {
    /// Creates a lookup of the sorted `ordinals`.
    pub fn new(index: Arc<AttributeIndex>, ordinals: Vec<u32>) -> Self {
        Self {
            values: Vec::with_capacity(ordinals.len()),
            index,
            ordinals,
        }
    }
}

impl Work for OrdinalLookup {
    /// The values, in the order of the ordinals.
    type Output = Vec<Value>;

    fn resume(&mut self, pages: &mut Pages) -> Result<Option<Vec<Value>>> {
        let index = Arc::clone(&self.index);
        let Some(dictionary) = &index.dictionary else {
            return Err(corrupt("values of a column", "a dictionary", "none"));
        };
        loop {
            let remaining_ordinals = self.ordinals.get(self.values.len()..).unwrap_or_default();
            if remaining_ordinals.is_empty() {
                return Ok(Some(std::mem::take(&mut self.values)));
            }
            let mut ranges: Vec<Range<u64>> = Vec::new();
            let (mut bytes, mut count) = (0, 0);
            for ordinal in remaining_ordinals {
                let block = dictionary.block_for_ordinal(*ordinal);
                let block = block
                    .ok_or_else(|| corrupt("number of a value", dictionary.n_values(), ordinal))?;
                let range = dictionary.range(block);
                if ranges.last() != Some(&range) {
                    if bytes >= WINDOW_BYTES {
                        break;
                    }
                    bytes += range.end - range.start;
                    ranges.push(range);
                }
                count += 1;
            }
            if !pages.request(ranges) {
                return Ok(None);
            }
            for ordinal in remaining_ordinals.iter().take(count) {
                let mut value = None;
                dictionary.with_key(*ordinal, pages, |key| {
                    value = term::decode_key(index.kind, key);
                })?;
                let value = value
                    .ok_or_else(|| corrupt("value of a dictionary", index.kind.name(), "other"))?;
                self.values.push(value);
            }
        }
    }
}
