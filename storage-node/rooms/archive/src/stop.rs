//! The steps of a planned stop that concern this node's own replicas (ADR 0092).

use std::collections::BTreeSet;

use futures::future::try_join_all;
use stator_catalog::message::Refusal;
use stator_kit::task::boxed;
use stator_replication::GroupId;
use tokio::time::Instant;

use super::Archive;
use super::read::survey;
use super::round::read;

impl Archive {
    /// Admits no write before `until`, and waits for the writes that this node has admitted.
    ///
    /// # Errors
    /// Such a write has no outcome by `until`.
    #[boxed]
    pub async fn pause_writes(&self, until: Instant) -> Result<(), Refusal> {
        self.refuse_writes(until);
        let groups = self.cluster.groups.all();
        let led = groups.values().filter(|local| local.replica.leads());
        let settled: Vec<_> = led.map(|local| local.settle_writes(until)).collect();
        try_join_all(settled).await.map(drop)
    }

    /// Admits no write before `until`.
    pub fn refuse_writes(&self, until: Instant) {
        for local in self.cluster.groups.all().values() {
            local.archive.pause_writes(until);
        }
    }

    /// Returns a group whose replica on this node has changes that the store lacks, if there is one.
    ///
    /// # Errors
    /// The engine cannot be read.
    #[boxed]
    pub async fn group_with_unstored_changes(&self) -> Result<Option<GroupId>, Refusal> {
        let groups: Vec<GroupId> = self.cluster.groups.all().keys().copied().collect();
        for group in groups.into_iter().filter(|group| *group != GroupId::META) {
            let found =
                read(self, move |engine| survey(engine, group, &BTreeSet::new(), u64::MAX)).await?;
            if found.has_records || found.places.iter().any(|place| place.gap_after().is_some()) {
                return Ok(Some(group));
            }
        }
        Ok(None)
    }
}
