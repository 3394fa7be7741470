//! Allocator tuning: an early purge for bulk loads, and huge pages for long-lived indexes. Also the size of the memory.
#![allow(unsafe_code)]

/// Returns mimalloc's freed memory to the OS at once. By itself mimalloc keeps it for a second, which saves page faults but nearly
/// doubles the memory of a bulk load.
pub fn purge() {
    #[cfg(feature = "mimalloc")]
    if !super::fork::is_child() {
        // SAFETY: thread safe, and touches no live allocation.
        unsafe { libmimalloc_sys::mi_collect(true) };
    }
}

/// Whether an address lies in a page of mimalloc. Takes no lock, so the child of a `fork` may ask.
#[cfg(feature = "mimalloc")]
#[inline]
pub fn is_from_mimalloc(block: *mut u8) -> bool {
    let address = block.cast_const().cast();
    // SAFETY: looks any address up in a table, and reads nothing at it.
    unsafe { libmimalloc_sys::mi_is_in_heap_region(address) }
}

/// Moves a randomly accessed array into transparent huge pages to avoid most TLB misses. Best effort; as slow as a copy.
#[cfg(target_os = "linux")]
pub fn use_huge_pages(array: &[u8]) {
    const HUGE_PAGE: usize = 2 << 20;
    /// Requires Linux 6.1. Older kernels collapse pages in the background.
    const MADV_COLLAPSE: libc::c_int = 25;
    // A collapse would override the administrator's choice.
    let are_huge_pages_enabled = || {
        std::fs::read_to_string("/sys/kernel/mm/transparent_hugepage/enabled")
            .is_ok_and(|mode| !mode.contains("[never]"))
    };
    if array.len() < HUGE_PAGE || !are_huge_pages_enabled() {
        return;
    }
    let offset = array.as_ptr().addr() % HUGE_PAGE;
    let start = array.as_ptr().wrapping_sub(offset).cast_mut().cast();
    let length = (offset + array.len()).next_multiple_of(HUGE_PAGE);
    // SAFETY: neither advice changes the contents or the protection of any page.
    unsafe {
        if libc::madvise(start, length, MADV_COLLAPSE) != 0 {
            libc::madvise(start, length, libc::MADV_HUGEPAGE);
        }
    }
}

/// Does nothing: only Linux has transparent huge pages.
#[cfg(not(target_os = "linux"))]
pub fn use_huge_pages(_array: &[u8]) {}

/// The machine's memory in bytes, if the system reports it.
pub(super) fn physical_bytes() -> Option<u64> {
    #[cfg(any(target_os = "linux", target_os = "macos", target_os = "freebsd"))]
    {
        // SAFETY: `sysconf` takes no pointer and changes nothing.
        let read_sysconf = |name| u64::try_from(unsafe { libc::sysconf(name) }).ok();
        read_sysconf(libc::_SC_PHYS_PAGES)?.checked_mul(read_sysconf(libc::_SC_PAGESIZE)?)
    }
    #[cfg(not(any(target_os = "linux", target_os = "macos", target_os = "freebsd")))]
    None
}

#[cfg(test)]
mod tests {
    #[test]
    fn huge_pages_leave_an_array_and_its_neighbours_unchanged() {
        let bytes = || (0..5 << 20).map(|index| (index % 251) as u8);
        let array: Vec<u8> = bytes().collect();
        super::use_huge_pages(&array[1_001..3 << 20]);
        assert!(array.into_iter().eq(bytes()));
    }
}
