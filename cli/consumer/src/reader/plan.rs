//! Which workers are alive, who takes which shard, and whether records may have expired. Pure.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use jiff::Timestamp;
use tokio::time::Instant;

use super::entries::{Entries, Heartbeat, Lease, Origin};
use crate::state::{Entry, Version};

/// A worker stops processing this long after it sent its last successful heartbeat.
pub(super) const FENCE: Duration = Duration::from_secs(6);
/// Others take its shards when they have seen no new heartbeat for this long. No two clocks are compared.
pub(super) const TAKEOVER: Duration = Duration::from_secs(8);

/// Since when each worker's heartbeat has been the same.
#[derive(Default)]
pub(super) struct Liveness(BTreeMap<String, (Version, Instant)>);

impl Liveness {
    /// Removes the dead workers, and returns their ids. The read of `workers` began at `asked` and ended at `answered`.
    pub(super) fn remove_dead(
        &mut self,
        workers: &mut BTreeMap<String, Entry<Heartbeat>>,
        asked: Instant,
        answered: Instant,
    ) -> Vec<String> {
        self.0
            .retain(|id, (version, _)| workers.get(id).is_some_and(|now| now.version == *version));
        let mut dead = Vec::new();
        workers.retain(|id, worker| {
            let (_, since) =
                self.0.entry(id.clone()).or_insert_with(|| (worker.version.clone(), answered));
            let is_alive = asked < *since + TAKEOVER;
            if !is_alive {
                dead.push(id.clone());
            }
            is_alive
        });
        dead
    }
}

#[derive(Debug, Default)]
pub(super) struct Moves {
    pub(super) take: Vec<Entry<Lease>>,
    /// Names of leases.
    pub(super) release: Vec<String>,
}

/// What the worker `me` does next. `running` names the leases that it processes. No worker takes a shard from a live one:
/// a worker with more than its share releases the rest.
pub(super) fn moves(entries: &Entries, me: &str, running: &BTreeSet<&str>) -> Moves {
    let is_replay_pending = entries
        .leases
        .values()
        .any(|lease| lease.value.epoch != entries.control.epoch && entries.has_owner(&lease.value));
    let is_mine = |lease: &Entry<Lease>| lease.value.owner.as_deref() == Some(me);
    let readable: Vec<_> = entries.readable().collect();
    let is_on_standby = entries.workers.get(me).is_some_and(|own| entries.is_on_standby(own));
    let share = if entries.control.is_paused || is_replay_pending || is_on_standby {
        0
    } else {
        let sharing = entries.workers.values().filter(|worker| !entries.is_on_standby(worker));
        readable.len().div_ceil(sharing.count().max(1))
    };
    let (held, others): (Vec<_>, Vec<_>) = readable
        .into_iter()
        .partition(|lease| is_mine(lease) && running.contains(lease.name.as_str()));
    let kept: BTreeSet<_> = held.iter().take(share).map(|lease| lease.name.as_str()).collect();
    let free = others.into_iter().filter(|lease| {
        !running.contains(lease.name.as_str())
            && (is_mine(lease) || !entries.has_owner(&lease.value))
    });
    Moves {
        take: free.take(share - kept.len()).cloned().collect(),
        release: running.difference(&kept).map(|name| (*name).to_owned()).collect(),
    }
}

/// Whether the stream has begun to drop records that the consumer wants. Before that, a trimmed shard has lost only older ones.
pub(super) fn is_past_retention(origin: &Origin, retention: Duration, now: Timestamp) -> bool {
    origin.wanted_from.checked_add(retention).is_ok_and(|expiry| expiry <= now)
}

/// Sequence numbers are decimal, and not all endpoints pad them.
pub(super) fn is_at_most(a: &str, b: &str) -> bool {
    let (a, b) = (a.trim_start_matches('0'), b.trim_start_matches('0'));
    (a.len(), a) <= (b.len(), b)
}
