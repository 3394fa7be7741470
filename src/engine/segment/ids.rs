//! Evaluates id filters using the id blocks.

use super::reader::SegmentReader;
use crate::error::Result;
use crate::filter::{BoundFilter, Comparison, Members, RowMask, Target};
use crate::format::segment::{Footer, RowOrder};
use crate::store::cache::Purpose;
use crate::types::{DocId, Value};

/// Maximum leaves looked up, as each needs a bitmap. Larger filters are evaluated row by row.
const LEAVES_MAX: usize = 16;

/// A predicate on ids.
#[derive(Debug)]
enum IdTest {
    /// Set membership.
    Among(Vec<DocId>),
    /// Less than `id`.
    Before {
        id: DocId,
        /// Whether the bound is inclusive.
        or_equal: bool,
        /// Whether the result is negated.
        negated: bool,
    },
}

/// The id leaves of a filter that can be looked up; empty if there are too many.
pub(super) fn leaves(filter: &BoundFilter) -> Vec<BoundFilter> {
    let mut leaves = Vec::new();
    collect(filter, &mut leaves);
    match leaves.len() {
        0..=LEAVES_MAX => leaves,
        _ => Vec::new(),
    }
}

/// Whether the rows of a leaf can be looked up.
pub fn is_id_leaf(leaf: &BoundFilter) -> bool {
    match leaf {
        BoundFilter::Compare {
            target: Target::Id,
            operand,
            ..
        } => operand_id(operand).is_some(),
        BoundFilter::In {
            target: Target::Id,
            members: Members::Uints(_) | Members::Uuids(_) | Members::Strings(_),
        } => true,
        _ => false,
    }
}

fn collect(filter: &BoundFilter, leaves: &mut Vec<BoundFilter>) {
    match filter {
        BoundFilter::And(children) | BoundFilter::Or(children) => {
            children.iter().for_each(|child| collect(child, leaves));
        }
        BoundFilter::Not(child) => collect(child, leaves),
        leaf if is_id_leaf(leaf) && leaves.len() <= LEAVES_MAX && !leaves.contains(leaf) => {
            leaves.push(leaf.clone());
        }
        _ => {}
    }
}

fn id_test(leaf: &BoundFilter) -> Option<IdTest> {
    match leaf {
        BoundFilter::Compare {
            target: Target::Id,
            comparison,
            operand,
        } => {
            let id = operand_id(operand)?;
            let before_test = |or_equal, negated, id| IdTest::Before {
                id,
                or_equal,
                negated,
            };
            Some(match comparison {
                Comparison::Eq => IdTest::Among(vec![id]),
                Comparison::Lt => before_test(false, false, id),
                Comparison::Lte => before_test(true, false, id),
                Comparison::Gt => before_test(true, true, id),
                Comparison::Gte => before_test(false, true, id),
            })
        }
        BoundFilter::In {
            target: Target::Id,
            members,
        } => Some(IdTest::Among(match members {
            Members::Uints(sorted_ids) => sorted_ids.iter().copied().map(DocId::Uint).collect(),
            Members::Uuids(sorted_ids) => sorted_ids.iter().copied().map(DocId::Uuid).collect(),
            Members::Strings(sorted_ids) => {
                let ids = sorted_ids.iter();
                ids.map(|text| DocId::String(text.as_ref().into()))
                    .collect()
            }
            _ => return None,
        })),
        _ => None,
    }
}

fn operand_id(operand: &Value) -> Option<DocId> {
    match operand {
        Value::Uint(id) => Some(DocId::Uint(*id)),
        Value::Uuid(id) => Some(DocId::Uuid(*id)),
        Value::String(id) => Some(DocId::String(id.as_ref().into())),
        _ => None,
    }
}

impl SegmentReader {
    /// Returns each id leaf with its matching rows. Errors: as `find`. Cancel safe.
    pub(super) async fn evaluate_id_leaves(
        &self,
        footer: &Footer,
        leaves: Vec<BoundFilter>,
    ) -> Result<Vec<(BoundFilter, RowMask)>> {
        let mut results = Vec::with_capacity(leaves.len());
        for leaf in leaves {
            let rows = match id_test(&leaf) {
                None => continue,
                Some(IdTest::Among(ids)) => {
                    let mut rows = RowMask::none(footer.rows() as usize);
                    for row in self.find(&ids).await?.into_iter().flatten() {
                        rows.set(row as usize, true);
                    }
                    rows
                }
                Some(IdTest::Before {
                    id,
                    or_equal,
                    negated,
                }) => {
                    let mut rows = self.rows_before(footer, &id, or_equal).await?;
                    if negated {
                        rows.not();
                    }
                    rows
                }
            };
            results.push((leaf, rows));
        }
        Ok(results)
    }

    /// The number of rows with an id of at most `id`, which may be of any kind. Errors: as `find`. Cancel safe.
    pub async fn rows_through(&self, id: &DocId) -> Result<usize> {
        let (stats, rows) = (&self.segment().stats, self.segment().rows as usize);
        if stats.id_min.to_id().is_some_and(|min| *id < min) {
            return Ok(0);
        }
        if stats.id_max.to_id().is_some_and(|max| *id >= max) {
            return Ok(rows);
        }
        Ok(self
            .rows_before(&*self.footer().await?, id, true)
            .await?
            .count())
    }

    /// The rows with an id below `id`, inclusive if `or_equal` is set. Reads one id block.
    async fn rows_before(&self, footer: &Footer, id: &DocId, or_equal: bool) -> Result<RowMask> {
        // Rows are sorted by id, so the matches form a prefix.
        let RowOrder::Ids = footer.row_order();
        let n_rows = footer.rows() as usize;
        let Some(range) = footer.id_block_before(id) else {
            return Ok(RowMask::none(n_rows));
        };
        let bytes = self.index_bytes(range, &Purpose::Rows).await?;
        let block = footer.id_block(&bytes)?;
        let end = match block.last_before(id, or_equal) {
            Some(last_row) => last_row as usize + 1,
            // The block begins with the id itself.
            None => block.find(id).map_or(0, |row| row as usize),
        };
        Ok(RowMask::first(end, n_rows))
    }
}
