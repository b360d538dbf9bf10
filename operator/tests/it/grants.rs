//! Access equals the manifests, also with many tables and at IAM's quotas.

use std::collections::BTreeSet;

use serde_json::{Value, from_value, json};
use stator_operator::controller::table::reconcile_table;

use crate::{
    access::{GROUP, USER, WEB, world},
    world::{STORAGE, TABLE, World},
};

fn path(number: usize) -> String {
    format!("{GROUP}/namespaces/shop/tables/t{number}")
}

/// A table name of 255 characters.
fn long(number: usize) -> String {
    format!("{number:a>255}")
}

impl World {
    /// Applies a Table that the service account `web` may write, and creates its table.
    async fn apply_granted(&self, number: usize, name: &str) {
        self.apply_at_level(number, name, "write").await;
    }

    async fn apply_at_level(&self, number: usize, name: &str, level: &str) {
        let mut spec = self.api.get(TABLE).unwrap()["spec"].clone();
        spec["tableName"] = json!(name);
        spec["stator"] = json!({"access": [{"serviceAccount": "web", "level": level}]});
        self.apply(&path(number), "Table", spec);
        self.settled(&path(number)).await;
    }

    /// Creates the table of a Table, and returns the reason of its conditions.
    async fn settled(&self, path: &str) -> Value {
        let table = from_value(self.api.get(path).unwrap()).unwrap();
        for _ in 0..2 {
            Box::pin(reconcile_table(&table, None, &self.context)).await.unwrap();
        }
        self.ready(path).0
    }

    /// The names of the tables on which `web` may call `action`.
    fn allowed(&self, action: &str) -> BTreeSet<String> {
        self.tables_with(&format!("dynamodb:{action}"))
    }

    /// As [`Self::allowed`], for an action with its prefix.
    fn tables_with(&self, action: &str) -> BTreeSet<String> {
        let role = self.entity(WEB).unwrap();
        let attached = role
            .attached
            .iter()
            .map(|arn| self.entity(arn.rsplit(':').next().unwrap()).unwrap().document.unwrap());
        let mut tables = BTreeSet::new();
        for text in attached.chain(role.inline.values().cloned()) {
            let document: Value = serde_json::from_str(&text).unwrap();
            for statement in document["Statement"].as_array().unwrap() {
                if statement["Action"].as_array().unwrap().contains(&json!(action)) {
                    let arns: Vec<String> = from_value(statement["Resource"].clone()).unwrap();
                    let names = arns.iter().map(|arn| arn.split_once('/').unwrap().1.to_owned());
                    tables.extend(names.filter(|name| !name.ends_with("/*")));
                }
            }
        }
        tables
    }

    fn refuse_in_iam(&self, actions: &[&'static str]) {
        self.database.iam.0.lock().refused = actions.to_vec();
    }
}

#[tokio::test]
async fn a_service_account_gets_and_loses_more_tables_than_its_inline_policies_hold() {
    let world = world().await;
    world.grant(Some("write")).await;
    for number in 0..30 {
        world.apply_granted(number, &long(number)).await;
    }
    world.access_pass().await;
    assert_eq!((world.allowed("GetItem").len(), world.allowed("PutItem").len()), (31, 31));
    assert_eq!(world.settled(&path(29)).await, "Synced");

    let read = json!([{"serviceAccount": "web", "level": "read"}]);
    world.api.change(&path(9), json!({"spec": {"stator": {"access": read}}}));
    world.grant(None).await;
    assert_eq!((world.allowed("GetItem").len(), world.allowed("PutItem").len()), (30, 29));
    assert!(!world.allowed("PutItem").contains(&long(9)));
    assert_eq!(world.ready(TABLE).0, "Synced");

    world.database.iam.0.lock().calls.clear();
    world.access_pass().await;
    let calls = world.database.iam.0.lock().calls.clone();
    let reads = ["List", "Get", "PutOpenID"];
    assert!(
        calls.iter().all(|it| reads.iter().any(|verb| it.action.starts_with(verb))),
        "{calls:?}"
    );

    (0..30).for_each(|number| world.api.remove(&path(number)));
    world.access_pass().await;
    assert!(world.allowed("GetItem").is_empty());
    assert!(world.database.iam.0.lock().entities.keys().all(|key| !key.starts_with("policy")));
}

#[tokio::test]
#[ignore = "cargo xtask test --long"]
async fn a_service_account_gets_the_quota_of_tables_and_grants_beyond_its_policies_fail_alone() {
    let world = world().await;
    world.grant(Some("write")).await;
    for number in 0..2_600 {
        world.apply_granted(number, &long(number)).await;
    }
    world.access_pass().await;
    let before = world.allowed("PutItem");
    assert!(before.len() >= 2_500, "{}", before.len());
    let left_out = (0..2_600).find(|number| !before.contains(&long(*number))).unwrap();
    assert_eq!(world.settled(TABLE).await, "Synced");
    assert_eq!(world.settled(&path(left_out)).await, "TooManyGrants");

    // Its name sorts before all others.
    world.apply_granted(2_600, &"0".repeat(255)).await;
    world.grant(None).await;
    let after = world.allowed("PutItem");
    assert_eq!(Vec::from_iter(before.difference(&after)), ["orders"]);
    assert_eq!(world.ready(TABLE).0, "Synced");
}

#[tokio::test]
async fn grants_beyond_the_quota_of_older_nodes_fail_alone_and_hold_up_no_revocation() {
    let world = world().await;
    world.database.iam.0.lock().attached_max = Some(20);
    world.grant(Some("write")).await;
    for number in 0..200 {
        world.apply_granted(number, &long(number)).await;
    }
    world.access_pass().await;
    let before = world.allowed("PutItem");
    let left_out = (0..200).find(|number| !before.contains(&long(*number))).unwrap();
    assert_eq!(world.settled(TABLE).await, "Synced");
    assert_eq!(world.settled(&path(left_out)).await, "Refused");

    // Its name sorts before all others.
    world.apply_granted(200, &"0".repeat(255)).await;
    world.grant(None).await;
    let after = world.allowed("PutItem");
    assert_eq!(Vec::from_iter(before.difference(&after)), ["orders"]);
    assert_eq!(world.ready(TABLE).0, "Synced");

    world.database.iam.0.lock().attached_max = None;
    world.access_pass().await;
    assert_eq!(world.allowed("PutItem").len(), 201);
}

#[tokio::test]
async fn only_the_level_undo_reads_history_and_a_lower_level_revokes_that() {
    let world = world().await;
    let levels = ["read", "write", "undo"];
    // So many that the overflow policies have each level too.
    let level_of = |number: usize| levels[number % 3];
    for number in 0..30 {
        world.apply_at_level(number, &long(number), level_of(number)).await;
    }
    for _ in 0..2 {
        world.access_pass().await;
    }
    let undoable = BTreeSet::from_iter((0..30).filter(|it| level_of(*it) == "undo").map(long));
    assert_eq!(world.tables_with("stator-admin:ReadHistory"), undoable);
    assert_eq!((world.allowed("Scan").len(), world.allowed("PutItem").len()), (30, 20));
    assert_eq!(world.settled(&path(29)).await, "Synced");

    for number in 0..30 {
        world.apply_granted(number, &long(number)).await;
    }
    world.access_pass().await;
    assert_eq!(world.tables_with("stator-admin:ReadHistory"), BTreeSet::new());
}

#[tokio::test]
async fn a_revocation_holds_while_iam_refuses_every_new_document() {
    let world = world().await;
    for number in 0..20 {
        world.apply_granted(number, &long(number)).await;
    }
    world.access_pass().await;
    assert_eq!(world.allowed("GetItem").len(), 20);
    world.refuse_in_iam(&["PutRolePolicy", "CreatePolicyVersion", "CreatePolicy"]);
    // One is in the inline policies, and the other in an overflow policy.
    for number in [10, 9] {
        world.api.remove(&path(number));
        world.access_pass().await;
        assert!(!world.allowed("GetItem").contains(&long(number)));
    }
    assert_eq!(world.settled(&path(11)).await, "Refused");
    world.refuse_in_iam(&[]);
    world.access_pass().await;
    assert_eq!((world.allowed("GetItem").len(), world.allowed("PutItem").len()), (18, 18));
}

#[tokio::test]
async fn a_table_is_not_ready_until_the_revocation_of_its_last_grant_holds() {
    let world = world().await;
    world.grant(Some("write")).await;
    world.annotate("stator.dev/paused", Some("true"));
    world.api.change(TABLE, json!({"spec": {"stator": {"access": null}}}));
    assert_eq!(world.settled(TABLE).await, "Updating");
    world.access_pass().await;
    assert_eq!(world.settled(TABLE).await, "WaitingForStorageCluster");

    world.api.change(STORAGE, json!({"metadata": {"annotations": null}}));
    world.refuse_in_iam(&["DeleteRolePolicy"]);
    world.access_pass().await;
    assert_eq!(world.settled(TABLE).await, "Refused");
    world.refuse_in_iam(&[]);
    world.access_pass().await;
    assert_eq!(world.settled(TABLE).await, "Synced");

    // From now on, access does not concern it.
    world.annotate("stator.dev/paused", Some("true"));
    world.access_pass().await;
    assert_eq!(world.settled(TABLE).await, "Synced");
}

#[tokio::test]
async fn a_refused_config_map_holds_up_no_revocation() {
    let world = world().await;
    world.grant(Some("write")).await;
    let maps = world.api.paths("/configmaps/").into_iter();
    maps.filter(|path| path.ends_with("-client")).for_each(|path| world.api.remove(&path));
    world.api.refuse(Some(("/configmaps/", "quota")));
    world.api.change(TABLE, json!({"spec": {"stator": {"access": null}}}));
    world.access_pass().await;
    assert!(world.allowed("GetItem").is_empty());
}

#[tokio::test]
async fn a_user_whose_policies_leave_no_space_for_the_lock_is_locked_all_the_same() {
    let world = world().await;
    let full = json!({"Id": "x".repeat(2_000)}).to_string();
    let spec = json!({"inlinePolicies": {"own": full}});
    let key = world.declare("accesskeys/ci", "AccessKey", spec).await;
    world.api.change(&key, json!({"spec": {"policyRefs": [{"from": {"name": "deny"}}]}}));
    world.access_pass().await;
    assert!(world.entity(USER).unwrap().inline.values().any(|text| text.contains("Deny")));

    world.declare("policies/deny", "Policy", json!({"policyDocument": "{}"})).await;
    assert_eq!(world.ready(&key).0, "Synced");
    assert_eq!(world.entity(USER).unwrap().inline, [("own".to_owned(), full)].into());
}
