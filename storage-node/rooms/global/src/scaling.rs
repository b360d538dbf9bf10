//! DescribeTableReplicaAutoScaling and UpdateTableReplicaAutoScaling, across all Regions of a table (ADR 0046).
//!
//! An update reaches another Region as a [`Ticket`], with which that Region fetches it. So a copy of a cluster changes no other Region.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use futures::future::join_all;
use parking_lot::Mutex;
use serde_json::{Value, json};
use stator_catalog::Table;
use stator_catalog::message::{DataAnswer, DataRequest};
use stator_catalog::rows::global::GlobalRow;
use stator_kit::task::boxed;
use stator_model::error::{ApiError, ErrorCode};
use stator_scaling::{Command, ReplicaUpdate, describe_replicas};
use stator_tables::describe::table_description;
use tokio::time::Instant;

use super::protocol::{Ask, Problem, Reply, Request, ScalingStep, Ticket};
use super::{GlobalTables, soon};

const READ_TIMEOUT: Duration = Duration::from_secs(3);
const UPDATE_TIMEOUT: Duration = Duration::from_secs(10);

/// The bodies of the updates that are running on this node, by the id of their ticket.
#[derive(Default)]
pub struct HeldUpdates(Mutex<BTreeMap<u128, Bytes>>);

/// A guard that keeps an update's body available until it is dropped.
struct Held<'a> {
    updates: &'a HeldUpdates,
    id: u128,
}

impl HeldUpdates {
    /// Returns the body of the update with this ticket id, or `None` if it does not run on this node.
    pub fn get(&self, id: u128) -> Option<Bytes> {
        self.0.lock().get(&id).cloned()
    }

    fn hold(&self, id: u128, body: &[u8]) -> Held<'_> {
        self.0.lock().insert(id, Bytes::copy_from_slice(body));
        Held { updates: self, id }
    }
}

impl Drop for Held<'_> {
    fn drop(&mut self) {
        self.updates.0.lock().remove(&self.id);
    }
}

impl GlobalTables {
    /// Returns the response of DescribeTableReplicaAutoScaling. A Region that does not answer appears without its settings.
    ///
    /// # Errors
    /// This Region's catalog cannot be read.
    #[boxed]
    pub async fn describe_auto_scaling(&self, table: &Table) -> Result<Value, ApiError> {
        self.cluster.barrier(soon()).await?;
        let answers = self.ask_about_scaling(table, &others(table), ScalingStep::Describe).await;
        let mut replicas = vec![self.auto_scaler.describe_replica(table)];
        replicas.extend(answers.into_iter().flatten());
        let described = table_description(table, self.cluster.now_millis(), &self.cluster.sizes());
        Ok(describe_replicas(&json!(described), replicas))
    }

    /// Applies the UpdateTableReplicaAutoScaling request in `body`. All Regions check their parts before any applies its own.
    /// Repeating an update is safe.
    ///
    /// # Errors
    /// The caller's error, or a 503 if a Region does not answer. The message says whether anything may have changed.
    #[boxed]
    pub async fn update_auto_scaling(&self, table: &Table, body: &[u8]) -> Result<(), ApiError> {
        let (name, own) = (&table.row.name, self.cluster.region());
        let update = ReplicaUpdate::parse(body).map_err(refusal)?;
        let regions = [vec![own], others(table)].concat();
        let mut changed = update.changed(name, &regions).map_err(refusal)?;
        changed.retain(|region| *region != own);
        let own_part = || update.command(name, own).map_err(refusal);
        if let Some(command) = own_part()? {
            self.auto_scaler.check(command).map_err(refusal)?;
        }
        let held = self.scaling_updates.hold(self.cluster.random.next_u128(), body);
        let ticket = Ticket { node: self.cluster.node_id(), id: held.id };
        for answer in self.ask_about_scaling(table, &changed, ScalingStep::Check(ticket)).await {
            answer.map_err(|failure| failure.with("Nothing was changed"))?;
        }
        if let Some(command) = own_part()? {
            self.auto_scaler.execute(&command, soon()).await?.map_err(refusal)?;
        }
        for answer in self.ask_about_scaling(table, &changed, ScalingStep::Apply(ticket)).await {
            answer
                .map_err(|failure| failure.with("The update may be applied in part; repeat it"))?;
        }
        Ok(())
    }

    /// Gives a new replica the auto scaling settings that the table has in `source`.
    pub(super) async fn inherit_auto_scaling(
        &self,
        table: &Table,
        source: &str,
    ) -> Result<(), Problem> {
        if table.row.billing.on_demand {
            return Ok(());
        }
        let (name, own) = (&table.row.name, self.cluster.region());
        let ask = request(table, Ask::AutoScaling(ScalingStep::Describe));
        let described = match self
            .call_through(self.relay_of(table, source), source, &ask, UPDATE_TIMEOUT)
            .await?
            .reply
        {
            Reply::AutoScaling(described) => described,
            reply => return Err(problem_of(source, reply)),
        };
        let outcome = match described
            .and_then(|described| ReplicaUpdate::inherited(&described, own)?.command(name, own))
        {
            Ok(Some(command)) => self.auto_scaler.execute(&command, soon()).await?.map(drop),
            other => other.map(drop),
        };
        if let Err(error) = outcome {
            tracing::warn!(
                table = name,
                source,
                problem = error.message,
                "a new replica cannot inherit auto scaling"
            );
        }
        Ok(())
    }

    /// Answers [`Ask::AutoScaling`].
    pub(super) async fn scale_for(
        &self,
        caller: &str,
        table: &Table,
        step: ScalingStep,
    ) -> Result<Reply, ApiError> {
        if let ScalingStep::Check(ticket) | ScalingStep::Apply(ticket) = step {
            let body = match self.fetch_update(caller, table, ticket).await {
                Ok(body) => body,
                Err(reason) => return Ok(Reply::Failed(reason)),
            };
            let outcome = match (self.own_part(table, &body), step) {
                (Ok(Some(command)), ScalingStep::Apply(_)) => {
                    let outcome = self.auto_scaler.execute(&command, soon()).await?;
                    tracing::info!(table = table.row.name, caller, "a Region sets auto scaling");
                    self.cluster.barrier(soon()).await?;
                    outcome.map(drop)
                }
                (Ok(Some(command)), _) => self.auto_scaler.check(command),
                (other, _) => other.map(drop),
            };
            if let Err(error) = outcome {
                return Ok(Reply::AutoScaling(Err(error)));
            }
        }
        Ok(Reply::AutoScaling(Ok(self.auto_scaler.describe_replica(table))))
    }

    /// Fetches the update that `ticket` names from `caller`. Returns the request body, or the reason why there is none.
    async fn fetch_update(
        &self,
        caller: &str,
        table: &Table,
        ticket: Ticket,
    ) -> Result<String, String> {
        let fetch = request(table, Ask::ScalingUpdate(ticket));
        match self.call(caller, &fetch, READ_TIMEOUT).await.map(|answer| answer.reply) {
            Ok(Reply::ScalingUpdate(Some(body))) => Ok(body),
            Ok(Reply::ScalingUpdate(None)) => {
                Err(format!("the cluster that it knows as {caller} has no such update"))
            }
            Ok(reply) => Err(problem_of(caller, reply).text),
            Err(problem) => Err(problem.text),
        }
    }

    /// Answers [`Ask::ScalingUpdate`] with the update's body, from the node that holds it.
    pub(super) async fn redeem(&self, Ticket { node, id }: Ticket) -> Result<Reply, ApiError> {
        let body = if node == self.cluster.node_id() {
            self.scaling_updates.get(id)
        } else if self.cluster.catalog.current().nodes.contains_key(&node) {
            let deadline = Instant::now() + READ_TIMEOUT;
            match self.cluster.call(node, &DataRequest::ScalingUpdate(id), deadline).await {
                Ok(DataAnswer::ScalingUpdate(body)) => body,
                _ => return Err(ApiError::unavailable("the node with the update does not answer")),
            }
        } else {
            None
        };
        Ok(Reply::ScalingUpdate(body.map(|body| String::from_utf8_lossy(&body).into_owned())))
    }

    /// Returns the command for this Region's part of the update in `body`, or `None` if it has no part.
    fn own_part(
        &self,
        table: &Table,
        body: &str,
    ) -> Result<Option<Command>, stator_scaling::Error> {
        ReplicaUpdate::parse(body.as_bytes())?.command(&table.row.name, self.cluster.region())
    }

    /// Sends `step` to all `regions` concurrently. Returns the settings or the failure of each, in that order.
    async fn ask_about_scaling(
        &self,
        table: &Table,
        regions: &[&str],
        step: ScalingStep,
    ) -> Vec<Result<Value, Failure>> {
        let request = request(table, Ask::AutoScaling(step));
        let within = match step {
            ScalingStep::Describe => READ_TIMEOUT,
            ScalingStep::Check(_) => 2 * READ_TIMEOUT,
            ScalingStep::Apply(_) => UPDATE_TIMEOUT,
        };
        let calls: Vec<_> =
            regions.iter().map(|region| self.call(region, &request, within)).collect();
        let answers = regions.iter().zip(join_all(calls).await);
        let outcomes = answers.map(|(region, answer)| match answer.map(|answer| answer.reply) {
            Ok(Reply::AutoScaling(Ok(replica))) => Ok(replica),
            Ok(Reply::AutoScaling(Err(error))) => Err(Failure::Refused(stator_scaling::Error {
                message: format!("{region} refuses its part: {}", error.message),
                ..error
            })),
            Ok(reply) => Err(Failure::Unanswered(problem_of(region, reply))),
            Err(problem) => Err(Failure::Unanswered(problem)),
        });
        outcomes.collect()
    }
}

/// Why another Region has not confirmed a step.
enum Failure {
    Refused(stator_scaling::Error),
    Unanswered(Problem),
}

impl Failure {
    /// Returns the client's error. `outcome` tells the client whether anything has changed.
    fn with(self, outcome: &str) -> ApiError {
        match self {
            Self::Refused(error) => {
                let message = format!("{outcome}: {}", error.message);
                refusal(stator_scaling::Error { message, ..error })
            }
            Self::Unanswered(problem) => {
                ApiError::unavailable(format!("{outcome}: {}", problem.text))
            }
        }
    }
}

fn problem_of(region: &str, reply: Reply) -> Problem {
    match reply {
        Reply::NotAdmitted => Problem::waiting(format!(
            "the replica in {region} is not replicating; see `stator replica status` in {region}"
        )),
        reply => Problem::of_reply(region, reply),
    }
}

/// Returns the other Regions that have a replica of the table.
pub(super) fn others(table: &Table) -> Vec<&str> {
    let replicas = table.row.global().into_iter().flat_map(GlobalRow::replicas);
    replicas.map(|(region, _)| region.as_str()).collect()
}

fn request(table: &Table, ask: Ask) -> Request {
    Request::first(&table.row.name, table.row.global(), ask)
}

fn refusal(error: stator_scaling::Error) -> ApiError {
    let code = ErrorCode::from_name(error.code.into()).unwrap_or(ErrorCode::ValidationException);
    ApiError::new(code, error.message)
}
