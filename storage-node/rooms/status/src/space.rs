//! Estimates what takes this node's disk space, and when the disk will be full.
//!
//! The estimate comes from a sample of the engine's files, so it costs the same at any size. An idle engine is not sampled again.

mod growth;
mod owners;

use std::cmp::Reverse;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use stator_admin_api::{DiskStatus, SpaceKind, SpaceStatus, SpaceUse};
use stator_engine::{Engine, EngineError, Keyspace, Sample};
use tokio::time::Instant;

use self::growth::Growth;
use super::Status;

const MEASURE_EVERY: Duration = Duration::from_secs(10);
/// The most uses in a report. Peers ask for the report several times a second.
const USES_MAX: usize = 8;

/// The last measurement. There is none for a node in memory, and below format level 4.
#[derive(Default)]
pub struct Space(Mutex<Option<Measured>>);

#[derive(Clone)]
struct Measured {
    /// The largest uses of the engine's space.
    uses: Vec<SpaceUse>,
    engine_bytes: u64,
    log_bytes: u64,
    growth_bytes_per_hour: Option<u64>,
}

impl Status {
    /// Measures until the node stops.
    pub(super) async fn measure_space(&self) {
        if matches!(self.cluster.disks.own.size_bytes(), Ok(None)) {
            return;
        }
        let mut growth = Growth::default();
        let measurements = async {
            loop {
                if let Some(measured) = self.measure(&mut growth).await {
                    *self.space.0.lock() = Some(measured);
                }
                self.cluster.tick(MEASURE_EVERY).await;
            }
        };
        self.cluster.tasks.token().run_until_cancelled(measurements).await;
    }

    async fn measure(&self, growth: &mut Growth) -> Option<Measured> {
        let (engine, disk) = (Arc::clone(&self.cluster.engine), self.cluster.disks.own.clone());
        let engine_bytes = engine.size_bytes()?;
        growth.note(Instant::now(), engine_bytes);
        let unchanged =
            self.space.0.lock().clone().filter(|last| last.engine_bytes == engine_bytes);
        let needs_samples = unchanged.is_none();
        let read = self.cluster.tasks.spawn_blocking("measure disk space", move || {
            let log_bytes = disk.log_bytes().map_err(|problem| EngineError::Io(problem.into()))?;
            let samples = if needs_samples { samples_of(&*engine)? } else { Vec::new() };
            Ok::<_, EngineError>((log_bytes, samples))
        });
        let warn =
            |problem: &EngineError| tracing::warn!(%problem, "cannot measure the disk space");
        let (log_bytes, samples) = read.await.ok()?.inspect_err(warn).ok()?;
        let sampled = || largest(owners::uses(&self.cluster.catalog.current(), &samples));
        Some(Measured {
            uses: unchanged.map_or_else(sampled, |last| last.uses),
            engine_bytes,
            log_bytes: log_bytes?,
            growth_bytes_per_hour: growth.bytes_per_hour(),
        })
    }

    /// Returns the last measurement, completed by the present state of the disk.
    pub(super) fn space_status(&self, disk: &DiskStatus) -> Option<SpaceStatus> {
        let Measured { mut uses, log_bytes, growth_bytes_per_hour, .. } =
            self.space.0.lock().clone()?;
        let own_bytes = self.cluster.engine.size_bytes()? + log_bytes;
        let other_bytes = disk.size_bytes.saturating_sub(disk.free_bytes + own_bytes);
        let of = |kind, size_bytes| SpaceUse { kind, size_bytes, ..SpaceUse::default() };
        uses.extend([of(SpaceKind::RaftLog, log_bytes), of(SpaceKind::OtherFiles, other_bytes)]);
        let full_in = |rate| disk.usable_bytes().saturating_mul(3_600).checked_div(rate);
        Some(SpaceStatus {
            uses: largest(uses),
            full_in_seconds: growth_bytes_per_hour.and_then(full_in),
        })
    }
}

fn samples_of(engine: &dyn Engine) -> Result<Vec<(Keyspace, Sample)>, EngineError> {
    let mut all = Vec::new();
    for keyspace in Keyspace::ALL {
        all.extend(engine.sample(keyspace)?.into_iter().map(|sample| (keyspace, sample)));
    }
    Ok(all)
}

fn largest(mut uses: Vec<SpaceUse>) -> Vec<SpaceUse> {
    uses.retain(|used| used.size_bytes > 0);
    uses.sort_by_key(|used| Reverse(used.size_bytes));
    uses.truncate(USES_MAX);
    uses
}
