//! Decides whether two replicas may exchange items, and takes over what the other one knows. Pure.

use stator_catalog::rows::global::{DutyRow, GlobalRow, MemberRow, PhaseRow, ProgressRow};

use super::plan::check_region;
use super::protocol::{Problem, ReplicaState, Reply};
use crate::upkeep::synced_until_millis;

/// Including those that were removed.
pub(super) const MEMBERS_MAX: usize = 64;

#[derive(Debug, PartialEq)]
pub(super) enum Verdict {
    Admitted,
    /// This replica could revive deleted items.
    Outdated,
    Refused(Problem),
}

/// `own` is the state of this replica as `other` would get it.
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
    if !own.has_items || [own, other].iter().any(|one| one.merges || one.is_commanded) {
        return Verdict::Admitted;
    }
    // The empty table decides, so that it does not connect two tables with items.
    if !other.has_items {
        return Verdict::Refused(Problem::of_reply(&other.region, Reply::NotAdmitted));
    }
    Verdict::Refused(Problem::stopped(format!(
        "the tables in {} and {} both have items; to join them, ask for a merge",
        own.region, other.region
    )))
}

fn is_outdated(one: &ReplicaState, other: &ReplicaState) -> bool {
    other.member(&one.region).incarnation > one.incarnation()
        || (1..other.horizon_millis).contains(&one.current_millis)
}

pub(super) fn must_rejoin(region: &str) -> Problem {
    Problem::stopped(format!(
        "the table in {region} was restored, rolled back or detached; run `stator replica rejoin` there"
    ))
}

pub(super) fn must_encrypt(region: &str) -> String {
    format!(
        "a customer managed key needs encrypted replicas, but the table in {region} or its backups are unencrypted; give that \
         Region a master key, and delete the table's earlier backups and recovery window there"
    )
}

pub(super) fn has_admitted(global: &GlobalRow, region: &str, incarnation: u64) -> bool {
    incarnation > 0 && global.member(region).incarnation == incarnation
}

/// See [`ReplicaState::current_millis`].
pub(super) fn current_with(global: &GlobalRow, region: &str, incarnation: u64) -> u64 {
    let progress = &global.link(region).progress;
    if progress.incarnation == incarnation && progress.synced_millis > 0 {
        progress.synced_millis
    } else {
        global.current_millis
    }
}

/// For a replica that [`judge`] has admitted.
pub(super) fn adopt(global: &mut GlobalRow, other: &ReplicaState, now_millis: u64) {
    // A replica that is still copying must not claim that it has had all old items: a rejoin would delete those that it lacks.
    let is_whole = synced_until_millis(global) > Some(0);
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
    global.is_commanded = false;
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
    if matches!(link.duty, Some(DutyRow::AwaitCopy | DutyRow::Copy)) && link.is_established() {
        link.duty = None;
    }
}

/// Judges again by this row, which another link may have changed since `own` was taken from it.
pub(super) fn admit(
    global: &mut GlobalRow,
    own: &ReplicaState,
    other: &ReplicaState,
    now_millis: u64,
) {
    let own = ReplicaState {
        has_items: own.has_items || global.has_items,
        members: global.members.clone(),
        ..own.clone()
    };
    if judge(&own, other) == Verdict::Admitted {
        global.has_items = own.has_items;
        adopt(global, other, now_millis);
    }
}

/// One comparison is not enough to end a rejoin: that Region may be new, or restored without knowing it yet.
pub(super) fn has_rejoined(global: &GlobalRow) -> bool {
    let admitted = global.replicas().filter(|(_, member)| member.incarnation > 0);
    let links = admitted.map(|(region, _)| global.link(region)).filter(|link| !link.is_returning);
    links.map(|link| link.progress.synced_millis).min() > Some(0)
}

/// Removes a Region whose table was deleted. A cluster that was rebuilt, or has yet to create the table, stays.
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

pub(super) fn remove_member(global: &mut GlobalRow, region: &str, now_millis: u64) {
    if global.has_replica(region) {
        change_member(global, region, now_millis).is_removed = true;
        global.link_mut(region).duty = None;
    }
}

pub(super) fn change_member<'a>(
    global: &'a mut GlobalRow,
    region: &str,
    now_millis: u64,
) -> &'a mut MemberRow {
    let member = global.members.entry(region.to_owned()).or_default();
    member.changed_millis = now_millis.max(member.changed_millis.saturating_add(1));
    member
}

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
