//! The entries of the reader in the state table. Later releases must read them (ADR 0045).

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Context as _, Result};
use jiff::Timestamp;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use serde_json::value::RawValue;

use super::{Blocked, Expired, LastError, Start, Status};
use crate::state::{Entry, Version};

pub(super) const CONTROL: &str = "control";
pub(super) const STATUS: &str = "status";
const SHARD: &str = "shard/";
const WORKER: &str = "worker/";

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub(super) struct Control {
    pub(super) is_paused: bool,
    /// Each replay begins a new epoch, with leases of its own.
    pub(super) epoch: u64,
    pub(super) replay: Option<Replay>,
    /// Set once every shard has a lease with its starting position.
    pub(super) origin: Option<Origin>,
    /// Of leases that were deleted.
    pub(super) totals: Totals,
    /// Leases that `totals` includes, and that may not be deleted yet.
    pub(super) retired: BTreeSet<String>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Replay {
    pub(super) id: String,
    pub(super) from: Timestamp,
}

/// Where an epoch began.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Origin {
    pub(super) stream_arn: String,
    pub(super) start: Start,
    /// Records from this time on must be read. It is never before the creation of the stream.
    pub(super) wanted_from: Timestamp,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Totals {
    pub(super) counts: BTreeMap<String, u64>,
    pub(super) expired: Option<Expired>,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub(super) struct Lease {
    pub(super) epoch: u64,
    pub(super) shard_id: String,
    pub(super) parent_shard_id: Option<String>,
    pub(super) starting_sequence_number: Option<String>,
    pub(super) owner: Option<String>,
    pub(super) position: Position,
    pub(super) is_finished: bool,
    pub(super) state: Option<Value>,
    pub(super) totals: Totals,
}

/// Where reading resumes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) enum Position {
    #[default]
    Beginning,
    /// LATEST has no sequence number. The iterator stands in for one until it expires.
    Iterator(String),
    After(String),
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub(super) struct Heartbeat {
    pub(super) shards: BTreeMap<String, ShardReport>,
    pub(super) last_error: Option<LastError>,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub(super) struct ShardReport {
    pub(super) lag_millis: Option<u64>,
    pub(super) caught_up_at: Option<Timestamp>,
    pub(super) blocked: Option<Blocked>,
}

/// All entries of the reader, as one round has read them.
#[derive(Default)]
pub(super) struct Entries {
    pub(super) control: Control,
    pub(super) control_version: Option<Version>,
    /// By the name of the entry, of all epochs.
    pub(super) leases: BTreeMap<String, Entry<Lease>>,
    /// By the worker's id.
    pub(super) workers: BTreeMap<String, Entry<Heartbeat>>,
    pub(super) status: Option<Status>,
}

pub(super) fn lease_name(epoch: u64, shard_id: &str) -> String {
    format!("{SHARD}{epoch}/{shard_id}")
}

pub(super) fn worker_name(id: &str) -> String {
    format!("{WORKER}{id}")
}

fn decode<T: DeserializeOwned>(entry: Entry<Box<RawValue>>) -> Result<Entry<T>> {
    let Entry { name, version, value } = entry;
    let value = serde_json::from_str(value.get())
        .with_context(|| format!("the entry {name} of the state table is invalid"))?;
    Ok(Entry { name, version, value })
}

impl Entries {
    /// Ignores the entries that belong to the consumer itself.
    pub(super) fn decode(all: Vec<Entry<Box<RawValue>>>) -> Result<Self> {
        let mut entries = Self::default();
        for entry in all {
            if entry.name == CONTROL {
                let Entry { version, value, .. } = decode(entry)?;
                (entries.control, entries.control_version) = (value, Some(version));
            } else if entry.name == STATUS {
                entries.status = Some(decode(entry)?.value);
            } else if entry.name.starts_with(SHARD) {
                entries.leases.insert(entry.name.clone(), decode(entry)?);
            } else if let Some(id) = entry.name.strip_prefix(WORKER) {
                entries.workers.insert(id.to_owned(), decode(entry)?);
            }
        }
        Ok(entries)
    }

    /// The lease of a shard in the current epoch.
    pub(super) fn lease(&self, shard_id: &str) -> Option<&Entry<Lease>> {
        self.leases.get(&lease_name(self.control.epoch, shard_id))
    }

    /// The leases of the current epoch.
    pub(super) fn current(&self) -> impl Iterator<Item = &Entry<Lease>> {
        self.leases.values().filter(|lease| lease.value.epoch == self.control.epoch)
    }

    /// The unfinished shards whose parents are finished or have expired.
    pub(super) fn readable(&self) -> impl Iterator<Item = &Entry<Lease>> {
        self.current().filter(|lease| {
            let parent = lease.value.parent_shard_id.as_ref().and_then(|id| self.lease(id));
            !lease.value.is_finished && parent.is_none_or(|parent| parent.value.is_finished)
        })
    }

    pub(super) fn has_owner(&self, lease: &Lease) -> bool {
        lease.owner.as_ref().is_some_and(|owner| self.workers.contains_key(owner))
    }

    /// The totals of the control entry and of `leases`. A replay resets only `expired`.
    pub(super) fn totals<'a>(&self, leases: impl Iterator<Item = &'a Entry<Lease>>) -> Totals {
        let mut totals = self.control.totals.clone();
        for lease in leases.filter(|lease| !self.control.retired.contains(&lease.name)) {
            let Lease { epoch, totals: Totals { counts, expired }, .. } = &lease.value;
            for (name, count) in counts {
                *totals.counts.entry(name.clone()).or_default() += count;
            }
            if *epoch == self.control.epoch {
                totals.expired = Expired::sum(totals.expired.as_ref(), expired.as_ref());
            }
        }
        totals
    }
}

impl Lease {
    pub(super) fn note_expiry(&mut self, now: Timestamp) {
        let new = Expired { times: 1, last_at: now };
        self.totals.expired = Expired::sum(self.totals.expired.as_ref(), Some(&new));
    }
}
