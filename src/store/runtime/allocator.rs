//! The allocator: the count of each thread's allocations, and the early return of freed memory. Also the size of the memory.
#![allow(unsafe_code)]

use std::sync::atomic::{AtomicBool, Ordering};

#[cfg(feature = "mimalloc")]
pub use counting::CountingAllocator;

static RELEASES_PAGES: AtomicBool = AtomicBool::new(false);

/// Runs `evict`, during which the pages of each large block go back to the system when the block is freed.
///
/// mimalloc keeps eight blocks of the cache together, and returns none until all are free. So evictions alone free little memory.
/// Doing this for longer would make every buffer of every read fault its pages in anew, which takes most of the CPU.
pub(super) fn releasing_pages(evict: impl FnOnce()) {
    RELEASES_PAGES.store(true, Ordering::Relaxed);
    evict();
    RELEASES_PAGES.store(false, Ordering::Relaxed);
}

#[cfg(feature = "mimalloc")]
mod counting {
    use std::alloc::{GlobalAlloc, Layout};
    use std::sync::atomic::Ordering;

    use mimalloc::MiMalloc;

    use super::RELEASES_PAGES;
    use crate::error::allowance::record;

    /// A smaller block is not worth a system call.
    const RELEASED_BYTES_MIN: usize = 32 << 10;

    /// The alignment of the disk cache's buffers. foyer does not clear them, and writes the unused bytes of its index pages to the disk.
    const IO_BUFFER_ALIGNMENT: usize = 4 << 10;

    /// mimalloc, with the count on which [allowances](crate::error::allowance) rest.
    ///
    /// Zeroes page-aligned blocks, so that freed memory, such as erased text, never reaches the disk cache.
    #[derive(Debug)]
    pub struct CountingAllocator;

    // SAFETY: every call goes to mimalloc with its own layout, and `record` neither allocates nor unwinds.
    unsafe impl GlobalAlloc for CountingAllocator {
        unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
            if layout.align() >= IO_BUFFER_ALIGNMENT {
                // SAFETY: the caller's.
                return unsafe { self.alloc_zeroed(layout) };
            }
            record(layout.size() as i64);
            // SAFETY: the caller's.
            unsafe { MiMalloc.alloc(layout) }
        }

        unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
            record(layout.size() as i64);
            // SAFETY: the caller's.
            unsafe { MiMalloc.alloc_zeroed(layout) }
        }

        unsafe fn dealloc(&self, block: *mut u8, layout: Layout) {
            record(-(layout.size() as i64));
            if layout.size() >= RELEASED_BYTES_MIN && RELEASES_PAGES.load(Ordering::Relaxed) {
                // SAFETY: the block is the caller's until it is freed, and its contents are no longer needed.
                unsafe { release_pages(block, layout.size()) };
            }
            // SAFETY: the caller's.
            unsafe { MiMalloc.dealloc(block, layout) }
        }

        unsafe fn realloc(&self, block: *mut u8, layout: Layout, new_size: usize) -> *mut u8 {
            record(new_size as i64 - layout.size() as i64);
            // SAFETY: the caller's.
            unsafe { MiMalloc.realloc(block, layout, new_size) }
        }
    }

    /// Returns the whole pages within a block to the system, on Linux. Safety: the caller owns the block, and gives up its contents.
    #[cold]
    #[cfg_attr(not(target_os = "linux"), expect(unused_variables))]
    unsafe fn release_pages(block: *mut u8, size: usize) {
        #[cfg(target_os = "linux")]
        if let Some(page_bytes) = super::page_bytes().map(|bytes| bytes as usize) {
            let offset = block.addr().next_multiple_of(page_bytes) - block.addr();
            let length = size.saturating_sub(offset) / page_bytes * page_bytes;
            // SAFETY: the range lies within the block, and stays mapped.
            unsafe {
                libc::madvise(
                    block.wrapping_add(offset).cast(),
                    length,
                    libc::MADV_DONTNEED,
                )
            };
        }
    }

    #[cfg(all(test, target_os = "linux"))]
    mod tests {
        use super::*;

        #[test]
        fn page_aligned_block_never_shows_freed_memory() {
            for n_bytes in [4 << 10, 64 << 10, 4 << 20] {
                let layout = Layout::from_size_align(n_bytes, 4 << 10).expect("a layout");
                for _ in 0..100 {
                    // SAFETY: the block has `n_bytes`, is initialized as this test shows, and is freed once.
                    unsafe {
                        let block = CountingAllocator.alloc(layout);
                        let bytes = std::slice::from_raw_parts_mut(block, n_bytes);
                        assert!(bytes.iter().all(|byte| *byte == 0), "{n_bytes} bytes");
                        std::hint::black_box(bytes).fill(7);
                        CountingAllocator.dealloc(block, layout);
                    }
                }
            }
        }

        #[test]
        fn release_of_a_block_drops_its_inner_pages_and_spares_its_neighbours() {
            for start in [1, 4_096, 70_001] {
                let mut array = vec![7_u8; 1 << 20];
                let end = start + (256 << 10);
                // SAFETY: the range lies within the array.
                unsafe {
                    super::release_pages(array.as_mut_ptr().wrapping_add(start), end - start)
                };
                assert!(
                    array[..start]
                        .iter()
                        .chain(&array[end..])
                        .all(|byte| *byte == 7)
                );
                assert_eq!(array[start + (128 << 10)], 0);
            }
        }
    }
}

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
    unsafe { libmimalloc_sys::mi_any_heap_contains(address) }
}

/// Lets the process use transparent huge pages again. mimalloc turns them off for the whole process, which suits only our own.
pub fn restore_huge_pages() {
    #[cfg(target_os = "linux")]
    // SAFETY: clears a flag of the process, and takes no pointer.
    unsafe {
        libc::prctl(libc::PR_SET_THP_DISABLE, 0_u64, 0_u64, 0_u64, 0_u64);
    }
}

/// The size of a page in bytes, on Linux.
pub(super) fn page_bytes() -> Option<u64> {
    #[cfg(target_os = "linux")]
    {
        // SAFETY: `sysconf` takes no pointer and changes nothing.
        u64::try_from(unsafe { libc::sysconf(libc::_SC_PAGESIZE) }).ok()
    }
    #[cfg(not(target_os = "linux"))]
    None
}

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
