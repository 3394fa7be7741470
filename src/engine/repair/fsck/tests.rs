//! Checks of single objects. Checks of whole stores are in `src/engine/tests/fsck.rs`.

use bytes::Bytes;

use super::*;
use crate::format::deletions;
use crate::format::references::Bitmap;
use crate::format::segment::object_ref;
use crate::lsm::{BitmapLocation, Deletions};
use crate::runtime::{ManualClock, SeededEntropy};
use crate::store::object::ObjectBucket;
use crate::types::Timestamp;

#[tokio::test]
async fn intact_deletion_bitmap_that_mismatches_its_segment_is_reported_corrupt() {
    let bucket: Arc<dyn Bucket> = Arc::new(ObjectBucket::memory());
    let object = Bytes::from(deletions::seal(&deletions::encode(
        &[1, 5].into_iter().collect(),
    )));
    bucket.put("dv", object.clone()).await.expect("a put");
    for (rows, count, damaged) in [(6, 2, 0), (6, 3, 1), (5, 2, 1)] {
        let bitmap = Bitmap {
            deletions: Deletions {
                generation: 1,
                rows: count,
                bitmap: BitmapLocation::Stored(object_ref("dv".to_owned(), &object)),
            },
            rows,
            named_by: "manifest".to_owned(),
        };
        let mut checker = Checker {
            has_live_markers: false,
            bucket: Arc::clone(&bucket),
            clock: Arc::new(ManualClock::new(Timestamp(1_700_000_000_000))),
            entropy: Arc::new(SeededEntropy::new(1)),
            summary: CheckReport::default(),
            markers: Markers::default(),
            only: false,
            on_finding: &mut |_| {},
        };
        let mut gone = Vec::new();
        let checked = checker
            .check_bitmap(&StateScan::default(), &bitmap, &mut gone)
            .await;
        checked.expect("the store answers");
        assert_eq!(checker.summary.damaged, damaged, "{count} of {rows}");
        assert_eq!(gone, []);
    }
}
