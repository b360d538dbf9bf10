//! DescribeTableReplicaAutoScaling and UpdateTableReplicaAutoScaling, across all Regions of a table (ADR 0046).
//!
//! An update reaches another Region as a [`Ticket`], with which that Region fetches it. So a copy of a cluster changes nothing.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use futures::future::join_all;
use parking_lot::Mutex;
use serde_json::{Value, json};
use stator_model::error::{ApiError, ErrorCode};
use stator_scaling::{Command, ReplicaUpdate, describe_replicas};
use tokio::time::Instant;

use super::protocol::{Ask, Problem, Reply, Request, Ticket};
use super::{GlobalTables, soon};
use crate::cluster::catalog::Table;
use crate::cluster::catalog::rows::global::GlobalRow;
use crate::cluster::message::{DataAnswer, DataRequest};

const READ_TIMEOUT: Duration = Duration::from_secs(3);
const UPDATE_TIMEOUT: Duration = Duration::from_secs(10);

/// The bodies of the updates that are running on this node, by the id of their ticket.
#[derive(Default)]
pub(in crate::cluster) struct HeldUpdates(Mutex<BTreeMap<u128, Bytes>>);

struct Held<'a> {
    updates: &'a HeldUpdates,
    id: u128,
}

impl HeldUpdates {
    pub(in crate::cluster) fn get(&self, id: u128) -> Option<Bytes> {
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
    /// Returns the response. A Region that does not answer appears without its settings.
    ///
    /// # Errors
    /// This Region's catalog cannot be read.
    pub async fn describe_auto_scaling(&self, table: &Table) -> Result<Value, ApiError> {
        self.cluster.barrier(soon()).await?;
        let answers = self.ask_about_scaling(table, &others(table), None).await;
        let mut replicas = vec![self.auto_scaler.describe_replica(table)];
        replicas.extend(answers.into_iter().flatten());
        let described = table.description(self.cluster.now_millis(), &self.cluster.sizes());
        Ok(describe_replicas(&json!(described), replicas))
    }

    /// Each Region applies its part wholly or not at all. Repeating an update is safe.
    ///
    /// # Errors
    /// The caller's error, or a 503 if a Region does not answer. The message says whether other Regions may have changed.
    pub async fn update_auto_scaling(&self, table: &Table, body: &[u8]) -> Result<(), ApiError> {
        let (name, own) = (&table.row.name, self.cluster.region());
        let update = ReplicaUpdate::parse(body).map_err(refusal)?;
        let regions = [vec![own], others(table)].concat();
        let mut changed = update.changed(name, &regions).map_err(refusal)?;
        changed.retain(|region| *region != own);
        for answer in self.ask_about_scaling(table, &changed, None).await {
            answer.map_err(|failure| failure.with("Nothing was changed."))?;
        }
        if let Some(command) = update.command(name, own).map_err(refusal)? {
            self.auto_scaler.execute(&command, soon()).await?.map_err(refusal)?;
        }
        let held = self.scaling_updates.hold(self.cluster.random.next_u128(), body);
        let ticket = Ticket { node: self.cluster.node_id(), id: held.id };
        for answer in self.ask_about_scaling(table, &changed, Some(ticket)).await {
            answer.map_err(|failure| failure.with("Other Regions may have applied the update."))?;
        }
        Ok(())
    }

    /// Answers [`Ask::AutoScaling`].
    pub(super) async fn scale_for(
        &self,
        caller: &str,
        table: &Table,
        ticket: Option<Ticket>,
    ) -> Result<Reply, ApiError> {
        if let Some(ticket) = ticket {
            let fetch = request(table, Ask::ScalingUpdate(ticket));
            let body = match self.call(caller, &fetch, READ_TIMEOUT).await.map(|one| one.reply) {
                Ok(Reply::ScalingUpdate(Some(body))) => body,
                Ok(Reply::ScalingUpdate(None)) => {
                    let reason =
                        format!("the cluster that it knows as {caller} has no such update");
                    return Ok(Reply::Failed(reason));
                }
                Ok(reply) => return Ok(Reply::Failed(Problem::of_reply(caller, reply).text)),
                Err(problem) => return Ok(Reply::Failed(problem.text)),
            };
            let outcome = match self.own_part(table, &body) {
                Ok(Some(command)) => self.auto_scaler.execute(&command, soon()).await?.map(drop),
                other => other.map(drop),
            };
            if let Err(error) = outcome {
                return Ok(Reply::AutoScaling(Err(error)));
            }
            tracing::info!(table = table.row.name, caller, "another Region changed auto scaling");
            self.cluster.barrier(soon()).await?;
        }
        Ok(Reply::AutoScaling(Ok(self.auto_scaler.describe_replica(table))))
    }

    /// Answers [`Ask::ScalingUpdate`].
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

    fn own_part(
        &self,
        table: &Table,
        body: &str,
    ) -> Result<Option<Command>, stator_scaling::Error> {
        ReplicaUpdate::parse(body.as_bytes())?.command(&table.row.name, self.cluster.region())
    }

    async fn ask_about_scaling(
        &self,
        table: &Table,
        regions: &[&str],
        ticket: Option<Ticket>,
    ) -> Vec<Result<Value, Failure>> {
        let request = request(table, Ask::AutoScaling(ticket));
        let within = if ticket.is_some() { UPDATE_TIMEOUT } else { READ_TIMEOUT };
        let calls: Vec<_> =
            regions.iter().map(|region| self.call(region, &request, within)).collect();
        let answers = regions.iter().zip(join_all(calls).await);
        let outcomes = answers.map(|(region, answer)| match answer.map(|answer| answer.reply) {
            Ok(Reply::AutoScaling(Ok(replica))) => Ok(replica),
            Ok(Reply::AutoScaling(Err(error))) => Err(Failure::Refused(stator_scaling::Error {
                message: format!("{region} refuses its part: {}", error.message),
                ..error
            })),
            Ok(reply) => Err(Failure::Unanswered(Problem::of_reply(region, reply))),
            Err(problem) => Err(Failure::Unanswered(problem)),
        });
        outcomes.collect()
    }
}

enum Failure {
    Refused(stator_scaling::Error),
    Unanswered(Problem),
}

impl Failure {
    fn with(self, outcome: &str) -> ApiError {
        match self {
            Self::Refused(error) => {
                let message = format!("{outcome} {}", error.message);
                refusal(stator_scaling::Error { message, ..error })
            }
            Self::Unanswered(problem) => {
                ApiError::unavailable(format!("{outcome} {}", problem.text))
            }
        }
    }
}

fn others(table: &Table) -> Vec<&str> {
    let replicas = table.row.global().into_iter().flat_map(GlobalRow::replicas);
    replicas.map(|(region, _)| region.as_str()).collect()
}

fn request(table: &Table, ask: Ask) -> Request {
    let incarnation = table.row.global().map_or(0, GlobalRow::incarnation);
    Request { table: table.row.name.clone(), incarnation, state_digest: 0, ask }
}

fn refusal(error: stator_scaling::Error) -> ApiError {
    let code = ErrorCode::from_name(error.code.into()).unwrap_or(ErrorCode::ValidationException);
    ApiError::new(code, error.message)
}
