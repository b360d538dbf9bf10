//! Backups and recovery as a whole, over three nodes.

mod deletions;
mod held;
mod last_backup;
pub(in crate::cluster) mod moments;
mod next_leader;
mod restored_as_of;
mod settings;
mod store_faults;
mod versions;
