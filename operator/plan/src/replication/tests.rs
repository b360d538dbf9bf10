use stator_admin_api::{LinkCause, ReplicaLinkStatus};

use super::*;

/// Each letter is a Region. The local one is `a`.
fn names(letters: &str) -> Vec<String> {
    letters.chars().map(String::from).collect()
}

struct Case {
    wanted: Wanted,
    before: LocalReplicaStatus,
    live: ReplicationStatus,
}

impl Case {
    fn new(wanted: &str, applied: &str, replicas: &str) -> Self {
        let link = |region| ReplicaLinkStatus {
            region,
            state: LinkState::Active,
            ..ReplicaLinkStatus::default()
        };
        let replicas = names(replicas).into_iter().map(link).collect();
        let table = GlobalTableStatus {
            state: LocalReplicaState::Replicating,
            replicas,
            ..GlobalTableStatus::default()
        };
        Self {
            wanted: Wanted { regions: names(wanted), ..Wanted::default() },
            before: LocalReplicaStatus {
                region_name: "a".to_owned(),
                applied_regions: names(applied),
                ..LocalReplicaStatus::default()
            },
            live: ReplicationStatus { tables: vec![table], ..ReplicationStatus::default() },
        }
    }

    #[track_caller]
    fn check(&self, changes: &[ReplicationChange], reason: &str) -> ReplicationPlan {
        let plan = plan(&self.wanted, &self.before, &self.live);
        assert_eq!((plan.changes.as_slice(), plan.health.words().0), (changes, reason));
        plan
    }
}

fn join(regions: &str, merge: bool) -> ReplicationChange {
    ReplicationChange::Join { regions: names(regions), merge }
}

#[test]
fn only_changes_of_the_manifest_change_the_regions() {
    Case::new("ab", "b", "b").check(&[], "Synced");
    Case::new("abc", "bc", "b").check(&[], "RegionRemoved");
    Case::new("ab", "b", "bc").check(&[], "ManifestsDiffer");
    Case::new("abcd", "bc", "b").check(&[join("d", false)], "UpdatingReplicas");
    let remove = ReplicationChange::Remove { region: "b".to_owned() };
    Case::new("a", "b", "b").check(&[remove], "UpdatingReplicas");
    Case::new("a", "", "").check(&[], "Synced");
}

#[test]
fn a_merge_adds_no_removed_region() {
    let mut case = Case::new("abc", "bc", "b");
    case.wanted.merge = true;
    case.check(&[join("", true)], "UpdatingReplicas");
}

#[test]
fn a_detached_table_stays_detached_until_the_manifest_adds_a_region() {
    let mut case = Case::new("abc", "bc", "");
    case.live.tables[0].state = LocalReplicaState::Detached;
    case.live.tables[0].removed_regions = names("c");
    case.wanted.merge = true;
    case.check(&[], "Detached");
    case.wanted.regions = names("abcd");
    case.check(&[join("bd", true)], "UpdatingReplicas");
}

#[test]
fn an_edit_waits_while_the_replica_needs_a_person() {
    for state in
        [LocalReplicaState::Outdated, LocalReplicaState::Cloned, LocalReplicaState::Unknown]
    {
        let mut case = Case::new("ac", "b", "b");
        case.live.tables[0].state = state;
        assert_eq!(case.check(&[], "ReplicationStopped").status.applied_regions, ["b"]);
    }
}

#[test]
fn a_local_table_joins_unless_it_is_read_only_or_alone() {
    let mut case = Case::new("ab", "b", "");
    case.live.tables.clear();
    case.check(&[join("b", false)], "UpdatingReplicas");
    case.wanted.is_read_only = true;
    case.check(&[], "ReadOnly");
    case.wanted.regions = names("a");
    case.check(&[], "SameRegion");
}

#[test]
fn times_are_rounded_so_that_a_healthy_status_is_stable() {
    for (seconds, lag, contact) in [(0.3, 0, 0), (5.2, 5, 0), (678.0, 600, 600)] {
        let mut case = Case::new("ab", "b", "b");
        let link = &mut case.live.tables[0].replicas[0];
        (link.lag_seconds, link.last_contact_seconds) = (Some(seconds), Some(seconds));
        let peer = case.check(&[], "Synced").status.peers.remove(0);
        assert_eq!((peer.lag_seconds, peer.last_contact_seconds), (Some(lag), Some(contact)));
    }
}

#[test]
fn pairing_replaces_a_certificate_but_no_decision_of_a_person() {
    let mut case = Case::new("ab", "b", "b");
    case.live.tables[0].replicas[0].state = LinkState::WaitingForPeer;
    assert_eq!(case.check(&[], "WaitingForPeer").pair, ["b"]);
    case.before.paired_regions = names("b");
    assert!(case.check(&[], "WaitingForPeer").pair.is_empty());

    let peer = |address: &str, certificate: &str| Peer {
        region: "b".to_owned(),
        address: address.to_owned(),
        certificate: certificate.to_owned(),
    };
    let pair = |known: Peer| pairing(peer("", "new"), &StorageNames::new("blue", "shop"), &[known]);
    let service = "blue-replication.shop.svc:7002";
    assert_eq!(pair(peer(service, "old")), Some(peer(service, "new")));
    assert_eq!(pair(peer(service, "new")), None);
    assert_eq!(pair(peer("elsewhere:7002", "old")), None);
}

#[test]
fn the_conditions_show_a_backlog_and_writes_that_cannot_leave() {
    let check = |state, cause: Option<LinkCause>, reason| {
        let mut case = Case::new("ab", "b", "b");
        let link = &mut case.live.tables[0].replicas[0];
        (link.state, link.cause, link.problem) = (state, cause, cause.map(|_| "words".to_owned()));
        case.check(&[], reason);
    };
    check(LinkState::CatchingUp, None, "Synchronizing");
    check(LinkState::Active, Some(LinkCause::NotReceived), "WritesNotReplicated");
    check(LinkState::Stopped, Some(LinkCause::SettingsDiffer), "ManifestsDiffer");
}

#[test]
fn a_table_that_is_not_active_says_if_its_replica_needs_a_person() {
    let reason = |state, problem: Option<&str>| {
        let mut table = Case::new("ab", "b", "b").live.tables.remove(0);
        (table.state, table.problem) = (state, problem.map(str::to_owned));
        holdup(&table, false).map(|health| health.words().0.to_owned())
    };
    assert_eq!(reason(LocalReplicaState::Copying, None), None);
    assert_eq!(reason(LocalReplicaState::Leaving, None), None);
    assert_eq!(
        reason(LocalReplicaState::Copying, Some("no source")).unwrap(),
        "ReplicationStopped"
    );
    assert_eq!(reason(LocalReplicaState::Outdated, None).unwrap(), "ReplicationStopped");
    assert_eq!(reason(LocalReplicaState::Leaving, Some("cut")).unwrap(), "WritesNotReplicated");
}
