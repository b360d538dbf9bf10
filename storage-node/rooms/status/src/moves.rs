//! The progress of the replicas and partitions that this node is sending.

use stator_admin_api::MoveStatus;
use stator_group::LocalGroup;
use stator_group::tally::stored_bytes;

use super::Status;

impl Status {
    pub(super) fn moves(&self) -> Vec<MoveStatus> {
        let mut moves = Vec::new();
        for local in self.cluster.groups.all().values().filter(|local| local.replica.leads()) {
            moves.extend(self.replica_moves(local));
            moves.extend(self.partition_move(local));
        }
        moves
    }

    fn replica_moves(&self, local: &LocalGroup) -> impl Iterator<Item = MoveStatus> {
        let group = local.replica.id();
        local.replica.snapshots_in_flight().into_iter().map(move |(node, progress)| {
            let total_bytes = stored_bytes(&*self.cluster.engine.snapshot(), group, |_| true);
            MoveStatus::new(
                format!("group {}", group.0),
                self.cluster.name_of(node),
                progress,
                total_bytes.unwrap_or(0),
            )
        })
    }

    fn partition_move(&self, local: &LocalGroup) -> Option<MoveStatus> {
        let (progress, group, state) =
            (local.watch.progress()?, local.replica.id(), self.cluster.catalog.current());
        let (table, reshape) = state
            .reshapes()
            .find(|(_, row)| row.source_group() == group && row.target().is_some())?;
        let total_bytes =
            stored_bytes(&*self.cluster.engine.snapshot(), group, |id| reshape.has_source(id));
        let subject = format!(
            "partition {} of {}",
            reshape.sources.first()?.partition_id.0,
            table.row.own_name()
        );
        let destination = format!("group {}", reshape.target()?.group_id.0);
        Some(MoveStatus::new(subject, destination, progress, total_bytes.unwrap_or(0)))
    }
}
