//! The state of global tables: how a node is asked for it, and how it is shown.

use stator_admin_api::{
    Action, Finding, GlobalTableStatus, LocalReplicaState, ReplicationStatus, Severity,
};
use stator_client::{CallError, Client};

use crate::output::{grid, harmless};

const LAG_SECONDS_MAX: f64 = 60.0;
const MANUAL: &str = "see docs/how-to/region-failure.md";

/// Returns the cluster's Region, its peers and its global tables.
pub(crate) async fn status(admin: &Client) -> Result<ReplicationStatus, CallError> {
    admin.get("/v1/replication").await
}

/// Returns the status of one table. `None` if it was never global.
pub(crate) async fn table_status(
    admin: &Client,
    name: &str,
) -> Result<Option<GlobalTableStatus>, CallError> {
    Ok(status(admin).await?.tables.into_iter().find(|table| table.name == name))
}

/// Returns a row for each link. `None` without a replica.
pub(crate) fn text(tables: &[GlobalTableStatus]) -> Option<String> {
    let seconds = |seconds: Option<f64>, unit| {
        seconds.map_or_else(|| "unknown".to_owned(), |seconds| format!("{seconds:.1} {unit}"))
    };
    let mut rows = Vec::new();
    for table in tables {
        rows.extend(table.replicas.iter().map(|link| {
            [
                harmless(&table.name),
                harmless(&link.region),
                format!("{:?}", link.state),
                seconds(link.lag_seconds, "s"),
                seconds(link.last_contact_seconds, "s ago"),
            ]
        }));
    }
    (!rows.is_empty())
        .then(|| grid(&["GLOBAL TABLE", "REGION", "STATE", "LAG", "LAST CONTACT"], rows))
}

/// Returns what is wrong with the replicas and their links, and what clients cannot do meanwhile.
pub(crate) fn findings(tables: &[GlobalTableStatus]) -> Vec<Finding> {
    let mut found = Vec::new();
    for table in tables {
        let limit = match table.state {
            LocalReplicaState::Copying => Some("it serves no items until its copy is complete"),
            LocalReplicaState::Outdated | LocalReplicaState::Rejoining => {
                Some("it refuses updates and conditional writes until it has rejoined")
            }
            LocalReplicaState::Leaving => Some("it is leaving its global table"),
            _ => None,
        };
        let of_links = table.replicas.iter().filter_map(|link| {
            let lag = link.lag_seconds.filter(|lag| *lag > LAG_SECONDS_MAX);
            link.problem
                .clone()
                .or_else(|| Some(format!("it is {:.0} s behind {}", lag?, link.region)))
        });
        let mut problems = Vec::from_iter(table.problem.clone().into_iter().chain(of_links));
        problems.dedup();
        let what = |problem: &str| format!("global table {}: {problem}", table.name);
        let remedy = format!("{}; {MANUAL}", limit.unwrap_or("local requests still work"));
        found.extend(
            problems.iter().map(|problem| Severity::Warning.finding(what(problem), &remedy)),
        );
        let progress = limit.filter(|_| problems.is_empty());
        found.extend(
            progress.map(|limit| Severity::Note.finding(what(limit), "wait").with(Action::Wait)),
        );
    }
    found
}

/// Returns the finding about an unfinished rotation of the authority, which is at `step`.
pub(crate) fn rotation_finding(step: &str) -> Finding {
    Severity::Warning.finding(
        format!("the old authority for replication is still trusted: {step}"),
        "the rotation ends by itself when all paired Regions answer",
    )
}
