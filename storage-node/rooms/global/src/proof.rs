//! Decides which items a rejoin may remove: only those whose deletion another Region can prove (ADR 0052). Pure.
//!
//! A tombstone is one proof, but tombstones are removed. The other proof is that a Region has had the item, and has nothing under its
//! key now. For that each replica knows, for each member, the time before which it has had that member's writes, and the *gaps* in that
//! time. A gap arises where a member was restored, because its last writes before may have arrived nowhere.

use stator_catalog::life::Life;
use stator_catalog::rows::global::{GapRow, GlobalRow};
use stator_group::faults::{self, Fault};
use stator_table::replicated::VersionedItem;
use stator_table::version::{RegionId, Version};

use super::protocol::ReplicaState;

/// Notes that a table, which was created at `created_millis`, is global from now on.
///
/// The table has seen every write since its creation, so a missing item of that time was deleted. Items from before its creation came
/// from a backup, so that time is a gap.
pub(super) fn note_first_incarnation(global: &mut GlobalRow, created_millis: u64) {
    let region = global.region.clone();
    let own = global.members.entry(region.clone()).or_default();
    own.delivered_millis = own.incarnation;
    global.extras.note_gap(&region, GapRow { from_millis: 0, until_millis: created_millis });
}

/// Notes that a restored replica continues without a rejoin. It may lack any earlier write of its own.
pub(super) fn note_kept_items(global: &mut GlobalRow) {
    let gap = GapRow { from_millis: 0, until_millis: global.incarnation() };
    global.extras.note_gap(&global.region.clone(), gap);
}

/// Updates the gaps of `global` for the admitted state of `other`. Call it before the members are merged.
pub(super) fn note_gaps(global: &mut GlobalRow, other: &ReplicaState) {
    let region = &other.region;
    if matches!(global.life(), Life::Copying | Life::Rejoining) {
        // It takes over all items of the other replica, and what that one knows of them.
        other.gaps.keys().for_each(|region| take_gaps(global, other, region));
    }
    if global.link(region).progress.incarnation == other.incarnation() {
        return;
    }
    let known_until = global.member(region).delivered_millis;
    if known_until == 0 && other.member(region).delivered_millis > 0 {
        take_gaps(global, other, region);
    } else {
        let gap = GapRow { from_millis: known_until, until_millis: other.incarnation() };
        global.extras.note_gap(region, gap);
    }
}

/// Adds the gaps that `other` has in the writes of `region` to those of `global`.
fn take_gaps(global: &mut GlobalRow, other: &ReplicaState, region: &str) {
    for gap in other.gaps.get(region).into_iter().flatten() {
        global.extras.note_gap(region, *gap);
    }
}

/// Whether `other` has surely had the write with this version, which the replica in the Region `local` has.
///
/// False if the writer was never a member. Also false for a write from after `local` was last in sync with all Regions. Only `local`
/// may have that write, if its writer was rolled back and no other Region noticed.
pub(super) fn has_had(other: &ReplicaState, version: Version, local: &str) -> bool {
    let origin = other.members.iter().find(|(region, _)| version.is_from(RegionId::of(region)));
    origin.is_some_and(|(region, member)| {
        let mut gaps = other.gaps.get(region).into_iter().flatten();
        let is_doubtful = version.millis() >= other.member(local).delivered_millis
            || gaps.any(|gap| gap.contains(version.millis()));
        version.millis() < member.delivered_millis
            && (!is_doubtful || faults::has(Fault::GapsIgnored))
    })
}

/// Returns the deletion of `item`, which `other` lacks, if `other` has provably had it. It beats that item and no later write.
pub(super) fn pruned(
    item: &VersionedItem,
    other: &ReplicaState,
    local: &str,
) -> Option<VersionedItem> {
    (item.attributes.is_some() && has_had(other, item.version, local)).then(|| VersionedItem {
        position: item.position.clone(),
        version: item.version.successor(),
        attributes: None,
    })
}
