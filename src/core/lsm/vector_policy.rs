//! The policy of vector indexes: picks the next one to build or to drop.
//!
//! The indexes of an attribute form tiers. Rows without an index get one, and the tiers below an index are appended to it once they
//! reach a twentieth of it. So most rows lie in one index, which is trained again only when its room for such rows is used up.

use std::sync::Arc;

use super::segment::{Segment, SegmentId, VectorIndex};
use super::state::State;
use crate::types::{AttrId, AttributeType};

/// The ratio of sizes up to which an index is rebuilt together with the smaller ones.
const TIER_RATIO: u64 = 10;
/// The ratio up to which they are appended to it, which reads its leaves and none of its vectors.
const APPEND_RATIO: u64 = 20;
/// The room of a new index, in percent of the vectors that it was trained on. Searches get slower as it fills.
const ROOM_PERCENT: u64 = 150;
/// The share of an index's rows, in percent, that must still be live. Searches scan the others in vain.
const LIVE_PERCENT_MIN: u64 = 75;

/// The sizes of vector indexes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct IndexSizes {
    /// Minimum rows of a new index.
    pub min_rows: u64,
    /// Maximum rows of an index, unless one segment has more.
    pub max_rows: u64,
    /// The rows of a partition.
    pub partition_rows: u64,
}

/// A planned build. It covers every row of its inputs that no remaining index covers.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct IndexJob {
    /// The vector attribute.
    pub attribute: AttrId,
    /// The segments to read, ascending.
    pub inputs: Vec<SegmentId>,
    /// The directory keys of the indexes to replace.
    pub replaced: Vec<String>,
    /// The one of those that the other rows are appended to; `None` if all rows train a new index.
    pub base: Option<Arc<VectorIndex>>,
    /// Whether so many of the rows that the base was trained on are gone that a new index may be calibrated better.
    pub is_base_stale: bool,
}

/// An index, or the rows without one.
#[derive(Debug, Default)]
struct Tier<'a> {
    index: Option<&'a Arc<VectorIndex>>,
    segments: Vec<SegmentId>,
    live_rows: u64,
}

impl<'a> Tier<'a> {
    fn of_index(state: &State, index: &'a Arc<VectorIndex>) -> Self {
        let mut tier = Self {
            index: Some(index),
            ..Self::default()
        };
        for segment in &state.segments {
            let mut indexes = segment.vector_indexes.iter();
            if let Some(indexed) = indexes.find(|indexed| indexed.index.key() == index.key()) {
                tier.segments.push(segment.id);
                tier.live_rows += live_share(segment, indexed.rows);
            }
        }
        tier
    }

    fn is_worn(&self) -> bool {
        self.index.is_some_and(|index| {
            self.live_rows.saturating_mul(100) < index.live_rows.saturating_mul(LIVE_PERCENT_MIN)
        })
    }

    /// Whether a quarter of the rows that the index was trained on have been replaced, once `new_rows` are appended.
    fn is_stale(&self, new_rows: u64) -> bool {
        self.index.is_some_and(|index| {
            let lost_rows = index.live_rows.saturating_sub(self.live_rows);
            let room = index.room().saturating_sub(new_rows);
            let share = replaced_share(self.live_rows + new_rows, room, lost_rows, new_rows);
            100.0 * share >= (100 - LIVE_PERCENT_MIN) as f64
        })
    }

    fn has_room_for(&self, rows: u64) -> bool {
        let tree = self.index.and_then(|index| index.tree.as_ref());
        !self.is_worn() && tree.is_some_and(|tree| rows <= tree.room)
    }
}

/// The room for appended rows of an index that was trained on `n_vectors`.
pub fn initial_room(n_vectors: u64) -> u64 {
    n_vectors.saturating_mul(ROOM_PERCENT) / 100
}

/// Estimates the rows that an index has lost since its training, relative to those that it was trained on.
///
/// An index records neither number. Both follow from its `live_rows` and its `room`, if earlier appends replaced rows in the same
/// proportion as the last, which lost `lost_rows` and added `new_rows`.
fn replaced_share(live_rows: u64, room: u64, lost_rows: u64, new_rows: u64) -> f64 {
    let room_factor = ROOM_PERCENT as f64 / 100.0;
    let replacing = (lost_rows as f64 / new_rows.max(1) as f64).min(1.0);
    // live = trained + appended * (1 - replacing), and room = room_factor * trained - appended.
    let appended =
        (room_factor * live_rows as f64 - room as f64) / (1.0 + room_factor * (1.0 - replacing));
    let trained = (room as f64 + appended) / room_factor;
    appended * replacing / trained.max(1.0)
}

/// The expected number of live rows among `rows` of a segment.
pub fn live_share(segment: &Segment, rows: u64) -> u64 {
    rows.saturating_mul(segment.live_rows()) / segment.rows.max(1)
}

/// Finds an index that is outdated, whose attribute is gone, or that is worn and too small to be built again.
pub fn pick_obsolete(state: &State, min_rows: u64) -> Option<&Arc<VectorIndex>> {
    state.vector_indexes().into_iter().find(|index| {
        let tier = Tier::of_index(state, index);
        index.is_outdated()
            || state.schema.by_id(index.attribute).is_none()
            || (tier.is_worn() && tier.live_rows < min_rows.max(1))
    })
}

/// Whether an index has entries for rows that the segments no longer hold, not even as deleted ones.
pub fn has_lost_rows(state: &State) -> bool {
    state.vector_indexes().into_iter().any(|index| {
        let members = state
            .segments
            .iter()
            .flat_map(|segment| &segment.vector_indexes);
        let members = members.filter(|indexed| indexed.index.key() == index.key());
        members.map(|indexed| indexed.rows).sum::<u64>() < index.live_rows
    })
}

/// Plans the build that trains an index again on its live rows alone. `None` if they are too few for an index.
pub fn retraining(state: &State, index: &Arc<VectorIndex>, min_rows: u64) -> Option<IndexJob> {
    let tier = Tier::of_index(state, index);
    let has_attribute = state.schema.index_metric(index.attribute).is_some();
    (has_attribute && tier.live_rows >= min_rows.max(1)).then(|| IndexJob {
        attribute: index.attribute,
        inputs: tier.segments,
        replaced: vec![index.key().to_owned()],
        base: None,
        is_base_stale: false,
    })
}

/// Picks the next build, if any, among the segments that pass `is_available`. `sizes` gives those for a number of dimensions.
pub fn pick_build(
    state: &State,
    sizes: impl Fn(usize) -> IndexSizes,
    is_available: impl Fn(SegmentId) -> bool,
) -> Option<IndexJob> {
    let mut attributes = state.schema.vectors().into_iter();
    attributes.find_map(|(_, attribute)| match attribute.kind {
        AttributeType::Vector { dims, .. } if state.schema.index_metric(attribute.id).is_some() => {
            pick_for(state, attribute.id, sizes(dims as usize), &is_available)
        }
        _ => None,
    })
}

fn pick_for(
    state: &State,
    attribute: AttrId,
    sizes: IndexSizes,
    is_available: &dyn Fn(SegmentId) -> bool,
) -> Option<IndexJob> {
    let mut new_tier = Tier::default();
    for segment in &state.segments {
        let rows = live_share(segment, segment.rows_without_index(attribute));
        let fits_tier =
            new_tier.live_rows < sizes.min_rows || new_tier.live_rows + rows <= sizes.max_rows;
        if rows > 0 && fits_tier && is_available(segment.id) {
            new_tier.segments.push(segment.id);
            new_tier.live_rows += rows;
        }
    }
    let indexes = state.vector_indexes().into_iter();
    let mut tiers: Vec<Tier<'_>> = indexes
        .filter(|index| index.attribute == attribute)
        .map(|index| Tier::of_index(state, index))
        .filter(|tier| tier.segments.iter().all(|id| is_available(*id)))
        .collect();
    tiers.sort_by_key(|tier| tier.live_rows);
    let mut n_merged = usize::from(new_tier.live_rows >= sizes.min_rows);
    tiers.insert(0, new_tier);
    let mut rows_below = 0_u64;
    for (position, tier) in tiers.iter().enumerate() {
        let ratio = match tier.has_room_for(rows_below) {
            true => APPEND_RATIO,
            false => TIER_RATIO,
        };
        let is_within_ratio = tier.live_rows <= rows_below.saturating_mul(ratio) && position > 0;
        rows_below += tier.live_rows;
        if (is_within_ratio || tier.is_worn())
            && (sizes.min_rows..=sizes.max_rows).contains(&rows_below)
        {
            n_merged = position + 1;
        }
    }
    let merged_tiers = match n_merged {
        // Together with the smaller ones it would be too large.
        0 => std::slice::from_ref(tiers.iter().find(|tier| {
            tier.is_worn() && (sizes.min_rows..=sizes.max_rows).contains(&tier.live_rows)
        })?),
        _ => &tiers[..n_merged],
    };
    let segments = merged_tiers.iter().flat_map(|tier| &tier.segments);
    let mut inputs: Vec<SegmentId> = segments.copied().collect();
    inputs.sort_unstable();
    inputs.dedup();
    let replaced = merged_tiers.iter().filter_map(|tier| tier.index);
    let (largest_tier, other_tiers) = merged_tiers.split_last()?;
    let other_rows = other_tiers.iter().map(|tier| tier.live_rows).sum();
    let base = if largest_tier.has_room_for(other_rows) {
        largest_tier.index.cloned()
    } else {
        None
    };
    Some(IndexJob {
        attribute,
        inputs,
        base,
        is_base_stale: largest_tier.is_stale(other_rows),
        replaced: replaced.map(|index| index.key().to_owned()).collect(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::lsm::tests::segment;
    use crate::lsm::vector_index::tests::index;
    use crate::lsm::{IndexedRows, Rotation, RowNumbers, TreeFiles};
    use crate::types::{NamespaceSchema, VectorElement};

    const SIZES: IndexSizes = IndexSizes {
        min_rows: 100,
        max_rows: 50_000,
        partition_rows: 10_000,
    };

    /// Rows, deleted rows, and the name of the index, or an empty one. A capital letter has its initial room, and `old` is no tree.
    type Shape = (u32, u64, &'static str);

    fn named_index(name: &str, rows: u32) -> Arc<VectorIndex> {
        let mut index = index(name, rows);
        let has_room = name.starts_with(char::is_uppercase);
        let tree = TreeFiles {
            pages: vec![index.directory.clone()],
            room: u64::from(has_room) * initial_room(rows.into()),
            lists_branches: false,
        };
        Arc::make_mut(&mut index).tree = (name != "old").then_some(tree);
        index
    }

    fn state(shapes: &[Shape]) -> State {
        let mut schema = NamespaceSchema {
            metric: Some(crate::types::DistanceMetric::Cosine),
            ..NamespaceSchema::default()
        };
        let (dims, element) = (2, VectorElement::F32);
        let kind = AttributeType::Vector { dims, element };
        schema.add("vector", kind, false).expect("legal");
        let segments = (0..).zip(shapes).map(|(n, (rows, deleted, name))| {
            let mut segment = segment(1, n);
            (segment.rows, segment.deletions.rows) = (u64::from(*rows), *deleted);
            segment
                .vector_indexes
                .extend((!name.is_empty()).then(|| IndexedRows {
                    index: named_index(name, *rows),
                    rows: u64::from(*rows),
                    numbering: RowNumbers::From(0),
                }));
            Arc::new(segment)
        });
        State {
            segments: segments.collect(),
            schema: Arc::new(schema),
            ..State::initial(Rotation::default())
        }
    }

    /// The positions of the inputs, then the replaced indexes, then `+` and the base.
    fn summary(job: Option<IndexJob>) -> String {
        job.map_or_else(String::new, |job| {
            let inputs: String = job.inputs.iter().map(|id| id.n.to_string()).collect();
            let base = job.base.map(|base| format!("+{}", base.key()));
            inputs + &job.replaced.concat() + &base.unwrap_or_default()
        })
    }

    #[test]
    fn vector_index_build_merges_indexes_up_to_ten_times_its_rows_within_limits() {
        let cases: [(&[Shape], &str); 11] = [
            (&[(60, 0, ""), (39, 0, "")], ""),
            (&[(60, 0, ""), (40, 0, "")], "01"),
            (&[(120, 30, "")], ""),
            (&[(10_000, 0, "a"), (999, 0, "")], "1"),
            (&[(10_000, 1_000, "a"), (1_000, 0, "")], "01a"),
            (&[(10_000, 0, "a"), (500, 0, "b"), (50, 0, "")], "12b"),
            (&[(10_000, 0, "a"), (950, 0, "b"), (50, 0, "")], "012ba"),
            (&[(10_000, 2_500, "a")], ""),
            (&[(10_000, 2_501, "a")], "0a"),
            (&[(30_000, 0, ""), (30_000, 0, "")], "0"),
            (&[(30_000, 0, "a"), (60_000, 20_000, "b")], "1b"),
        ];
        for (shapes, expected) in cases {
            let job = pick_build(&state(shapes), |_| SIZES, |_| true);
            assert_eq!(summary(job), expected, "{shapes:?}");
        }
    }

    #[test]
    fn rows_are_appended_to_an_index_from_a_twentieth_on_until_its_room_is_used_up() {
        let cases: [(&[Shape], &str); 8] = [
            (&[(10_000, 0, "A"), (499, 0, "")], "1"),
            (&[(10_000, 0, "A"), (500, 0, "")], "01A+A"),
            (&[(10_000, 0, "A"), (300, 0, "B"), (50, 0, "")], "12B+B"),
            (&[(10_000, 0, "A"), (450, 0, "B"), (50, 0, "")], "012BA+A"),
            (&[(10_000, 0, "A"), (15_000, 0, "")], "01A+A"),
            (&[(10_000, 0, "A"), (15_001, 0, "")], "01A"),
            (&[(10_000, 2_501, "A"), (500, 0, "")], "01A"),
            (&[(30_000, 0, "A"), (30_000, 0, "")], "1"),
        ];
        for (shapes, expected) in cases {
            let job = pick_build(&state(shapes), |_| SIZES, |_| true);
            assert_eq!(summary(job), expected, "{shapes:?}");
        }
    }

    #[test]
    fn index_from_before_trees_is_obsolete() {
        let state = state(&[(10_000, 0, "A"), (200, 0, "old")]);
        let obsolete = pick_obsolete(&state, SIZES.min_rows);
        assert_eq!(obsolete.map(|index| index.key()), Some("old"));
    }

    #[test]
    fn wide_vector_attribute_does_not_lower_the_row_limit_of_a_narrow_one() {
        let mut state = state(&[(30_000, 0, ""), (30_000, 0, "")]);
        let (dims, element) = (4, VectorElement::F32);
        Arc::make_mut(&mut state.schema)
            .add("wide", AttributeType::Vector { dims, element }, false)
            .expect("legal");
        let sizes = |dims| IndexSizes {
            max_rows: 120_000 / dims as u64,
            ..SIZES
        };
        assert_eq!(summary(pick_build(&state, sizes, |_| true)), "01");
    }

    #[test]
    fn vector_index_build_skips_claimed_segments_and_their_indexes() {
        let state = state(&[(1_000, 0, "a"), (500, 0, ""), (500, 0, "")]);
        let without = |n| summary(pick_build(&state, |_| SIZES, |id| id.n != n));
        assert_eq!((without(0), without(1)), ("12".into(), "02a".into()));
    }

    #[test]
    fn vector_index_is_obsolete_without_its_attribute_or_enough_live_rows() {
        assert!(pick_obsolete(&state(&[(1_000, 900, "a")]), SIZES.min_rows).is_none());
        assert!(pick_obsolete(&state(&[(1_000, 901, "a")]), SIZES.min_rows).is_some());
        let without_attribute = State {
            schema: Arc::default(),
            ..state(&[(1_000, 0, "a")])
        };
        assert!(pick_obsolete(&without_attribute, SIZES.min_rows).is_some());
    }

    #[test]
    fn replaced_share_follows_from_the_room_and_the_last_append() {
        const TRAINED: u64 = 200_000;
        for (replaced, added) in [(0, 50_000), (20_000, 20_000), (60_000, 0), (90_000, 30_000)] {
            let room = initial_room(TRAINED) - replaced - added;
            let share = replaced_share(
                TRAINED + added,
                room,
                replaced / 10,
                (replaced + added) / 10,
            );
            let expected = replaced as f64 / TRAINED as f64;
            assert!((share - expected).abs() < 1e-6, "{share}, not {expected}");
        }
    }
}
