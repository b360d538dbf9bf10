//! The founding of a cluster by empty volumes: the first name mints a plan, and hands it to all others.

use std::sync::atomic::Ordering;

use stator_formats::FormatLevel;
use stator_kit::rng::RandomSource;
use stator_replication::rpc::Transport;

use super::super::plan::{contact_at, default_groups, identity_in, node_id_at, place_groups};
use super::super::volume;
use super::super::volume::{Founding, FoundingNode, VolumeIdentity};
use super::joining::{Request, lost_volume};
use super::peers::{Answer, Ask, Report, Step, ask, ask_or_problem, common_level, next_step};
use super::{Bootstrap, BootstrapError, Outcome, check, hex_id};

impl Bootstrap {
    /// Stores the founder's plan, and answers whether that has succeeded.
    pub(super) fn answer_plan(&self, plan: Founding, level: FormatLevel) -> Answer {
        if self.volume.lock().is_none() && !self.awaits_plan.load(Ordering::Relaxed) {
            let name = &self.options.name;
            return Answer::Refused(format!("{name} has not yet heard that a founding is open"));
        }
        match self.accept(plan, level) {
            Ok(()) => Answer::Stored,
            Err(reason) => Answer::Refused(reason),
        }
    }

    /// Returns what this node tells its peers about its flags and its volume.
    pub(super) fn report(&self) -> Report {
        let options = &self.options;
        Report {
            name: options.name.clone(),
            rack: options.rack.clone(),
            peers: options.peers.clone(),
            region: options.region.clone(),
            account_id: options.account_id.clone(),
            // Founders compare this value, and release 0.5 reports two groups for each node by default.
            groups: options.groups.unwrap_or_else(|| {
                u32::try_from((options.peers.len() * 2).clamp(4, 512)).unwrap_or(u32::MAX)
            }),
            member_of: self.volume.lock().as_ref().map(|i| (i.founding.cluster_id, i.complete)),
        }
    }

    /// Stores a plan that the founder hands out.
    pub(super) fn accept(&self, plan: Founding, level: FormatLevel) -> Result<(), String> {
        let mut held = self.volume.lock();
        if let Some(identity) = held.as_ref() {
            return if identity.founding == plan {
                Ok(())
            } else {
                Err(format!("{} is in another cluster already", self.options.name))
            };
        }
        let known = self.options.newest_level;
        if level > known {
            return Err(format!("{} knows format levels up to {known}", self.options.name));
        }
        let identity = identity_in(&plan, &self.options.name, level)
            .ok_or_else(|| format!("the plan does not name {}", self.options.name))?;
        check(&identity, &self.options).map_err(|e| e.to_string())?;
        volume::write(&self.options.data_dir, &identity).map_err(|e| e.to_string())?;
        tracing::info!(cluster_id = %hex_id(plan.cluster_id), node_id = identity.node_id.0, "joined a new cluster");
        *held = Some(identity);
        Ok(())
    }

    /// Asks all peers for their reports while the volume is empty, and takes the step that follows from them.
    pub(super) async fn look_around(
        &self,
        transport: &dyn Transport,
        random: &dyn RandomSource,
    ) -> Result<(), BootstrapError> {
        let mine = self.report();
        let mut reports = Vec::new();
        let mut silent = Vec::new();
        let mut members = Vec::new();
        for (at, peer) in self.options.peers.iter().enumerate() {
            if *peer == self.options.name {
                reports.push(mine.clone());
                continue;
            }
            match ask_or_problem(transport, contact_at(at), &Ask::Report).await {
                Ok(Answer::Report(report)) if report.name == *peer => {
                    if report.is_member() {
                        members.push(contact_at(at));
                    }
                    reports.push(report);
                }
                Err(Some(problem)) => silent.push(format!("{peer} ({problem})")),
                _ => silent.push(peer.clone()),
            }
        }
        let first_has_answered =
            reports.iter().any(|report| Some(&report.name) == self.options.peers.first());
        self.awaits_plan.store(first_has_answered && members.is_empty(), Ordering::Relaxed);
        // The founder may have handed out its plan in the meantime.
        if self.volume.lock().is_some() {
            return Ok(());
        }
        match next_step(&mine, &reports, &silent) {
            Step::Found => {
                let mine = self.options.founding_level;
                match common_level(transport, mine, &self.others()).await {
                    Ok(level) => self.found(&reports, level, random)?,
                    Err(silent) => {
                        self.set_outcome(Outcome::Waiting(format!("no answer yet from {silent}")));
                    }
                }
            }
            Step::Wait(reason) => self.set_outcome(Outcome::Waiting(reason)),
            Step::DoNotVote(reason) => self.set_outcome(Outcome::NotVoting(reason)),
            Step::Join { cluster_id, is_listed } => {
                match self.request_to_join(&members, transport, random).await? {
                    Request::Granted => {}
                    Request::Open(outcome) => self.set_outcome(outcome),
                    Request::NotUnderstood if is_listed => {
                        let reason = lost_volume(&mine.name, cluster_id);
                        self.set_outcome(Outcome::NotVoting(reason));
                    }
                    Request::NotUnderstood => self.set_outcome(Outcome::Waiting(
                        "the nodes of the cluster run a release that cannot add nodes".to_owned(),
                    )),
                }
            }
        }
        Ok(())
    }

    /// Mints the plan of a new cluster and writes it to this volume.
    fn found(
        &self,
        reports: &[Report],
        level: FormatLevel,
        random: &dyn RandomSource,
    ) -> Result<(), BootstrapError> {
        let plan = self.mint(reports, random);
        if let Some(identity) = identity_in(&plan, &self.options.name, level) {
            volume::write(&self.options.data_dir, &identity)?;
            tracing::info!(cluster_id = %hex_id(plan.cluster_id), nodes = plan.nodes.len(), groups = plan.groups.len(), %level, "founding a cluster");
            *self.volume.lock() = Some(identity);
        }
        Ok(())
    }

    /// Makes the plan of a new cluster, with a random id and the reporting nodes as founders.
    pub(super) fn mint(&self, reports: &[Report], random: &dyn RandomSource) -> Founding {
        let nodes: Vec<FoundingNode> = reports
            .iter()
            .enumerate()
            .map(|(at, report)| FoundingNode {
                node_id: node_id_at(at),
                name: report.name.clone(),
                rack: report.rack.clone(),
            })
            .collect();
        let count = self.options.groups.unwrap_or_else(|| default_groups(nodes.len()));
        let groups = place_groups(&nodes, count);
        Founding {
            cluster_id: random.next_u128(),
            region: self.options.region.clone(),
            account_id: self.options.account_id.clone(),
            nodes,
            groups,
        }
    }

    /// Gives the plan to every other founder, then records completion. Only the first does this.
    pub(super) async fn hand_out(
        &self,
        identity: VolumeIdentity,
        transport: &dyn Transport,
    ) -> Result<(), BootstrapError> {
        let plan = identity.founding;
        let is_founder = |name: &str| plan.nodes.iter().any(|node| node.name == name);
        let others: Vec<_> =
            self.others().into_iter().filter(|(_, peer)| is_founder(peer)).collect();
        let found = match identity.level {
            FormatLevel::FIRST => Ask::Found(plan.clone()),
            level => Ask::FoundAt(level, plan.clone()),
        };
        for (id, peer) in others {
            let reason = match ask(transport, id, &found).await {
                Some(Answer::Stored) => continue,
                Some(Answer::Refused(reason)) => {
                    format!("{peer} refuses the founding plan: {reason}{}", hint(identity.level))
                }
                _ => format!("{peer} has not stored the founding plan"),
            };
            self.set_outcome(Outcome::Waiting(reason));
            return Ok(());
        }
        self.record_complete()
    }
}

/// Returns advice for a peer that refuses the plan although it knew the level when it was asked.
/// Such a peer has gone back to an older program meanwhile.
fn hint(level: FormatLevel) -> String {
    match level {
        FormatLevel::FIRST => String::new(),
        level => format!(
            "; the cluster begins with format level {level}, so all nodes have to run the version of this one"
        ),
    }
}
