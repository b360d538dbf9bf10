//! Tells the operator why a node stays out after a rollback.

use stator_admin_api::{NodeCause, Rollback};
use stator_core::obstacle::{Extent, Obstacle};

use super::Rollbacks;
use super::record::Cause;

impl Rollbacks {
    /// Why this node stays out because of a rollback, with a message for the operator.
    pub fn rollback(&self) -> Option<(Rollback, String)> {
        let guard = self.guard.get()?;
        let (cause, is_paused, is_unconfirmed) = guard.with_record(|record| {
            let is_paused = record.paused_for.is_some() || record.must_restart;
            (record.verdict.as_ref().map(|verdict| verdict.cause), is_paused, record.is_unconfirmed)
        });
        let waits_for = guard.waits_for.lock().clone();
        Some(match cause {
            _ if is_paused => {
                let reason = "`choose-state` has paused this node; if it stays paused, run the command again";
                (Rollback::Paused, reason.to_owned())
            }
            Some(cause) if cause.allows_refill() => {
                let waits = waits_for.map(|why| format!("; its refill is blocked: {why}"));
                (Rollback::Outdated, self.describe_rollback(cause) + &waits.unwrap_or_default())
            }
            Some(cause) => {
                let remedy =
                    "; nothing was erased, and `choose-state` selects the history that continues";
                (Rollback::Diverged, self.describe_rollback(cause) + remedy)
            }
            None => {
                let peers = waits_for.filter(|_| is_unconfirmed)?;
                let reason = format!(
                    "this volume is a copy, and waits for {peers} to confirm that it is not outdated"
                );
                (Rollback::Unconfirmed, reason)
            }
        })
    }

    /// Whether a group without a leader waits for a replica that has the chosen state, which the one on this node lacks.
    pub fn lacks_chosen_state(&self) -> bool {
        let Some(guard) = self.guard.get() else { return false };
        let floors = guard.floors();
        self.cluster.replication.groups().iter().any(|group| {
            let is_behind = |floor| group.log_end().is_none_or(|end| end.last < floor);
            floors.get(&group.id().0).copied().is_some_and(is_behind)
                && self.cluster.groups.get(group.id()).is_some_and(|local| !local.replica.is_led())
        })
    }

    pub(crate) fn describe_rollback(&self, cause: Cause) -> String {
        let name = |node| self.cluster.name_of(node);
        match cause {
            Cause::RolledBack { witness } => {
                format!("this volume was rolled back: {} knows a later state of it", name(witness))
            }
            Cause::MissedChoice => {
                "this volume is outdated: the cluster continues from a state that was chosen without it".to_owned()
            }
            Cause::Forked { node, peer } => format!(
                "this node and {} have different histories, because {} has served from a volume that was rolled back",
                name(peer),
                name(node)
            ),
            Cause::Diverged { group, leader } => format!(
                "this node and {} have different histories: it leads replica group {group} without writes that this node has",
                name(leader)
            ),
        }
    }

    /// Returns the final obstacle if a rollback or a wrong address keeps this node from serving.
    pub fn as_obstacle(&self) -> Option<Obstacle> {
        let reason = self.rollback().map(|(_, reason)| reason).or_else(|| self.as_stranger())?;
        Some(Obstacle { reason, cause: NodeCause::Other, extent: Extent::Final })
    }

    /// Returns why this node is excluded, if its peers treat it as a stranger.
    fn as_stranger(&self) -> Option<String> {
        let guard = self.guard.get()?;
        let peer = *guard.unreached_by.lock().first()?;
        let is_out = self.cluster.other_nodes().all(|node| guard.gate().is_blocked(node));
        is_out.then(|| {
            let (peer, name) = (self.cluster.name_of(peer), &self.cluster.identity.name);
            let announced = self.as_caller(guard).address.map(|address| format!(", or at {address}")).unwrap_or_default();
            format!(
                "{peer} does not reach this process at the address of {name}{announced}. If it is a copy, stop it. If {name} has moved, stop the old \
                 process, and name the new address in --address"
            )
        })
    }
}
