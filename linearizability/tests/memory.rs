//! Checks that the memory that the searches report matches what they really allocate, because
//! `--max-memory` depends on it.

#![allow(unsafe_code, reason = "an allocator that counts is one, and it only passes calls on")]

use std::alloc::{GlobalAlloc, Layout, System};
use std::sync::atomic::{AtomicUsize, Ordering};

use generator::{Mix, Shape, generate};
use lincheck::{Budget, Cell, CellAction, Operation, check_and_count};

#[path = "../src/tests/generator.rs"]
mod generator;
#[path = "../src/tests/random.rs"]
mod random;

static HELD: AtomicUsize = AtomicUsize::new(0);
static PEAK: AtomicUsize = AtomicUsize::new(0);

struct Counting;

#[global_allocator]
static COUNTING: Counting = Counting;

// SAFETY: every call is forwarded unchanged to the system allocator, and the counters do not touch
// the allocated memory.
unsafe impl GlobalAlloc for Counting {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        let held = HELD.fetch_add(layout.size(), Ordering::Relaxed) + layout.size();
        PEAK.fetch_max(held, Ordering::Relaxed);
        // SAFETY: the caller guarantees the same conditions that the system allocator requires.
        unsafe { System.alloc(layout) }
    }

    unsafe fn dealloc(&self, place: *mut u8, layout: Layout) {
        HELD.fetch_sub(layout.size(), Ordering::Relaxed);
        // SAFETY: the caller guarantees the same conditions that the system allocator requires.
        unsafe { System.dealloc(place, layout) }
    }

    unsafe fn realloc(&self, place: *mut u8, layout: Layout, size: usize) -> *mut u8 {
        let held = HELD.fetch_add(size, Ordering::Relaxed) + size - layout.size();
        HELD.fetch_sub(layout.size(), Ordering::Relaxed);
        PEAK.fetch_max(held, Ordering::Relaxed);
        // SAFETY: the caller guarantees the same conditions that the system allocator requires.
        unsafe { System.realloc(place, layout, size) }
    }
}

/// The bytes per operation that the meter does not count: the narrowed copy of the operation, its
/// place in the order, its entry in its key's list, and scratch space for sorting.
const UNCOUNTED: usize = 300;

#[test]
fn what_is_counted_is_what_is_held() {
    let tells = Mix::Registers { swaps_percent: 10, tells: true };
    let distinct = Shape { values: None, mix: tells, ..Shape::ambiguous(50_000, 50, 300) };
    for (name, shape, at_least) in [
        ("scarce unknown writes", Shape::ambiguous(20_000, 20, 10), 8 << 20),
        ("many configurations", Shape::ambiguous(10_000, 40, 20), 8 << 20),
        ("zones", distinct, 1 << 20),
    ] {
        let history: Vec<Operation<CellAction>> = generate(&shape, 7);
        let before = HELD.load(Ordering::Relaxed);
        PEAK.store(before, Ordering::Relaxed);
        let (_, cost) = check_and_count(&history, &Cell, &Budget::steps(3_000_000));
        let held = PEAK.load(Ordering::Relaxed) - before;
        let counted = usize::try_from(cost.peak_bytes).expect("a machine holds less");
        assert!(counted >= at_least, "{name}: {counted} bytes are too few to see anything");
        let least = held.saturating_sub(UNCOUNTED * shape.operations);
        let message = format!("{name}: {counted} bytes are counted, {held} were held");
        assert!((least..=held).contains(&counted), "{message}");
    }
}
