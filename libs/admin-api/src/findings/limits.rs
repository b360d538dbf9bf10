//! Findings about tables that keep being throttled at their own limits, and about global indexes that lag.

use std::collections::BTreeMap;

use super::{Action, Commands, Finding, Severity};
use crate::text::{shell_word, span};
use crate::{ClusterStatus, Limit, ThrottledRequests};

/// Returns one finding for each limit of a table or index that any node reports.
pub(super) fn of_throttling(cluster: &ClusterStatus, commands: &Commands) -> Vec<Finding> {
    let mut sums = BTreeMap::new();
    for report in cluster.nodes.iter().flat_map(|node| &node.throttled_requests) {
        let none = || ThrottledRequests { requests: 0, ..report.clone() };
        let subject = (&report.table, &report.index, report.is_write, report.limit);
        let sum = sums.entry(subject).or_insert_with(none);
        sum.requests = sum.requests.saturating_add(report.requests);
        sum.seconds = sum.seconds.max(report.seconds);
    }
    sums.values().map(|sum| of_limit(sum, commands)).collect()
}

fn of_limit(throttled: &ThrottledRequests, commands: &Commands) -> Finding {
    let ThrottledRequests { table, index, is_write, limit, seconds, requests } = throttled;
    let owner =
        index.as_ref().map_or_else(|| "the table".to_owned(), |index| format!("its index {index}"));
    let update = format!("stator update-table {}", shell_word(table));
    let has_manifest = commands.kubectl.is_some();
    let (reached, remedy) = match limit {
        Limit::Provisioned => (
            format!("the provisioned capacity of {owner}"),
            match has_manifest {
                true => "raise provisionedThroughput in its Table, or set billingMode: PAY_PER_REQUEST there".to_owned(),
                false => format!("provision more units, or run: {update} --capacity on-demand"),
            },
        ),
        Limit::OnDemandMaximum => (
            format!("the on-demand maximum of {owner}"),
            match (has_manifest, index) {
                (true, _) => "raise onDemandThroughput in its Table".to_owned(),
                (false, Some(_)) => "raise the OnDemandThroughput of the index with UpdateTable".to_owned(),
                (false, None) => format!("raise the maximum, or run: {update} --max-units off"),
            },
        ),
        Limit::Partition => (
            format!("DynamoDB's limit for one partition of {owner}"),
            "spread the requests over more partition keys, or run the nodes without --throttling full".to_owned(),
        ),
        Limit::OnDemandGrowth => (
            format!("DynamoDB's limit on the growth of the traffic of {owner}"),
            "raise the traffic more slowly, or run the nodes without --throttling full".to_owned(),
        ),
        Limit::IndexBacklog => ("the backlog of its global indexes".to_owned(), LAG_REMEDY.to_owned()),
        Limit::Other => ("a limit that this release does not know".to_owned(), "read the errors of its clients".to_owned()),
    };
    let kind = if *is_write { "writes" } else { "reads" };
    let what = format!(
        "{requests} {kind} of table {table} were throttled in the last {}, at {reached}",
        span(*seconds)
    );
    Severity::Warning.finding(what, remedy).with(Action::ReduceLoad { table: table.clone() })
}

const LAG_REMEDY: &str = "follow the findings about nodes and groups; without any, write less to the table, or project fewer attributes";

/// Returns one finding for each table whose global indexes lag on any node.
pub(super) fn of_index_lags(cluster: &ClusterStatus) -> Vec<Finding> {
    let mut by_table = BTreeMap::<&str, (u64, u64)>::new();
    for lag in cluster.nodes.iter().flat_map(|node| &node.index_lags) {
        let (seconds, entries) = by_table.entry(&lag.table).or_default();
        *seconds = lag.seconds.max(*seconds);
        *entries = entries.saturating_add(lag.entries);
    }
    let finding = |(table, (seconds, entries)): (&str, (u64, u64))| {
        let what = format!(
            "the global indexes of table {table} are {} behind, and lack {entries} changes",
            span(seconds)
        );
        Severity::Warning.finding(what, LAG_REMEDY).with(Action::Wait)
    };
    by_table.into_iter().map(finding).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{IndexLag, NodeStatus};

    fn three_of(node: NodeStatus) -> ClusterStatus {
        ClusterStatus { nodes: vec![node; 3], ..ClusterStatus::default() }
    }

    #[test]
    fn a_limit_has_one_finding_with_the_command_or_the_field_that_lifts_it() {
        let throttled = ThrottledRequests {
            table: "orders".to_owned(),
            index: None,
            is_write: true,
            limit: Limit::Provisioned,
            seconds: 30,
            requests: 100,
        };
        let cluster =
            three_of(NodeStatus { throttled_requests: vec![throttled], ..NodeStatus::default() });
        let [found] = &of_throttling(&cluster, &Commands::default())[..] else { panic!() };
        let what = "300 writes of table orders were throttled in the last 30 seconds, at the provisioned capacity of the table";
        assert_eq!((found.severity, &*found.what), (Severity::Warning, what));
        assert!(found.remedy.ends_with("stator update-table orders --capacity on-demand"));
        let kubernetes = Commands { kubectl: Some("kubectl".to_owned()), ..Commands::default() };
        assert!(of_throttling(&cluster, &kubernetes)[0].remedy.contains("in its Table"));
    }

    #[test]
    fn a_lag_has_one_finding_for_its_table() {
        let lag = IndexLag { table: "orders".to_owned(), seconds: 14, entries: 10 };
        let found =
            of_index_lags(&three_of(NodeStatus { index_lags: vec![lag], ..NodeStatus::default() }));
        let whats = Vec::from_iter(found.iter().map(|it| &*it.what));
        assert_eq!(
            whats,
            ["the global indexes of table orders are 14 seconds behind, and lack 30 changes"]
        );
    }
}
