//! Parts of the long run of a storage cluster on small disks (`cargo xtask soak-store`).

pub mod disk;
pub mod memory;
pub mod vitals;
