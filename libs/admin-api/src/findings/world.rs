//! Findings about what surrounds a cluster: its clocks, its network, and strangers that call.

use std::collections::BTreeSet;

use super::{Action, Commands, Finding, Severity};
use crate::text::{counted, shell_word};
use crate::{ClusterStatus, NodeCause, NodeState, Stranger};

/// Returns a finding if the queried node hears its leaders but reaches no peer. Its view of nodes and groups is then unreliable.
pub(super) fn of_cut_off(cluster: &ClusterStatus) -> Option<Finding> {
    let mut reached = cluster.nodes.iter().filter(|node| node.state != NodeState::Unreachable);
    let (Some(asked), None) = (reached.next(), reached.next()) else { return None };
    let is_tls = cluster.nodes.iter().any(|node| node.cause == Some(NodeCause::TlsHandshake));
    (asked.cause == Some(NodeCause::CutOff) && !is_tls).then(|| {
        let name = &asked.name;
        let what = format!("{name} is cut off: the other nodes serve and call it, but it cannot call them");
        let remedy = format!(
            "check the firewall, the DNS and the --peers of {name}. Ask another node for the state of the cluster"
        );
        Severity::Error.finding(what, remedy).with(Action::RepairNetwork)
    })
}

/// The longest plausible downtime. A larger jump more likely comes from a wrong clock.
const USUAL_STOP_SECONDS_MAX: u64 = 7 * 86_400;

pub(super) fn of_clocks(cluster: &ClusterStatus, commands: &Commands) -> Vec<Finding> {
    let mut found = Vec::new();
    let jumps = || cluster.nodes.iter().filter_map(|node| Some((&node.name, node.clock_jump?)));
    if let Some((_, jump)) = jumps().max_by_key(|(_, jump)| (jump.needs_command, jump.seconds)) {
        let names: Vec<&str> = jumps().map(|(name, _)| name.as_str()).collect();
        let what = format!(
            "the clock of {} is {} ahead of the last time that it trusted: expiry and retention wait",
            names.join(", "),
            period(jump.seconds)
        );
        let command = format!("{} trust-clock", commands.stator);
        found.push(if jump.needs_command {
            let remedy = format!("correct the clock if it is wrong. If it is right: {command}");
            Severity::Warning.finding(what, remedy).with(Action::TrustClock)
        } else if jump.seconds > USUAL_STOP_SECONDS_MAX {
            let remedy = format!(
                "unless the node was stopped for that long, correct its clock now: within an hour it trusts that time, and deletes \
                 what has expired by then. If the time is right: {command}"
            );
            Severity::Warning.finding(what, remedy).with(Action::Wait)
        } else {
            let remedy = format!(
                "this is normal after a long stop, and ends within an hour. Correct the clock before that if it is wrong. To end it now: {command}"
            );
            Severity::Note.finding(what, remedy).with(Action::Wait)
        });
    }
    let ahead = cluster.nodes.iter().map(|node| node.timestamps_ahead_seconds).max();
    if let Some(seconds) = ahead.filter(|seconds| *seconds > 0) {
        let what = format!(
            "the timestamps of the cluster lie {} in the future, because a clock was ahead or is behind now. While they do, a table can be \
             restored only to the latest time or to an earlier window",
            period(seconds)
        );
        let remedy = "check the clocks. Requests and backups work, and this ends by itself. To end it sooner, stop the writers, back up every \
             table, and run `stator recover LOCATION` against a new cluster";
        found.push(Severity::Warning.finding(what, remedy.to_owned()).with(Action::Wait));
    }
    found
}

/// Formats a duration in the largest unit that gives a count of at least two.
fn period(seconds: u64) -> String {
    let units = [(86_400, "day"), (3_600, "hour"), (60, "minute")];
    let fitting = units.into_iter().find(|(length, _)| seconds >= 2 * length);
    let (length, unit) = fitting.unwrap_or((1, "second"));
    counted(seconds / length, unit)
}

pub(super) fn of_strangers(cluster: &ClusterStatus, commands: &Commands) -> Vec<Finding> {
    let strangers: BTreeSet<&Stranger> =
        cluster.nodes.iter().flat_map(|node| &node.strangers).collect();
    strangers.into_iter().map(|stranger| of_stranger(stranger, cluster, commands)).collect()
}

fn of_stranger(stranger: &Stranger, cluster: &ClusterStatus, commands: &Commands) -> Finding {
    let Stranger { name, address, host, has_empty_volume } = stranger;
    let is_silent =
        cluster.nodes.iter().any(|node| node.name == *name && node.state == NodeState::Unreachable);
    let on = host.as_ref().map(|host| format!(" on {host}")).unwrap_or_default();
    let with = address.as_ref().map(|at| format!(" with the address {at}")).unwrap_or_default();
    let volume = if *has_empty_volume { "an empty volume" } else { "a volume of this cluster" };
    let what = format!(
        "a process{on}{with} has {volume} and calls itself {name}, but does not answer at the address of {name}; it is ignored"
    );
    let (action, remedy) = match (address, is_silent) {
        (Some(at), true) if *has_empty_volume => (
            Action::ReplaceNode { node: name.clone(), address: Some(at.clone()) },
            format!(
                "if {name} is lost and this is its new machine: {} replace-node {} --address {} --region {}",
                commands.stator,
                shell_word(name),
                shell_word(at),
                shell_word(&cluster.region)
            ),
        ),
        (_, true) => (
            Action::StopStranger { node: name.clone() },
            format!(
                "if it is a copy, or its /readyz says that it was rolled back, stop it. If {name} has moved, start it with its newest volume and name its address in --address. Otherwise \
                 check the network to {name}"
            ),
        ),
        (_, false) => (
            Action::StopStranger { node: name.clone() },
            "stop it. To run a copy as a cluster of its own, use `storage-node adopt-copy` first"
                .to_owned(),
        ),
    };
    Severity::Warning.finding(what, remedy).with(action)
}
