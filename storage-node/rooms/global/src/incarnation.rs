//! How an incarnation of a replica begins and ends, and how it gets members. Pure.

use stator_catalog::life::Event;
use stator_catalog::rows::global::{DutyRow, GlobalExtras, GlobalRow};

use super::adopt::{adopt, change_member};
use super::link::AHEAD_MILLIS_MAX;
use super::proof::note_kept_items;
use super::protocol::ReplicaState;
use super::upkeep::ask_for_comparison;

/// Returns the row of the next incarnation in `region`. It keeps the list of Regions, and forgets all progress with them.
pub(super) fn next_incarnation(earlier: GlobalRow, region: &str, now_millis: u64) -> GlobalRow {
    // No other Region has accepted an incarnation from a clock that was far ahead.
    let next = Some(earlier.incarnation().saturating_add(1))
        .filter(|next| *next <= now_millis + AHEAD_MILLIS_MAX);
    let GlobalRow { mut members, stamps, merges, created_by, applied_overrides, extras, .. } =
        earlier;
    for member in members.values_mut() {
        (member.incarnation, member.delivered_millis) = (0, 0);
    }
    members.entry(region.to_owned()).or_default().incarnation =
        now_millis.max(next.unwrap_or_default());
    let GlobalExtras { index_overrides, applied_index_overrides, .. } = extras;
    GlobalRow {
        region: region.to_owned(),
        members,
        stamps,
        merges,
        created_by,
        applied_overrides,
        extras: GlobalExtras {
            index_overrides,
            applied_index_overrides,
            ..GlobalExtras::default()
        },
        ..GlobalRow::default()
    }
}

/// Makes a new incarnation one that an administrator has asked to rejoin. With `keeps_items` it serves at once, as it is.
pub(super) fn begin_rejoin(global: &mut GlobalRow, keeps_items: bool) {
    global.is_commanded = true;
    if keeps_items {
        note_kept_items(global);
    } else {
        // A setting without a stamp follows the other Regions.
        global.stamps.clear();
        global.advance(Event::Rejoin);
    }
}

/// Returns the row of the replica that `creator` has asked for in `region`.
pub(super) fn new_replica(creator: &ReplicaState, region: &str, now_millis: u64) -> GlobalRow {
    let mut global = GlobalRow {
        region: region.to_owned(),
        created_by: Some(creator.region.clone()),
        stamps: creator.stamps.clone(),
        ..GlobalRow::default()
    };
    let incarnation = now_millis.max(creator.member(region).incarnation.saturating_add(1));
    global.members.entry(region.to_owned()).or_default().incarnation = incarnation;
    global.advance(Event::CopyBegins(&creator.region));
    adopt(&mut global, creator, now_millis);
    global
}

/// Adds `region` to the members, or brings it back if it was removed.
///
/// A member that is new here gets the change time 0. So if another Region knows that it was removed, that removal wins.
pub(super) fn add_member(global: &mut GlobalRow, region: &str, now_millis: u64) {
    // An earlier rejoin does not cover a Region that it has not named.
    global.is_commanded &= global.current_millis == 0 || global.members.contains_key(region);
    if global.members.entry(region.to_owned()).or_default().is_removed {
        change_member(global, region, now_millis).is_removed = false;
        let link = global.link_mut(region);
        link.duty.take_if(|duty| *duty != DutyRow::Copy);
        link.problem = None;
        // The stream may have been off since the removal, so the Region must compare its items.
        ask_for_comparison(link, now_millis);
    }
    if global.current_millis == 0 {
        global.horizon_millis = 0;
    }
}

/// Ends replication in this Region, and with it a deletion or disassociation that is under way.
pub(super) fn detach(global: &mut GlobalRow, now_millis: u64) {
    global.advance(Event::Detach(now_millis));
    if let Some(own) = global.members.get_mut(&global.region) {
        own.is_removed = false;
    }
}
