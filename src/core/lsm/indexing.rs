//! Finds segments that lack an index required by the schema, and limits unindexed reads.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::segment::Segment;
use super::state::State;
use crate::error::{Code, Error, ErrorKind, Fact, Result};
use crate::types::{Analysis, AttrId, NamespaceSchema, limits};

/// Retry delay suggested to a query rejected for a missing index.
const RETRY_AFTER_MS: u64 = 5_000;

/// The live segments that have values but no index for a filterable, full-text or tenant attribute, ascending by id.
pub fn lacking(state: &State) -> impl Iterator<Item = &Arc<Segment>> {
    let has_any = state
        .segments
        .iter()
        .any(|segment| !segment.unindexed.is_empty());
    let filterable_attrs = if has_any {
        filterable(&state.schema)
    } else {
        BTreeSet::new()
    };
    let tenant = state
        .schema
        .tenant()
        .filter(|_| !state.schema.vectors().is_empty());
    let segments = state.segments.iter();
    segments.filter(move |segment| {
        let mut texts = state.schema.texts();
        segment.lacks_index(&filterable_attrs)
            || (tenant.is_some() && segment.tenant != tenant)
            || texts.any(|(attr, text)| !segment.serves_text(attr, &text.analysis))
    })
}

/// Whether any live segment lacks an index.
pub fn is_lacking(state: &State) -> bool {
    lacking(state).next().is_some()
}

impl Segment {
    /// Whether the index supports full-text search on `attr` with `analysis`.
    pub fn serves_text(&self, attr: AttrId, analysis: &Analysis) -> bool {
        let texts = self.texts.as_ref();
        texts.is_some_and(|texts| texts.serve(attr, analysis))
    }

    /// Whether the segment has values but no index for any of `attrs`.
    fn lacks_index(&self, attrs: &BTreeSet<AttrId>) -> bool {
        self.unindexed.iter().any(|attr| attrs.contains(attr))
    }
}

fn filterable(schema: &NamespaceSchema) -> BTreeSet<AttrId> {
    let attributes = schema.attributes.values();
    let filterable_attrs = attributes.filter(|attribute| attribute.filterable);
    filterable_attrs.map(|attribute| attribute.id).collect()
}

/// Checks that a read may fall back to scanning the segments that lack a filter index for `needed_attrs` or a text index for
/// `texts`. Attributes that are not filterable in `schema` never get a filter index and are ignored.
///
/// Errors: `Unavailable` with code `index_building` if those segments have more live rows than one read may scan; the
/// details report the indexed and total row counts.
pub fn check_unindexed_scan(
    state: &State,
    schema: &NamespaceSchema,
    needed_attrs: &BTreeSet<AttrId>,
    texts: &BTreeSet<AttrId>,
) -> Result<()> {
    let mut counted_attrs = needed_attrs.clone();
    counted_attrs.retain(|attr| {
        let attribute = schema.by_id(*attr);
        attribute.is_some_and(|attribute| attribute.filterable)
    });
    let count_rows = |is_counted: &dyn Fn(&Segment) -> bool| {
        let segments = state.segments.iter();
        let counted_segments = segments.filter(|segment| is_counted(segment));
        counted_segments
            .map(|segment| segment.live_rows())
            .fold(0, u64::saturating_add)
    };
    let lacks_text = |segment: &Segment, attr: &AttrId| {
        let text = schema
            .by_id(*attr)
            .and_then(|attribute| attribute.full_text);
        text.is_some_and(|text| !segment.serves_text(*attr, &text.analysis))
    };
    let unindexed_rows = count_rows(&|segment| {
        segment.lacks_index(&counted_attrs) || texts.iter().any(|attr| lacks_text(segment, attr))
    });
    if unindexed_rows <= limits::UNINDEXED_ROWS_MAX {
        return Ok(());
    }
    let rows = count_rows(&|_| true);
    let indexed_rows = rows.saturating_sub(unindexed_rows);
    let lacks_index = |attr: &&AttrId| {
        let single_attr = BTreeSet::from([**attr]);
        let mut segments = state.segments.iter();
        segments.any(|segment| {
            segment.lacks_index(&single_attr)
                || (texts.contains(*attr) && lacks_text(segment, attr))
        })
    };
    let names = counted_attrs.union(texts).filter(lacks_index);
    let names: Vec<&str> = names.filter_map(|attr| schema.name_of(*attr)).collect();
    let names = names.join("`, `");
    Err(Error::new(
        ErrorKind::Unavailable,
        Code::IndexBuilding,
        format!(
            "indexes of `{names}` are being built ({indexed_rows} of {rows} rows done): expected at most {} unindexed rows, found {unindexed_rows}",
            limits::UNINDEXED_ROWS_MAX
        ),
    )
    .with_fact(Fact::RowsIndexed(indexed_rows))
    .with_fact(Fact::Rows(rows))
    .with_retry_after_ms(RETRY_AFTER_MS))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::lsm::tests::segment;
    use crate::lsm::{Deletions, Rotation};
    use crate::types::{AttributeType, ScalarType};

    /// Attributes 0 to 2; the last is not filterable.
    fn schema() -> NamespaceSchema {
        let mut schema = NamespaceSchema::default();
        let kind = AttributeType::Scalar(ScalarType::Int);
        for (name, filterable) in [("a", true), ("b", true), ("c", false)] {
            schema.add(name, kind, filterable).expect("legal");
        }
        schema
    }

    fn attrs<const N: usize>(attrs: [u32; N]) -> BTreeSet<AttrId> {
        attrs.map(AttrId).into()
    }

    /// Builds a state from (rows, deleted rows, unindexed attributes) per segment.
    fn state(segments: &[(u64, u64, &[u32])]) -> State {
        let made = (1..).zip(segments).map(|(claim, (rows, gone, unindexed))| {
            let one = Segment {
                rows: *rows,
                unindexed: unindexed.iter().copied().map(AttrId).collect(),
                texts: None,
                tenant: None,
                deletions: Deletions {
                    rows: *gone,
                    ..Deletions::default()
                },
                ..segment(claim, 0)
            };
            Arc::new(one)
        });
        State {
            segments: made.collect(),
            schema: Arc::new(schema()),
            ..State::initial(Rotation::default())
        }
    }

    #[test]
    fn only_filterable_attributes_count_as_missing_an_index() {
        let state = state(&[(9, 0, &[]), (9, 0, &[1]), (9, 0, &[2]), (9, 0, &[0, 2])]);
        let found: Vec<u64> = lacking(&state).map(|segment| segment.id.claim.0).collect();
        assert_eq!(found, [2, 4]);
        assert!(is_lacking(&state));
        // A dropped attribute needs no index.
        let mut dropped = schema();
        dropped.attributes.remove("a");
        dropped.attributes.remove("b");
        let dropped = State {
            schema: Arc::new(dropped),
            ..state
        };
        assert!(!is_lacking(&dropped));
    }

    #[test]
    fn unindexed_scan_is_allowed_up_to_the_row_limit() {
        let most = limits::UNINDEXED_ROWS_MAX;
        let at = state(&[(most + 7, 7, &[0]), (most, 0, &[]), (most, 0, &[1, 2])]);
        check_unindexed_scan(&at, &at.schema, &attrs([0]), &attrs([])).expect("as many as may be");
        check_unindexed_scan(&at, &at.schema, &attrs([]), &attrs([])).expect("nothing is needed");
        check_unindexed_scan(&at, &at.schema, &attrs([2]), &attrs([]))
            .expect("never indexed, never counted");
        check_unindexed_scan(&at, &at.schema, &attrs([7]), &attrs([])).expect("not there");
        let above = state(&[(most + 8, 7, &[0]), (most, 0, &[]), (most, 0, &[1, 2])]);
        let error = check_unindexed_scan(&above, &above.schema, &attrs([0]), &attrs([]))
            .expect_err("one too many");
        assert_eq!(error.code(), Code::IndexBuilding);
        assert_eq!(
            error.facts(),
            [Fact::RowsIndexed(400_000), Fact::Rows(600_001)]
        );
        assert!(error.message().contains("`a`"), "{error}");
        // Each alone is permitted, both together are not.
        check_unindexed_scan(&at, &at.schema, &attrs([1]), &attrs([])).expect("as many as may be");
        let error = check_unindexed_scan(&at, &at.schema, &attrs([0, 1, 2]), &attrs([]))
            .expect_err("together");
        assert!(error.message().contains("`a`, `b`"), "{error}");
    }
}
