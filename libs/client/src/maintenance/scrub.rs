//! A scrub on request: all nodes check their data now.

use stator_admin_api::{ClusterStatus, ScrubBegun, ScrubResponse};
use tokio::time::{Instant, sleep};

use super::{AdminApi, LOOK_EVERY, Line, SILENCE_MAX, Verdict, post, status};

/// Starts a scrub on all nodes, and passes the result of each to `tell` as it arrives.
///
/// With `no_wait` it returns once the nodes have begun. The last line then names `results_in` as the place to look.
///
/// # Errors
/// A request has failed. Passes that have begun go on.
pub async fn scrub<A: AdminApi>(
    admin: &A,
    no_wait: bool,
    results_in: &str,
    tell: impl AsyncFn(Line),
) -> Result<Verdict, A::Error> {
    let ScrubResponse { nodes } = post(admin, "/v1/scrub").await?;
    let (mut open, mut unwell) = (Vec::new(), Vec::new());
    for ScrubBegun { name, started_at_millis } in nodes {
        match started_at_millis {
            Some(since) => open.push((name, since, Instant::now())),
            None => {
                let why = "it does not answer, is not yet a member, or runs an older release";
                tell(Line::Finding(format!("{name}: not checked: {why}"))).await;
                unwell.push(name);
            }
        }
    }
    if no_wait {
        open.clear();
    } else {
        let begun = "The nodes are checking their data. This continues if you stop this command";
        tell(Line::Progress(begun.to_owned())).await;
    }
    while !open.is_empty() {
        sleep(LOOK_EVERY).await;
        let status = match status(admin).await {
            Err(error) if A::is_unreachable(&error) => ClusterStatus::default(),
            status => status?,
        };
        for (name, since, heard_at) in std::mem::take(&mut open) {
            let node = status.nodes.iter().find(|node| node.name == name);
            let (result, heard_at) = match node.and_then(|node| node.scrub.as_ref()) {
                Some(scrub) => (scrub.result_since(since), Instant::now()),
                None if heard_at.elapsed() < SILENCE_MAX => (None, heard_at),
                None => (Some(Err("no result: it does not answer any more".to_owned())), heard_at),
            };
            let Some(result) = result else {
                open.push((name, since, heard_at));
                continue;
            };
            unwell.extend(result.is_err().then(|| name.clone()));
            let (Ok(line) | Err(line)) = result;
            tell(Line::Finding(format!("{name}: {line}"))).await;
        }
    }
    Ok(if !unwell.is_empty() {
        Verdict::Failed(format!("not verified as healthy: {}", unwell.join(", ")))
    } else if no_wait {
        Verdict::Passed(format!(
            "The nodes are checking their data. {results_in} shows the results"
        ))
    } else {
        Verdict::Passed("All data is healthy".to_owned())
    })
}
