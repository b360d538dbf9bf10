//! Checks that a restore would have every change that this node knows. It needs no other node.

use std::collections::BTreeSet;
use std::fmt;

use stator_backup_files::FileError;
use stator_backup_files::manifest::load;
use stator_backup_files::second::table_list_path;
use stator_catalog::CatalogState;
use stator_kit::task::boxed;
use stator_model::operations::stream_label;
use stator_replication::GroupId;
use stator_types::Hlc;

use crate::Backups;
use crate::due::{expects_recovery, has_base_in_store};
use crate::lineage::groups_for_store;
use crate::restore_cluster::TablesManifest;
use crate::source::groups;

/// Why the archive of a stopped cluster may lack acknowledged writes.
#[derive(Debug)]
pub enum Shortfall {
    /// The groups have not uploaded their changes in time.
    Uploads,
    /// The node with this name has not confirmed the pause of its writes.
    NotPaused(String),
    /// The store lacks changes of this group, or its file ends before the newest change.
    Changes(GroupId),
    /// The store lacks the first copy or the settings of the table with this name.
    Table(String),
    /// The list of tables in the store is outdated.
    TableList,
    /// This node cannot read its own replicas.
    Replicas,
    /// This node cannot read the store.
    Store(FileError),
}

impl fmt::Display for Shortfall {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("the backup store may lack the last writes, because ")?;
        match self {
            Self::Uploads => write!(f, "the uploads did not end in time"),
            Self::NotPaused(node) => write!(f, "storage node {node} did not pause its writes"),
            Self::Changes(group) => write!(f, "replica group {} has not archived them", group.0),
            Self::Table(table) => write!(f, "it lacks a snapshot or the settings of table {table}"),
            Self::TableList => write!(f, "its list of tables is outdated"),
            Self::Replicas => write!(f, "this node cannot read its replicas"),
            Self::Store(problem) => write!(f, "this node could not check it: {problem}"),
        }?;
        f.write_str(". Keep the volumes: the cluster uploads the rest after its next start")
    }
}

impl std::error::Error for Shortfall {}

impl From<FileError> for Shortfall {
    fn from(problem: FileError) -> Self {
        Self::Store(problem)
    }
}

/// Returns the first timestamp after the second of the newest uploaded change. Once all groups have
/// closed it, a restore includes that second.
pub(super) fn end_of_changes(state: &CatalogState) -> Hlc {
    let newest = Hlc(state.store.as_ref().map_or(0, |row| row.reach));
    Hlc::of_millis((newest.millis() / 1_000 + 1) * 1_000)
}

impl Backups {
    /// Checks the archive against this node's replicas and its catalog.
    #[boxed]
    pub(super) async fn check_archive(&self) -> Result<(), Shortfall> {
        // In this order: a change leaves its replica only after the catalog has noted it.
        let unstored = self.archive.group_with_unstored_changes().await;
        if let Some(group) = unstored.map_err(|_| Shortfall::Replicas)? {
            return Err(Shortfall::Changes(group));
        }
        let state = self.cluster.catalog.current();
        let mut archiving = BTreeSet::new();
        for table in state.tables.values() {
            if !expects_recovery(&state, table, self.recovery_days) {
                continue;
            }
            if !has_base_in_store(&state, table) {
                return Err(Shortfall::Table(table.row.name.clone()));
            }
            archiving.extend(groups_for_store(table));
        }
        let store = self.archive.history_store(&state).map_err(FileError::Store)?;
        let list_path = table_list_path(&store).await.map_err(FileError::Store)?;
        let listed: TablesManifest = load(&store, &list_path).await?;
        if listed.tables != TablesManifest::of(&state).tables {
            return Err(Shortfall::TableList);
        }
        let archiving = Vec::from_iter(archiving);
        let files = groups(&store, &archiving).await?;
        let end = end_of_changes(&state);
        if let Some((group, _)) = archiving.iter().zip(&files).find(|(_, file)| file.closed < end) {
            return Err(Shortfall::Changes(*group));
        }
        let last_second = stream_label(end.millis() - 1_000);
        tracing::info!(last_second, "the backup store has every change that this node knows");
        Ok(())
    }
}
