//! Cold open cost: requests and bytes scale with the tail and the segment count, not the row count.

use super::*;
use crate::engine::FlushOutcome;
use crate::types::limits;

const SEGMENTS: i64 = 4;
/// Commits after the last flush.
const TAIL: i64 = 3;

/// A namespace of four segments with a tail, whose documents are newer than the segments' by id and year.
struct Fixture {
    bucket: Arc<CountingLayer>,
}

impl Fixture {
    async fn of(rows_each: i64) -> Self {
        let bucket = Arc::new(CountingLayer::new(memory()));
        let engine = engine_on(Arc::clone(&bucket) as Arc<dyn Bucket>, 1);
        for n in 0..SEGMENTS {
            let rows = (0..rows_each).map(|row| (n * rows_each + row, n));
            let written = engine.write(&name(), upsert(rows), None).await;
            written.expect("a commit");
            let outcome = engine.flush(&name()).await.expect("a flush");
            assert!(matches!(outcome, FlushOutcome::Done(_)));
        }
        for n in 0..TAIL {
            let new = upsert([(1_000_000 + n, 100)]);
            engine.write(&name(), new, None).await.expect("a commit");
        }
        engine.finish().await;
        Self { bucket }
    }

    fn engine(&self) -> Engine {
        engine_on(Arc::clone(&self.bucket) as Arc<dyn Bucket>, 2)
    }

    /// Returns a query's store requests.
    async fn cost(&self, engine: &Engine, query: Query, rows: usize) -> StoreCounts {
        let before = self.bucket.snapshot();
        let reply = engine.query_one(&name(), query).await.expect("a reply");
        assert_eq!(reply.rows.len(), rows);
        self.bucket.snapshot() - before
    }
}

/// Matches the tail alone: the stats of every segment rule it out.
fn newest() -> Query {
    Query {
        filter: Some(Filter::Compare {
            attribute: "year".to_owned(),
            op: CompareOp::Eq,
            value: RawValue::Int(100),
        }),
        ..all()
    }
}

fn nearest() -> Query {
    let vector = RawValue::Numbers {
        values: vec![5.0, 1.0],
        integers: false,
    };
    Query {
        rank_by: RankBy::Vector {
            attribute: "vector".to_owned(),
            vector: vector.into(),
            exact: false,
        },
        limit: 3,
        include: Include::Nothing,
        ..all()
    }
}

/// Requests excluding the probe and the read of the winners' ids, whose block may be cached.
fn footers_and_pages(cost: &StoreCounts) -> u64 {
    let beside_probe = cost.requests() - 2;
    beside_probe - beside_probe % 2
}

#[tokio::test]
async fn cold_open_cost_does_not_depend_on_the_row_count() {
    let mut costs = Vec::new();
    for rows_each in [10, 10_000] {
        let stored = Fixture::of(rows_each).await;
        let engine = stored.engine();
        // The proof from opening is fresh enough for the query.
        let open = stored.cost(&engine, newest(), TAIL as usize).await;
        let again = stored.cost(&engine, newest(), TAIL as usize).await;
        let probe = (again.get, again.get_range, again.requests());
        assert_eq!(probe, (0, 2, 2), "the next slot and the anchor");
        // The hint, the name's record, each unflushed write, the slot that is not there yet;
        // and the newest anchor, and the oldest where slots were known.
        let slots = TAIL as u64;
        assert_eq!((open.list, open.get), (1, 2 + slots + 1), "{open:?}");
        let anchors = open.get_range;
        assert!((1..=2).contains(&anchors), "{open:?}");
        assert_eq!(open.requests(), 1 + 2 + slots + 1 + anchors, "{open:?}");
        assert!(open.read_bytes < 16 << 10, "{open:?}");
        costs.push(open);
        // No segment has been read yet, so this query reads the footers.
        let first = stored.cost(&engine, nearest(), 3).await;
        let pieces = 2 * SEGMENTS as u64;
        assert_eq!(footers_and_pages(&first), pieces, "{first:?}");
        let again = stored.cost(&engine, nearest(), 3).await;
        assert_eq!(again.requests(), 2, "{again:?}");
    }
    let [small, large] = costs[..] else {
        panic!("two sizes");
    };
    assert_eq!(large.requests(), small.requests());
    assert!(
        large.read_bytes <= small.read_bytes + 1_024,
        "{large:?} {small:?}"
    );
}

#[tokio::test]
async fn cold_open_without_a_hint_costs_one_more_list_and_one_more_get() {
    let stored = Fixture::of(10).await;
    let with = stored.cost(&stored.engine(), newest(), TAIL as usize).await;
    let hint = path::name_hint(&name());
    stored.bucket.delete(&hint).await.expect("it is gone");
    let without = stored.cost(&stored.engine(), newest(), TAIL as usize).await;
    assert_eq!(without.list, with.list + 1);
    assert_eq!(without.get, with.get + 1);
    assert_eq!(without.requests(), with.requests() + 2);
}

#[tokio::test]
async fn first_query_looks_up_tail_ids_only_in_segments_that_may_hold_them() {
    let stored = Fixture::of(2_000).await;
    let writer = stored.engine();
    // One document of the second segment is written again, one of the third is deleted.
    let written = writer.write(&name(), upsert([(2_500, 100)]), None).await;
    written.expect("a commit");
    let written = writer.write(&name(), delete(&[4_500]), None).await;
    written.expect("a commit");
    writer.finish().await;
    let engine = stored.engine();
    let rows = TAIL as usize + 1;
    let first = stored.cost(&engine, newest(), rows).await;
    let again = stored.cost(&engine, newest(), rows).await;
    assert_eq!(again.requests(), 2);
    // Of each of the two segments the footer and a block of ids; and the anchors.
    assert!((5..=6).contains(&first.get_range), "{first:?}");
    assert!(first.read_bytes < 4 * limits::FILE_BLOCK_BYTES, "{first:?}");
}
