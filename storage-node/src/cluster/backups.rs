//! Backups, recovery to past seconds, and restores (ADR 0025).
//!
//! The catalog says what there shall be: a backup, an archive of a table's changes, a job. The leader of the meta group makes it so.
//!
//! | file | job |
//! |---|---|
//! | [`due`], `driver` | what there is to do by the catalog, and one task for each piece of it |
//! | `backup`, `held`, `copying`, [`assemble`] | make a backup |
//! | `archives`, `recovery` | keep the archives of tables: spans and copies |
//! | `history` | keep the cluster the only writer of its folder in the store |
//! | `check`, `warnings` | find the files that a restore would miss, and tell people |
//! | `removal` | delete files, a day after a note |
//! | `lineage` | how an archive goes on when partitions split and move |
//! | [`window`] | between which times a table can be restored |
//! | [`source`], `changes`, [`reading`] | find and merge the files that make a table at a moment |
//! | `restore`, [`load`] | fill a new table |
//! | `comparison` | whether a restored table has what its files have |
//! | `request` | what clients ask for |
//! | `disaster` | all tables of a cluster that is gone |
//! | `stores` | whether all nodes see the same object store |
//! | `second_store` | copies of backups in another store |
//! | `transfers` | exports, imports and bulk puts |
//! | [`patience`] | when a job tries again, and when it gives up |

pub(in crate::cluster) mod load;
pub(in crate::cluster) mod patience;
pub(in crate::cluster) mod reading;
pub(in crate::cluster) mod source;

mod archives;
mod assemble;
mod backup;
mod changes;
mod check;
mod comparison;
mod copying;
mod disaster;
mod driver;
mod due;
mod held;
mod history;
mod lineage;
mod recovery;
mod removal;
mod request;
mod restore;
mod second_store;
mod stores;
mod transfers;
mod warnings;
mod window;

#[cfg(test)]
pub(super) mod tests;
