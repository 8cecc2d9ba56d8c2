//! Estimates the memory that unpacking takes, without unpacking.

use super::{Container, PackedSink, Scalar};
use crate::allowance::{ELEMENT_SIZE, ENTRY_SIZE, NODE_SIZE};

/// An upper bound on the memory that the maps, lists and sets of packed values take once unpacked.
pub(super) struct Footprint(pub(super) usize);

impl PackedSink for Footprint {
    fn name(&mut self, _: &[u8], first: bool) {
        self.0 += if first { NODE_SIZE } else { ENTRY_SIZE };
    }

    fn element(&mut self, first: bool) {
        self.0 += if first { 2 * ELEMENT_SIZE } else { ELEMENT_SIZE };
    }

    fn member(&mut self, _: Scalar<'_>, first: bool) {
        self.name(&[], first);
    }

    fn scalar(&mut self, _: Scalar<'_>) {}

    fn begin(&mut self, _: Container) {}

    fn end(&mut self, _: Container) {}
}
