//! The two allocators of this process: mimalloc for Rust, and the C library's for RocksDB.

/// With the C library's allocator, a fifth of a write's time goes into many small allocations on several threads.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// The size of the blocks of RocksDB's smallest memtables.
const LARGE_BLOCK_BYTES: i32 = 256 << 10;

/// Makes the C library give large blocks back to the kernel when they are freed. By default it stops doing so after the first one,
/// and then the heap of each thread that has ever written to RocksDB keeps its old memtables.
#[allow(unsafe_code)]
pub fn return_large_blocks() {
    // SAFETY: `mallopt` takes two numbers. The caller has not started other threads yet.
    unsafe { nix::libc::mallopt(nix::libc::M_MMAP_THRESHOLD, LARGE_BLOCK_BYTES) };
}
