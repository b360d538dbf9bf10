//! What happens to the nodes, one step after another. A step ends when every group is whole again, so no two nodes fail at once.
//!
//! Each step first asks for more partitions. Then it waits until one splits or moves, and strikes a node that has a part in that.

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use rand::rngs::StdRng;
use rand::seq::IndexedRandom as _;
use rand::{RngExt as _, SeedableRng as _};
use stator_admin_api::ClusterStatus;
use tokio::time::{Instant, sleep};

use super::tables::{Growth, INDEX, JOURNAL, Layout, TABLE};
use super::{FOUNDERS, Figures, LIMIT, Plan};
use crate::client::Client;
use crate::node_processes::spread::{status_of, wait_spread};
use crate::sdk::Balancer;

/// How long a fault waits for a change of partitions. Nodes look for one every second.
const AIM_FOR: Duration = Duration::from_millis(2_500);
/// A killed node stays away for a random time below this: sometimes less than an election takes, mostly more.
const AWAY_MAX: Duration = Duration::from_secs(4);
const LOOK_EVERY: Duration = Duration::from_millis(200);

/// One fault or change of the cluster's nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    /// A node is killed, and starts again with its volume.
    Kill,
    /// A node is killed, starts with an empty volume, and is replaced.
    Lose,
    /// A new node joins. One is killed while it gets its share.
    Add,
    /// A node is drained and leaves. Another one is killed meanwhile.
    Remove,
    /// All nodes are stopped and started in turn, as `docs/how-to/upgrade.md` says.
    Roll,
    /// The same with nodes of an earlier release, and then the formats are raised. No partition changes before that.
    Upgrade,
}

/// Where the nodes run. They have numbers, from 0. A `witness` is another node that runs. Each fault is over when its call returns.
#[expect(
    async_fn_in_trait,
    clippy::missing_errors_doc,
    reason = "one task uses it, and any error ends the run"
)]
pub trait Nodes {
    /// As the cluster knows it.
    fn name(&self, node: usize) -> String;
    /// Returns a client of the node's DynamoDB API.
    fn client(&self, node: usize) -> Client;
    /// Returns a client of the node's admin API.
    fn admin(&self, node: usize) -> Client;
    /// Kills the node, and lets it start again with its volume after `away`.
    async fn kill(&mut self, node: usize, away: Duration) -> Result<()>;
    /// Takes its volume away, and has it replaced.
    async fn lose(&mut self, node: usize, witness: usize) -> Result<()>;
    /// Returns when the new node serves.
    async fn add(&mut self) -> Result<usize>;
    /// Asks the cluster to remove `node`, and does not wait for it to leave. `witness` is a node that stays.
    async fn begin_removal(&mut self, node: usize, witness: usize) -> Result<()>;
    /// Waits until the node has left the cluster and has ended.
    async fn await_removal(&mut self, node: usize) -> Result<()>;
    /// Restarts `nodes` gracefully, one after another, as a rolling upgrade does.
    async fn roll(&mut self, nodes: &[usize]) -> Result<()>;
    /// Raises the cluster's format level to the newest that its nodes know. `witness` is a running node to ask.
    async fn raise_formats(&mut self, witness: usize) -> Result<()>;
    /// A node that has panicked may have been killed before anybody missed it.
    fn check_logs(&self) -> Result<()>;
    /// For the message of a run that has failed.
    fn situation(&self) -> String;
}

pub(super) struct Faults<N> {
    pub(super) nodes: N,
    balancer: Balancer,
    /// The numbers of the nodes that the cluster has. Those that are down stay in the balancer.
    members: Vec<usize>,
    random: StdRng,
    /// The number of the step that is under way, from 1, and how many there are.
    progress: (u32, u32),
    pub(super) growth: Growth,
    pub(super) figures: Figures,
}

impl<N: Nodes> Faults<N> {
    pub(super) fn new(nodes: N, balancer: Balancer, growth: Growth, seed: u64) -> Self {
        Self {
            nodes,
            balancer,
            members: (0..FOUNDERS).collect(),
            random: StdRng::seed_from_u64(seed),
            progress: (0, 0),
            growth,
            figures: Figures::default(),
        }
    }

    pub(super) async fn run(&mut self, plan: &Plan) -> Result<()> {
        self.figures.groups.0 = self.data_groups().await?;
        let steps = u32::try_from(plan.steps.len())?;
        let mut failed = 0;
        for (step, number) in plan.steps.iter().zip(1..) {
            self.wait_until(plan.duration * number / (steps + 1)).await;
            self.progress = (number, steps);
            let done = Box::pin(self.step(*step)).await;
            done.with_context(|| format!("step {number}, {step:?}"))?;
            self.look().await?;
            for request in self.balancer.tally().given_up.iter().skip(failed) {
                self.say(&format!("given up: {request}"));
                failed += 1;
            }
            self.say(&format!(
                "step {number} of {steps} is done: {} nodes, {} groups, {} partitions",
                self.members.len(),
                self.figures.groups.2,
                self.figures.partitions,
            ));
        }
        self.wait_until(plan.duration).await;
        self.wait_for_partitions().await
    }

    async fn step(&mut self, step: Step) -> Result<()> {
        match step {
            Step::Kill => self.kill(None).await?,
            Step::Lose => {
                let victim = self.aim(None).await?;
                let witness = self.member_other_than(Some(victim))?;
                self.note("lost with their volumes", victim);
                self.nodes.lose(victim, witness).await?;
            }
            Step::Add => {
                let new = self.nodes.add().await?;
                self.members.push(new);
                self.tell_balancer();
                self.note("added", new);
                self.kill(None).await?;
            }
            Step::Remove => self.remove().await?,
            Step::Roll => {
                let first = self.aim(None).await?;
                self.roll(first, "restarted in turn").await?;
            }
            Step::Upgrade => {
                let witness = self.member_other_than(None)?;
                self.roll(witness, "upgraded from the release").await?;
                self.nodes.raise_formats(witness).await?;
            }
        }
        let names = self.members.iter().map(|member| self.nodes.name(*member)).collect();
        let witness = self.member_other_than(None)?;
        wait_spread(&self.nodes.admin(witness), &names, LIMIT).await
    }

    async fn kill(&mut self, spared: Option<usize>) -> Result<()> {
        let victim = self.aim(spared).await?;
        self.note("killed", victim);
        self.nodes.kill(victim, AWAY_MAX.mul_f64(self.random.random())).await
    }

    async fn remove(&mut self) -> Result<()> {
        let leaving = self.member_other_than(None)?;
        let witness = self.member_other_than(Some(leaving))?;
        self.nodes.begin_removal(leaving, witness).await?;
        self.note("drained and removed", leaving);
        self.kill(Some(leaving)).await?;
        self.nodes.await_removal(leaving).await?;
        self.members.retain(|member| *member != leaving);
        self.tell_balancer();
        Ok(())
    }

    async fn roll(&mut self, first: usize, what: &'static str) -> Result<()> {
        let mut order = self.members.clone();
        order.sort_by_key(|member| *member != first);
        order.iter().for_each(|member| self.note(what, *member));
        self.nodes.roll(&order).await
    }

    /// Asks for more partitions, and returns a victim as soon as one changes: the leader of the meta group, which drives the change,
    /// the leader of the partition, or any node.
    async fn aim(&mut self, spared: Option<usize>) -> Result<usize> {
        let (witness, any) = (self.member_other_than(spared)?, self.member_other_than(spared)?);
        let (admin, role) = (self.nodes.admin(witness), self.random.random_range(0..5));
        // Moves follow splits. A fault that waits for one takes a split that is still to come, too.
        let mut skips_splits = self.random.random_ratio(1, 3);
        let (step, steps) = self.progress;
        self.growth.advance(&self.nodes.client(witness), step, steps).await?;
        let status = status_of(&admin).await?;
        let began = Instant::now();
        while began.elapsed() < AIM_FOR {
            sleep(Duration::from_millis(50)).await;
            let Ok(layout) = Layout::of(&admin, TABLE).await else { continue };
            let Some(change) = &layout.change else { continue };
            skips_splits &= began.elapsed() < AIM_FOR * 2 / 3;
            if skips_splits && change.kind == "split" {
                continue;
            }
            let source = layout.partitions.iter().find(|held| change.from.contains(&held.id));
            let group = match role {
                0 | 1 => Some(0),
                2 | 3 => source.map(|source| source.group),
                _ => None,
            };
            *self.figures.faults_in_changes.entry(change.kind.clone()).or_default() += 1;
            self.say(&format!("a {} of {:?} is {}", change.kind, change.from, change.step));
            let leader = group.and_then(|group| self.leader(&status, group));
            return Ok(leader.filter(|leader| Some(*leader) != spared).unwrap_or(any));
        }
        Ok(any)
    }

    async fn wait_for_partitions(&mut self) -> Result<()> {
        let began = Instant::now();
        let wanted = self.growth.wanted();
        loop {
            let layout = self.look().await?;
            let found = (self.figures.partitions, self.figures.index_partitions);
            if found.0 >= wanted.0 && found.1 >= wanted.1 && layout.change.is_none() {
                return Ok(());
            }
            ensure!(
                began.elapsed() < LIMIT,
                "table and index have {found:?} partitions of {wanted:?}, and the change {:?}",
                layout.change
            );
            sleep(LOOK_EVERY).await;
        }
    }

    /// Brings the figures of partitions and groups up to date.
    async fn look(&mut self) -> Result<Layout> {
        let witness = self.member_other_than(None)?;
        let (admin, figures) = (self.nodes.admin(witness), &mut self.figures);
        let layout = Layout::of(&admin, TABLE).await?;
        (figures.partitions, figures.index_partitions) =
            (layout.count(None), layout.count(Some(INDEX)));
        let journal = Layout::of(&admin, JOURNAL).await?.count(None);
        figures.journal_partitions = (figures.journal_partitions.0.max(journal), journal);
        let (first, most, now) = (figures.groups.0, figures.groups.1, self.data_groups().await?);
        self.figures.groups = (first, most.max(now), now);
        Ok(layout)
    }

    async fn data_groups(&mut self) -> Result<usize> {
        let witness = self.member_other_than(None)?;
        Ok(status_of(&self.nodes.admin(witness)).await?.groups.len().saturating_sub(1))
    }

    fn leader(&self, status: &ClusterStatus, group: u32) -> Option<usize> {
        let leader = status.groups.iter().find(|held| held.group_id == group)?.leader.as_ref()?;
        self.members.iter().copied().find(|member| self.nodes.name(*member) == *leader)
    }

    fn member_other_than(&mut self, other: Option<usize>) -> Result<usize> {
        let members = Vec::from_iter(self.members.iter().filter(|member| Some(**member) != other));
        Ok(**members.choose(&mut self.random).context("no node is left")?)
    }

    fn tell_balancer(&self) {
        let clients = self.members.iter().map(|member| self.nodes.client(*member));
        self.balancer.set_endpoints(clients.collect());
    }

    async fn wait_until(&self, time: Duration) {
        sleep(time.saturating_sub(self.balancer.elapsed())).await;
    }

    fn note(&mut self, what: &'static str, node: usize) {
        *self.figures.faults.entry(what).or_default() += 1;
        self.say(&format!("{what}: node {node}"));
    }

    #[expect(clippy::print_stdout, reason = "somebody watches for half an hour")]
    fn say(&self, what: &str) {
        println!("{:7.1} s  {what}", self.balancer.elapsed().as_secs_f64());
    }
}
