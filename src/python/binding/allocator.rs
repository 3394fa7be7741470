//! The allocator of the module: mimalloc, and the system's in the child of a `fork`, where mimalloc may be locked for good.
#![allow(unsafe_code)]

use std::alloc::{GlobalAlloc, Layout, System};

use elacsym_engine::runtime::allocator::is_from_mimalloc;
use elacsym_engine::runtime::fork;
use mimalloc::MiMalloc;

/// Blocks with this alignment are zeroed. The disk cache writes the unused bytes of such blocks, its index pages, to the disk.
const IO_BUFFER_ALIGNMENT: usize = 4 << 10;

/// Python's own allocations are not affected.
#[global_allocator]
static ALLOCATOR: ForkSafeAllocator = ForkSafeAllocator;

/// A child never frees the blocks that it has inherited from mimalloc. It shares their pages with its parent.
struct ForkSafeAllocator;

// SAFETY: a block returns only to the allocator that made it. Before a fork that is mimalloc, and after it `is_from_mimalloc` tells.
unsafe impl GlobalAlloc for ForkSafeAllocator {
    #[inline]
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        // SAFETY: the caller's.
        unsafe {
            if layout.align() >= IO_BUFFER_ALIGNMENT {
                self.alloc_zeroed(layout)
            } else if fork::is_child() {
                System.alloc(layout)
            } else {
                MiMalloc.alloc(layout)
            }
        }
    }

    #[inline]
    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        // SAFETY: the caller's.
        unsafe {
            if fork::is_child() {
                System.alloc_zeroed(layout)
            } else {
                MiMalloc.alloc_zeroed(layout)
            }
        }
    }

    #[inline]
    unsafe fn dealloc(&self, block: *mut u8, layout: Layout) {
        // SAFETY: the caller's.
        unsafe {
            if !fork::is_child() {
                MiMalloc.dealloc(block, layout);
            } else if !is_from_mimalloc(block) {
                System.dealloc(block, layout);
            }
        }
    }

    #[inline]
    unsafe fn realloc(&self, block: *mut u8, layout: Layout, new_size: usize) -> *mut u8 {
        // SAFETY: the caller's, who also vouches for the new layout. The copy stays within both blocks.
        unsafe {
            if !fork::is_child() {
                return MiMalloc.realloc(block, layout, new_size);
            }
            if !is_from_mimalloc(block) {
                return System.realloc(block, layout, new_size);
            }
            let copy = System.alloc(Layout::from_size_align_unchecked(new_size, layout.align()));
            if !copy.is_null() {
                copy.copy_from_nonoverlapping(block, layout.size().min(new_size));
            }
            copy
        }
    }
}
