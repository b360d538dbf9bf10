//! Mixed load on a cluster whose nodes die, come and go while its partitions split and move. `docs/internals/reliability.md`
//! says what is checked; `cargo xtask reliability` is the long run, and a test of clusters the short one.
//!
//! The load is paced, so that unoptimised programs keep up with it on a busy machine. No key gets more than a few hundred
//! operations, so the histories are checked as a whole at the end.

#![expect(clippy::indexing_slicing, reason = "of JSON, where a member that is missing is null")]

mod counters;
mod faults;
mod figures;
mod journal;
mod processes;
mod stream;
mod tables;

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;

use self::faults::Faults;
pub use self::faults::{Nodes, Step};
pub use self::figures::Figures;
use self::journal::Journal;
pub use self::processes::Processes;
use self::stream::StreamReader;
use self::tables::{Growth, Items, TABLE};
use crate::history::{self, Recorded};
use crate::list_append;
use crate::list_workload::ListWorkload;
use crate::sdk::{Balancer, Clients};
use crate::workload::Workload;

/// How long anything that must happen may take on a loaded machine.
const LIMIT: Duration = Duration::from_secs(240);
/// How many nodes the cluster begins with.
pub const FOUNDERS: usize = 3;
/// The least limit that nodes accept.
pub const PARTITION_SIZE_BYTES: u32 = 64 * 1024;
/// Nodes then look at their partitions every second, and merge them nineteen minutes after the last split.
pub const PARTITION_WINDOW_SECONDS: u32 = 4;
/// Failed requests that are shown.
const SHOWN_MAX: usize = 20;

/// What one run does to the cluster, and for how long.
pub struct Plan {
    /// The steps are spread over this time. If they need longer, so does the run.
    pub duration: Duration,
    /// What happens to the nodes, in order.
    pub steps: Vec<Step>,
    /// How many partitions the table has in the end, at least. It begins with four, and gets some more with each step.
    pub partitions: u32,
    /// Chooses operations and victims. The timing of processes differs from run to run nevertheless.
    pub seed: u64,
}

/// All clients of a run.
struct Load {
    registers: Workload,
    lists: ListWorkload,
    /// The others, which end at the first thing that they find wrong.
    checkers: JoinSet<Result<Ended>>,
    stop: CancellationToken,
}

/// What one of [`Load::checkers`] leaves.
enum Ended {
    Counters(Vec<Recorded>),
    Journal(Box<Journal>),
    Stream(Box<StreamReader>),
}

impl Plan {
    /// Goes from three nodes to five and back once in each `round` of the duration, and from 4 partitions to 64.
    #[must_use]
    pub fn of_rounds(duration: Duration, round: Duration, seed: u64) -> Self {
        use Step::{Add, Kill, Lose, Remove, Roll};
        let steps = [Kill, Lose, Kill, Roll, Add, Add, Kill, Lose, Roll, Kill, Remove, Remove];
        let rounds = usize::try_from(duration.as_secs() / round.as_secs()).unwrap_or(1);
        Self { duration, steps: steps.repeat(rounds.max(1)), partitions: 64, seed }
    }
}

/// Puts the running founders under load, and prints each step. It gives `balancer` its endpoints.
///
/// # Errors
/// The first check that fails.
pub async fn run(nodes: impl Nodes, balancer: Balancer, plan: &Plan) -> Result<Figures> {
    let stream_arn = tables::create(&nodes.client(0)).await?;
    balancer.set_endpoints((0..FOUNDERS).map(|number| nodes.client(number)).collect());
    let mut load = Load::start(plan, &balancer, stream_arn);
    let growth = Growth::new(clients(plan, &balancer, 1, 250).sdk(0), plan.partitions);
    let mut faults = Faults::new(nodes, balancer.clone(), growth, plan.seed);
    let ran = tokio::select! {
        ran = Box::pin(faults.run(plan)) => ran,
        Some(ended) = load.checkers.join_next() => ended?.map(drop),
    };
    let judged = match ran {
        Ok(()) => Box::pin(load.judge(plan, &balancer, &mut faults)).await,
        Err(error) => Err(error),
    };
    let is_complete = judged.is_ok();
    // Panics and failed requests often explain what else went wrong.
    let problems = [judged, faults.nodes.check_logs(), check_requests(&balancer)];
    let problems: Vec<_> =
        problems.into_iter().filter_map(Result::err).map(|error| format!("{error:#}")).collect();
    let figures = Figures { tally: balancer.tally(), ..faults.figures };
    let more = if is_complete { figures.to_string() } else { faults.nodes.situation() };
    ensure!(problems.is_empty(), "{}\n{more}", problems.join("\n"));
    Ok(figures)
}

impl Load {
    fn start(plan: &Plan, balancer: &Balancer, stream_arn: String) -> Self {
        let clients = |count, pace_millis| clients(plan, balancer, count, pace_millis);
        let (stop, mut checkers) = (CancellationToken::new(), JoinSet::new());
        let writers = clients(counters::WRITERS, 610);
        for number in 0..writers.count {
            checkers.spawn(counters::write(writers.clone(), number, stop.clone()));
        }
        checkers.spawn(counters::scan(clients(1, 1_490), stop.clone()));
        checkers.spawn(Journal::new(&clients(1, journal::PACE_MILLIS), plan).run(stop.clone()));
        checkers.spawn(StreamReader::new(&clients(1, 290), stream_arn).run(stop.clone()));
        Self {
            // More clients than keys in use, so that they meet.
            registers: Workload::start_clients(&clients(6, 1_370)),
            lists: ListWorkload::start_clients(&clients(3, 1_730)),
            checkers,
            stop,
        }
    }

    /// Ends the load, and checks all that it has recorded against what the tables have now.
    async fn judge(
        mut self,
        plan: &Plan,
        balancer: &Balancer,
        faults: &mut Faults<impl Nodes>,
    ) -> Result<()> {
        self.stop.cancel();
        let figures = &mut faults.figures;
        figures.duration = balancer.elapsed();
        figures.transactions = self.lists.transactions();
        let (mut registers, lists) = tokio::join!(self.registers.stop(), self.lists.stop(LIMIT));
        let lists = lists?;
        registers.read_back(&balancer.endpoints(), TABLE, LIMIT).await?;
        let (mut counters, mut reader) = (Vec::new(), None);
        while let Some(ended) = self.checkers.join_next().await {
            match ended?? {
                Ended::Counters(recorded) => counters.extend(recorded),
                Ended::Journal(journal) => figures.journal_writes = journal.finish().await?,
                Ended::Stream(ended) => reader = Some(ended),
            }
        }
        let mut sdk = clients(plan, balancer, 1, 0).sdk(0);
        let call = balancer.now();
        let items: Items = tables::items(&mut sdk, None).await?;
        counters.extend(counters::reads(&items, call, balancer.now()));

        faults.growth.check_ballast(&items)?;
        history::check(&registers.history).context("the history of registers")?;
        history::check(&counters).context("the history of counters")?;
        list_append::check(&lists).context("the history of transactions")?;
        figures.count_histories(&registers.history, &counters, lists.len());
        figures.index_entries = tables::check_index(&mut sdk, &items).await?;
        figures.stream = reader.context("no reader of the stream")?.finish(&items).await?;
        Ok(())
    }
}

/// The paces differ, so that the workloads do not all begin at once. That also gives each its own seed.
fn clients(plan: &Plan, balancer: &Balancer, count: u32, pace_millis: u32) -> Clients {
    Clients {
        balancer: balancer.clone(),
        table: TABLE.to_owned(),
        count,
        seed: plan.seed ^ (u64::from(pace_millis) << 32),
        pace: Duration::from_millis(pace_millis.into()),
    }
}

fn check_requests(balancer: &Balancer) -> Result<()> {
    let mut given_up = balancer.tally().given_up;
    let count = given_up.len();
    given_up.truncate(SHOWN_MAX);
    ensure!(count == 0, "{count} requests failed in spite of retries:\n{}", given_up.join("\n"));
    Ok(())
}
