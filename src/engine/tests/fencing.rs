//! Fencing of stalled flushers: concurrent commits survive, and the late commit has no effect.

use super::*;
use crate::engine::FlushOutcome;
use crate::error::Code;
use crate::store::fault::{Pause, Point};
use crate::types::{Clock, limits};

/// Two engines on one bucket. The first has written documents 1 and 2, and its flush is paused at the next create whose key
/// contains `at`.
struct StalledFlush {
    bucket: Arc<dyn Bucket>,
    first: Arc<Engine>,
    flushing: tokio::task::JoinHandle<crate::error::Result<FlushOutcome>>,
    pause: Pause,
    other: Engine,
    /// The second engine's clock.
    clock: Arc<ManualClock>,
}

async fn stalled_at(at: &str) -> StalledFlush {
    let bucket = memory();
    let faulty = Arc::new(FaultLayer::scripted(Arc::clone(&bucket), []));
    // Compute threads would leave this task idle, which auto-advances the paused clock.
    let inline = |bucket, seed| World {
        compute: Arc::new(ComputePool::inline()),
        ..world_on(bucket, seed)
    };
    let world = inline(Arc::clone(&faulty) as Arc<dyn Bucket>, 1);
    let first = Arc::new(Engine::new(world, EngineOptions::default()));
    first
        .write(&name(), upsert([(1, 1), (2, 2)]), None)
        .await
        .expect("a commit");
    let pause = faulty.pause(Point::BeforeCreate, at);
    let flusher = Arc::clone(&first);
    // Spawn the flush so that the test continues while it is paused.
    #[allow(clippy::disallowed_methods)]
    let flushing = tokio::spawn(async move { flusher.flush(&name()).await });
    pause.reached().await;
    let clock = Arc::new(ManualClock::new(Timestamp(1_700_000_000_000)));
    let world = World {
        clock: Arc::clone(&clock) as Arc<dyn Clock>,
        ..inline(Arc::clone(&bucket), 2)
    };
    StalledFlush {
        bucket,
        first,
        flushing,
        pause,
        other: Engine::new(world, EngineOptions::default()),
        clock,
    }
}

impl StalledFlush {
    /// The other node expires the claim and flushes.
    async fn flush_by_other(&self) {
        let books = name();
        let flushing = self.other.flush(&books);
        let passing = async {
            // The timeout starts only when the other node sees the claim.
            while self.other.describe(&books).await.is_err() {}
            tokio::task::yield_now().await;
            self.clock.advance_ms(limits::CLAIM_PATIENCE_MS);
        };
        let (flushed, ()) = tokio::join!(flushing, passing);
        assert!(matches!(flushed, Ok(FlushOutcome::Done(_))), "{flushed:?}");
    }

    /// Resumes the first flush and returns its outcome.
    async fn wake(&mut self) -> crate::error::Result<FlushOutcome> {
        self.pause.release();
        (&mut self.flushing).await.expect("no panic")
    }

    async fn assert_rows(&self, expected: &[(u64, i64)]) {
        assert_eq!(rows(&self.first).await, expected, "the first");
        assert_eq!(rows(&self.other).await, expected, "the other");
        let cold = engine_on(Arc::clone(&self.bucket), 3);
        assert_eq!(rows(&cold).await, expected, "a cold one");
    }
}

/// Places where a flusher may stall: before its documents, its index, and its commit (claim: slot 3).
const STAGES: [&str; 3] = [".parquet", ".idx", "/wal/000000000000/003"];

#[tokio::test(start_paused = true)]
async fn stalled_flush_commits_nothing_after_another_engine_has_flushed() {
    for at in STAGES {
        let mut stalled = stalled_at(at).await;
        stalled.flush_by_other().await;
        let other = &stalled.other;
        other
            .write(&name(), upsert([(2, 20), (3, 3)]), None)
            .await
            .expect("a commit");
        other
            .write(&name(), delete(&[1]), None)
            .await
            .expect("a commit");
        let late = stalled.wake().await;
        let code = late.as_ref().err().map(|error| error.code());
        assert_eq!(code, Some(Code::FlushSuperseded), "{at}: {late:?}");
        stalled.assert_rows(&[(2, 20), (3, 3)]).await;
        stalled.first.flush(&name()).await.expect("a flush");
        stalled.assert_rows(&[(2, 20), (3, 3)]).await;
    }
}

// Uses real time: a paused clock would auto-advance to the age-based flush.
#[tokio::test]
async fn rows_written_during_a_flush_stay_in_the_tail_and_survive_a_reopen() {
    for at in STAGES {
        let mut stalled = stalled_at(at).await;
        for (id, year) in [(2, 20), (3, 3), (4, 4)] {
            let batch = upsert([(id, year)]);
            stalled
                .other
                .write(&name(), batch, None)
                .await
                .expect("a commit");
        }
        stalled
            .other
            .write(&name(), delete(&[1, 4]), None)
            .await
            .expect("a commit");
        let flushed = stalled.wake().await;
        assert!(
            matches!(flushed, Ok(FlushOutcome::Done(_))),
            "{at}: {flushed:?}"
        );
        stalled.assert_rows(&[(2, 20), (3, 3)]).await;
        let described = stalled.other.describe(&name()).await.expect("described");
        assert!(
            described.unindexed_rows > 0,
            "{at}: the later rows are in the log"
        );
    }
}
