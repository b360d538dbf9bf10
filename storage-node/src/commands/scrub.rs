//! The command `storage-node scrub`: has all nodes of a running cluster check their data now, and tells what they find.

use std::time::Duration;

use http::Method;
use stator_admin_api::{ClusterStatus, ScrubBegun, ScrubResponse, ScrubStatus};
use stator_kit::clock::WallClock;
use stator_kit::task::TaskOwner;
use tokio::time::{Instant, sleep};

use super::admin_client::{AdminClient, AdminError};
use crate::config::ScrubArgs;

const LOOK_EVERY: Duration = Duration::from_millis(500);
/// How long a node may give no answer while the command waits. It may restart meanwhile.
const SILENCE_MAX: Duration = Duration::from_secs(60);

/// How the scrub of a node has ended, in words: whole, or not.
type Finding = Result<String, String>;

/// Scrubs the cluster, and tells a person the result of each node. Returns the last line.
///
/// # Errors
/// [`AdminError`], also if a node was not found whole. Passes that have begun go on.
pub async fn run(
    args: ScrubArgs,
    clock: &dyn WallClock,
    tell: impl Fn(&str),
) -> Result<String, AdminError> {
    let ScrubArgs { admin, no_wait } = args;
    let tasks = TaskOwner::new("scrub");
    let admin = AdminClient::new(admin, &tasks, clock)?;
    let ScrubResponse { nodes } = admin.ask(Method::POST, "/v1/scrub").await?;
    let (mut open, mut unwell) = (Vec::new(), Vec::new());
    for ScrubBegun { name, started_at_millis } in nodes {
        match started_at_millis {
            Some(since) => open.push((name, since, Instant::now())),
            None => {
                tell(&format!("{name}: not checked: it does not answer, or runs an older release"));
                unwell.push(name);
            }
        }
    }
    if no_wait {
        open.clear();
    } else {
        tell("The nodes are checking their data. This continues if you stop this command");
    }
    while !open.is_empty() {
        sleep(LOOK_EVERY).await;
        let status = match admin.ask(Method::GET, "/v1/cluster").await {
            Err(AdminError::Unreachable { .. }) => ClusterStatus::default(),
            status => status?,
        };
        open.retain_mut(|(name, since, heard_at)| {
            let node = status.nodes.iter().find(|node| node.name == *name);
            let finding = match node.and_then(|node| node.scrub.as_ref()) {
                Some(scrub) => {
                    *heard_at = Instant::now();
                    finding(scrub, *since)
                }
                None if heard_at.elapsed() < SILENCE_MAX => None,
                None => Some(Err("no result: it does not answer any more".to_owned())),
            };
            let Some(finding) = finding else { return true };
            unwell.extend(finding.is_err().then(|| name.clone()));
            tell(&format!("{name}: {}", finding.unwrap_or_else(|line| line)));
            false
        });
    }
    if !unwell.is_empty() {
        return Err(AdminError::Refused(format!("not verified as healthy: {}", unwell.join(", "))));
    }
    Ok(match no_wait {
        true => "The nodes are checking their data. `scrub` in `GET /v1/cluster` shows the results",
        false => "All data is healthy",
    }
    .to_owned())
}

/// What a node has found since that time; `None` while it is still looking.
fn finding(scrub: &ScrubStatus, since: u64) -> Option<Finding> {
    let repaired = scrub.repaired.as_ref();
    if let Some(damage) = repaired.filter(|damage| damage.repaired_at_millis >= Some(since)) {
        return Some(Err(format!(
            "was damaged: {}. It has discarded its data, and is rebuilding its replicas from the other nodes",
            damage.description
        )));
    }
    let last = scrub.last.as_ref().filter(|last| last.started_at_millis >= since)?;
    let list = |groups: &[u32]| groups.iter().map(u32::to_string).collect::<Vec<_>>().join(", ");
    Some(if let Some(damage) = &scrub.damage {
        let waits = damage.repair_waits_for.as_ref()?;
        Err(format!("damaged: {}. Not repaired yet: {waits}", damage.description))
    } else if !last.disputed_groups.is_empty() {
        Err(format!(
            "its replicas of these groups differ from others, and no majority says which are right: {}",
            list(&last.disputed_groups)
        ))
    } else if !last.uncompared_groups.is_empty() {
        Err(format!(
            "its files are healthy, but these groups were not compared, because nodes are unreachable or the formats are of level 1: {}",
            list(&last.uncompared_groups)
        ))
    } else {
        Ok(format!("healthy, {} MiB checked", last.checked_bytes.div_ceil(1 << 20)))
    })
}
