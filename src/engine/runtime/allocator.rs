//! Allocator tuning: returns freed memory to the OS promptly, and uses huge pages only for long-lived indexes.
#![allow(unsafe_code)]

use libmimalloc_sys::{mi_option_set_default, mi_option_t};

/// `mi_option_purge_delay` from `mimalloc.h`, which the bindings do not export.
const PURGE_DELAY: mi_option_t = 15;

/// Makes mimalloc purge freed memory after 10 ms, unless `MIMALLOC_PURGE_DELAY` is set. The default of one second
/// nearly doubles memory use during a load. Call before spawning threads.
pub fn configure() {
    // SAFETY: takes plain numbers, and checks the option's range.
    unsafe { mi_option_set_default(PURGE_DELAY, 10) };
}

/// Moves a randomly accessed array into transparent huge pages to avoid most TLB misses. Best effort; as slow as a copy.
#[cfg(target_os = "linux")]
pub fn use_huge_pages(array: &[u8]) {
    const HUGE_PAGE: usize = 2 << 20;
    /// Requires Linux 6.1. Older kernels collapse pages in the background.
    const MADV_COLLAPSE: libc::c_int = 25;
    // A collapse would override the administrator's choice.
    let is_allowed = || {
        std::fs::read_to_string("/sys/kernel/mm/transparent_hugepage/enabled")
            .is_ok_and(|mode| !mode.contains("[never]"))
    };
    if array.len() < HUGE_PAGE || !is_allowed() {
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

#[cfg(test)]
mod tests {
    #[test]
    fn purge_delay_is_the_option_whose_default_is_a_second() {
        // SAFETY: takes a plain number.
        let found = unsafe { libmimalloc_sys::mi_option_get(super::PURGE_DELAY) };
        assert_eq!(found, 1_000);
    }

    #[test]
    fn huge_pages_leave_an_array_and_its_neighbours_unchanged() {
        let bytes = || (0..5 << 20).map(|at| (at % 251) as u8);
        let array: Vec<u8> = bytes().collect();
        super::use_huge_pages(&array[1_001..3 << 20]);
        assert!(array.into_iter().eq(bytes()));
    }
}
