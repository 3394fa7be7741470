//! The division of the memory limit. A budget that is not set gets a share of the limit.
//!
//! The shares add up to more than the limit, so `runtime/memory_limit.rs` watches the real use.

use serde::{Deserialize, Serialize};

use super::Settings;
use super::values::none_if_zero;
use crate::types::limits;

/// The share of one namespace's full tail. A flush takes about three times the tail.
const TAIL_DIVISOR: u64 = 16;
/// Below this limit, bulk loads get half their usual share: the program and the other background work leave no more.
const SMALL_LIMIT_BYTES: u64 = 4 << 30;
/// Below this limit, merged segments get half their usual share too: a merge must fit beside the smallest cache, a flush and a load.
const TINY_LIMIT_BYTES: u64 = 2 << 30;

/// `[memory]`: the memory of the process.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct MemorySettings {
    /// Limit of a server's resident memory, of which the other budgets are shares, bytes. Default none: the container's or the machine's.
    #[serde(deserialize_with = "none_if_zero")]
    pub limit_bytes: Option<u64>,
}

/// The budgets of a node, all in bytes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Budgets {
    /// `memory.limit`.
    pub limit_bytes: u64,
    /// `cache.memory`.
    pub cache_bytes: u64,
    /// `query.memory`.
    pub query_bytes: u64,
    /// `server.max_inflight_body_size`.
    pub body_bytes: u64,
    /// `flush.size`.
    pub flush_bytes: u64,
    /// `tail.slow_size`.
    pub tail_slow_bytes: u64,
    /// `tail.max_size`.
    pub tail_max_bytes: u64,
    /// `tail.node_size`.
    pub node_tail_bytes: u64,
    /// `bulk.memory`.
    pub bulk_bytes: u64,
    /// `compaction.target_size`.
    pub segment_bytes: u64,
    /// `vector_index.build_memory`.
    pub index_build_bytes: u64,
}

impl Budgets {
    /// Resolves the settings of a process whose container or machine has `available_bytes`.
    pub fn new(settings: &Settings, available_bytes: u64) -> Self {
        let limit_bytes = settings.memory.limit_bytes.unwrap_or(available_bytes);
        let shared_bytes = limit_bytes.max(limits::MEMORY_LIMIT_BYTES_MIN);
        let share = |divisor: u64, max_bytes: u64| (shared_bytes / divisor).min(max_bytes);
        let bulk_divisor = if shared_bytes < SMALL_LIMIT_BYTES {
            8
        } else {
            4
        };
        let segment_divisor = if shared_bytes < TINY_LIMIT_BYTES {
            32
        } else {
            16
        };
        let tail = &settings.tail;
        // A default never contradicts a size of the tail that is set.
        let default_tail_bytes =
            share(TAIL_DIVISOR, limits::TAIL_BYTES_MAX).min(tail.node_bytes.unwrap_or(u64::MAX));
        let tail_max_bytes = tail
            .max_bytes
            .unwrap_or(default_tail_bytes.max(tail.slow_bytes.unwrap_or(0)));
        let default_slow_bytes =
            share(2 * TAIL_DIVISOR, limits::TAIL_BYTES_SLOW).min(tail_max_bytes);
        Self {
            limit_bytes,
            cache_bytes: settings.cache.memory_bytes.unwrap_or(shared_bytes / 2),
            query_bytes: settings.query.memory_bytes.unwrap_or(shared_bytes / 4),
            body_bytes: settings
                .server
                .max_inflight_body_bytes
                .unwrap_or(share(4, limits::INFLIGHT_BODY_BYTES)),
            flush_bytes: settings
                .flush
                .bytes
                .unwrap_or(share(4 * TAIL_DIVISOR, limits::FLUSH_BYTES)),
            tail_slow_bytes: tail.slow_bytes.unwrap_or(default_slow_bytes),
            tail_max_bytes,
            node_tail_bytes: tail
                .node_bytes
                .unwrap_or((shared_bytes / 4).max(tail_max_bytes)),
            bulk_bytes: settings
                .bulk
                .memory_bytes
                .unwrap_or(shared_bytes / bulk_divisor),
            segment_bytes: settings
                .compaction
                .target_bytes
                .unwrap_or(share(segment_divisor, limits::COMPACTION_TARGET_BYTES)),
            index_build_bytes: settings
                .vector_index
                .build_bytes
                .unwrap_or(share(8, limits::VECTOR_INDEX_BUILD_BYTES)),
        }
    }

    /// The settings with which one background job may take over half of the limit.
    pub fn oversized_settings(&self) -> Vec<&'static str> {
        let jobs = [
            ("tail.max_size", self.tail_max_bytes.saturating_mul(3)),
            (
                "compaction.target_size",
                self.segment_bytes.saturating_mul(3),
            ),
            ("vector_index.build_memory", self.index_build_bytes),
            ("bulk.memory", self.bulk_bytes),
        ];
        let oversized = jobs
            .into_iter()
            .filter(|(_, bytes)| *bytes > self.limit_bytes / 2);
        oversized.map(|(setting, _)| setting).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: u64 = 1 << 20;

    #[test]
    fn large_machine_gets_the_sizes_that_are_best_for_speed() {
        let budgets = Budgets::new(&Settings::default(), 16 << 30);
        assert_eq!(budgets.limit_bytes, 16 << 30);
        assert_eq!(budgets.cache_bytes, 8 << 30);
        assert_eq!(budgets.bulk_bytes, 4 << 30);
        assert_eq!(budgets.body_bytes, 1 << 30);
        assert_eq!(budgets.flush_bytes, 64 * MIB);
        assert_eq!(budgets.tail_max_bytes, 256 * MIB);
        assert_eq!(budgets.segment_bytes, 256 * MIB);
        assert_eq!(budgets.index_build_bytes, 512 * MIB);
    }

    #[test]
    fn limit_stands_for_the_size_of_the_machine_and_other_settings_override_their_share() {
        let mut settings = Settings::default();
        let small_machine = Budgets::new(&settings, 1 << 30);
        assert_eq!(small_machine.cache_bytes, 512 * MIB);
        assert_eq!(small_machine.segment_bytes, 32 * MIB);
        settings.memory.limit_bytes = Some(1 << 30);
        assert_eq!(Budgets::new(&settings, 64 << 30), small_machine);
        settings.cache.memory_bytes = Some(900 * MIB);
        let expected = Budgets {
            cache_bytes: 900 * MIB,
            ..small_machine
        };
        assert_eq!(Budgets::new(&settings, 64 << 30), expected);
    }

    #[test]
    fn only_a_budget_that_is_set_can_be_too_large_for_the_limit() {
        let mut settings = Settings::default();
        for limit_bytes in [256 * MIB, 1 << 30, 4 << 30, 1 << 40] {
            assert!(
                Budgets::new(&settings, limit_bytes)
                    .oversized_settings()
                    .is_empty()
            );
        }
        settings.compaction.target_bytes = Some(256 * MIB);
        let oversized = Budgets::new(&settings, 1 << 30).oversized_settings();
        assert_eq!(oversized, ["compaction.target_size"]);
    }

    #[test]
    fn sizes_of_the_tail_stay_in_order_whichever_one_is_set() {
        for bytes in [1, MIB, 200 * MIB, 8 << 30] {
            for position in 0..3 {
                let mut settings = Settings::default();
                let tail = &mut settings.tail;
                *[
                    &mut tail.slow_bytes,
                    &mut tail.max_bytes,
                    &mut tail.node_bytes,
                ][position] = Some(bytes);
                let budgets = Budgets::new(&settings, 1 << 30);
                let sizes = [
                    budgets.tail_slow_bytes,
                    budgets.tail_max_bytes,
                    budgets.node_tail_bytes,
                ];
                assert!(sizes.is_sorted() && sizes[position] == bytes, "{sizes:?}");
            }
        }
    }
}
