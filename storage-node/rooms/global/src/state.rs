//! What a replica tells another Region about itself, as far as its global row has it. Pure.

use stator_catalog::life::Life;
use stator_catalog::rows::global::{DutyRow, GlobalRow, PhaseRow, ReceiptRow};

use super::adopt::{current_with, has_admitted};
use super::protocol::ReplicaState;
use super::upkeep::synced_until_millis;

/// Returns the state for the Region `reader`, whose replica has `incarnation`. It lacks the table's settings, and its digest.
pub(super) fn state_of(global: &GlobalRow, reader: &str, incarnation: u64) -> ReplicaState {
    let (link, life) = (global.link(reader), global.life());
    let departure = match life {
        Life::Leaving(departure) => Some(departure),
        _ => None,
    };
    ReplicaState {
        region: global.region.clone(),
        cluster_id: global.cluster_id,
        phase: if departure.is_some() { PhaseRow::Replicating } else { global.phase },
        is_copying: life == Life::Copying,
        departure,
        gaps: global.extras.gaps.clone(),
        index_overrides: global.extras.index_overrides.clone(),
        members: global.members.clone(),
        has_items: global.has_items,
        merges: global.merges,
        is_commanded: global.is_commanded,
        stamps: global.stamps.clone(),
        horizon_millis: global.horizon_millis,
        synced_millis: synced_until_millis(global).unwrap_or_default(),
        current_millis: current_with(global, reader, incarnation),
        filled_from: if link.progress.synced_millis > 0 { link.progress.incarnation } else { 0 },
        comparison: link.comparison,
        problem: link.problem.clone(),
        created_by: global.created_by.clone(),
        wants_deletion: matches!(link.duty, Some(DutyRow::Delete { .. })),
        ..ReplicaState::default()
    }
}

/// Whether the Region `reader`, whose replica has `incarnation`, may fetch this replica's items.
pub(super) fn sends_items_to(global: &GlobalRow, reader: &str, incarnation: u64) -> bool {
    global.life().sends_items() && has_admitted(global, reader, incarnation)
}

/// Returns how much this replica has durably fetched from `incarnation` of the Region `reader`.
pub(super) fn receipt_for(
    global: &GlobalRow,
    reader: &str,
    incarnation: u64,
) -> Option<ReceiptRow> {
    let progress = &global.link(reader).progress;
    let has_compared = progress.synced_millis > 0 && progress.uncompared.is_empty();
    (global.life().sends_items() && progress.incarnation == incarnation).then(|| ReceiptRow {
        cursors: progress.cursors.clone(),
        compared: has_compared.then_some(progress.comparison),
    })
}
