//! What is wrong with a cluster, and what to do about it. The remedies are those of docs/how-to/troubleshoot.md.

mod action;
mod backups;
mod disks;
mod groups;
mod limits;
mod requests;
mod world;

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

pub use self::action::Action;
use self::groups::{needs_way_out, of_groups};
use super::text::{counted, shell_word};
use super::{ClusterStatus, NodeCause, NodeState, NodeStatus, Rollback, UnfitCause};

/// The worst sorts first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Severity {
    /// Requests fail, or a restart would lose data.
    Error = 0,
    /// The cluster counts as healthy.
    Note = 2,
    /// Requests are served, and somebody should act. A severity of a later release is read as this one.
    #[serde(other)]
    Warning = 1,
}

/// One problem of a cluster. Its texts are for people, and may change with any release.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Finding {
    /// How urgent it is.
    pub severity: Severity,
    /// What is wrong.
    pub what: String,
    /// What to do about it.
    pub remedy: String,
    /// The machine-readable remedy. It is [`Action::Other`] from a release that does not report it.
    #[serde(default)]
    pub action: Action,
}

impl Finding {
    /// Returns this finding with `action`.
    #[must_use]
    pub fn with(self, action: Action) -> Self {
        Self { action, ..self }
    }
}

impl Severity {
    /// A finding of this severity.
    pub fn finding(self, what: impl Into<String>, remedy: impl Into<String>) -> Finding {
        Finding { severity: self, what: what.into(), remedy: remedy.into(), action: Action::Other }
    }
}

/// How the commands in remedies reach the cluster. The default has a placeholder for the address.
#[derive(Clone, Debug)]
pub struct Commands {
    /// The program `stator` with its flags.
    pub stator: String,
    /// The program `kubectl` with its flags; `None` for an endpoint.
    pub kubectl: Option<String>,
}

impl Default for Commands {
    fn default() -> Self {
        Self { stator: "stator --admin URL".to_owned(), kubectl: None }
    }
}

impl ClusterStatus {
    /// The status as the admin API returns it.
    #[must_use]
    pub fn with_findings(mut self) -> Self {
        self.findings = Some(diagnose(&self, &Commands::default()));
        self
    }
}

/// What is wrong with `cluster`, the worst first. `commands` affects only the remedies, never the number or order of findings.
#[must_use]
pub fn diagnose(cluster: &ClusterStatus, commands: &Commands) -> Vec<Finding> {
    if cluster.cluster_id.is_empty() {
        return cluster.nodes.iter().map(outside).collect();
    }
    if let Some(finding) = of_wrong_authority(cluster).or_else(|| world::of_cut_off(cluster)) {
        return vec![finding];
    }
    let mut found = Vec::new();
    if cluster.needs_state_choice {
        found.push(Severity::Error.finding(
            "volumes were rolled back, and the nodes cannot tell which state to continue from; nothing was erased",
            format!("start all nodes, and run: {} choose-state", commands.stator),
        ).with(Action::ChooseState { discard: false }));
    }
    found.extend(of_groups(cluster, commands));
    for node in &cluster.nodes {
        found.extend(
            of_rollback(node, cluster, commands).or_else(|| of_state(node, cluster, commands)),
        );
        found.extend(disks::of_disk(node, cluster, commands));
        found.extend(of_data(node, commands));
        found.extend(of_credentials(node));
        found.extend(requests::of_connections(node));
    }
    found.extend(world::of_strangers(cluster, commands));
    found.extend(world::of_clocks(cluster, commands));
    found.extend(of_the_whole(cluster, commands));
    found.extend(cluster.encryption.iter().flat_map(|status| status.findings(commands)));
    // Last of their severity, because any other finding may be their cause.
    found.extend(requests::of_requests(cluster));
    found.extend(limits::of_index_lags(cluster));
    found.extend(limits::of_throttling(cluster, commands));
    found.sort_by_key(|finding| finding.severity);
    found
}

/// Returns the finding for a queried node that has not opened its volume, or is in no cluster.
fn outside(node: &NodeStatus) -> Finding {
    let reason = node.reason.as_deref().unwrap_or("it starts");
    if node.cause == Some(NodeCause::Starting) {
        let what = format!("{} is a member, but does not serve yet: {reason}", node.name);
        let remedy = "wait, or ask another node for the state of the cluster";
        return Severity::Error.finding(what, remedy).with(Action::Wait);
    }
    let remedy = match node.state {
        NodeState::NotVoting => "ask another node: it knows the state of the cluster",
        _ if names_unknown_authority(reason) => {
            "the nodes have different CAs: compare ca.crt on all of them, starting with this node"
        }
        _ => "start the other nodes; a new cluster waits for all of them",
    };
    Severity::Error.finding(format!("{} is not part of a cluster: {reason}", node.name), remedy)
}

/// The node that was asked reaches no peer, and distrusts several. Its view of nodes and groups then says nothing about them.
fn of_wrong_authority(cluster: &ClusterStatus) -> Option<Finding> {
    let (peers, reached): (Vec<_>, Vec<_>) =
        cluster.nodes.iter().partition(|node| node.state == NodeState::Unreachable);
    let [NodeStatus { name, .. }] = reached.as_slice() else { return None };
    let distrusted: Vec<&str> = peers
        .iter()
        .filter(|peer| peer.reason.as_deref().is_some_and(names_unknown_authority))
        .map(|peer| peer.name.as_str())
        .collect();
    (distrusted.len() >= 2).then(|| {
        Severity::Error.finding(
            format!("{name} is cut off: its ca.crt lacks the CA of {}", distrusted.join(", ")),
            format!(
                "give {name} the cluster's ca.crt and a certificate from that CA; keep its volume. Ask another node for the state of the cluster"
            ),
        )
    })
}

/// These are the errors of rustls. `BadSignature` means that two CAs have the same name.
fn names_unknown_authority(reason: &str) -> bool {
    reason.contains("UnknownIssuer") || reason.contains("BadSignature")
}

fn of_rollback(node: &NodeStatus, cluster: &ClusterStatus, commands: &Commands) -> Option<Finding> {
    let (action, remedy) = match node.rollback? {
        _ if needs_way_out(cluster) => {
            (Action::Wait, "keep its volume, and choose a state".to_owned())
        }
        Rollback::Outdated => (
            Action::Wait,
            "it is refilled once the other nodes are ready; stop none of them".to_owned(),
        ),
        Rollback::Unconfirmed => (
            Action::Wait,
            format!(
                "start the other nodes. If one is permanently lost, give up the writes that only it had: {} choose-state --discard",
                commands.stator
            ),
        ),
        Rollback::Diverged | Rollback::Paused | Rollback::Other => {
            (Action::Other, "keep its volume, and read its log".to_owned())
        }
    };
    let reason = node.reason.as_deref().unwrap_or("a volume was rolled back");
    let what = format!("{} neither votes nor serves: {reason}", node.name);
    Some(Severity::Warning.finding(what, remedy).with(action))
}

fn of_state(node: &NodeStatus, cluster: &ClusterStatus, commands: &Commands) -> Option<Finding> {
    let Commands { stator, kubectl } = commands;
    let (nodes, region) = (cluster.nodes.len(), shell_word(&cluster.region));
    let (name, word) = (&node.name, shell_word(&node.name));
    let reason = node.reason.as_deref().unwrap_or("it gives no reason");
    let cause = node.effective_cause();
    let lacks_leader = cluster.groups.iter().any(|group| group.leader.is_none());
    let (what, remedy) = match (node.state, kubectl) {
        (NodeState::Ready, _) if node.reason.is_none() => return None,
        (NodeState::Unreachable, _) if cause == Some(NodeCause::TlsHandshake) => (
            format!("{name} cannot be called: {reason}"),
            "give it a certificate of the cluster's authority that names the host of its address; keep its volume. If it has one, check ca.crt on the node that you asked".to_owned(),
        ),
        (NodeState::Unreachable, Some(kubectl)) => {
            (format!("{name} does not answer"), format!("{kubectl} describe pod {word}"))
        }
        // No node can leave a cluster of three.
        (NodeState::Unreachable, None) if nodes <= 3 => (
            format!("{name} does not answer"),
            "start it with its volume, and it catches up. If it runs, check the network, and the certificate of the node that you asked. Only if its volume is lost, start it with an empty one"
                .to_owned(),
        ),
        (NodeState::Unreachable, None) => (
            format!("{name} does not answer"),
            format!(
                "start it with its volume, and it catches up. If it is permanently lost: {stator} drain {word} --replicas"
            ),
        ),
        (NodeState::NotVoting, _) if needs_way_out(cluster) => (
            format!("{name} does not vote, because its volume is empty or retired"),
            "start it with its volume if that still exists. It cannot be replaced without a majority".to_owned(),
        ),
        (NodeState::NotVoting, Some(_)) => (
            format!("{name} does not vote: {reason}"),
            "the operator replaces it as soon as all other nodes are ready".to_owned(),
        ),
        (NodeState::NotVoting, None) => (
            format!("{name} does not vote: {reason}"),
            format!("if its data directory was moved or is not mounted, stop it and put the directory back. If the data is lost: {stator} replace-node {word} --region {region}"),
        ),
        // The finding about the groups has this, with the nodes that they need.
        _ if cause == Some(NodeCause::NoLeader) && lacks_leader => return None,
        (NodeState::Ready, _) if cause == Some(NodeCause::NoLeader) => return None,
        _ if cause == Some(NodeCause::ClockSkew) => (
            format!("{name}: {reason}"),
            "synchronize the clocks with NTP".to_owned(),
        ),
        _ if cause == Some(NodeCause::StorageFailure) => (
            format!("{name}: {reason}"),
            "check or replace its disk, and start it again".to_owned(),
        ),
        _ if cause == Some(NodeCause::CutOff) => (
            format!("{name}: {reason}"),
            "check the firewall, the DNS and the --peers of that node".to_owned(),
        ),
        _ if cause == Some(NodeCause::OtherCluster) => (
            format!("{name}: {reason}"),
            "stop it, and start it with its own volume; check --data-dir and the mount".to_owned(),
        ),
        (_, Some(_)) => {
            (format!("{name}: {reason}"), format!("if this persists: {stator} logs {word}"))
        }
        (_, None) => (format!("{name}: {reason}"), "if this persists, read its log".to_owned()),
    };
    Some(Severity::Warning.finding(what, remedy).with(action_for(node, cluster)))
}

/// Returns the action that goes with the remedy of [`of_state`].
fn action_for(node: &NodeStatus, cluster: &ClusterStatus) -> Action {
    let start = || Action::Start { nodes: vec![node.name.clone()] };
    match (node.state, node.effective_cause()) {
        (_, Some(NodeCause::TlsHandshake | NodeCause::StorageFailure)) => Action::Other,
        (NodeState::Unreachable, _) | (_, Some(NodeCause::OtherCluster)) => start(),
        (NodeState::NotVoting, _) if needs_way_out(cluster) => Action::Wait,
        (NodeState::NotVoting, _) => Action::ReplaceNode { node: node.name.clone(), address: None },
        (_, Some(NodeCause::ClockSkew)) => Action::SynchronizeClocks,
        (_, Some(NodeCause::CutOff)) => Action::RepairNetwork,
        (_, Some(NodeCause::NoLeader | NodeCause::Starting | NodeCause::Damaged)) => Action::Wait,
        (_, Some(NodeCause::Other) | None) => Action::Other,
    }
}

fn of_credentials(node: &NodeStatus) -> Option<Finding> {
    node.has_unusable_credentials.then(|| {
        Severity::Warning.finding(
            format!("the credentials file of {} is unusable: the old keys stay valid, and a restart would fail", node.name),
            "correct the file; the node's log names the cause",
        )
    })
}

/// Damage, a slow node, and one that leaves.
fn of_data(node: &NodeStatus, commands: &Commands) -> Vec<Finding> {
    let name = &node.name;
    let mut found = Vec::new();
    // The refill of a volume that was rolled back is recorded as damage, although its disk is healthy.
    let damage = node.scrub.as_ref().and_then(|scrub| scrub.damage.as_ref());
    if let Some(damage) = damage.filter(|_| node.rollback.is_none()) {
        let remedy = match &damage.repair_waits_for {
            Some(obstacle) => format!("the repair waits: {obstacle}"),
            None => "its replicas are rebuilt from the other nodes; check its disk".to_owned(),
        };
        let what = format!("{name} has damaged data: {}", damage.description);
        found.push(Severity::Warning.finding(what, remedy).with(Action::Wait));
    }
    // A disk that is nearly full has its own finding.
    let is_for_space = node.unfit_cause == Some(UnfitCause::DiskSpace);
    if let Some(reason) = node.unfit_to_lead.as_ref().filter(|_| !is_for_space) {
        let what = format!("{name} lets other nodes lead: {reason}");
        let (remedy, action) = remedy_for_unfit(node.unfit_cause);
        found.push(Severity::Warning.finding(what, remedy).with(action));
    }
    if node.is_leaving {
        let what =
            format!("{name} is leaving, and still has {}", counted(node.replicas, "replica"));
        let remedy = match commands.kubectl {
            Some(_) => "wait; the operator removes its pod afterwards".to_owned(),
            None => {
                format!("wait, or keep it: {} drain {} --cancel", commands.stator, shell_word(name))
            }
        };
        found.push(Severity::Note.finding(what, remedy).with(Action::Wait));
    }
    found
}

fn remedy_for_unfit(cause: Option<UnfitCause>) -> (&'static str, Action) {
    let remedy = match cause {
        Some(UnfitCause::MasterKey) => {
            return ("put that key into its master key file; it reloads the file", Action::Other);
        }
        Some(UnfitCause::Disk | UnfitCause::DiskSpace | UnfitCause::Damage) => {
            "if this persists, check its disk"
        }
        Some(UnfitCause::Network) => "if this persists, check its network",
        Some(UnfitCause::Pause) => "if this persists, check its CPU limit and swapping",
        Some(UnfitCause::Other) | None => "if this persists, check its disk and its network",
    };
    (remedy, Action::Wait)
}

/// Returns the command that raises the format level. On Kubernetes the program finds the Region itself.
fn raise_formats(cluster: &ClusterStatus, commands: &Commands) -> String {
    let region = match commands.kubectl {
        Some(_) => String::new(),
        None => format!(" --region {}", shell_word(&cluster.region)),
    };
    format!("{} raise-formats{region}", commands.stator)
}

fn of_the_whole(cluster: &ClusterStatus, commands: &Commands) -> Vec<Finding> {
    let mut found = Vec::new();
    if let Some(store) = &cluster.backup_store
        && let Some(problem) = &store.problem
    {
        let (action, remedy) = if store.lacks_master_key {
            let remedy = "put that key back into the master key file of all nodes; they reload it";
            (Action::Other, remedy.to_owned())
        } else if cluster.format_level == 1 {
            (Action::RaiseFormats, raise_formats(cluster, commands))
        } else {
            let remedy = "repair the store or its credentials; the nodes notice within a minute";
            (Action::Other, remedy.to_owned())
        };
        let what = format!("backups are unavailable: {problem}");
        found.push(Severity::Warning.finding(what, remedy).with(action));
    }
    found.extend(
        cluster.backup_store.iter().flat_map(|store| backups::of_warnings(store, commands)),
    );
    if cluster.backup_store.as_ref().is_some_and(|store| store.is_unknown) {
        let what = "the state of the backups is unknown";
        found.push(
            Severity::Warning
                .finding(what, "wait until the meta group has a leader")
                .with(Action::Wait),
        );
    }
    if cluster.nodes.len() == 2 {
        let what = "with two nodes each item still has only one replica";
        found.push(Severity::Warning.finding(what, "add a third node"));
    }
    let versions = cluster.nodes.iter().map(|node| node.version.as_str());
    let versions: BTreeSet<&str> = versions.filter(|version| !version.is_empty()).collect();
    let known_to_all = cluster.nodes.iter().map(|node| node.newest_format_level).min().unwrap_or(0);
    if versions.len() > 1 {
        let what = format!("the nodes run the versions {}", Vec::from_iter(versions).join(" and "));
        found.push(Severity::Note.finding(what, "finish the update, one node at a time"));
    } else if known_to_all > cluster.format_level {
        let features = match cluster.format_level {
            1 => "backups, imports, exports, changes of nodes, splits and repairs",
            2 => {
                "access control, encryption at rest, global tables, auto scaling, and backups after a rollback or copy of the volumes"
            }
            _ => "its new features",
        };
        let what = format!(
            "the cluster writes formats of level {}; it needs level {known_to_all} for {features}",
            cluster.format_level
        );
        let remedy =
            format!("once you no longer need to downgrade: {}", raise_formats(cluster, commands));
        found.push(Severity::Note.finding(what, remedy).with(Action::RaiseFormats));
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_healthy_cluster_differs_from_a_release_without_findings() {
        let old: ClusterStatus = serde_json::from_str(r#"{"clusterId":"c"}"#).unwrap();
        assert_eq!(old.findings, None);
        let json = serde_json::to_string(&old.with_findings()).unwrap();
        assert!(json.contains(r#""findings":[]"#), "{json}");
    }

    #[test]
    fn an_unknown_severity_sorts_as_a_warning() {
        let mut read: Vec<Severity> = serde_json::from_str(r#"["note","new","error"]"#).unwrap();
        read.sort_unstable();
        assert_eq!(serde_json::to_string(&read).unwrap(), r#"["error","warning","note"]"#);
    }
}
