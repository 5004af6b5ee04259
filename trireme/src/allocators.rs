//! The two allocators of this process: mimalloc for Rust, and the C library's for RocksDB.

use std::alloc::{GlobalAlloc, Layout};

use mimalloc::MiMalloc;
use trireme_system::allocations;

/// With the C library's allocator, a fifth of a write's time goes into many small allocations on several threads.
#[global_allocator]
static ALLOCATOR: CountingAllocator = CountingAllocator;

/// mimalloc, with a count for the metrics.
struct CountingAllocator;

// SAFETY: each method passes its arguments to the same method of mimalloc, and counting neither allocates nor panics.
#[allow(unsafe_code)]
unsafe impl GlobalAlloc for CountingAllocator {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        allocations::record();
        // SAFETY: the caller's guarantees are those that mimalloc needs.
        unsafe { MiMalloc.alloc(layout) }
    }

    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        allocations::record();
        // SAFETY: as above.
        unsafe { MiMalloc.alloc_zeroed(layout) }
    }

    unsafe fn realloc(&self, pointer: *mut u8, layout: Layout, new_size: usize) -> *mut u8 {
        allocations::record();
        // SAFETY: as above.
        unsafe { MiMalloc.realloc(pointer, layout, new_size) }
    }

    unsafe fn dealloc(&self, pointer: *mut u8, layout: Layout) {
        // SAFETY: as above.
        unsafe { MiMalloc.dealloc(pointer, layout) }
    }
}

/// The size of the blocks of RocksDB's smallest memtables.
const LARGE_BLOCK_BYTES: i32 = 256 << 10;

/// Makes the C library give large blocks back to the kernel when they are freed. By default it stops doing so after the first one,
/// and then the heap of each thread that has ever written to RocksDB keeps its old memtables.
#[allow(unsafe_code)]
pub fn return_large_blocks() {
    // SAFETY: `mallopt` takes two numbers. The caller has not started other threads yet.
    unsafe { nix::libc::mallopt(nix::libc::M_MMAP_THRESHOLD, LARGE_BLOCK_BYTES) };
}
