//! What happens to the nodes, one step after another. A step ends when every group is whole again, so no two nodes fail at once.
//!
//! Each step first asks for more partitions. Then it waits until one splits or moves, and strikes a node that has a part in that.

use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use http::Method;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom as _;
use rand::{RngExt as _, SeedableRng as _};
use stator_model::admin::{ClusterStatus, NodeState};
use tokio::time::{Instant, sleep};

use super::tables::{Growth, INDEX, JOURNAL, Layout, TABLE};
use super::{FOUNDERS, Figures, LIMIT, Plan};
use crate::node_processes::NodeProcesses;
use crate::sdk::Balancer;

/// How long a fault waits for a change of partitions. Nodes look for one every second.
const AIM_FOR: Duration = Duration::from_millis(2_500);
/// A killed node stays away for a random time below this: sometimes less than an election takes, mostly more.
const AWAY_MAX: Duration = Duration::from_secs(4);
const LOOK_EVERY: Duration = Duration::from_millis(200);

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
    /// All nodes are stopped and started in turn, as `docs/upgrade.md` says.
    Roll,
}

pub(super) struct Faults {
    pub(super) cluster: NodeProcesses,
    balancer: Balancer,
    /// The numbers of the nodes that the cluster has. Those that are down stay in the balancer.
    members: Vec<usize>,
    random: StdRng,
    /// The number of the step that is under way, from 1, and how many there are.
    progress: (u32, u32),
    pub(super) growth: Growth,
    pub(super) figures: Figures,
}

impl Faults {
    pub(super) fn new(
        cluster: NodeProcesses,
        balancer: Balancer,
        growth: Growth,
        seed: u64,
    ) -> Self {
        Self {
            cluster,
            balancer,
            members: (0..FOUNDERS).collect(),
            random: StdRng::seed_from_u64(seed),
            progress: (0, 0),
            growth,
            figures: Figures::default(),
        }
    }

    pub(super) async fn run(&mut self, plan: &Plan) -> Result<()> {
        self.look().await?;
        self.figures.groups.0 = self.figures.groups.1;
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
                self.figures.groups.1,
                self.figures.partitions,
            ));
        }
        self.wait_until(plan.duration).await;
        self.wait_for_partitions().await
    }

    /// A node that has panicked may have been killed before anybody missed it.
    pub(super) fn check_logs(&self) -> Result<()> {
        for number in 0..self.cluster.count() {
            if let Some(line) =
                self.cluster.log(number).lines().find(|line| line.contains("panicked"))
            {
                bail!("node {number}: {line}");
            }
        }
        Ok(())
    }

    async fn step(&mut self, step: Step) -> Result<()> {
        match step {
            Step::Kill => self.kill(None).await?,
            Step::Lose => self.lose().await?,
            Step::Add => self.add().await?,
            Step::Remove => self.remove().await?,
            Step::Roll => self.roll().await?,
        }
        self.cluster.wait_spread(&self.members, LIMIT).await
    }

    async fn kill(&mut self, spared: Option<usize>) -> Result<()> {
        let victim = self.aim(spared).await?;
        self.cluster.kill(victim)?;
        self.note("killed", victim);
        sleep(AWAY_MAX.mul_f64(self.random.random())).await;
        self.cluster.start_node(victim)?;
        self.cluster.wait_ready(victim, LIMIT).await
    }

    async fn lose(&mut self) -> Result<()> {
        let victim = self.aim(None).await?;
        self.cluster.kill(victim)?;
        self.cluster.wipe(victim)?;
        self.note("lost with their volumes", victim);
        self.cluster.start_node(victim)?;
        let (witness, name) = (self.member_other_than(Some(victim))?, format!("node-{victim}"));
        let is_empty = |status: ClusterStatus| {
            status.nodes.iter().any(|node| node.name == name && node.state == NodeState::NotVoting)
        };
        let began = Instant::now();
        while !self.cluster.status(witness).await.is_ok_and(is_empty) {
            ensure!(began.elapsed() < LIMIT, "{name} is not shown as NotVoting");
            sleep(LOOK_EVERY).await;
        }
        self.command(witness, &format!("/v1/nodes/{name}/replace")).await?;
        self.cluster.wait_ready(victim, LIMIT).await
    }

    async fn add(&mut self) -> Result<()> {
        let new = self.cluster.count();
        self.cluster.add_nodes(1)?;
        self.cluster.start_node(new)?;
        self.cluster.wait_ready(new, LIMIT).await?;
        self.members.push(new);
        self.tell_balancer();
        self.note("added", new);
        self.kill(None).await
    }

    async fn remove(&mut self) -> Result<()> {
        let leaving = self.member_other_than(None)?;
        let witness = self.member_other_than(Some(leaving))?;
        self.command(witness, &format!("/v1/nodes/node-{leaving}/remove")).await?;
        self.note("drained and removed", leaving);
        self.kill(Some(leaving)).await?;
        self.cluster.wait_ended(leaving, LIMIT).await?;
        let has_left = self.cluster.log(leaving).contains("has left the cluster");
        ensure!(has_left, "node {leaving} has ended for another reason than its removal");
        self.cluster.forget(leaving);
        self.members.retain(|member| *member != leaving);
        self.tell_balancer();
        Ok(())
    }

    async fn roll(&mut self) -> Result<()> {
        let first = self.aim(None).await?;
        let mut order = self.members.clone();
        order.sort_by_key(|member| *member != first);
        for member in order {
            self.cluster.terminate(member, LIMIT).await?;
            self.note("restarted in turn", member);
            self.cluster.start_node(member)?;
            self.cluster.wait_ready(member, LIMIT).await?;
            self.cluster.wait_spread(&self.members, LIMIT).await?;
        }
        Ok(())
    }

    /// Asks for more partitions, and returns a victim as soon as one changes: the leader of the catalog, which drives the change,
    /// the leader of the partition, or any node.
    async fn aim(&mut self, spared: Option<usize>) -> Result<usize> {
        let (witness, any) = (self.member_other_than(spared)?, self.member_other_than(spared)?);
        let (admin, role) = (self.cluster.admin(witness), self.random.random_range(0..5));
        // Moves follow splits. A fault that waits for one takes a split that is still to come, too.
        let mut skips_splits = self.random.random_ratio(1, 3);
        let (step, steps) = self.progress;
        self.growth.advance(&self.cluster.client(witness), step, steps).await?;
        let status = self.cluster.status(witness).await?;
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
            let leader = group.and_then(|group| leader(&status, group));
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
        let (admin, figures) = (self.cluster.admin(witness), &mut self.figures);
        let layout = Layout::of(&admin, TABLE).await?;
        (figures.partitions, figures.index_partitions) =
            (layout.count(None), layout.count(Some(INDEX)));
        let journal = Layout::of(&admin, JOURNAL).await?.count(None);
        figures.journal_partitions = (figures.journal_partitions.0.max(journal), journal);
        figures.groups.1 = self.cluster.status(witness).await?.groups.len().saturating_sub(1);
        Ok(layout)
    }

    /// Repeats a command of the admin API as the operator does: it is refused while the catalog has no leader.
    async fn command(&self, through: usize, path: &str) -> Result<()> {
        let began = Instant::now();
        while let Err(error) = self.cluster.admin(through).admin(Method::POST, path).await {
            ensure!(began.elapsed() < LIMIT, "{path}: {error:#}");
            sleep(LOOK_EVERY).await;
        }
        Ok(())
    }

    fn member_other_than(&mut self, other: Option<usize>) -> Result<usize> {
        let members = Vec::from_iter(self.members.iter().filter(|member| Some(**member) != other));
        Ok(**members.choose(&mut self.random).context("no node is left")?)
    }

    fn tell_balancer(&self) {
        let clients = self.members.iter().map(|member| self.cluster.client(*member));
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

fn leader(status: &ClusterStatus, group: u32) -> Option<usize> {
    let group = status.groups.iter().find(|held| held.group_id == group)?;
    group.leader.as_ref()?.strip_prefix("node-")?.parse().ok()
}
