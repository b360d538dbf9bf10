//! Backups and recovery as a whole, over three nodes.

mod deletions;
mod held;
mod last_backup;
mod late_batch;
pub(crate) mod moments;
mod next_leader;
mod restore_cluster;
pub(crate) mod restored_as_of;
mod second_store;
mod settings;
mod stops;
pub(crate) mod store_faults;
pub(crate) mod versions;
