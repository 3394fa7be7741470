//! The limits on the memory of the cache.

use super::*;
use crate::runtime::memory_limit::ShrinkableCache;

#[tokio::test]
async fn cache_stays_within_capacity_and_reports_its_usage() {
    let limits = CacheLimits::of_total(8 * BLOCK);
    let setup = Setup::with_limits(limits, FaultRates::default(), 0).await;
    for start in (0..BYTES - 1_000).step_by(1_000) {
        setup.read(start..start + 1_000).await.expect("it is there");
        assert!(setup.cache.used_bytes() <= 8 * BLOCK);
    }
    assert!(setup.cache.used_bytes() > 4 * BLOCK, "it is used");
    let reported_bytes = setup.metrics.cache.used_bytes.get();
    assert_eq!(reported_bytes as u64, setup.cache.used_bytes());
}

#[tokio::test]
async fn blocks_borrow_the_memory_of_values_until_those_need_it() {
    const TOTAL_BYTES: u64 = 16 << 20;
    let limits = CacheLimits::of_total(TOTAL_BYTES);
    let setup = Setup::with_limits(limits, FaultRates::default(), 0).await;
    let (cache, bytes) = (&setup.cache, content(2 * TOTAL_BYTES));
    let large_file = file("seg/b.idx", &bytes);
    cache.take_blocks(&large_file, 0, &bytes);
    assert!(cache.used_bytes() > TOTAL_BYTES / 10 * 9);
    let reported_bytes = setup.metrics.cache.used_bytes.get();
    assert_eq!(reported_bytes as u64, cache.used_bytes());
    let mut value_bytes = 0;
    for n in 0..16 {
        let key: Arc<str> = format!("value {n}").into();
        cache.keep_decoded(&key, Arc::new(n), limits.decoded_bytes / 16);
        cache.keep_selected(&key, Arc::new(n), limits.selected_bytes / 16);
        cache.keep_codes(&key, Arc::new(n), limits.codes_bytes / 16);
        value_bytes += (limits.decoded_bytes + limits.selected_bytes + limits.codes_bytes) / 16;
        cache.take_blocks(&large_file, 0, &bytes);
        // The memory of codes is lent in steps of four blocks.
        assert!(cache.used_bytes() + value_bytes <= TOTAL_BYTES + 4 * BLOCK);
    }
    assert_eq!(cache.room_bytes(), limits.capacity_bytes);
    assert!(cache.used_bytes() > limits.codes_bytes - 2 * BLOCK);
}

#[tokio::test]
async fn ceiling_evicts_blocks_before_codes_and_is_lifted_again() {
    const MIB: u64 = 1 << 20;
    let setup = Setup::with_limits(CacheLimits::of_total(16 * MIB), FaultRates::default(), 0).await;
    let cache = &setup.cache;
    let bytes = content(32 * MIB);
    let large_file = file("seg/b.idx", &bytes);
    cache.keep_codes(&"codes".into(), Arc::new(()), 4 * MIB);
    for (ceiling_bytes, code_bytes) in [(8 * MIB, 4 * MIB), (2 * MIB, 0)] {
        cache.take_blocks(&large_file, 0, &bytes);
        cache.set_ceiling(ceiling_bytes);
        assert!(cache.shrinkable_bytes() <= ceiling_bytes);
        cache.take_blocks(&large_file, 0, &bytes);
        assert!(cache.shrinkable_bytes() <= ceiling_bytes);
        assert_eq!(cache.shrinkable_bytes() - cache.used_bytes(), code_bytes);
        assert!(cache.codes_room_bytes() < ceiling_bytes);
        assert_eq!(
            setup.read(0..BYTES).await.expect("it is there"),
            setup.content
        );
    }
    cache.set_ceiling(u64::MAX);
    cache.take_blocks(&large_file, 0, &bytes);
    assert!(cache.used_bytes() > 14 * MIB);
    assert_eq!(cache.codes_room_bytes(), 6 * MIB);
}
