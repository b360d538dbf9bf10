use serde::Deserialize as _;
use serde_json::{Value, json};
use stator_admin_api::{MetricsResponse, NodeStatus, ProcessMetrics};

use super::Severity::{Error, Note, Warning};
use super::*;
use crate::kube::Object;
use crate::overview::Objects;

/// Three healthy nodes `a`, `b` and `c` with two groups, and then these members in place of the usual ones.
fn seen(changes: &[(&str, Value)]) -> Seen {
    let names = ["a", "b", "c"];
    let node = |name| {
        json!({
            "name": name, "state": "Ready", "reason": null, "version": "1", "newestFormatLevel": 2,
            "isLeaving": false, "replicas": 2, "scrub": null, "unfitToLead": null, "unfitCause": null,
            "rollback": null,
            "disk": {"sizeBytes": 1000, "freeBytes": 500, "reservedBytes": 60, "isShort": false},
        })
    };
    let voters = names.map(|name| json!({"name": name, "caughtUp": true}));
    let group =
        |id| json!({"groupId": id, "leader": "a", "voters": voters, "underReplicated": false});
    let mut answer = json!({
        "clusterId": "c1", "formatLevel": 2, "backupStore": null, "region": "berlin-1", "needsStateChoice": false,
        "nodes": names.map(node), "groups": [group(0), group(1)],
    });
    for (pointer, value) in changes {
        *answer.pointer_mut(pointer).unwrap() = value.clone();
    }
    Seen { cluster: Some(ClusterStatus::deserialize(&answer).unwrap()), answer, ..Seen::default() }
}

fn object(kind: &str, status: &Value) -> Object {
    Object(json!({"kind": kind, "metadata": {"name": "x"}, "status": status}))
}

fn with_condition(kind: &str, name: &str, status: &str) -> Object {
    let condition = json!({"type": name, "status": status, "reason": "Why", "message": "so"});
    object(kind, &json!({"conditions": [condition]}))
}

fn ready_objects() -> Objects {
    Objects { cluster: with_condition("StorageCluster", "Ready", "True"), ..Objects::default() }
}

/// Each expected finding has its severity, words of what is wrong, and words of the remedy.
#[track_caller]
fn check(seen: &Seen, expected: &[(Severity, &str, &str)]) {
    let commands = Commands {
        stator: "stator".to_owned(),
        kubectl: seen.kubernetes.as_ref().map(|_| "kubectl -n shop".to_owned()),
    };
    let found = of(seen, &commands);
    assert_eq!(found.len(), expected.len(), "{found:#?}");
    for (finding, (severity, what, remedy)) in found.iter().zip(expected) {
        assert_eq!(finding.severity, *severity, "{finding:#?}");
        assert!(finding.what.contains(what), "{finding:#?}");
        assert!(finding.remedy.contains(remedy), "{finding:#?}");
    }
}

#[test]
fn a_healthy_cluster_has_no_findings() {
    check(&seen(&[]), &[]);
    check(&Seen { kubernetes: Some(ready_objects()), ..seen(&[]) }, &[]);
}

#[test]
fn the_servers_findings_are_shown_with_the_users_commands() {
    let mut seen = seen(&[("/nodes/2/state", json!("Unreachable"))]);
    let mut cluster = seen.cluster.take().unwrap().with_findings();
    cluster.findings.as_mut().unwrap().insert(0, Error.finding("something new", "a new remedy"));
    check(
        &Seen { cluster: Some(cluster), kubernetes: Some(ready_objects()), ..seen },
        &[
            (Error, "something new", "a new remedy"),
            (Warning, "c does not answer", "kubectl -n shop describe pod c"),
        ],
    );
}

#[test]
fn a_node_that_hears_none_of_the_leaders_needs_attention() {
    let reason = ("/nodes/0/reason", json!("replica groups 0, 1 have no leader"));
    check(
        &seen(&[reason, ("/nodes/0/state", json!("Bootstrapping"))]),
        &[(Warning, "a: replica groups", "log")],
    );
}

#[test]
fn a_silent_node_is_one_finding_and_not_one_for_each_group() {
    let changes = [
        ("/nodes/2/state", json!("Unreachable")),
        ("/groups/0/voters/2/caughtUp", json!(false)),
        ("/groups/0/underReplicated", json!(true)),
    ];
    check(&seen(&changes), &[(Warning, "c does not answer", "with an empty one")]);
    let mut of_four = seen(&changes);
    let nodes = &mut of_four.cluster.as_mut().unwrap().nodes;
    nodes.push(NodeStatus { name: "d".to_owned(), ..nodes[0].clone() });
    check(&of_four, &[(Warning, "c does not answer", "stator drain c --replicas")]);
    let on_kubernetes = Seen { kubernetes: Some(ready_objects()), ..seen(&changes) };
    check(&on_kubernetes, &[(Warning, "c does not answer", "kubectl -n shop describe pod c")]);
}

#[test]
fn a_lost_majority_comes_first_and_names_the_nodes_that_would_help() {
    let seen = seen(&[
        ("/nodes/0/reason", json!("replica group 1 has no leader")),
        ("/nodes/1/state", json!("Unreachable")),
        ("/nodes/2/state", json!("NotVoting")),
        ("/groups/1/leader", Value::Null),
    ]);
    check(
        &seen,
        &[
            (Error, "1 replica group without a leader (1)", "bring back b or c"),
            (Warning, "b does not answer", "start it"),
            (Warning, "c does not vote", "stator replace-node c"),
        ],
    );
}

#[test]
fn a_group_with_a_majority_and_no_leader_is_electing() {
    let seen = seen(&[("/groups/0/leader", Value::Null), ("/nodes/0/state", json!("Unreachable"))]);
    check(&seen, &[(Error, "without a leader (0)", "election"), (Warning, "a does not", "")]);
}

#[test]
fn a_group_that_waits_for_the_chosen_state_names_the_way_on_without_it() {
    let mut seen = seen(&[("/groups/0/leader", Value::Null)]);
    seen.cluster.as_mut().unwrap().nodes[0].lacks_chosen_state = true;
    check(&seen, &[(Error, "without a leader (0)", "wait until all nodes have restarted")]);
    seen.cluster.as_mut().unwrap().nodes.iter_mut().for_each(|node| node.lacks_chosen_state = true);
    check(&seen, &[(Error, "without a leader (0)", "stator choose-state --discard")]);
}

/// The status in which `b` has this cause, and lags in one group.
fn with_cause(cause: &str, state: &str, changes: &[(&str, Value)]) -> Seen {
    let of_b = [
        ("/nodes/1/state", json!(state)),
        ("/nodes/1/reason", json!("why")),
        ("/groups/1/voters/1/caughtUp", json!(false)),
    ];
    let mut seen = seen(&[&of_b, changes].concat());
    seen.cluster.as_mut().unwrap().nodes[1].cause = serde_json::from_value(json!(cause)).unwrap();
    seen
}

#[test]
fn a_node_that_cannot_catch_up_is_not_said_to() {
    let starting = |cause| with_cause(cause, "Bootstrapping", &[]);
    check(&starting("OtherCluster"), &[(Warning, "b: why", "with its own volume")]);
    check(&starting("Damaged"), &[(Warning, "b: why", "read its log")]);
    let mut asked = starting("Starting");
    let cluster = asked.cluster.as_mut().unwrap();
    (cluster.cluster_id, cluster.nodes) = (String::new(), vec![cluster.nodes.remove(1)]);
    check(&asked, &[(Error, "b is a member, but does not serve yet", "wait")]);
}

#[test]
fn without_a_majority_of_volumes_the_remedy_is_neither_an_election_nor_a_replacement() {
    let lost = [("/groups/0/leader", Value::Null), ("/nodes/2/state", json!("NotVoting"))];
    let of_c = (Warning, "c does not vote", "cannot be replaced without a majority");
    let damaged = with_cause("Damaged", "Bootstrapping", &lost);
    check(
        &damaged,
        &[(Error, "without a leader", "start b with empty ones"), (Warning, "b: why", ""), of_c],
    );
    let outdated = [&lost[..], &[("/nodes/1/rollback", json!("Outdated"))]].concat();
    let outdated = with_cause("Other", "Bootstrapping", &outdated);
    let of_b = (Warning, "b neither votes nor serves", "choose a state");
    check(&outdated, &[(Error, "without a leader", "stator choose-state"), of_b, of_c]);
}

#[test]
fn each_problem_of_backups_has_its_own_remedy() {
    let warnings =
        json!({"warnings": ["new", "short", "late"], "warningKinds": ["NewHistory", "Window"]});
    let remedies = [
        ("new", "record the new location"),
        ("short", "copied again"),
        ("late", "backup-store check"),
    ];
    check(
        &seen(&[("/backupStore", warnings)]),
        &remedies.map(|(what, remedy)| (Warning, what, remedy)),
    );
    let old =
        [("/backupStore", json!({"problem": "level 2 is needed"})), ("/formatLevel", json!(1))];
    check(
        &seen(&old),
        &[(Warning, "backups are unavailable", "stator raise-formats"), (Note, "level 1", "")],
    );
}

#[test]
fn copies_that_are_behind_or_on_their_way_are_told_apart() {
    let short = ("/groups/1/underReplicated", json!(true));
    let behind = seen(&[short.clone(), ("/groups/1/voters/1/caughtUp", json!(false))]);
    check(&behind, &[(Warning, "b is behind in 1 replica group", "catches up")]);
    check(&seen(&[short]), &[(Warning, "being created or moved", "wait")]);
}

#[test]
fn a_disk_is_noted_before_it_is_full() {
    check(&seen(&[("/nodes/0/disk/freeBytes", json!(160))]), &[]);
    check(
        &seen(&[("/nodes/0/disk/freeBytes", json!(159))]),
        &[(Note, "space for 99 B", "enlarge")],
    );
    check(
        &seen(&[("/nodes/0/disk/isShort", json!(true))]),
        &[(Error, "disk of a is full", "enlarge")],
    );
}

#[test]
fn the_reason_of_a_node_leads_to_its_remedy() {
    for (reason, remedy) in [
        ("the clocks of the nodes are apart", "NTP"),
        ("the storage of this node has failed; restart it", "disk"),
        ("something that a newer release says", "log"),
    ] {
        check(&seen(&[("/nodes/1/reason", json!(reason))]), &[(Warning, reason, remedy)]);
    }
}

#[test]
fn a_node_tells_of_damage_slowness_and_its_leaving() {
    let damage =
        json!({"damage": {"description": "a bad file", "repairWaitsFor": "b is not ready"}});
    check(&seen(&[("/nodes/0/scrub", damage)]), &[(Warning, "a bad file", "b is not ready")]);
    check(&seen(&[("/nodes/0/unfitToLead", json!("slow"))]), &[(Warning, "lead: slow", "disk")]);
    let keyless =
        [("/nodes/0/unfitToLead", json!("no key")), ("/nodes/0/unfitCause", json!("MasterKey"))];
    check(&seen(&keyless), &[(Warning, "lead: no key", "master key file")]);
    check(
        &seen(&[("/nodes/0/isLeaving", json!(true))]),
        &[(Note, "2 replicas", "drain a --cancel")],
    );
}

#[test]
fn formats_are_not_to_be_raised_in_the_middle_of_an_update() {
    let old = ("/formatLevel", json!(1));
    check(
        &seen(std::slice::from_ref(&old)),
        &[(Note, "level 2", "stator raise-formats --region berlin-1")],
    );
    check(&seen(&[old, ("/nodes/0/version", json!("2"))]), &[(Note, "1 and 2", "finish")]);
}

#[test]
fn a_backup_store_that_refuses_needs_attention() {
    check(
        &seen(&[("/backupStore", json!({"isUnknown": true}))]),
        &[(Warning, "unknown", "leader")],
    );
    let warned = seen(&[("/backupStore", json!({"warnings": ["Backup b cannot be restored"]}))]);
    check(&warned, &[(Warning, "Backup b cannot be restored", "stator backup-store check")]);
    let keyless = seen(&[("/backupStore", json!({"problem": "no key", "lacksMasterKey": true}))]);
    check(&keyless, &[(Warning, "no key", "master key file")]);
    let seen = seen(&[("/backupStore", json!({"problem": "access denied"}))]);
    check(&seen, &[(Warning, "access denied", "credentials")]);
}

#[test]
fn a_node_outside_a_cluster_speaks_only_of_itself() {
    let node = json!([{"name": "a", "state": "Bootstrapping", "reason": "waits for b"}]);
    let seen = seen(&[("/clusterId", json!("")), ("/nodes", node)]);
    check(&seen, &[(Error, "a is not part of a cluster: waits for b", "start the other")]);
}

#[test]
fn a_missing_cache_counts_only_where_somebody_has_named_it() {
    let caches = vec![ProcessMetrics::new("h:1".to_owned(), Err("no answer".to_owned()))];
    let seen = Seen { metrics: Some(MetricsResponse { nodes: Vec::new(), caches }), ..seen(&[]) };
    check(&seen, &[(Warning, "the cache at h:1: no answer", "start")]);
    check(&Seen { kubernetes: Some(ready_objects()), ..seen }, &[]);
}

#[test]
fn kubernetes_explains_why_no_node_answers() {
    let crashing = json!({"containerStatuses": [{"name": "storage-node", "state": {"waiting": {"reason": "CrashLoopBackOff"}}}]});
    let objects = Objects {
        cluster: with_condition("StorageCluster", "Degraded", "True"),
        caches: vec![object("DaxCluster", &Value::Null)],
        tables: vec![with_condition("Table", "Ready", "False")],
        pods: vec![with_condition("Pod", "PodScheduled", "False"), object("Pod", &crashing)],
        gaps: vec!["forbidden".to_owned()],
    };
    let silence = Some("no pod runs".to_owned());
    check(
        &Seen { kubernetes: Some(objects), silence, ..Seen::default() },
        &[
            (Error, "no pod runs", "describe pods"),
            (Warning, "the pod x does not run: Why: so", "describe pod x"),
            (Warning, "CrashLoopBackOff", "logs x --previous"),
            (Warning, "StorageCluster x is degraded: Why: so", "storagecluster.stator.dev x"),
            (Warning, "has not reconciled DaxCluster x", "logs operator"),
            (Warning, "Table x is not ready", "table.stator.dev x"),
            (Note, "forbidden", "permissions"),
        ],
    );
}

#[test]
fn a_cluster_that_hibernates_is_not_called_broken() {
    let cluster = with_condition("StorageCluster", "Hibernated", "True");
    let kubernetes = Some(Objects { cluster, ..Objects::default() });
    let seen = Seen { kubernetes, silence: Some("no pod runs".to_owned()), ..Seen::default() };
    check(&seen, &[(Warning, "hibernates", "stator.dev/hibernation-")]);
}

#[test]
fn a_rollback_says_whether_somebody_has_to_choose() {
    let mut changes = vec![
        ("/nodes/2/state", json!("Bootstrapping")),
        ("/nodes/2/rollback", json!("Outdated")),
        ("/nodes/2/reason", json!("rolled back; its refill is blocked: the catalog has no leader")),
        ("/groups/1/voters/2/caughtUp", json!(false)),
    ];
    check(&seen(&changes), &[(Warning, "c neither votes nor serves: rolled back", "is refilled")]);
    changes.push(("/needsStateChoice", json!(true)));
    let expected = [
        (Error, "nothing was erased", "stator choose-state"),
        (Warning, "c neither", "keep its volume"),
    ];
    check(&seen(&changes), &expected);
}

#[test]
fn a_wrong_certificate_costs_no_volume_and_commands_name_the_region() {
    let tls = json!("the TLS handshake fails with c:7000: invalid peer certificate");
    let changes = [("/nodes/2/state", json!("Unreachable")), ("/nodes/2/reason", tls)];
    check(&seen(&changes), &[(Warning, "invalid peer certificate", "keep its volume")]);
    let empty = seen(&[("/nodes/2/state", json!("NotVoting"))]);
    check(&empty, &[(Warning, "c does not vote", "stator replace-node c --region berlin-1")]);
}

#[test]
fn the_text_shows_encryption_and_closed_tables() {
    let mut seen = seen(&[]);
    assert!(!seen.text(&Commands::default(), Default::default()).contains("Encryption:"));
    let status = json!({"state": "On", "message": "by key 1", "inaccessibleTables": ["orders"]});
    seen.cluster.as_mut().unwrap().encryption = serde_json::from_value(status).unwrap();
    let text = seen.text(&Commands::default(), Default::default());
    assert!(text.contains(" on; by key 1\n"), "{text}");
    assert!(text.contains("warning: table orders refuses requests"), "{text}");
}
