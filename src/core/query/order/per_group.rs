//! Per-group result limits: `limit.per`.
//!
//! Merging each part's own top `k` yields the global top `k`. A row preceded by `k` rows in its part is preceded by as many
//! globally, because the group limit only drops a row in favour of earlier ones.

use std::collections::HashMap;

use arrow_array::RecordBatch;

use super::columns::scalar_column;
use crate::error::{Error, Result};
use crate::query::attribute::not_found;
use crate::query::key;
use crate::query::request::LimitPer;
use crate::rows::ScalarColumn;
use crate::types::{AttrId, AttributeType, NamespaceSchema, limits};

/// A per-group limit, bound to a schema.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BoundPer {
    attrs: Vec<AttrId>,
    limit: usize,
}

impl BoundPer {
    /// Binds a limit.
    /// Errors: `InvalidRequest` for zero or too many attributes, an unknown or non-scalar attribute, or a limit out of range.
    pub fn bind(per: &LimitPer, schema: &NamespaceSchema) -> Result<Self> {
        let check_range = |what: &str, max: usize, found: usize| {
            if (1..=max).contains(&found) {
                Ok(())
            } else {
                Err(Error::invalid(format!(
                    "`limit.per.{what}`: expected 1 to {max}, found {found}"
                )))
            }
        };
        check_range("attributes", limits::GROUP_KEYS_MAX, per.attributes.len())?;
        check_range("limit", limits::QUERY_LIMIT_MAX, per.limit)?;
        let attrs = per.attributes.iter().map(|name| {
            let attribute = schema.get(name).ok_or_else(|| not_found(name))?;
            match attribute.kind {
                AttributeType::Scalar(_) => Ok(attribute.id),
                other => Err(Error::invalid(format!(
                    "`limit.per`: attribute `{name}` is of type {other}: expected a single value"
                ))),
            }
        });
        Ok(Self {
            attrs: attrs.collect::<Result<_>>()?,
            limit: per.limit,
        })
    }

    /// The grouping attributes.
    pub(super) fn attrs(&self) -> impl Iterator<Item = AttrId> + '_ {
        self.attrs.iter().copied()
    }

    pub(super) fn resolve<'a>(&self, batch: &'a RecordBatch) -> GroupKeyColumns<'a> {
        GroupKeyColumns(
            self.attrs()
                .map(|attr| scalar_column(attr, batch))
                .collect(),
        )
    }
}

/// The group key columns of a batch.
pub(super) struct GroupKeyColumns<'a>(Vec<Option<ScalarColumn<'a>>>);

impl GroupKeyColumns<'_> {
    pub(super) fn encode(&self, row: usize) -> Box<[u8]> {
        let mut bytes = Vec::new();
        for column in &self.0 {
            key::encode(*column, row, &mut bytes);
        }
        bytes.into()
    }
}

/// Sorts rows and keeps the first `k`, skipping rows whose group is full.
pub fn cut<T: Ord>(
    rows: &mut Vec<T>,
    k: usize,
    per: Option<&BoundPer>,
    group_key: impl Fn(&T) -> &[u8],
) {
    if per.is_none() && k < rows.len() {
        rows.select_nth_unstable(k);
        rows.truncate(k);
    }
    rows.sort_unstable();
    if let Some(per) = per {
        let mut counts: HashMap<&[u8], usize> = HashMap::new();
        let keep_flags: Vec<bool> = rows
            .iter()
            .map(|row| {
                let count = counts.entry(group_key(row)).or_default();
                *count += 1;
                *count <= per.limit
            })
            .collect();
        let mut keep_flags = keep_flags.into_iter();
        rows.retain(|_| keep_flags.next() == Some(true));
    }
    rows.truncate(k);
}
