//! [`Recycling`]: hands out the block that the thread has freed last.
//!
//! mimalloc reuses a block only after all other free blocks of its page. A statement makes many
//! short-lived allocations, which would walk through megabytes and evict the processor's cache.
//!
//! # Invariants
//! * mimalloc sees a small block only with the layout of its class.
//! * A block on a list is owned by that list, and its first word points to the next block.
#![expect(unsafe_code, reason = "an allocator implements an unsafe trait")]

use std::alloc::{GlobalAlloc, Layout};
use std::cell::Cell;
use std::ptr;

use mimalloc::MiMalloc;

/// The alignment of all small blocks, and the distance between the sizes of the finer classes.
const FINE_STEP: usize = 16;
const FINE_BYTES_MAX: usize = 1 << 10;
const COARSE_STEP: usize = 256;
/// Larger blocks are not recycled.
const BYTES_MAX: usize = 4 << 10;
const FINE_CLASSES: usize = FINE_BYTES_MAX / FINE_STEP;
const CLASSES: usize = FINE_CLASSES + (BYTES_MAX - FINE_BYTES_MAX) / COARSE_STEP;
/// A thread keeps this many bytes of each class: 1.2 MiB at most.
const KEPT_BYTES_MAX: usize = 16 << 10;

/// Blocks of one size.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Class(usize);

impl Class {
    #[inline]
    fn of(layout: Layout) -> Option<Self> {
        let last_byte = layout.size().wrapping_sub(1);
        match last_byte {
            _ if layout.align() > FINE_STEP => None,
            ..FINE_BYTES_MAX => Some(Self(last_byte / FINE_STEP)),
            FINE_BYTES_MAX..BYTES_MAX => {
                Some(Self(FINE_CLASSES + (last_byte - FINE_BYTES_MAX) / COARSE_STEP))
            }
            _ => None,
        }
    }

    #[inline]
    fn layout(self) -> Layout {
        let size = match self.0.checked_sub(FINE_CLASSES) {
            None => (self.0 + 1) * FINE_STEP,
            Some(coarse) => FINE_BYTES_MAX + (coarse + 1) * COARSE_STEP,
        };
        // SAFETY: the alignment is a power of two, and the size is small.
        unsafe { Layout::from_size_align_unchecked(size, FINE_STEP) }
    }
}

/// The free blocks of one class, the last freed first.
struct List {
    first: Cell<*mut u8>,
    bytes: Cell<usize>,
}

/// The free blocks of a thread.
struct FreeBlocks([List; CLASSES]);

thread_local! {
    static FREE: FreeBlocks = const {
        let lists = [const { List { first: Cell::new(ptr::null_mut()), bytes: Cell::new(0) } }; _];
        FreeBlocks(lists)
    };
}

impl FreeBlocks {
    #[inline]
    fn take(&self, class: Class) -> Option<*mut u8> {
        let list = &self.0[class.0];
        let block = Some(list.first.get()).filter(|block| !block.is_null())?;
        // SAFETY: the list owns the block, which is aligned and starts with a pointer.
        list.first.set(unsafe { block.cast::<*mut u8>().read() });
        list.bytes.set(list.bytes.get() - class.layout().size());
        Some(block)
    }

    /// Returns whether the block is kept.
    ///
    /// # Safety
    /// The caller gives up a block of this class.
    #[inline]
    unsafe fn keep(&self, class: Class, block: *mut u8) -> bool {
        let list = &self.0[class.0];
        let has_room = list.bytes.get() < KEPT_BYTES_MAX;
        if has_room {
            // SAFETY: a block of any class is aligned for a pointer, and large enough.
            unsafe { block.cast::<*mut u8>().write(list.first.replace(block)) };
            list.bytes.set(list.bytes.get() + class.layout().size());
        }
        has_room
    }
}

impl Drop for FreeBlocks {
    fn drop(&mut self) {
        for class in (0..CLASSES).map(Class) {
            while let Some(block) = self.take(class) {
                // SAFETY: mimalloc has allocated the block with this layout.
                unsafe { MiMalloc.dealloc(block, class.layout()) };
            }
        }
    }
}

/// mimalloc, behind a list of free blocks for each thread and size.
#[derive(Debug)]
pub struct Recycling;

// SAFETY: a block of a class is at least as large and as aligned as every layout of that class, and
// has one owner at a time. The first use of `FREE` registers its destructor with the C library,
// which does not call this allocator. Once it is destroyed, all calls go to mimalloc.
unsafe impl GlobalAlloc for Recycling {
    #[inline]
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        let class = Class::of(layout);
        let recycled = class.and_then(|class| FREE.try_with(|free| free.take(class)).ok()?);
        // SAFETY: neither layout has a size of zero.
        recycled.unwrap_or_else(|| unsafe { MiMalloc.alloc(class.map_or(layout, Class::layout)) })
    }

    #[inline]
    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        // SAFETY: as in `alloc`.
        unsafe { MiMalloc.alloc_zeroed(Class::of(layout).map_or(layout, Class::layout)) }
    }

    #[inline]
    unsafe fn dealloc(&self, block: *mut u8, layout: Layout) {
        let class = Class::of(layout);
        // SAFETY: the block was allocated for this layout, and so for its class.
        unsafe {
            let keep = |class| FREE.try_with(|free| free.keep(class, block)) == Ok(true);
            if !class.is_some_and(keep) {
                MiMalloc.dealloc(block, class.map_or(layout, Class::layout));
            }
        }
    }

    #[inline]
    unsafe fn realloc(&self, block: *mut u8, layout: Layout, size: usize) -> *mut u8 {
        // SAFETY: the caller guarantees that the new layout is valid, and that the block has the
        // old one. Two blocks in use do not overlap.
        unsafe {
            let resized = Layout::from_size_align_unchecked(size, layout.align());
            match (Class::of(layout), Class::of(resized)) {
                (None, None) => MiMalloc.realloc(block, layout, size),
                (old, new) if old == new => block,
                _ => {
                    let moved = self.alloc(resized);
                    if !moved.is_null() {
                        ptr::copy_nonoverlapping(block, moved, layout.size().min(size));
                        self.dealloc(block, layout);
                    }
                    moved
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn bytes(size: usize) -> Layout {
        Layout::from_size_align(size, 1).expect("a valid layout")
    }

    #[test]
    fn each_size_has_the_smallest_class_that_fits() {
        for size in 1..=BYTES_MAX {
            let class = Class::of(bytes(size)).expect("a small size");
            assert!(class.0 < CLASSES && class.layout().size() >= size);
            assert!(class.0 == 0 || Class(class.0 - 1).layout().size() < size);
        }
        assert!(Class::of(bytes(BYTES_MAX + 1)).is_none());
        assert!(Class::of(bytes(64).align_to(64).expect("a valid layout")).is_none());
    }

    #[test]
    fn the_last_freed_block_is_reused_and_the_kept_ones_are_bounded() {
        let layout = bytes(1_000);
        let class = Class::of(layout).expect("a small size");
        // SAFETY: each block is freed once, with its layout.
        unsafe {
            let blocks: Vec<_> = (0..100).map(|_| Recycling.alloc(layout)).collect();
            Recycling.dealloc(blocks[7], layout);
            assert_eq!(Recycling.alloc(layout), blocks[7]);
            blocks.into_iter().for_each(|block| Recycling.dealloc(block, layout));
        }
        let kept = FREE.with(|free| free.0[class.0].bytes.get());
        assert_eq!(kept, KEPT_BYTES_MAX.next_multiple_of(class.layout().size()));
    }

    #[test]
    fn a_block_keeps_its_bytes_through_all_sizes() {
        let sizes = [3, 16, 17, 1_024, 1_025, 4_096, 4_097, 100_000, 4_096, 3];
        // SAFETY: the block has at least three bytes, and is always named with its present layout.
        unsafe {
            let mut block = Recycling.alloc_zeroed(bytes(3));
            block.add(1).write(7);
            for pair in sizes.windows(2) {
                block = Recycling.realloc(block, bytes(pair[0]), pair[1]);
                assert_eq!(block.cast::<[u8; 3]>().read(), [0, 7, 0]);
            }
            Recycling.dealloc(block, bytes(3));
        }
    }
}
