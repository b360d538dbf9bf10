//! UpdateTable with `ReplicaUpdates`. The plan notes a duty, which the link to that Region carries out.
//!
//! The duties of a new replica are `Create`, then `AwaitCopy` until the replica is filled. Those of a deletion are `Drain`, which
//! fetches the replica's last writes, then `Delete`, which asks it to delete its table. That replica drains itself first
//! ([`leave`](super::leave)), and so does a local one that is disassociated.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use futures::future::try_join_all;
use stator_catalog::life::{Event, Life};
use stator_catalog::message::ControlOperation;
use stator_catalog::rows::CountersRow;
use stator_catalog::rows::global::{
    Departure, DutyRow, GlobalRow, IndexOverridesRow, LinkRow, OverridesRow,
};
use stator_catalog::{CatalogState, Table};
use stator_core::change::{Change, change_of};
use stator_kit::task::boxed;
use stator_model::error::{ApiError, ErrorCode};
use stator_model::operations::{
    ReplicaAction, ReplicaRegion, UpdateTableRequest, UpdateTableResponse, replica_exists,
};
use stator_model::table::{TableClass, TableStatus};
use stator_tables::describe::table_description;

use super::adopt::must_encrypt;
use super::plan::{
    GlobalCommand, GlobalPlanner, active, check_level, check_level_4, check_region, fit_level,
};
use super::protocol::{Ask, Problem, Reply, Request, to_json};
use super::scaling::others;
use super::{GlobalTables, soon};
use crate::adopt::{change_member, remove_member};

const PROBE_TIMEOUT: Duration = Duration::from_secs(5);

impl GlobalTables {
    /// Carries out an UpdateTable request with `ReplicaUpdates` or `DisassociationProtectionEnabled`, after probing the Regions that
    /// it concerns. Returns the response body.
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
            let regions = match action {
                ReplicaAction::Disassociate => {
                    check_disassociation(&state, table)?;
                    others(table)
                }
                _ => vec![replica.region()],
            };
            probes.extend(regions.into_iter().map(|region| self.probe(table, action, region)));
        }
        check_level(&state)?;
        if request.disassociation_protection_enabled.is_some() {
            check_level_4(&state, "DisassociationProtectionEnabled")?;
        }
        try_join_all(probes).await?;
        let command = GlobalCommand::UpdateReplicas {
            request: String::from_utf8_lossy(&request.to_json()).into_owned(),
        };
        self.cluster.control(ControlOperation::Global, to_json(&command), soon()).await
    }

    /// Checks that the table is encrypted in every other Region, before it gets a customer managed key.
    #[boxed]
    pub async fn check_replicas_encrypted(&self, name: &str) -> Result<(), ApiError> {
        let Some(table) = self.cluster.catalog.table(name) else { return Ok(()) };
        let Some(global) = table.row.global() else { return Ok(()) };
        let request = Request::first(name, Some(global), Ask::State);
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
    /// The deletion of a replica that does not answer begins all the same, and waits for it.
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
        let request = Request::first(name, table.row.global(), Ask::State);
        match (action, self.call(region, &request, PROBE_TIMEOUT).await.map(|answer| answer.reply))
        {
            (ReplicaAction::Create, Ok(Reply::NoTable { .. })) => Ok(()),
            (ReplicaAction::Create, Ok(Reply::Failed(reason))) => {
                Err(ApiError::unavailable(format!("{region} cannot answer: {reason}")))
            }
            (ReplicaAction::Create, Ok(_)) => Err(replica_exists(name)),

            (ReplicaAction::Create, Err(problem)) => Err(ApiError::validation(problem.text)),
            (ReplicaAction::Disassociate, Ok(Reply::State(_))) => Ok(()),
            (ReplicaAction::Disassociate, answer) => {
                let problem =
                    answer.map_or_else(|problem| problem, |reply| Problem::of_reply(region, reply));
                Err(ApiError::validation(format!(
                    "All replicas must be reachable for a disassociation, but {}",
                    problem.text
                )))
            }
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
        if request.disassociation_protection_enabled.is_some() && !table.row.has_replicas() {
            return Err(ApiError::invalid_parameter(
                "DisassociationProtectionEnabled needs a table with replicas",
            ));
        }
        let mut global = self.attached(table)?;
        check_settled(global.life())?;
        if let Some(is_protected) = request.disassociation_protection_enabled {
            global.extras.allows_disassociation = !is_protected;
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
                    self.override_indexes(&mut global, table, replica, true)?;
                    *global.link_mut(region) = LinkRow {
                        duty: Some(DutyRow::Create),
                        seeded_millis: Some(now_millis),
                        ..LinkRow::default()
                    };
                }
                ReplicaAction::Update => {
                    let member = change_member(&mut global, region, now_millis);
                    member.overrides = overridden(member.overrides, replica);
                    self.override_indexes(&mut global, table, replica, false)?;
                }
                ReplicaAction::Disassociate => {
                    check_disassociation(self.state, table)?;
                    global.advance(Event::Leave(Departure::Disassociation));
                }
                ReplicaAction::Delete if link.progress.incarnation == 0 => {
                    remove_member(&mut global, region, now_millis)
                }
                ReplicaAction::Delete => {
                    global.link_mut(region).duty = Some(DutyRow::Drain { since_millis: now_millis })
                }
            }
        }
        fit_level(&mut global, self.state.formats.level);
        let table = Table::new(self.replicating(table, global, counters)?, self.cluster);
        let mut table_description = table_description(&table, now_millis, self.planner.sizes);
        if !request.replica_updates.is_empty() {
            table_description.table_status = TableStatus::Updating;
        }
        Ok(change_of(&table.row, UpdateTableResponse { table_description }.to_json()))
    }

    /// Records the indexes that `replica` names, with their overrides. A new replica forgets those of an earlier one in its Region.
    fn override_indexes(
        self,
        global: &mut GlobalRow,
        table: &Table,
        replica: &ReplicaRegion,
        is_new: bool,
    ) -> Result<(), ApiError> {
        let held = global.extras.index_overrides.get(replica.region()).cloned().unwrap_or_default();
        let mut by_index = if is_new { BTreeMap::new() } else { held.by_index.clone() };
        for index in &replica.global_secondary_indexes {
            let name = index.index_name.clone().unwrap_or_default();
            if !table.row.global_secondary_indexes().any(|held| held.name == name) {
                return Err(ApiError::invalid_parameter(format!(
                    "The table has no global secondary index {name}"
                )));
            }
            if index.read_units().or_else(|| index.read_limit()).is_some() {
                check_level_4(self.state, "the overrides of a replica's index")?;
            }
            let overrides = by_index.entry(name).or_default();
            overrides.read_units = index.read_units().or(overrides.read_units);
            overrides.read_limit =
                index.read_limit().or(overrides.read_limit).filter(|limit| *limit > 0);
        }
        if by_index != held.by_index {
            let changed_millis = self.planner.now_millis.max(held.changed_millis.saturating_add(1));
            global.extras.index_overrides.insert(
                replica.region().to_owned(),
                IndexOverridesRow { changed_millis, by_index },
            );
        }
        Ok(())
    }
}

/// Refuses a change of the replicas unless the local one is an established member.
fn check_settled(life: Life) -> Result<(), ApiError> {
    let message = match life {
        _ if life.is_settled() => return Ok(()),
        Life::Outdated | Life::Rejoining => {
            "The table has to rejoin its replicas before they can be changed"
        }
        _ => "The resource which you are attempting to change is in use.",
    };
    Err(ApiError::new(ErrorCode::ResourceInUseException, message))
}

/// Refuses to disassociate a replica that is protected against it.
fn check_disassociation(state: &CatalogState, table: &Table) -> Result<(), ApiError> {
    check_level_4(state, "Disassociate")?;
    if !table.row.global().is_some_and(|global| global.extras.allows_disassociation) {
        return Err(ApiError::validation(
            "The replica is protected against disassociation. Set DisassociationProtectionEnabled to false first.",
        ));
    }
    Ok(())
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
