//! Aggregation over a segment's index columns. Groups by dictionary ordinal, and resolves values only for the groups returned.

use std::sync::Arc;

use super::{Accumulator, BoundTotals, Totals, new_accumulators};
use crate::error::Result;
use crate::filter::RowMask;
use crate::index::{
    AttributeIndex, ColumnScan, IndexCoverage, Lookup, OrdinalLookup, Pages, Rows, Values, Work,
    value_of_number,
};
use crate::query::key;
use crate::types::{RowMap, ScalarType, Value, order_bits};

/// Maximum accumulators per segment, a few dozen bytes each. Beyond this, aggregation falls back to a row scan that keeps only
/// the first groups.
const ACCUMULATORS_MAX: usize = 1 << 18;

/// An in-progress aggregation over index columns.
#[derive(Debug)]
pub struct IndexedTotals {
    plan: Arc<BoundTotals>,
    scan: ColumnScan,
    groups: CodedGroups,
    stage: Stage,
}

#[derive(Debug)]
enum Stage {
    Rows,
    /// Resolving the ordinals of the result groups, one key at a time.
    Resolving {
        top_groups: Vec<usize>,
        resolved_keys: Vec<Option<ResolvedOrdinals>>,
        pending_lookup: Option<Box<OrdinalLookup>>,
    },
}

/// Sorted dictionary ordinals and their values.
#[derive(Debug)]
struct ResolvedOrdinals {
    ordinals: Vec<u32>,
    values: Vec<Value>,
}

impl IndexedTotals {
    /// Starts aggregating `rows`; `None` if the index columns do not cover the plan.
    pub fn new(plan: &Arc<BoundTotals>, rows: Arc<RowMask>, lookup: Lookup<'_>) -> Option<Self> {
        // The index of a scalar column; `Some(None)` if all values are missing.
        let column = |attr| match lookup(attr) {
            IndexCoverage::Absent => Some(None),
            IndexCoverage::By(index) if index.column().is_some() => Some(Some(index)),
            IndexCoverage::By(_) | IndexCoverage::Not => None,
        };
        let mut columns = Vec::new();
        let mut keys = Vec::new();
        for group in &plan.groups {
            let index = column(group.attr).filter(|_| !group.each)?;
            keys.push(KeyCodes::new(index.clone()));
            columns.push(index);
        }
        let mut folds = Vec::new();
        for fold in &plan.folds {
            folds.push(match fold.attribute() {
                None => CodedFold::Count,
                Some(attr) => {
                    let index = column(attr)?;
                    let kind = index.as_ref().map(|index| index.kind);
                    columns.push(index);
                    CodedFold::Sum(columns.len() - 1, kind)
                }
            });
        }
        Some(Self {
            plan: Arc::clone(plan),
            scan: ColumnScan::new(columns, rows),
            groups: CodedGroups::new(Arc::clone(plan), keys, folds),
            stage: Stage::Rows,
        })
    }
}

impl Work for IndexedTotals {
    /// The aggregates; `None` if there are too many groups.
    type Output = Option<Totals>;

    fn resume(&mut self, pages: &mut Pages) -> Result<Option<Option<Totals>>> {
        if let Stage::Rows = self.stage {
            let groups = &mut self.groups;
            let is_scan_done = self.scan.resume(pages, |rows| {
                groups.offer(rows);
                Ok(())
            })?;
            if groups.len().saturating_mul(self.plan.folds.len()) > ACCUMULATORS_MAX {
                return Ok(Some(None));
            }
            if !is_scan_done {
                return Ok(None);
            }
            self.stage = Stage::Resolving {
                top_groups: groups.first_groups(self.plan.limit),
                resolved_keys: Vec::new(),
                pending_lookup: None,
            };
        }
        let Stage::Resolving {
            top_groups,
            resolved_keys,
            pending_lookup,
        } = &mut self.stage
        else {
            return Ok(None);
        };
        while resolved_keys.len() < self.groups.keys.len() {
            let key_index = resolved_keys.len();
            let Some((index, ordinals)) = self.groups.ordinals(key_index, top_groups) else {
                resolved_keys.push(None);
                continue;
            };
            let lookup = pending_lookup
                .get_or_insert_with(|| Box::new(OrdinalLookup::new(index, ordinals.clone())));
            let Some(values) = lookup.resume(pages)? else {
                return Ok(None);
            };
            *pending_lookup = None;
            resolved_keys.push(Some(ResolvedOrdinals { ordinals, values }));
        }
        self.groups
            .totals(top_groups, resolved_keys)
            .map(|totals| Some(Some(totals)))
    }
}

/// The mapping from a key's values to dense codes; 0 means missing.
#[derive(Debug)]
enum KeyCodes {
    /// All are missing.
    Missing,
    /// The dictionary ordinal plus one.
    Ordinals(Arc<AttributeIndex>),
    /// In the order in which they are first seen.
    Numbers {
        kind: ScalarType,
        codes: RowMap<u64, u32>,
        numbers: Vec<u64>,
    },
}

impl KeyCodes {
    fn new(index: Option<Arc<AttributeIndex>>) -> Self {
        match index {
            None => Self::Missing,
            Some(index) if index.dictionary().is_some() => Self::Ordinals(index),
            Some(index) => Self::Numbers {
                kind: index.kind,
                codes: RowMap::default(),
                numbers: Vec::new(),
            },
        }
    }

    fn code(&mut self, number: Option<u64>) -> u32 {
        let Some(number) = number else {
            return 0;
        };
        match self {
            Self::Missing => 0,
            // A dictionary has fewer than 2^32 values.
            Self::Ordinals(_) => number as u32 + 1,
            Self::Numbers { codes, numbers, .. } => *codes.entry(number).or_insert_with(|| {
                numbers.push(number);
                numbers.len() as u32
            }),
        }
    }

    /// A sort key that orders codes by their values.
    fn rank(&self, code: u32) -> u128 {
        match self {
            Self::Missing | Self::Ordinals(_) => u128::from(code),
            Self::Numbers { numbers, .. } => {
                let key_bits = code
                    .checked_sub(1)
                    .and_then(|position| numbers.get(position as usize));
                key_bits.map_or(0, |bits| 1 << 64 | u128::from(*bits))
            }
        }
    }
}

/// The input of an aggregate.
#[derive(Debug)]
enum CodedFold {
    Count,
    /// A column and its type, which is `None` if all values are missing.
    Sum(usize, Option<ScalarType>),
}

/// Groups by the codes of their keys.
#[derive(Debug)]
struct CodedGroups {
    plan: Arc<BoundTotals>,
    keys: Vec<KeyCodes>,
    folds: Vec<CodedFold>,
    /// Maps each code of the first key to its group id plus one.
    by_first_key: Vec<u32>,
    /// For each further key, maps (parent group, code) to a group.
    by_later_keys: Vec<RowMap<(u32, u32), u32>>,
    /// For each key, the (parent group, code) of every group.
    parents: Vec<Vec<(u32, u32)>>,
    accumulators: Vec<Accumulator>,
    /// The group of each selected row in the block.
    ids: Vec<u32>,
}

impl CodedGroups {
    fn new(plan: Arc<BoundTotals>, keys: Vec<KeyCodes>, folds: Vec<CodedFold>) -> Self {
        let accumulators = if keys.is_empty() {
            new_accumulators(&plan).collect()
        } else {
            Vec::new()
        };
        Self {
            by_first_key: Vec::new(),
            by_later_keys: keys.iter().skip(1).map(|_| RowMap::default()).collect(),
            parents: keys.iter().map(|_| Vec::new()).collect(),
            plan,
            keys,
            folds,
            accumulators,
            ids: Vec::new(),
        }
    }

    fn len(&self) -> usize {
        self.parents.iter().map(Vec::len).max().unwrap_or(0)
    }

    fn offer(&mut self, rows: &Rows<'_>) {
        self.find_groups(rows);
        let width = self.folds.len();
        for (fold_index, fold) in self.folds.iter().enumerate() {
            let sum = match fold {
                CodedFold::Count => None,
                CodedFold::Sum(column, Some(kind)) => rows.columns.get(*column).zip(Some(*kind)),
                CodedFold::Sum(_, None) => continue,
            };
            for (id, row) in self.ids.iter().zip(rows.picked) {
                let Some(accumulator) =
                    self.accumulators.get_mut(*id as usize * width + fold_index)
                else {
                    continue;
                };
                match (accumulator, sum) {
                    (Accumulator::Count(count), _) => *count += 1,
                    (accumulator, Some((values, kind))) => {
                        add(accumulator, kind, values, usize::from(*row));
                    }
                    _ => {}
                }
            }
        }
    }

    /// Finds the group of each picked row.
    fn find_groups(&mut self, rows: &Rows<'_>) {
        self.ids.clear();
        self.ids.resize(rows.picked.len(), 0);
        let last_key = self.keys.len().saturating_sub(1);
        let keys = self
            .keys
            .iter_mut()
            .zip(rows.columns)
            .zip(&mut self.parents);
        for (key_position, ((key, values), parents)) in keys.enumerate() {
            for (id, row) in self.ids.iter_mut().zip(rows.picked) {
                let code = key.code(values.get(usize::from(*row)));
                let new_group = parents.len() as u32;
                let parent_and_code = (*id, code);
                let group = match key_position.checked_sub(1) {
                    None => {
                        let position = code as usize;
                        if position >= self.by_first_key.len() {
                            self.by_first_key.resize(position + 1, 0);
                        }
                        match self.by_first_key.get_mut(position) {
                            Some(entry) => {
                                if *entry == 0 {
                                    *entry = new_group + 1;
                                }
                                *entry - 1
                            }
                            None => 0,
                        }
                    }
                    Some(key_index) => match self.by_later_keys.get_mut(key_index) {
                        Some(groups) => *groups.entry(parent_and_code).or_insert(new_group),
                        None => 0,
                    },
                };
                if group == new_group {
                    parents.push(parent_and_code);
                    if key_position == last_key {
                        self.accumulators.extend(new_accumulators(&self.plan));
                    }
                }
                *id = group;
            }
        }
    }

    /// The codes of a group, one for each key.
    fn codes(&self, group: usize) -> Vec<u32> {
        let mut group = group;
        let mut codes: Vec<u32> = Vec::with_capacity(self.keys.len());
        for parents in self.parents.iter().rev() {
            let (parent_group, code) = parents.get(group).copied().unwrap_or((0, 0));
            codes.push(code);
            group = parent_group as usize;
        }
        codes.reverse();
        codes
    }

    /// The first groups in the order of their keys.
    fn first_groups(&self, limit: usize) -> Vec<usize> {
        let Some(leaf_groups) = self.parents.last() else {
            return vec![0];
        };
        let ranks = (0..leaf_groups.len()).map(|group| {
            let codes = self.codes(group);
            let ranks = codes
                .iter()
                .zip(&self.keys)
                .map(|(code, key)| key.rank(*code));
            (ranks.collect::<Vec<_>>(), group)
        });
        let mut ranks: Vec<(Vec<u128>, usize)> = ranks.collect();
        if limit < ranks.len() {
            ranks.select_nth_unstable(limit);
            ranks.truncate(limit);
        }
        ranks.sort_unstable();
        ranks.into_iter().map(|(_, group)| group).collect()
    }

    /// The sorted ordinals that `groups` have for a key; `None` if it has no dictionary.
    fn ordinals(&self, key: usize, groups: &[usize]) -> Option<(Arc<AttributeIndex>, Vec<u32>)> {
        let Some(KeyCodes::Ordinals(index)) = self.keys.get(key) else {
            return None;
        };
        let codes = groups
            .iter()
            .filter_map(|group| self.codes(*group).get(key).copied());
        let mut ordinals: Vec<u32> = codes.filter_map(|code| code.checked_sub(1)).collect();
        ordinals.sort_unstable();
        ordinals.dedup();
        Some((Arc::clone(index), ordinals))
    }

    /// The aggregates of `groups`, in order.
    fn totals(
        &self,
        groups: &[usize],
        resolved_keys: &[Option<ResolvedOrdinals>],
    ) -> Result<Totals> {
        let mut totals = Totals::new(Arc::clone(&self.plan));
        let width = self.folds.len();
        let mut bytes = Vec::new();
        for group in groups {
            bytes.clear();
            for ((code, key), lookup) in
                self.codes(*group).iter().zip(&self.keys).zip(resolved_keys)
            {
                key::encode_value(&decode_value(*code, key, lookup.as_ref()), &mut bytes);
            }
            let accumulators = self.accumulators.get(group * width..(group + 1) * width);
            let accumulators = accumulators.unwrap_or_default().iter().cloned();
            totals.groups.insert(bytes.as_slice().into(), accumulators);
            totals.enforce_limits(&self.plan)?;
        }
        Ok(totals)
    }
}

fn decode_value(code: u32, key: &KeyCodes, lookup: Option<&ResolvedOrdinals>) -> Value {
    let Some(position) = code.checked_sub(1) else {
        return Value::Null;
    };
    match key {
        KeyCodes::Missing => Value::Null,
        KeyCodes::Ordinals(_) => {
            let value = lookup.and_then(|lookup| {
                let position = lookup.ordinals.binary_search(&position).ok()?;
                lookup.values.get(position).cloned()
            });
            value.unwrap_or(Value::Null)
        }
        KeyCodes::Numbers { kind, numbers, .. } => {
            let key_bits = numbers.get(position as usize);
            let value = key_bits.and_then(|key_bits| value_of_number(*kind, *key_bits));
            value.unwrap_or(Value::Null)
        }
    }
}

fn add(accumulator: &mut Accumulator, kind: ScalarType, values: &Values, row: usize) {
    let Some(number) = values.get(row) else {
        return;
    };
    match (accumulator, kind) {
        (Accumulator::Integers(sum), ScalarType::Int) => {
            *sum += i128::from(order_bits::to_int(number));
        }
        (Accumulator::Integers(sum), ScalarType::Uint) => *sum += i128::from(number),
        (Accumulator::Floats(sum), ScalarType::Float) => sum.add(order_bits::to_float(number)),
        (accumulator, kind) => accumulator.add_value(kind, number),
    }
}
