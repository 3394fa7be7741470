//! Cache admission quotas for scans.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use super::{Admission, QueryShare};

/// The access pattern of a read, which decides admission.
#[derive(Debug, Clone)]
pub enum Purpose {
    /// Point reads: always admitted.
    Rows,
    /// Column scans: admitted up to the scan's quota.
    Scan(ScanShare),
}

impl Purpose {
    /// A scan whose result is cached in memory, so that its blocks only spare a later request.
    pub fn load() -> Self {
        Self::Scan(ScanShare::with_excess(0, Admission::Spare))
    }

    /// Decides admission for a read of `bytes`.
    pub fn admission(&self, bytes: u64) -> Admission {
        match self {
            Self::Rows => Admission::Keep,
            Self::Scan(share) => share.admit(bytes),
        }
    }
}

/// The admission quota for one scan of one file, consumed in read order. Shared by clones.
///
/// Hits count too, so a repeated scan keeps hitting the same prefix instead of evicting it with later blocks. Quotas
/// are per file because concurrent scans sharing one would admit different parts each time.
#[derive(Debug, Clone)]
pub struct ScanShare {
    quota: Arc<Quota>,
    query: Option<QueryShare>,
}

#[derive(Debug)]
struct Quota {
    bytes: u64,
    used_bytes: AtomicU64,
    /// The admission of reads beyond the quota.
    excess: Admission,
}

impl ScanShare {
    /// Creates a quota of `bytes`, beyond which nothing is cached.
    pub fn new(bytes: u64) -> Self {
        Self::with_excess(bytes, Admission::Bypass)
    }

    fn with_excess(bytes: u64, excess: Admission) -> Self {
        let quota = Arc::new(Quota {
            bytes,
            excess,
            used_bytes: AtomicU64::new(0),
        });
        Self { quota, query: None }
    }

    /// Makes the scan a part of a query, which may scan many files at once.
    #[must_use]
    pub fn within(self, query: &QueryShare) -> Self {
        let query = Some(query.clone());
        Self { query, ..self }
    }

    /// The share of the query to which the scan belongs.
    pub fn query(&self) -> Option<&QueryShare> {
        self.query.as_ref()
    }

    /// Returns a file's share of `bytes`, proportional to its size. Every file fits if `bytes` covers their total size.
    ///
    /// The rest goes to the disk if all files together take at most half of `room_bytes`. A larger scan would only evict its own start.
    pub fn for_file(bytes: u64, file_bytes: u64, all_files_bytes: u64, room_bytes: u64) -> Self {
        let file_share_bytes =
            u128::from(bytes) * u128::from(file_bytes) / u128::from(all_files_bytes.max(1));
        let excess = if all_files_bytes <= room_bytes / 2 {
            Admission::Spare
        } else {
            Admission::Bypass
        };
        Self::with_excess(u64::try_from(file_share_bytes).unwrap_or(u64::MAX), excess)
    }

    fn admit(&self, bytes: u64) -> Admission {
        let used_before = self.quota.used_bytes.fetch_add(bytes, Ordering::Relaxed);
        if used_before.saturating_add(bytes) <= self.quota.bytes {
            Admission::Keep
        } else {
            self.quota.excess
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn oversized_scan_bypasses_the_cache() {
        let scan = Purpose::Scan(ScanShare::new(10));
        assert_eq!(scan.admission(6), Admission::Keep);
        assert_eq!(scan.clone().admission(4), Admission::Keep);
        assert_eq!(scan.admission(1), Admission::Bypass);
        assert_eq!(Purpose::Rows.admission(u64::MAX), Admission::Keep);
    }

    #[test]
    fn scan_share_is_split_among_files_in_proportion_to_size() {
        for (bytes, files) in [(10, [3, 7]), (11, [1, 10]), (u64::MAX, [1 << 40, 1 << 50])] {
            let total_bytes = files.iter().sum();
            for file in files {
                let scan = Purpose::Scan(ScanShare::for_file(bytes, file, total_bytes, 0));
                assert_eq!(
                    scan.admission(file),
                    Admission::Keep,
                    "{file} of {total_bytes}"
                );
            }
        }
        let half = Purpose::Scan(ScanShare::for_file(10, 8, 20, 39));
        assert_eq!(half.admission(4), Admission::Keep);
        assert_eq!(half.admission(1), Admission::Bypass);
        let beside_disk = Purpose::Scan(ScanShare::for_file(10, 8, 20, 40));
        assert_eq!(beside_disk.admission(5), Admission::Spare);
        let empty_scan = Purpose::Scan(ScanShare::for_file(10, 0, 0, 0));
        assert_ne!(empty_scan.admission(1), Admission::Keep);
    }
}
