//! A segment may copy the centroids of another, and so keep the vector of a document that it never had.

use std::sync::Arc;

use elacsym_engine::engine::Erase;
use elacsym_engine::store::StoreKind;
use elacsym_engine::types::DistanceMetric;
use elacsym_engine::types::document::{Document, RawValue};
use elacsym_engine::types::filter::Filter;
use elacsym_engine::types::write::WriteBatch;
use harness::node::Node;
use harness::store::{Store, StoreDefect};

use super::history::{id, name};
use super::scan::{Mark, Scan, vector};
use super::simulate;
use super::vectors::DIMS;
use crate::branches::{must, options};

/// Enough for a segment to have clusters.
const SEGMENT_ROWS: u64 = 9_000;
/// So many rows make a cluster of their own.
const CLUMP_ROWS: u64 = 1_000;

/// The first segment begins with copies of the marked vector, and the second with one vector near it. All others lie far away.
fn document(number: u64) -> Document {
    let shift = match (number / SEGMENT_ROWS, number % SEGMENT_ROWS) {
        (0, ..CLUMP_ROWS) => [0.0; DIMS],
        (_, 0) => [0.2; DIMS],
        _ => vector(number).map(|component| component + 2.0),
    };
    let components = vector(0).into_iter().zip(shift);
    let values = components.map(|(a, b)| f64::from(a + b)).collect();
    let vector = RawValue::Numbers {
        values,
        integers: false,
    };
    Document {
        id: id(number),
        attributes: vec![("vector".into(), vector)],
    }
}

#[test]
fn erased_vector_leaves_the_segments_that_share_its_centroid() {
    let outcome = simulate(0, false, async |world| {
        let store = Arc::new(Store::new(StoreKind::Local, StoreDefect::None));
        let mut options = options(world);
        options.compaction.enabled = false;
        let node = Node::start_with(world, &store, options, None, "node".to_owned(), |_| {});
        let (engine, main, marks) = (&node.engine, &name("main"), [Mark::Version(0)]);
        for first in [0, SEGMENT_ROWS] {
            let batch = WriteBatch {
                distance_metric: Some(DistanceMetric::EuclideanSquared),
                ..WriteBatch::upsert((first..first + SEGMENT_ROWS).map(document).collect())
            };
            must("write", engine.write(main, batch, None).await)?;
            must("flush", engine.flush(main).await)?;
        }
        let holders = Scan::of(&store).find(&marks);
        let n_index_files = holders.keys().filter(|key| key.ends_with(".idx")).count();
        assert_eq!(n_index_files, 2, "{holders:?}");
        let request = Erase::new(Filter::In {
            attribute: "id".to_owned(),
            values: (0..CLUMP_ROWS).map(id).collect(),
            negated: false,
        });
        must(
            "erase",
            engine
                .history()
                .erase(main, &request, &Arc::default())
                .await,
        )?;
        assert_eq!(Scan::of(&store).find(&marks), [].into());
        Ok(())
    });
    assert!(outcome.violations.is_empty(), "{:?}", outcome.violations);
}
