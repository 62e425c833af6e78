//! An allocator that counts what each thread holds, so that the [`watchdog`](crate::watchdog) sees
//! all the memory of a statement, including what libraries allocate.
#![expect(unsafe_code, reason = "an allocator implements an unsafe trait")]

use std::alloc::{GlobalAlloc, Layout};
use std::cell::Cell;

thread_local! {
    // The cells have no destructor and need no initialisation, so using them never allocates.
    static BALANCE: Cell<isize> = const { Cell::new(0) };
    static ALLOCATIONS: Cell<u64> = const { Cell::new(0) };
}

/// Bytes that this thread has allocated, less those that it has freed. Only the difference between
/// two readings has a meaning. It stays 0 unless [`Counting`] is the global allocator.
pub(crate) fn balance() -> isize {
    BALANCE.get()
}

/// How often this thread has allocated or resized a block.
pub fn allocations() -> u64 {
    ALLOCATIONS.get()
}

#[inline]
fn count(allocated: usize, freed: usize) {
    ALLOCATIONS.set(ALLOCATIONS.get() + u64::from(allocated > 0));
    BALANCE.set(BALANCE.get().wrapping_add_unsigned(allocated).wrapping_sub_unsigned(freed));
}

/// Memory that does not come from the allocator. It counts until this value is dropped.
pub(crate) struct Mapped(usize);

impl Mapped {
    pub(crate) fn new(bytes: usize) -> Self {
        count(bytes, 0);
        Self(bytes)
    }
}

impl Drop for Mapped {
    fn drop(&mut self) {
        count(0, self.0);
    }
}

/// Wraps another allocator.
#[derive(Debug)]
pub struct Counting<A>(pub A);

// SAFETY: every call is passed on unchanged, and counting neither allocates nor panics.
unsafe impl<A: GlobalAlloc> GlobalAlloc for Counting<A> {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        count(layout.size(), 0);
        // SAFETY: the caller's contract is that of the inner allocator.
        unsafe { self.0.alloc(layout) }
    }

    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        count(layout.size(), 0);
        // SAFETY: as in `alloc`.
        unsafe { self.0.alloc_zeroed(layout) }
    }

    unsafe fn dealloc(&self, block: *mut u8, layout: Layout) {
        count(0, layout.size());
        // SAFETY: the block came from the inner allocator.
        unsafe { self.0.dealloc(block, layout) }
    }

    unsafe fn realloc(&self, block: *mut u8, layout: Layout, size: usize) -> *mut u8 {
        count(size, layout.size());
        // SAFETY: as in `dealloc`.
        unsafe { self.0.realloc(block, layout, size) }
    }
}

#[cfg(test)]
#[global_allocator]
static ALLOCATOR: Counting<std::alloc::System> = Counting(std::alloc::System);
