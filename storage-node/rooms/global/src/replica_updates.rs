//! UpdateTable with `ReplicaUpdates`. The plan notes a duty, which the link to that Region carries out.
//!
//! The duties of a new replica are `Create`, then `AwaitCopy` until the replica is filled. Those of a deletion are `Drain`, which
//! fetches the replica's last writes, then `Delete`, which asks it to delete its table.

use std::time::Duration;

use bytes::Bytes;
use futures::future::try_join_all;
use stator_catalog::Table;
use stator_catalog::message::ControlOperation;
use stator_catalog::rows::CountersRow;
use stator_catalog::rows::global::{DutyRow, GlobalRow, LinkRow, OverridesRow, PhaseRow};
use stator_core::change::{Change, change_of};
use stator_kit::task::boxed;
use stator_model::error::{ApiError, ErrorCode};
use stator_model::operations::{
    ReplicaAction, ReplicaRegion, UpdateTableRequest, UpdateTableResponse, replica_exists,
};
use stator_model::table::{TableClass, TableStatus};
use stator_tables::describe::table_description;

use super::adopt::must_encrypt;
use super::plan::{GlobalPlanner, Order, active, check_level, check_region};
use super::protocol::{Ask, Problem, Reply, Request, to_json};
use super::{GlobalTables, soon};
use crate::adopt::{change_member, remove_member};

const PROBE_TIMEOUT: Duration = Duration::from_secs(5);

impl GlobalTables {
    /// Carries out an UpdateTable request with `ReplicaUpdates`, after probing the Regions that it names. Returns the response
    /// body.
    ///
    /// # Errors
    /// The caller's error, also for what another Region would refuse.
    #[boxed]
    pub async fn update_replicas(&self, request: &UpdateTableRequest) -> Result<Bytes, ApiError> {
        self.cluster.barrier(soon()).await?;
        let state = self.cluster.catalog.current();
        let table = active(&state, &request.table_name)?;
        let mut probes = Vec::new();
        for (action, replica) in changes(request, table, self.cluster.region())? {
            probes.push(self.probe(table, action, replica.region()));
        }
        check_level(&state)?;
        try_join_all(probes).await?;
        let order = Order::UpdateReplicas {
            request: String::from_utf8_lossy(&request.to_json()).into_owned(),
        };
        self.cluster.control(ControlOperation::Global, to_json(&order), soon()).await
    }

    /// Checks that the table is encrypted in every other Region, before it gets a customer managed key.
    #[boxed]
    pub async fn check_replicas_encrypted(&self, name: &str) -> Result<(), ApiError> {
        let Some(table) = self.cluster.catalog.table(name) else { return Ok(()) };
        let Some(global) = table.row.global() else { return Ok(()) };
        let request = Request {
            table: name.to_owned(),
            incarnation: global.incarnation(),
            state_digest: 0,
            ask: Ask::State,
        };
        let regions = Vec::from_iter(global.replicas().map(|(region, _)| region));
        for region in regions {
            let reason = match self
                .call(region, &request, PROBE_TIMEOUT / 2)
                .await
                .map(|answer| answer.reply)
            {
                Ok(Reply::State(other)) if other.is_encrypted => continue,
                Ok(Reply::State(_)) => must_encrypt(region),
                Ok(reply) => Problem::of_reply(region, reply).text,
                Err(problem) => problem.text,
            };
            return Err(ApiError::validation(format!(
                "Every replica must confirm its encryption first: {reason}"
            )));
        }
        Ok(())
    }

    /// Asks `region` for its state, and fails if it would refuse `action`.
    ///
    /// A replica that does not answer can be deleted. It then keeps its table.
    async fn probe(
        &self,
        table: &Table,
        action: ReplicaAction,
        region: &str,
    ) -> Result<(), ApiError> {
        check_region(region)?;
        if action == ReplicaAction::Update {
            return Ok(());
        }
        let name = &table.row.name;
        let incarnation = table.row.global().map_or(0, GlobalRow::incarnation);
        let request =
            Request { table: name.clone(), incarnation, state_digest: 0, ask: Ask::State };
        match (action, self.call(region, &request, PROBE_TIMEOUT).await.map(|answer| answer.reply))
        {
            (ReplicaAction::Create, Ok(Reply::NoTable { .. })) => Ok(()),
            (ReplicaAction::Create, Ok(Reply::Failed(reason))) => {
                Err(ApiError::unavailable(format!("{region} cannot answer: {reason}")))
            }
            (ReplicaAction::Create, Ok(_)) => Err(replica_exists(name)),

            (ReplicaAction::Create, Err(problem)) => Err(ApiError::validation(problem.text)),
            (_, Ok(Reply::State(other))) if other.is_protected => {
                Err(ApiError::validation(format!(
                    "The replica in {region} cannot be deleted as it is currently protected against deletion. Disable deletion protection first."
                )))
            }
            (_, Ok(Reply::State(other)))
                if other.created_by.as_deref() != Some(self.cluster.region()) =>
            {
                Err(ApiError::validation(format!(
                    "The replica in {region} cannot be deleted from here, because this Region did not create it. Call DeleteTable there, or keep its data with `stator replica remove`."
                )))
            }
            _ => Ok(()),
        }
    }
}

impl GlobalPlanner<'_> {
    /// Plans the members, overrides and duties that the UpdateTable request in `body` asks for.
    pub(super) fn update_replicas(
        self,
        body: &[u8],
        counters: &CountersRow,
    ) -> Result<Change, ApiError> {
        let (request, now_millis) = (UpdateTableRequest::parse(body)?, self.planner.now_millis);
        let table = active(self.state, &request.table_name)?;
        let mut global = self.attached(table)?;
        if global.phase != PhaseRow::Replicating {
            return Err(ApiError::new(
                ErrorCode::ResourceInUseException,
                "The table has to rejoin its replicas before they can be changed",
            ));
        }
        for (action, replica) in changes(&request, table, &self.cluster.region)? {
            let region = replica.region();
            let link = global.link(region);
            let is_busy =
                global.has_replica(region) && link.duty.is_some() && link.problem.is_none();
            match action {
                _ if is_busy => {
                    return Err(ApiError::new(
                        ErrorCode::ResourceInUseException,
                        "The resource which you are attempting to change is in use.",
                    ));
                }
                ReplicaAction::Create if global.has_replica(region) => {
                    return Err(replica_exists(&table.row.name));
                }
                ReplicaAction::Create => {
                    self.add(&mut global, region)?;
                    change_member(&mut global, region, now_millis).overrides =
                        overridden(OverridesRow::default(), replica);
                    *global.link_mut(region) = LinkRow {
                        duty: Some(DutyRow::Create),
                        seeded_millis: Some(now_millis),
                        ..LinkRow::default()
                    };
                }
                ReplicaAction::Update => {
                    let member = change_member(&mut global, region, now_millis);
                    member.overrides = overridden(member.overrides, replica);
                }
                ReplicaAction::Delete if link.progress.incarnation == 0 => {
                    remove_member(&mut global, region, now_millis)
                }
                ReplicaAction::Delete => {
                    global.link_mut(region).duty = Some(DutyRow::Drain { since_millis: now_millis })
                }
            }
        }
        let table = Table::new(self.replicating(table, global, counters)?, self.cluster);
        let mut table_description = table_description(&table, now_millis, self.planner.sizes);
        table_description.table_status = TableStatus::Updating;
        Ok(change_of(&table.row, UpdateTableResponse { table_description }.to_json()))
    }
}

/// Validates the request's `ReplicaUpdates`, and returns each action with its replica. `local` is this Region.
fn changes<'a>(
    request: &'a UpdateTableRequest,
    table: &Table,
    local: &str,
) -> Result<Vec<(ReplicaAction, &'a ReplicaRegion)>, ApiError> {
    request.check_replicas(local, |region| {
        table.row.global().is_some_and(|global| global.has_replica(region))
            || (region == local && table.row.has_replicas())
    })
}

/// Returns `held` with the overrides that `replica` sets.
fn overridden(held: OverridesRow, replica: &ReplicaRegion) -> OverridesRow {
    OverridesRow {
        read_units: replica.read_units().or(held.read_units),
        read_limit: replica.read_limit().or(held.read_limit).filter(|limit| *limit > 0),
        infrequent_access: replica
            .class()
            .map(|class| class == TableClass::StandardInfrequentAccess)
            .or(held.infrequent_access),
    }
}
