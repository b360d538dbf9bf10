//! What a node knows by itself: its identity on the volume, its disk and its clock.

pub mod checked_clock;
pub mod disk;
pub mod identity;
