//! Decides whether two replicas may exchange items, and takes over what the other one knows. Pure.
//!
//! Two replicas must not meet by accident: a restored table would revive deleted items, and two tables with items would mix. So
//! each Region judges the other's state before it fetches anything. Once it has *admitted* the other replica, it records that
//! incarnation in its member list.

use stator_admin_api::LinkCause;
use stator_catalog::life::{Event, Life};
use stator_catalog::rows::global::{
    DutyRow, GlobalExtras, GlobalRow, MemberRow, PhaseRow, ProgressRow,
};

use super::plan::check_region;
use super::protocol::{Problem, ReplicaState, Reply};
use crate::proof::note_gaps;
use crate::settings::differences;
use crate::upkeep::synced_until_millis;

/// The most Regions of a table, including those that were removed.
pub(super) const MEMBERS_MAX: usize = 64;

/// Whether this replica may exchange items with another one.
#[derive(Debug, PartialEq)]
pub(super) enum Verdict {
    /// The replicas may exchange items.
    Admitted,
    /// This replica could revive deleted items, and must stop until it rejoins.
    Outdated,
    /// The replicas must not exchange items yet. The link reports the problem, and retries.
    Refused(Problem),
}

/// Decides whether this replica admits `other`. `own` is the state of this replica as `other` would get it.
///
/// The first rule that applies decides:
///
/// 1. An outdated replica exchanges nothing.
/// 2. A table with a customer managed key exchanges nothing with an unencrypted one.
/// 3. A replica that is still copying fetches nothing from another such replica, whose items would pass for a complete copy.
/// 4. If either replica has admitted the other's incarnation, they belong together.
/// 5. A former member that returns with items needs an administrator's command, because it may have been restored.
/// 6. Tables whose shared settings differ do not join. A rejoining replica adopts the other's settings instead.
/// 7. An empty replica admits any other. One with items does so only if either side has asked for a merge or a rejoin.
pub(super) fn judge(own: &ReplicaState, other: &ReplicaState) -> Verdict {
    if is_outdated(own, other) {
        return Verdict::Outdated;
    }
    if other.phase == PhaseRow::Outdated || is_outdated(other, own) {
        return Verdict::Refused(must_rejoin(&other.region));
    }
    let sides = [(own, other), (other, own)];
    if let Some((_, plain)) =
        sides.iter().find(|(one, other)| one.has_customer_key && !other.is_encrypted)
    {
        return Verdict::Refused(Problem::stopped(must_encrypt(&plain.region)));
    }
    if own.is_copying && other.is_copying {
        return Verdict::Refused(still_copying(&other.region));
    }
    if sides.iter().any(|(one, other)| one.member(&other.region).incarnation == other.incarnation())
    {
        return Verdict::Admitted;
    }
    for (one, other) in sides {
        let was_member = other.member(&one.region).incarnation > 0;
        if was_member && one.has_items && !one.is_commanded {
            return Verdict::Refused(must_rejoin(&one.region));
        }
    }
    if own.phase != PhaseRow::Rejoining && other.phase != PhaseRow::Rejoining {
        let differences = differences(own, other);
        if !differences.is_empty() {
            return Verdict::Refused(Problem {
                cause: Some(LinkCause::SettingsDiffer),
                ..Problem::stopped(format!(
                    "the shared settings differ: {}. The tables join when you have made them equal",
                    differences.join("; ")
                ))
            });
        }
    }
    if !own.has_items || [own, other].iter().any(|one| one.merges || one.is_commanded) {
        return Verdict::Admitted;
    }
    // The empty table decides, so that it does not connect two tables with items.
    if !other.has_items {
        return Verdict::Refused(Problem::of_reply(&other.region, Reply::NotAdmitted));
    }
    Verdict::Refused(Problem::stopped(format!(
        "the tables in {} and {} both have items; to join them, ask for a merge, with `--merge` or in the manifest",
        own.region, other.region
    )))
}

/// Whether `one` could revive deleted items, judged by what `other` knows.
///
/// Either `other` knows a later incarnation, so `one` was rolled back. Or tombstones that `one` has never fetched may be gone.
fn is_outdated(one: &ReplicaState, other: &ReplicaState) -> bool {
    other.member(&one.region).incarnation > one.incarnation()
        || (1..other.horizon_millis).contains(&one.current_millis)
}

/// Returns the problem that tells an administrator to rejoin the table in `region`.
pub(super) fn must_rejoin(region: &str) -> Problem {
    Problem::stopped(format!(
        "the table in {region} was restored, rolled back or detached; run `stator replica rejoin` there"
    ))
}

/// Returns the problem of a copying replica whose source in `region` is copying too.
pub(super) fn still_copying(region: &str) -> Problem {
    Problem::waiting(format!("the table in {region} is still copying its own items"))
}

/// Returns the message that tells an administrator to encrypt the table in `region`.
pub(super) fn must_encrypt(region: &str) -> String {
    format!(
        "a customer managed key needs encrypted replicas, but the table in {region} or its backups are unencrypted; give that \
         Region a master key, and delete the table's earlier backups and recovery window there"
    )
}

/// Whether this replica lists `incarnation` as the admitted one of `region`.
pub(super) fn has_admitted(global: &GlobalRow, region: &str, incarnation: u64) -> bool {
    incarnation > 0 && global.member(region).incarnation == incarnation
}

/// Returns the time before which this replica has missed no deletion of `region`: its [`ReplicaState::current_millis`] for that
/// reader.
///
/// That is the link's progress with this `incarnation`, or the table's own time until the link has completed a copy.
pub(super) fn current_with(global: &GlobalRow, region: &str, incarnation: u64) -> u64 {
    let progress = &global.link(region).progress;
    if progress.incarnation == incarnation && progress.synced_millis > 0 {
        progress.synced_millis
    } else {
        global.current_millis
    }
}

/// Merges the members, horizon and progress that `other` reports into `global`. [`judge`] must have admitted `other`.
///
/// A new incarnation of `other` resets the link's progress.
pub(super) fn adopt(global: &mut GlobalRow, other: &ReplicaState, now_millis: u64) {
    // A replica that is still copying must not claim that it has had all old items: a rejoin would delete those that it lacks.
    let is_whole = synced_until_millis(global) > Some(0)
        && global.link(&other.region).progress.incarnation == other.incarnation();
    note_gaps(global, other);
    let listed = global.members.len();
    for (region, member) in other.members.iter().filter(|(region, _)| check_region(region).is_ok())
    {
        if global.members.len() < MEMBERS_MAX || global.members.contains_key(region) {
            let delivered_millis = if is_whole { member.delivered_millis } else { 0 };
            merge_member(
                global.members.entry(region.clone()).or_default(),
                MemberRow { delivered_millis, ..*member },
            );
        }
    }
    for (region, overrides) in
        other.index_overrides.iter().filter(|(region, _)| global.members.contains_key(*region))
    {
        let held = global.extras.index_overrides.entry(region.clone()).or_default();
        *held = overrides.clone().max(std::mem::take(held));
    }
    // The command lasts until each Region that it names has been met, because the first one may be restored, too.
    let awaits_region = global.replicas().any(|(_, member)| member.incarnation == 0);
    global.is_commanded &= awaits_region && global.members.len() == listed;
    global.has_items |= other.has_items;
    global.horizon_millis = global.horizon_millis.max(other.horizon_millis);
    if global.current_millis == 0 {
        global.current_millis = now_millis;
    }
    let (own, changed_millis) = (global.incarnation(), global.member(&other.region).changed_millis);
    let link = global.link_mut(&other.region);
    if link.progress.incarnation != other.incarnation() {
        link.progress = ProgressRow { incarnation: other.incarnation(), ..ProgressRow::default() };
    }
    link.seen_in = Some((other.cluster_id, changed_millis));
    link.peer_synced_millis = other.synced_millis;
    link.is_filled_there = other.filled_from == own;
    if link.duty == Some(DutyRow::AwaitCopy) && link.is_established() {
        link.duty = None;
    }
}

/// Adopts the state of `other` if [`judge`] still admits it. Another link may have changed `global` since `own` was taken from it.
pub(super) fn admit(
    global: &mut GlobalRow,
    own: &ReplicaState,
    other: &ReplicaState,
    now_millis: u64,
) {
    let own = ReplicaState {
        has_items: own.has_items || global.has_items,
        members: global.members.clone(),
        is_copying: global.life() == Life::Copying,
        ..own.clone()
    };
    if judge(&own, other) != Verdict::Admitted {
        return;
    }
    // A new replica of this table has nothing that this one lacks.
    let is_own_copy = other.is_copying && other.created_by.as_ref() == Some(&own.region);
    let lacks_items =
        other.has_items && !is_own_copy && (!own.has_items || global.life() == Life::Copying);
    if lacks_items {
        global.advance(Event::CopyBegins(&other.region));
    }
    global.has_items = own.has_items;
    adopt(global, other, now_millis);
}

/// Records what the link to `other` has learned about that replica, whether or not it admits it.
pub(super) fn note_state(global: &mut GlobalRow, other: &ReplicaState) {
    let is_returning = other.phase != PhaseRow::Replicating;
    global.link_mut(&other.region).is_returning = is_returning;
    let GlobalExtras { receipts, outgoing_problems, .. } = &mut global.extras;
    if is_returning {
        receipts.remove(&other.region);
    }
    match outgoing_problem(other) {
        Some(problem) => outgoing_problems.insert(other.region.clone(), problem),
        None => outgoing_problems.remove(&other.region),
    };
}

/// Returns why `other` does not receive the changes of this Region, if it says so.
pub(super) fn outgoing_problem(other: &ReplicaState) -> Option<String> {
    let problem = other.problem.as_ref()?;
    Some(format!("{} does not receive the changes of this Region: {problem}", other.region))
}

/// Handles the answer that `region` has no such table: removes the member if this same cluster had the table before.
///
/// A Region whose cluster was rebuilt, or has yet to create the table, stays a member.
pub(super) fn note_missing(
    global: &mut GlobalRow,
    region: &str,
    cluster_id: u128,
    now_millis: u64,
) {
    if global.link(region).seen_in == Some((cluster_id, global.member(region).changed_millis)) {
        remove_member(global, region, now_millis);
    }
}

/// Marks `region` as removed, and ends a creation or deletion of its replica. The member's row stays, so that the removal reaches the other
/// Regions.
pub(super) fn remove_member(global: &mut GlobalRow, region: &str, now_millis: u64) {
    if global.has_replica(region) {
        change_member(global, region, now_millis).is_removed = true;
        // An incomplete copy stays incomplete.
        global.link_mut(region).duty.take_if(|duty| *duty != DutyRow::Copy);
    }
}

/// Returns the member's row for editing, with a change time that beats every earlier change known here.
pub(super) fn change_member<'a>(
    global: &'a mut GlobalRow,
    region: &str,
    now_millis: u64,
) -> &'a mut MemberRow {
    let member = global.members.entry(region.to_owned()).or_default();
    member.changed_millis = now_millis.max(member.changed_millis.saturating_add(1));
    member
}

/// Merges another Region's row of a member into `member`. The later change wins, and the incarnation and delivery time only rise.
fn merge_member(member: &mut MemberRow, other: MemberRow) {
    let rank = |member: &MemberRow| (member.changed_millis, member.is_removed, member.overrides);
    *member = MemberRow {
        incarnation: member.incarnation.max(other.incarnation),
        delivered_millis: member.delivered_millis.max(other.delivered_millis),
        ..std::cmp::max_by_key(*member, other, rank)
    };
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A replica with items, which knows these incarnations of `a` and `b`.
    fn replica(region: &str, incarnations: [u64; 2]) -> ReplicaState {
        let members = ["a", "b"].into_iter().zip(incarnations).map(|(region, incarnation)| {
            (region.to_owned(), MemberRow { incarnation, ..MemberRow::default() })
        });
        ReplicaState {
            region: region.to_owned(),
            members: members.collect(),
            has_items: true,
            ..ReplicaState::default()
        }
    }

    #[test]
    fn a_table_under_a_customer_key_joins_only_encrypted_replicas() {
        let a = ReplicaState { has_customer_key: true, is_encrypted: true, ..replica("a", [1, 0]) };
        let b = ReplicaState { merges: true, ..replica("b", [0, 2]) };
        for verdict in [judge(&a, &b), judge(&b, &a)] {
            assert_eq!(verdict, Verdict::Refused(Problem::stopped(must_encrypt("b"))));
        }
        assert_eq!(judge(&a, &ReplicaState { is_encrypted: true, ..b }), Verdict::Admitted);
    }

    #[test]
    fn two_tables_with_items_join_only_by_a_merge() {
        let (a, b) = (replica("a", [1, 0]), replica("b", [0, 2]));
        assert!(
            matches!(judge(&a, &b), Verdict::Refused(problem) if problem.text.contains("both have items"))
        );
        for b in [ReplicaState { merges: true, ..b }, replica("b", [1, 2])] {
            assert_eq!([judge(&a, &b), judge(&b, &a)], [Verdict::Admitted, Verdict::Admitted]);
        }
    }

    #[test]
    fn a_replica_that_is_still_copying_vouches_for_no_item() {
        let mut a = replica("a", [1, 2]);
        a.members.get_mut("a").unwrap().delivered_millis = 9;
        let mut b = GlobalRow { region: "b".to_owned(), ..GlobalRow::default() };
        for (synced_millis, expected) in [(0, 0), (10, 9)] {
            adopt(&mut b, &a, 10);
            b.link_mut("a").progress.synced_millis = synced_millis;
            adopt(&mut b, &a, 10);
            assert_eq!(b.member("a").delivered_millis, expected);
        }
    }

    #[test]
    fn a_restored_table_needs_the_command_even_with_merge_or_an_empty_peer() {
        let a = ReplicaState { has_items: false, ..replica("a", [1, 2]) };
        let b = ReplicaState { merges: true, ..replica("b", [0, 3]) };
        assert_eq!(judge(&a, &b), Verdict::Refused(must_rejoin("b")));
        assert_eq!(judge(&b, &a), Verdict::Refused(must_rejoin("b")));
        assert_eq!(judge(&a, &ReplicaState { is_commanded: true, ..b }), Verdict::Admitted);
    }

    #[test]
    fn a_replica_behind_the_horizon_or_its_own_incarnation_is_outdated() {
        let b = ReplicaState { current_millis: 10, ..replica("b", [1, 2]) };
        for a in [ReplicaState { horizon_millis: 11, ..replica("a", [1, 2]) }, replica("a", [1, 3])]
        {
            assert_eq!(
                [judge(&a, &b), judge(&b, &a)],
                [Verdict::Refused(must_rejoin("b")), Verdict::Outdated]
            );
        }
    }
}
