//! What a node knows by itself, before it has a catalog: its identity on the volume, its free disk space and its clock.

pub mod checked_clock;
pub mod clock_file;
pub mod clock_jumps;
pub mod disk;
pub mod identity;
