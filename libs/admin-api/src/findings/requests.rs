//! Findings about requests that fail, are abandoned, are refused or are slow.

use std::collections::BTreeMap;

use super::{Action, Finding, Severity};
use crate::text::span;
use crate::{ClusterStatus, NodeStatus, Stage, TroubledRequests};

/// Returns a finding if new clients wait at the node's connection limit.
pub(super) fn of_connections(node: &NodeStatus) -> Option<Finding> {
    node.is_at_connection_limit.then(|| {
        Severity::Warning.finding(
            format!("{} is at its limit of client connections, and new clients wait", node.name),
            "shrink the clients' pools, or raise --connections-max and the limit of open files",
        )
    })
}

/// Returns one finding for each table whose requests go badly on any node.
pub(super) fn of_requests(cluster: &ClusterStatus) -> Vec<Finding> {
    let mut by_table = BTreeMap::<&str, Vec<_>>::new();
    for node in &cluster.nodes {
        for requests in &node.troubled_requests {
            by_table.entry(&requests.table).or_default().push((node.name.as_str(), requests));
        }
    }
    let findings = by_table.iter().filter_map(|(table, reports)| of_table(table, reports));
    let mut findings = Vec::from_iter(findings);
    name_causes(&mut findings);
    findings
}

/// Points the findings that know no cause of their own to the tables that send too much. Those tables share their disks and processors.
fn name_causes(findings: &mut [Finding]) {
    let causes = findings.iter().filter_map(|finding| match &finding.action {
        Action::ReduceLoad { table } => Some(table.as_str()),
        _ => None,
    });
    let causes = Vec::from_iter(causes).join(", ");
    if causes.is_empty() {
        return;
    }
    for finding in findings.iter_mut().filter(|finding| finding.action == Action::Other) {
        finding.remedy = format!("first reduce the load on {causes}; then {}", finding.remedy);
    }
}

fn of_table(table: &str, reports: &[(&str, &TroubledRequests)]) -> Option<Finding> {
    let counts = |of: &TroubledRequests| [of.failed, of.abandoned, of.refused, of.slow];
    let mut sums = [0_u64; 4];
    for (_, requests) in reports {
        for (sum, count) in sums.iter_mut().zip(counts(requests)) {
            *sum = sum.saturating_add(count);
        }
    }
    // The node that leads the partition sees more than those that only call it.
    let (node, worst) = reports.iter().max_by_key(|(_, requests)| {
        (requests.slowest_stage != Stage::OtherNode, counts(requests))
    })?;
    let kinds = ["failed", "abandoned by their clients", "throttled for overload", "slow"];
    let parts = sums.iter().zip(kinds).filter(|(sum, _)| **sum > 0);
    let parts = Vec::from_iter(parts.map(|(sum, kind)| format!("{sum} {kind}"))).join(", ");
    let seconds = reports.iter().map(|(_, requests)| requests.seconds).max()?;
    let (place, remedy, action) = advice(worst.slowest_stage, table, node);
    let what = format!(
        "requests to table {table} in the last {}: {parts}. On {node} they spend most time {place}",
        span(seconds)
    );
    let is_only_slow = matches!(sums, [0, 0, 0, _]);
    let severity = if is_only_slow { Severity::Note } else { Severity::Warning };
    Some(severity.finding(what, remedy).with(action))
}

/// Returns the words for a stage, and its remedy as a text and as an action.
fn advice(stage: Stage, table: &str, node: &str) -> (&'static str, String, Action) {
    let reduce = Action::ReduceLoad { table: table.to_owned() };
    let (place, remedy, action) = match stage {
        Stage::Admission => (
            "in the queue of admission control",
            "send fewer or cheaper requests, or give the nodes more processors or faster disks",
            reduce,
        ),
        Stage::HotItem => (
            "behind other writes of the same item",
            "spread the writes over more items; contributor insights name the key",
            reduce,
        ),
        Stage::Memory => (
            "waiting for memory",
            "send fewer large requests at once, or raise --request-memory-bytes",
            reduce,
        ),
        Stage::Processor => (
            "on the processor",
            "send fewer or cheaper requests, or give the nodes more processors",
            reduce,
        ),
        Stage::Election => (
            "waiting for a leader",
            "follow the findings about nodes and groups; without any, check the network",
            Action::Wait,
        ),
        Stage::OtherNode => (
            "waiting for other nodes",
            "check the network, and the disks and processors of the other nodes. Transactions on the same few items also wait for each other's locks",
            Action::Other,
        ),
        Stage::Compaction => (
            "waiting for compactions on a nearly full disk",
            "enlarge the volumes, or write less",
            reduce,
        ),
        Stage::Locks => (
            "waiting for the locks of other transactions",
            "run fewer transactions on the same items at once, or spread them over more items",
            reduce,
        ),
        Stage::Log => (
            "behind the table's other writes, in the queue of the log",
            "write fewer bytes at once, or give the nodes faster disks or more processors. Other tables do not wait behind these writes",
            reduce,
        ),
        Stage::StreamReaders => (
            "behind other readers of the table's stream",
            "run fewer readers of the stream at once, or give the nodes more processors",
            reduce,
        ),
        Stage::Replica => {
            let remedy = format!(
                "check the disk and the CPU limit of {node}, and its network. Transactions on the same few items also wait for each other's locks"
            );
            return ("in its replica: disk, locks and replication", remedy, Action::Other);
        }
        Stage::Other => ("in an unknown stage", "read the node's log", Action::Other),
    };
    (place, remedy.to_owned(), action)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn findings(reports: [(Stage, u64, u64); 2]) -> Vec<Finding> {
        let node = |(name, (slowest_stage, refused, slow)): (&str, _)| NodeStatus {
            name: name.to_owned(),
            troubled_requests: vec![TroubledRequests {
                table: "orders".to_owned(),
                seconds: 12,
                refused,
                slow,
                slowest_stage,
                ..TroubledRequests::default()
            }],
            ..NodeStatus::default()
        };
        let nodes = ["a", "b"].into_iter().zip(reports).map(node).collect();
        of_requests(&ClusterStatus { nodes, ..ClusterStatus::default() })
    }

    #[test]
    fn a_table_has_one_finding_with_the_stage_that_its_leader_sees() {
        let found = findings([(Stage::HotItem, 5, 0), (Stage::OtherNode, 30, 2)]);
        let what = "requests to table orders in the last 12 seconds: 35 throttled for overload, 2 slow. \
                    On a they spend most time behind other writes of the same item";
        assert_eq!((found.len(), &*found[0].what), (1, what));
        assert_eq!(found[0].severity, Severity::Warning);
        assert_eq!(found[0].action, Action::ReduceLoad { table: "orders".to_owned() });
    }

    #[test]
    fn a_table_that_only_suffers_names_the_table_that_sends_too_much() {
        let remedy_of_quiet = |stage_of_loud| {
            let slow = |(table, slowest_stage): (&str, _)| TroubledRequests {
                table: table.to_owned(),
                slow: 3,
                slowest_stage,
                ..TroubledRequests::default()
            };
            let troubled_requests =
                [("loud", stage_of_loud), ("quiet", Stage::OtherNode)].map(slow).into();
            let nodes = vec![NodeStatus { troubled_requests, ..NodeStatus::default() }];
            of_requests(&ClusterStatus { nodes, ..ClusterStatus::default() }).remove(1).remedy
        };
        assert!(
            remedy_of_quiet(Stage::Log).starts_with("first reduce the load on loud; then check")
        );
        assert!(remedy_of_quiet(Stage::OtherNode).starts_with("check the network"));
    }

    #[test]
    fn a_cluster_whose_requests_are_only_slow_is_healthy() {
        assert_eq!(findings([(Stage::Replica, 0, 9); 2])[0].severity, Severity::Note);
    }
}
