//! mimalloc as the global allocator of Stator's servers.
//!
//! The `mimalloc` crate passes every request to `mi_malloc_aligned`. In mimalloc 3 that function pads a size whose class is no
//! power of two, so 48 bytes take 64 and 160 take 192. That is a seventh of the memory of a small cache entry. [`Mimalloc`] asks
//! for an alignment only if a plain block may lack it.

#![expect(unsafe_code, reason = "an allocator is an unsafe trait; this one forwards to mimalloc")]

use std::alloc::{GlobalAlloc, Layout};

use libmimalloc_sys::{
    mi_free, mi_malloc, mi_malloc_aligned, mi_realloc_aligned, mi_zalloc, mi_zalloc_aligned,
};

/// The allocator.
pub struct Mimalloc;

/// Whether every block has this alignment. Each of mimalloc's size classes is a multiple of a word.
fn is_natural(layout: Layout) -> bool {
    layout.align() <= size_of::<usize>()
}

// SAFETY: each function of mimalloc returns null, or a block of at least the size and the alignment that the layout asks for.
// `mi_free` and `mi_realloc_aligned` accept the blocks of all of them. None unwinds.
unsafe impl GlobalAlloc for Mimalloc {
    #[inline]
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        match is_natural(layout) {
            true => unsafe { mi_malloc(layout.size()).cast() },
            false => unsafe { mi_malloc_aligned(layout.size(), layout.align()).cast() },
        }
    }

    #[inline]
    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        match is_natural(layout) {
            true => unsafe { mi_zalloc(layout.size()).cast() },
            false => unsafe { mi_zalloc_aligned(layout.size(), layout.align()).cast() },
        }
    }

    #[inline]
    unsafe fn realloc(&self, pointer: *mut u8, layout: Layout, size: usize) -> *mut u8 {
        unsafe { mi_realloc_aligned(pointer.cast(), size, layout.align()).cast() }
    }

    #[inline]
    unsafe fn dealloc(&self, pointer: *mut u8, _: Layout) {
        unsafe { mi_free(pointer.cast()) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_block_has_its_alignment_also_after_it_has_grown() {
        for (size, align) in (1..300).flat_map(|size| [1, 8, 16, 64, 4_096].map(|to| (size, to))) {
            let layout = Layout::from_size_align(size, align).unwrap();
            // SAFETY: no size is 0, and the blocks are never used.
            let blocks = unsafe {
                let grown = Mimalloc.realloc(Mimalloc.alloc(layout), layout, size * 3);
                [Mimalloc.alloc(layout), Mimalloc.alloc_zeroed(layout), grown]
            };
            assert!(blocks.iter().all(|block| !block.is_null() && block.addr() % align == 0));
        }
    }

    #[test]
    fn blocks_of_a_size_class_are_not_padded() {
        for size in [48, 160] {
            let layout = Layout::from_size_align(size, 8).unwrap();
            // SAFETY: no size is 0, and the blocks are never used.
            let mut starts = [0; 100].map(|_| unsafe { Mimalloc.alloc(layout) }.addr());
            starts.sort_unstable();
            let distances = starts.iter().zip(&starts[1..]).map(|(first, next)| next - first);
            assert_eq!(distances.min(), Some(size));
        }
    }
}
