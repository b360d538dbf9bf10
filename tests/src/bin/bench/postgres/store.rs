//! Measures a case on three storage nodes.

use std::path::Path;
use std::time::Duration;

use anyhow::{Result, ensure};
use stator_tests::applications::{Nodes, Running};
use stator_workloads::{Settings, Totals, Workload};
use tempfile::TempDir;
use tokio::runtime::{Builder, Runtime};
use tokio::time::{Instant, sleep};

use super::cases::{Case, WARM_UP};
use super::{Sample, records};
use crate::servers::{Endpoint, START_LIMIT, Servers};
use crate::{CONNECTIONS_MAX, machine, workloads};

/// No session should expire during a run, because nothing would delete it on PostgreSQL.
const SESSION_SECONDS_MAX: i64 = 365 * 24 * 3_600;

/// The nodes end when this is dropped.
pub(super) struct Store {
    pub(super) endpoints: Vec<Endpoint>,
    _servers: Servers,
    _folder: TempDir,
}

impl Store {
    pub(super) async fn start(bin: &Path) -> Result<Self> {
        let folder = tempfile::tempdir()?;
        let servers = Servers::none(bin, folder.path())?;
        let endpoints = servers.nodes(3, &[], None).await?;
        Ok(Self { endpoints, _servers: servers, _folder: folder })
    }

    pub(super) fn measure(
        &self,
        runtime: &Runtime,
        case: Case,
        length: Duration,
    ) -> Result<Sample> {
        match case {
            Case::Records(mix, connections) => {
                // One thread, as in pgbench. A hand-over between threads would count as latency.
                let runtime = Builder::new_current_thread().enable_all().build()?;
                let table = case.name().replace(' ', "-");
                runtime.block_on(records::measure(self, &table, mix, connections, length))
            }
            Case::Application(workload) => runtime.block_on(self.application(workload, length)),
        }
    }

    pub(super) fn processor_time(&self) -> Result<Duration> {
        self.endpoints.iter().map(|node| machine::processor_time(node.process)).sum()
    }

    async fn application(&self, workload: Workload, length: Duration) -> Result<Sample> {
        let usual = workloads::settings(workload, CONNECTIONS_MAX);
        let settings = Settings { ttl_seconds: SESSION_SECONDS_MAX, ..usual };
        // The clients begin by creating their items, or the tables of the series. PostgreSQL has those before it is measured.
        let first_writes = if workload == Workload::Series { 5_000 } else { settings.items as u64 };
        // The reads of a transfer also succeed if its write then meets a conflict.
        let count = |totals: Totals| match workload {
            Workload::Transfers => totals.writes / 2,
            _ => totals.successes,
        };
        let nodes = Nodes::new(self.endpoints.iter().map(Endpoint::client).collect());
        let mut running = Running::start(&nodes, &[settings]).await?;
        let progress = running.progress();
        let measure = async {
            let deadline = Instant::now() + 2 * START_LIMIT;
            while progress.totals().writes < first_writes {
                ensure!(Instant::now() < deadline, "the clients do not create their items");
                sleep(Duration::from_millis(100)).await;
            }
            sleep(WARM_UP).await;
            let (done, before, began) = (progress.totals(), self.processor_time()?, Instant::now());
            sleep(length).await;
            let (totals, used) = (progress.totals(), self.processor_time()? - before);
            ensure!(totals.unknowns == 0, "{} requests have no answer", totals.unknowns);
            Sample::new(count(totals) - count(done), began.elapsed().as_secs_f64(), used)
        };
        let sample = running.beside(measure).await?;
        running.stop_and_verify(&nodes).await?;
        Ok(sample)
    }
}
