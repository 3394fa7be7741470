//! The response of a server to each level of its memory use. Pure.

/// Sixteenths of the limit above which the cache shrinks, reservations wait, and computations are ended. The gaps hold what threads
/// allocate between two looks.
const SHRINK_SIXTEENTHS: u64 = 12;
const WAIT_SIXTEENTHS: u64 = 13;
const SHORTAGE_SIXTEENTHS: u64 = 15;
/// The cache keeps between these fractions of the limit, except in a shortage. Without its vector indexes, queries take the CPU from
/// the work that would free memory.
const CACHE_MIN_LOW_DIVISOR: u64 = 8;
const CACHE_MIN_HIGH_DIVISOR: u64 = 4;
/// The memory that a flush, a merge and a few large writes need together. The cache keeps half of the rest.
const WORK_BYTES_MIN: u64 = 768 << 20;
/// The cache changes by no less than this fraction of the limit, since each change visits all its blocks.
const CACHE_STEP_DIVISOR: u64 = 64;
/// Background jobs count only beyond this fraction of the limit: part of their memory is resident, and so counted already.
const FREE_JOBS_DIVISOR: u64 = 16;
/// Background jobs count as no more than so many sixteenths, so that budgets which are set too high do not shut requests out.
const JOBS_MAX_SIXTEENTHS: u64 = 7;
/// Work of up to this fraction of the limit is small, such as an ordinary write or a step of a query.
const SMALL_WORK_DIVISOR: u64 = 32;
/// The sixteenths that small work may hold without room. Claims are generous and partly resident, and an index build keeps its own
/// for minutes, during which the server must stay useful.
const RESERVE_SIXTEENTHS: u64 = 2;
/// The resident memory up to which small work and jobs may start although the claims leave no room, in sixteenths.
const UNCLAIMED_SIXTEENTHS: u64 = 14;
/// A reservation counts as no more than this fraction of the limit, since many are generous estimates.
const CLAIM_MAX_DIVISOR: u64 = 4;
/// The growth of a process that the pauses between two looks allow for.
const GROWTH_BYTES_PER_MS: u64 = 4 << 20;
const PAUSE_MS_MIN: u64 = 5;
const PAUSE_MS_MAX: u64 = 500;
/// The least allowance of a computation, however small the budget for bodies is set.
pub(super) const ALLOWANCE_BYTES_MIN: u64 = 64 << 20;

/// The size with which a reservation counts.
pub(super) fn counted_bytes(reserved_bytes: u64, limit_bytes: u64) -> u64 {
    reserved_bytes.min(limit_bytes / CLAIM_MAX_DIVISOR)
}

/// A measurement of the memory of the process.
#[derive(Debug, Clone, Copy)]
pub(super) struct Usage {
    pub(super) limit_bytes: u64,
    pub(super) resident_bytes: u64,
    /// Recent reservations, which may not be resident yet.
    pub(super) claimed_bytes: u64,
    /// The most that the running background jobs take.
    pub(super) job_bytes: u64,
    /// The part of the resident memory that the cache could give up.
    pub(super) cache_bytes: u64,
}

impl Usage {
    fn sixteenths(self, count: u64) -> u64 {
        self.limit_bytes / 16 * count
    }

    fn expected_bytes(self) -> u64 {
        let job_bytes = self.job_bytes.min(self.sixteenths(JOBS_MAX_SIXTEENTHS));
        let free_job_bytes = self.limit_bytes / FREE_JOBS_DIVISOR;
        self.resident_bytes + self.claimed_bytes + job_bytes.saturating_sub(free_job_bytes)
    }

    /// Whether work of `total_bytes` may take `bytes` from the reserve for small work, of which `used_bytes` are taken.
    pub(super) fn fits_reserve(self, bytes: u64, total_bytes: u64, used_bytes: u64) -> bool {
        total_bytes <= self.limit_bytes / SMALL_WORK_DIVISOR
            && bytes + used_bytes <= self.sixteenths(RESERVE_SIXTEENTHS)
            && self.is_really_free(bytes)
    }

    fn is_really_free(self, bytes: u64) -> bool {
        self.resident_bytes + bytes <= self.sixteenths(UNCLAIMED_SIXTEENTHS)
    }

    fn cache_min_bytes(self) -> u64 {
        (self.limit_bytes.saturating_sub(WORK_BYTES_MIN) / 2).clamp(
            self.limit_bytes / CACHE_MIN_LOW_DIVISOR,
            self.limit_bytes / CACHE_MIN_HIGH_DIVISOR,
        )
    }

    fn spare_bytes(self) -> u64 {
        self.sixteenths(SHRINK_SIXTEENTHS)
            .saturating_sub(self.expected_bytes())
    }

    /// The memory that the cache should give up.
    pub(super) fn excess_bytes(self) -> u64 {
        self.expected_bytes()
            .saturating_sub(self.sixteenths(SHRINK_SIXTEENTHS))
    }

    /// Whether the claims fit once the cache has given way.
    pub(super) fn has_room(self) -> bool {
        let evictable_bytes = self.cache_bytes.saturating_sub(self.cache_min_bytes());
        self.expected_bytes() <= self.sixteenths(WAIT_SIXTEENTHS) + evictable_bytes
    }

    /// Whether a job that takes `bytes` may start. Under steady load the claims never fit, so it suffices that the memory is really free.
    pub(super) fn admits_job(self, bytes: u64) -> bool {
        self.has_room() || self.is_really_free(bytes)
    }

    /// Whether large computations must end.
    pub(super) fn is_short(self) -> bool {
        self.resident_bytes > self.sixteenths(SHORTAGE_SIXTEENTHS)
    }

    /// The next ceiling of the cache; `u64::MAX` for none.
    pub(super) fn cache_ceiling(self, ceiling_bytes: u64, may_grow: bool) -> u64 {
        let step_bytes = self.limit_bytes / CACHE_STEP_DIVISOR;
        if self.is_short() {
            // Background jobs that began together can neither wait nor fail, so only the rest of the cache can make room.
            let shortage_bytes = self.resident_bytes - self.sixteenths(SHORTAGE_SIXTEENTHS);
            let kept_bytes = self.cache_bytes.saturating_sub(shortage_bytes + step_bytes);
            return kept_bytes
                .clamp(step_bytes, self.cache_min_bytes())
                .min(ceiling_bytes);
        }
        if ceiling_bytes < self.cache_min_bytes() {
            let has_passed = may_grow && self.resident_bytes <= self.sixteenths(WAIT_SIXTEENTHS);
            return if has_passed {
                self.cache_min_bytes()
            } else {
                ceiling_bytes
            };
        }
        if self.excess_bytes() > 0 {
            let kept_bytes = self
                .cache_bytes
                .saturating_sub(self.excess_bytes().max(step_bytes));
            return kept_bytes.max(self.cache_min_bytes()).min(ceiling_bytes);
        }
        let allowed_bytes = self.cache_bytes + self.spare_bytes() / 2;
        if !may_grow {
            ceiling_bytes
        } else if self.expected_bytes() < self.cache_bytes + self.limit_bytes / 8 {
            // The work that needed the memory has ended.
            u64::MAX
        } else if allowed_bytes.saturating_sub(step_bytes) >= ceiling_bytes {
            allowed_bytes
        } else {
            ceiling_bytes
        }
    }

    /// The time until the next look, milliseconds.
    pub(super) fn pause_ms(self) -> u64 {
        (self.spare_bytes() / GROWTH_BYTES_PER_MS).clamp(PAUSE_MS_MIN, PAUSE_MS_MAX)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: u64 = 1 << 20;

    fn usage(work_mib: u64, cache_mib: u64, claimed_mib: u64) -> Usage {
        Usage {
            limit_bytes: 1_024 * MIB,
            resident_bytes: (work_mib + cache_mib) * MIB,
            claimed_bytes: claimed_mib * MIB,
            job_bytes: 0,
            cache_bytes: cache_mib * MIB,
        }
    }

    #[test]
    fn cache_gives_way_before_work_waits_and_work_waits_before_any_is_ended() {
        assert_eq!(usage(200, 500, 0).cache_ceiling(u64::MAX, true), u64::MAX);
        let crowded = usage(200, 500, 256);
        assert_eq!(crowded.cache_ceiling(u64::MAX, true), 312 * MIB);
        assert!(crowded.has_room());
        let full = usage(690, 128, 20);
        assert_eq!(full.cache_ceiling(200 * MIB, true), 128 * MIB);
        assert!(!full.has_room() && !full.is_short());
        assert!(usage(930, 32, 0).is_short());
    }

    #[test]
    fn admitted_requests_leave_room_for_all_that_background_jobs_may_still_take() {
        for job_mib in (0..448).step_by(20) {
            let with_jobs = |work_mib: &u64| Usage {
                job_bytes: job_mib * MIB,
                ..usage(*work_mib, 128, 50)
            };
            let admitted = (0..1_024).filter(|work_mib| with_jobs(work_mib).has_room());
            let peak_mib = admitted.max().expect("an idle server has room") + 128 + 50 + job_mib;
            assert!((832..=896).contains(&peak_mib), "{job_mib}: {peak_mib}");
        }
    }

    #[test]
    fn job_starts_beside_claims_that_do_not_fit_if_its_own_memory_is_free() {
        let beside_claims = |work_mib| usage(work_mib, 128, 256);
        assert!(!beside_claims(640).has_room());
        assert!(beside_claims(640).admits_job(128 * MIB));
        assert!(!beside_claims(641).admits_job(128 * MIB));
        assert!(usage(100, 128, 0).admits_job(2_048 * MIB));
    }

    #[test]
    fn small_work_has_a_reserve_beside_all_claims_until_the_memory_is_really_in_use() {
        let beside_claims = |work_mib| Usage {
            job_bytes: 448 * MIB,
            ..usage(work_mib, 128, 256)
        };
        assert!(!beside_claims(100).has_room());
        for (work_mib, step_mib, total_mib, used_mib, fits) in [
            (760, 8, 32, 120, true),
            (761, 8, 32, 120, false),
            (760, 8, 33, 120, false),
            (760, 8, 32, 121, false),
        ] {
            let usage = beside_claims(work_mib);
            assert_eq!(
                usage.fits_reserve(step_mib * MIB, total_mib * MIB, used_mib * MIB),
                fits
            );
        }
    }

    #[test]
    fn job_that_is_larger_than_the_limit_leaves_room_on_an_idle_server() {
        let idle = Usage {
            job_bytes: 4_096 * MIB,
            ..usage(150, 512, 50)
        };
        assert!(idle.has_room());
    }

    #[test]
    fn cache_settles_beside_any_steady_work_and_uses_most_of_the_rest() {
        for work_mib in (60..=820).step_by(20) {
            for first_ceiling in [128 * MIB, u64::MAX] {
                let filled = |ceiling: u64| usage(work_mib, (ceiling / MIB).min(512), 0);
                let next = |ceiling: u64| filled(ceiling).cache_ceiling(ceiling, true);
                let settled = (0..20).fold(first_ceiling, |ceiling, _| next(ceiling));
                assert_eq!(next(settled), settled, "{work_mib} MiB of work");
                let room_mib = 768_u64.saturating_sub(work_mib).clamp(128, 512);
                let cache_mib = (settled / MIB).min(512);
                assert!(
                    cache_mib <= room_mib && room_mib <= cache_mib + 34,
                    "{work_mib}: {cache_mib}"
                );
            }
        }
    }

    #[test]
    fn cache_keeps_a_larger_share_of_a_larger_limit() {
        for (limit_mib, kept_mib) in [(256, 32), (1_024, 128), (1_280, 256), (2_048, 512)] {
            let overloaded = Usage {
                limit_bytes: limit_mib * MIB,
                ..usage(limit_mib * 3 / 8, limit_mib / 2, limit_mib)
            };
            assert_eq!(overloaded.cache_ceiling(u64::MAX, true), kept_mib * MIB);
        }
    }

    #[test]
    fn cache_falls_below_its_share_in_a_shortage_and_regains_it_afterwards() {
        for (work_mib, kept_mib) in [(840, 104), (900, 44), (1_000, 16)] {
            let ceiling = usage(work_mib, 128, 0).cache_ceiling(128 * MIB, true);
            assert_eq!(ceiling, kept_mib * MIB);
            let next = |work_mib| usage(work_mib, kept_mib, 0).cache_ceiling(ceiling, true);
            assert_eq!(next(work_mib), ceiling, "{work_mib} MiB of work");
            assert_eq!(next(700), 128 * MIB, "after {work_mib} MiB of work");
        }
    }

    #[test]
    fn cache_does_not_grow_right_after_a_change() {
        assert_eq!(usage(60, 128, 0).cache_ceiling(128 * MIB, false), 128 * MIB);
    }
}
