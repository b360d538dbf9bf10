//! What all groups of a node share: one engine, one log directory, one transport.

use std::sync::Arc;

use stator_engine::Engine;
use stator_kit::clock::WallClock;
use stator_kit::task::TaskOwner;

use crate::gate::Gate;
use crate::ids::NodeId;
use crate::levels::Levels;
use crate::metrics::ReplicationMetrics;
use crate::peers::prober::Prober;
use crate::rpc::{Links, Transport};
use crate::snapshot::turns::Turns;
use crate::state::checkpoint::Checkpoint;
use crate::state::engine_writer::EngineWriter;
use crate::state::outcomes::RecentOutcomes;
use crate::{Execution, GroupConfig, GroupData, ReplicationOptions, Ticker, Timing};
use stator_log_directory::LogDirectory;

/// See the module head. Clones share everything.
#[derive(Clone)]
pub(crate) struct Resources {
    pub(crate) node: NodeId,
    pub(crate) engine: Arc<dyn Engine>,
    /// Applies log entries to the engine.
    pub(crate) writer: EngineWriter,
    pub(crate) checkpoint: Arc<Checkpoint>,
    pub(crate) outcomes: Arc<RecentOutcomes>,
    /// Held by the one group that deletes the rows of forgotten requests.
    pub(crate) sweeping: Arc<tokio::sync::Mutex<()>>,
    pub(crate) snapshot_turns: Arc<Turns>,
    pub(crate) data: Arc<dyn GroupData>,
    /// Holds the log, and the snapshots that the node receives.
    pub(crate) directory: Arc<dyn LogDirectory>,
    pub(crate) transport: Arc<dyn Transport>,
    pub(crate) links: Arc<Links>,
    pub(crate) prober: Arc<Prober>,
    pub(crate) levels: Arc<Levels>,
    pub(crate) gate: Arc<Gate>,
    pub(crate) clock: Arc<dyn WallClock>,
    pub(crate) owner: TaskOwner,
    pub(crate) metrics: ReplicationMetrics,
    pub(crate) timing: Timing,
    pub(crate) ticker: Ticker,
    pub(crate) execution: Execution,
}

impl Resources {
    /// Takes the options apart and starts the thread that writes to the engine. The groups of a new volume and the seed come back.
    pub(crate) fn start(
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
        let timeout = timing.heartbeat_interval;
        let links = Arc::new(Links::default());
        let way = (transport.clone(), links.clone());
        let prober = Prober::new(node_id, way, gate.clone(), owner.clone(), timeout);
        let resources = Self {
            node: node_id,
            prober: Arc::new(prober),
            levels: Arc::default(),
            outcomes: Arc::default(),
            sweeping: Arc::default(),
            snapshot_turns: Arc::default(),
            writer: EngineWriter::start(engine.clone(), execution, &owner),
            checkpoint: Arc::new(Checkpoint::new(engine.clone(), metrics.clone())),
            engine,
            data,
            directory: log,
            gate,
            transport,
            links,
            clock,
            owner,
            metrics,
            timing,
            ticker: Ticker::new(),
            execution,
        };
        (resources, groups, seed)
    }
}
