//! Waits for work that the service does in the background, and for a service that is not there yet.

use std::time::Duration;

use anyhow::{Context as _, Result, bail};
use serde_json::json;
use stator_client::{CallError, Client, Outage, Pause};
use stator_kit::ops::Readiness;
use stator_model::table::IndexStatus;
use tokio::time::Instant;

use crate::advice::advice;
use crate::output::{harmless, say};
use crate::progress;
use crate::table::{Description, describe_or_explain, replication_problem};

/// Enough to restore or index a large table.
const HOURS_MAX: u64 = 12;

/// `goal` completes "waiting until".
pub(crate) async fn until(goal: &str, is_reached: impl AsyncFn() -> Result<bool>) -> Result<()> {
    let _spinner = progress::spinner(&format!("waiting until {goal}"));
    let deadline = Instant::now() + Duration::from_secs(HOURS_MAX * 3600);
    let mut pause = Pause::default();
    while !is_reached().await.with_context(|| format!("while waiting until {goal}"))? {
        if Instant::now() >= deadline {
            bail!(
                "stopped waiting until {goal} after {HOURS_MAX} hours; the work is not cancelled"
            );
        }
        pause.wait().await;
    }
    Ok(())
}

/// Waits until a table and its indexes are active. A replica that only a person or another Region can make active ends the wait.
pub(crate) async fn until_active(client: &Client, table: &str) -> Result<()> {
    let is_active = async || {
        let described = describe_or_explain(client, table).await?;
        let table = Description::read(&described)?;
        table.check_accessible()?;
        let indexes = table.indexes().filter_map(|index| index.index_status.as_ref());
        let held_up = replication_problem(&described).filter(|_| table.table_status == "UPDATING");
        let is_done = indexes.into_iter().all(|status| status == "ACTIVE")
            && table.vector_indexes.iter().all(|index| index.index_status == IndexStatus::Active)
            && (table.table_status == "ACTIVE" || held_up.is_some());
        if let Some(problem) = held_up.filter(|_| is_done) {
            say(&format!("the table stays UPDATING: {}", harmless(problem)));
        }
        Ok(is_done)
    };
    until(&format!("table {table} is active"), is_active).await
}

/// Waits until the endpoint answers a DescribeTable of `table`, with whatever result. `what` completes "waiting for".
///
/// There is no deadline: a worker that ended would only be started again, later and later. Its readiness and its log say why it waits.
pub(crate) async fn for_database(what: &str, client: &Client, table: &str, readiness: &Readiness) {
    let (request, mut pause) = (json!({"TableName": table}).to_string(), Pause::default());
    let mut told = None;
    while let Err(error) = client.call_once("DescribeTable", request.clone().into()).await
        && may_pass(&error)
    {
        let reason = format!("waiting for {what}: {error}");
        if told.as_ref() != Some(&reason) {
            say(&reason);
            if let Some(advice) = advice(&error, false) {
                say(&format!("hint: {advice}"));
            }
            readiness.set_not_ready(reason.clone());
            told = Some(reason);
        }
        pause.wait().await;
    }
    readiness.set_not_ready("starting".to_owned());
}

/// A wrong key or certificate does not, so the caller's next request fails with it.
fn may_pass(error: &CallError) -> bool {
    match error {
        CallError::Unreachable { outage, .. } => {
            matches!(outage, Outage::NoConnection | Outage::Closed | Outage::NoAnswer)
        }
        CallError::Refused(refused) => refused.code.is_retryable(),
        CallError::Declined(_) | CallError::NotServed { .. } => false,
    }
}
