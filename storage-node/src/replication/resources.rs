//! What all groups of a node share: one engine, one log directory, one transport.

use std::sync::Arc;

use stator_kit::clock::WallClock;
use stator_kit::task::TaskOwner;

use super::checkpoint::Checkpoint;
use super::engine_writer::EngineWriter;
use super::gate::Gate;
use super::ids::NodeId;
use super::log::LogDirectory;
use super::metrics::ReplicationMetrics;
use super::{Execution, GroupConfig, GroupData, ReplicationOptions, Timing};
use crate::engine::Engine;
use crate::rpc::Transport;

/// See the module head. Clones share everything.
#[derive(Clone)]
pub(super) struct Resources {
    pub(super) node: NodeId,
    pub(super) engine: Arc<dyn Engine>,
    /// Applies log entries to the engine.
    pub(super) writer: EngineWriter,
    pub(super) checkpoint: Arc<Checkpoint>,
    pub(super) data: Arc<dyn GroupData>,
    /// Holds the log, and the snapshots that the node receives.
    pub(super) directory: Arc<dyn LogDirectory>,
    pub(super) transport: Arc<dyn Transport>,
    pub(super) gate: Arc<Gate>,
    pub(super) clock: Arc<dyn WallClock>,
    pub(super) owner: TaskOwner,
    pub(super) metrics: ReplicationMetrics,
    pub(super) timing: Timing,
    pub(super) execution: Execution,
}

impl Resources {
    /// Takes the options apart and starts the thread that writes to the engine. The groups of a new volume and the seed come back.
    pub(super) fn start(
        options: ReplicationOptions,
        gate: Arc<Gate>,
    ) -> (Self, Vec<GroupConfig>, u64) {
        let ReplicationOptions {
            node_id,
            groups,
            engine,
            data,
            log,
            transport,
            clock,
            seed,
            owner,
            metrics,
            timing,
            execution,
        } = options;
        let resources = Self {
            node: node_id,
            writer: EngineWriter::start(engine.clone(), execution, &owner),
            checkpoint: Arc::new(Checkpoint::new(engine.clone(), metrics.clone())),
            engine,
            data,
            directory: log,
            gate,
            transport,
            clock,
            owner,
            metrics,
            timing,
            execution,
        };
        (resources, groups, seed)
    }
}
