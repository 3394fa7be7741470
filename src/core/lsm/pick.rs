//! The merge policy: picks the next merge and estimates compaction debt.
//!
//! Similarly sized segments are merged once there are enough of them, so a row is rewritten each time its segment grows
//! by about `fan_in`. Above `max_segments`, the merge with the lowest cost per eliminated segment is chosen. A whole
//! segment (at least half the target size) is left alone until enough of its rows are deleted. The remaining small
//! segments add overhead to every query, and are merged once a state has been read often enough to amortise it.

use std::collections::BTreeSet;

use super::segment::{Segment, SegmentId};
use super::state::State;
use crate::types::limits;

/// Minimum inputs of a merge triggered by segment count: pairwise merges would keep rewriting the same rows.
const CROWDED_INPUTS_MIN: usize = 3;
/// Maximum size of a level 0 segment.
const LEVEL_BYTES: u64 = 64 << 10;
/// Merge bytes justified by one read of an extra segment. That read costs about 60 microseconds and merges run at 35
/// MB/s; query time is weighted tenfold, because merges run in the background.
const BYTES_PER_READ: u64 = 20 << 10;
/// Minimum reads of one state before they trigger a merge.
const READS_MIN: u64 = 1_000;
/// Cap on byte counts in cost comparisons.
const COST_MAX: u64 = 1 << 52;

/// Thresholds that trigger merges.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Policy {
    /// Number of similarly sized segments that triggers a merge, and the maximum inputs per merge; 2 to 64.
    pub fan_in: usize,
    /// Number of small segments (under half the target size) above which some are merged regardless of size.
    pub max_segments: usize,
    /// Target segment size, in logical bytes.
    pub target_bytes: u64,
    /// Target segment size, in rows.
    pub target_rows: u64,
    /// Percentage of deleted rows at which a segment is rewritten.
    pub dead_percent: u64,
    /// Minimum deleted rows for such a rewrite; segments without live rows are removed immediately.
    pub dead_rows: u64,
}

impl Default for Policy {
    fn default() -> Self {
        Self {
            fan_in: limits::COMPACTION_FAN_IN,
            max_segments: limits::COMPACTION_SEGMENTS_MAX,
            target_bytes: limits::COMPACTION_TARGET_BYTES,
            target_rows: limits::COMPACTION_TARGET_ROWS,
            dead_percent: limits::COMPACTION_DEAD_PERCENT,
            dead_rows: limits::COMPACTION_DEAD_ROWS,
        }
    }
}

/// The trigger of a merge.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Reason {
    /// Too many deleted rows.
    DeadRows,
    /// Enough similarly sized segments.
    Sizes,
    /// Too many small segments.
    Crowded,
    /// Frequent reads.
    Reads,
    /// An explicit request.
    Asked,
}

impl Reason {
    /// The stable name used in logs and API responses.
    pub fn name(self) -> &'static str {
        match self {
            Self::DeadRows => "deleted_rows",
            Self::Sizes => "similar_sizes",
            Self::Crowded => "many_segments",
            Self::Reads => "many_reads",
            Self::Asked => "asked",
        }
    }
}

/// A planned merge.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Job {
    /// The input segments, ascending.
    pub inputs: Vec<SegmentId>,
    /// The trigger.
    pub reason: Reason,
}

/// The segment properties that the policy uses.
#[derive(Debug, Clone, Copy)]
struct Shape {
    /// `None` for a simulated merge output.
    id: Option<SegmentId>,
    rows: u64,
    live_rows: u64,
    live_bytes: u64,
}

impl Shape {
    fn from_segment(segment: &Segment) -> Self {
        Self {
            id: Some(segment.id),
            rows: segment.rows,
            live_rows: segment.live_rows(),
            live_bytes: segment.live_bytes(),
        }
    }

    fn dead_rows(&self) -> u64 {
        self.rows.saturating_sub(self.live_rows)
    }

    /// Normalised live size: the larger of the live bytes and the live row count scaled to `target_bytes`.
    fn size(&self, policy: &Policy) -> u64 {
        self.live_bytes.max(mul_div(
            self.live_rows,
            policy.target_bytes,
            policy.target_rows.max(1),
        ))
    }
}

impl Segment {
    /// Estimated logical bytes of the live rows, assuming that deleted rows are of average size.
    pub fn live_bytes(&self) -> u64 {
        mul_div(self.live_rows(), self.logical_bytes, self.rows.max(1))
    }
}

/// Computes `numerator * n / denominator` without overflow.
fn mul_div(n: u64, numerator: u64, denominator: u64) -> u64 {
    let quotient = u128::from(n) * u128::from(numerator) / u128::from(denominator);
    u64::try_from(quotient).unwrap_or(u64::MAX)
}

impl Policy {
    /// The policy for rows that take at least `row_width` bytes while they are merged, however few values they have.
    #[must_use]
    pub fn for_row_width(self, row_width: u64) -> Self {
        let fitting_rows = (self.target_bytes / row_width.max(1)).max(1);
        Self {
            target_rows: self.target_rows.min(fitting_rows),
            ..self
        }
    }

    fn is_whole(&self, shape: &Shape) -> bool {
        shape.size(self) >= self.target_bytes / 2
    }

    fn is_mostly_dead(&self, shape: &Shape) -> bool {
        let dead_rows = shape.dead_rows();
        dead_rows >= self.dead_rows.max(1)
            && u128::from(dead_rows) * 100 >= u128::from(shape.rows) * u128::from(self.dead_percent)
    }

    /// Normalised size of a segment in bytes, including deleted rows.
    pub fn weight(&self, segment: &Segment) -> u64 {
        let full_shape = Shape {
            id: None,
            rows: segment.rows,
            live_rows: segment.rows,
            live_bytes: segment.logical_bytes,
        };
        full_shape.size(self)
    }

    /// The level of a segment: 0 up to 64 KiB of live rows, plus one for each factor of `fan_in`.
    pub fn level(&self, segment: &Segment) -> u32 {
        let mut size = Shape::from_segment(segment).size(self);
        let mut level = 0;
        while size > LEVEL_BYTES {
            size /= self.fan_in.max(2) as u64;
            level += 1;
        }
        level
    }

    /// Number of output segments for this much data.
    pub fn parts(&self, live_rows: u64, live_bytes: u64) -> u64 {
        let shape = Shape {
            id: None,
            rows: live_rows,
            live_rows,
            live_bytes,
        };
        shape.size(self).div_ceil(self.target_bytes.max(1)).max(1)
    }
}

/// Picks the most urgent merge, if any. Ignores segments that are already claimed or in `skipped`.
pub fn pick(state: &State, policy: &Policy, skipped: &BTreeSet<SegmentId>) -> Option<Job> {
    let unclaimed = unclaimed_shapes(state, skipped);
    let (chosen_inputs, reason) = choose(&unclaimed, policy)?;
    to_job(&unclaimed, &chosen_inputs, reason)
}

/// Picks the next merge of a full compaction (fewest segments, no deleted rows); `None` once that is complete.
pub fn pick_all(state: &State, policy: &Policy, skipped: &BTreeSet<SegmentId>) -> Option<Job> {
    let unclaimed = unclaimed_shapes(state, skipped);
    let mut candidates: Vec<usize> = (0..unclaimed.len())
        .filter(|position| {
            !policy.is_whole(&unclaimed[*position]) || unclaimed[*position].dead_rows() > 0
        })
        .collect();
    candidates.sort_by_key(|position| (unclaimed[*position].size(policy), unclaimed[*position].id));
    candidates.truncate(policy.fan_in.max(2));
    match candidates.as_slice() {
        [] => None,
        [only] if unclaimed[*only].dead_rows() == 0 => None,
        chosen_inputs => to_job(&unclaimed, chosen_inputs, Reason::Asked),
    }
}

/// Picks the smallest of the small segments, however much their sizes differ; `None` if there are fewer than two.
pub fn pick_small(state: &State, policy: &Policy, skipped: &BTreeSet<SegmentId>) -> Option<Job> {
    let unclaimed = unclaimed_shapes(state, skipped);
    let mut small_segments: Vec<usize> = (0..unclaimed.len())
        .filter(|position| !policy.is_whole(&unclaimed[*position]))
        .collect();
    small_segments
        .sort_by_key(|position| (unclaimed[*position].size(policy), unclaimed[*position].id));
    small_segments.truncate(policy.fan_in.max(2));
    match small_segments.len() {
        0 | 1 => None,
        _ => to_job(&unclaimed, &small_segments, Reason::Reads),
    }
}

/// Number of reads at which their overhead equals the cost of [`pick_small`]. Merging at that point costs at most twice
/// the optimum (ski rental). `None` if there is nothing to merge.
pub fn break_even_reads(state: &State, policy: &Policy) -> Option<u64> {
    let mut small_segments = all_shapes(state);
    small_segments.retain(|shape| !policy.is_whole(shape));
    let n_segments_saved = small_segments
        .len()
        .checked_sub(1)
        .filter(|n_segments_saved| *n_segments_saved > 0)? as u64;
    let bytes = small_segments.iter().map(|shape| shape.live_bytes);
    let bytes = bytes.fold(0, u64::saturating_add);
    Some((bytes / BYTES_PER_READ / n_segments_saved).max(READS_MIN))
}

/// Number of reads of a tail at which their overhead equals the cost of its flush, likewise. `None` for one far below `flush_bytes`,
/// whose scan costs less than another segment.
pub fn break_even_tail_reads(tail_bytes: u64, flush_bytes: u64) -> Option<u64> {
    (tail_bytes >= flush_bytes / 4).then(|| (tail_bytes / BYTES_PER_READ).max(READS_MIN))
}

/// Number of segments under half the target size.
pub fn n_small(state: &State, policy: &Policy) -> usize {
    let segments = state.segments.iter();
    let small_segments = segments.filter(|segment| !policy.is_whole(&Shape::from_segment(segment)));
    small_segments.count()
}

/// Whether a merge is due, ignoring active claims.
pub fn is_due(state: &State, policy: &Policy) -> bool {
    choose(&all_shapes(state), policy).is_some()
}

/// Compaction debt: the logical bytes to rewrite until no merge is due, assuming no further writes.
pub fn debt(state: &State, policy: &Policy) -> u64 {
    let mut shapes = all_shapes(state);
    let mut debt = 0_u64;
    // Each merge leaves fewer segments to merge, or fewer dead rows.
    for _ in 0..2 * shapes.len() {
        let Some((chosen_inputs, _)) = choose(&shapes, policy) else {
            break;
        };
        let sum = |field: fn(&Shape) -> u64| {
            let chosen_inputs = chosen_inputs
                .iter()
                .filter_map(|position| shapes.get(*position));
            chosen_inputs.map(field).fold(0, u64::saturating_add)
        };
        let (rows, bytes) = (sum(|shape| shape.live_rows), sum(|shape| shape.live_bytes));
        debt = debt.saturating_add(bytes);
        let mut position = 0;
        shapes.retain(|_| {
            position += 1;
            !chosen_inputs.contains(&(position - 1))
        });
        if rows == 0 {
            continue;
        }
        let n_outputs = policy.parts(rows, bytes);
        let output_shape = Shape {
            id: None,
            rows: rows / n_outputs,
            live_rows: rows / n_outputs,
            live_bytes: bytes / n_outputs,
        };
        shapes.extend((0..n_outputs).map(|_| output_shape));
    }
    debt
}

fn all_shapes(state: &State) -> Vec<Shape> {
    let segments = state.segments.iter();
    segments
        .map(|segment| Shape::from_segment(segment))
        .collect()
}

fn unclaimed_shapes(state: &State, skipped: &BTreeSet<SegmentId>) -> Vec<Shape> {
    let segments = state.segments.iter();
    let free_segments = segments.filter(|s| !skipped.contains(&s.id) && !state.is_merging(s.id));
    free_segments
        .map(|segment| Shape::from_segment(segment))
        .collect()
}

fn to_job(shapes: &[Shape], chosen_inputs: &[usize], reason: Reason) -> Option<Job> {
    let ids = chosen_inputs
        .iter()
        .map(|position| shapes.get(*position)?.id);
    let mut inputs = ids.collect::<Option<Vec<SegmentId>>>()?;
    inputs.sort_unstable();
    Some(Job { inputs, reason })
}

/// Chooses the inputs of the next merge, as indexes into `shapes`.
fn choose(shapes: &[Shape], policy: &Policy) -> Option<(Vec<usize>, Reason)> {
    let positions = 0..shapes.len();
    let fully_deleted: Vec<usize> = positions
        .clone()
        .filter(|position| shapes[*position].live_rows == 0)
        .collect();
    if !fully_deleted.is_empty() {
        return Some((fully_deleted, Reason::DeadRows));
    }
    let mut mostly_dead = positions
        .clone()
        .filter(|position| policy.is_mostly_dead(&shapes[*position]));
    if let Some(mostly_dead) = mostly_dead.next() {
        return Some((vec![mostly_dead], Reason::DeadRows));
    }
    let mut small_segments: Vec<usize> = positions
        .filter(|position| !policy.is_whole(&shapes[*position]))
        .collect();
    small_segments.sort_by_key(|position| (shapes[*position].size(policy), shapes[*position].id));
    let sizes: Vec<u64> = small_segments
        .iter()
        .map(|position| shapes[*position].size(policy))
        .collect();
    let (window, reason) = match similar_window(&sizes, policy) {
        Some(window) => (window, Reason::Sizes),
        None => (cheapest_window(&sizes, policy)?, Reason::Crowded),
    };
    Some((small_segments.get(window)?.to_vec(), reason))
}

/// Finds the smallest `fan_in` segments of similar size; `sizes` must be ascending.
fn similar_window(sizes: &[u64], policy: &Policy) -> Option<std::ops::Range<usize>> {
    let fan_in = policy.fan_in.max(2);
    let mut windows = sizes.windows(fan_in);
    let window_start = windows.position(|window| match (window.first(), window.last()) {
        (Some(first), Some(last)) => *last <= (*first).max(1).saturating_mul(fan_in as u64),
        _ => false,
    })?;
    Some(window_start..window_start + fan_in)
}

/// Finds the merge with the best cost-benefit ratio if there are too many segments; `sizes` must be ascending.
///
/// The benefit of merging k segments is (k - 1)^1.5: with plain k - 1, the same small segments would be rewritten for
/// every new one.
fn cheapest_window(sizes: &[u64], policy: &Policy) -> Option<std::ops::Range<usize>> {
    if sizes.len() <= policy.max_segments.max(1) {
        return None;
    }
    let max_inputs = policy.fan_in.clamp(2, 64).min(sizes.len());
    let min_inputs = CROWDED_INPUTS_MIN.min(max_inputs);
    let mut best_window: Option<((u128, u128), std::ops::Range<usize>)> = None;
    for window_start in 0..sizes.len() {
        for k in min_inputs..=max_inputs {
            let Some(window) = sizes.get(window_start..window_start + k) else {
                break;
            };
            let bytes: u64 = window.iter().fold(0, |sum, size| sum.saturating_add(*size));
            let bytes = u128::from(bytes.clamp(1, COST_MAX));
            // bytes / (k - 1)^1.5, squared, as a fraction.
            let cost = (bytes * bytes, (k as u128 - 1).pow(3));
            let is_cheaper = best_window
                .as_ref()
                .is_none_or(|((numerator, denominator), _)| {
                    cost.0 * denominator < numerator * cost.1
                });
            if is_cheaper {
                best_window = Some((cost, window_start..window_start + k));
            }
        }
    }
    best_window.map(|(_, window)| window)
}

#[cfg(test)]
mod tests;
