//! A guest's grants hold up no revocation, and stay within the guest's quotas.

use std::ops::Range;

use serde_json::{Value, json};
use stator_operator::controller::access::{note_edit, reconcile_watched_access};

use crate::{
    access::WEB,
    guests::{HOST, shared},
    world::{STORAGE, TABLE, World},
};

/// The fields of a Table with a grant for each of these numbered service accounts.
fn grants(accounts: Range<usize>) -> Value {
    let grant = |number| json!({"serviceAccount": format!("app-{number}"), "level": "read"});
    json!({"stator": {"access": Vec::from_iter(accounts.map(grant))}})
}

impl World {
    async fn watched_access_pass(&self) {
        Box::pin(reconcile_watched_access("shop", &self.context)).await.unwrap();
    }

    /// Removes the host's grant, as the watch reports it.
    fn revoke(&self) {
        self.api.change(TABLE, json!({"spec": {"stator": {"access": null}}}));
        self.database.iam.0.lock().calls.clear();
        note_edit("shop", &self.context);
    }

    /// The number of IAM calls between [`Self::revoke`] and the one that has ended the grant.
    fn calls_before_revocation(&self) -> usize {
        assert!(self.entity(WEB).unwrap().inline.is_empty());
        let calls = &self.database.iam.0.lock().calls;
        calls.iter().position(|call| call.action == "DeleteRolePolicy").unwrap()
    }

    /// The number of the guest's roles that allow anything.
    fn granted_roles(&self) -> usize {
        let entities = &self.database.iam.0.lock().entities;
        entities
            .iter()
            .filter(|(key, role)| key.contains("@blog@") && !role.inline.is_empty())
            .count()
    }
}

#[tokio::test]
async fn a_revocation_waits_for_no_read_of_other_roles() {
    let world = shared(json!({})).await;
    world.guest_table("blog", "blog.posts", grants(0..50)).await;
    world.grant(Some("read")).await;
    world.clock.advance(world.context.resync * 2);
    world.revoke();
    world.watched_access_pass().await;
    assert_eq!((world.calls_before_revocation(), world.granted_roles()), (0, 50));
}

#[tokio::test]
async fn a_revocation_interrupts_the_grants_of_a_guest_and_the_read_of_its_roles() {
    for is_reading in [false, true] {
        let world = shared(json!({})).await;
        world.grant(Some("read")).await;
        world.guest_table("blog", "blog.posts", grants(0..50)).await;
        if is_reading {
            world.access_pass().await;
        } else {
            note_edit("shop", &world.context);
        }
        let iam = &world.database.iam.0;
        iam.lock().yields = true;
        iam.lock().calls.clear();
        let revocation = async {
            while iam.lock().calls.len() < 20 {
                tokio::task::yield_now().await;
            }
            world.revoke();
        };
        tokio::join!(world.watched_access_pass(), revocation);
        world.watched_access_pass().await;
        let calls = world.calls_before_revocation();
        assert!(calls <= 6, "{calls} calls");
        assert_eq!(world.granted_roles(), 50);
    }
}

#[tokio::test]
async fn the_resync_repairs_a_role_that_somebody_else_has_changed() {
    let world = shared(json!({})).await;
    world.grant(Some("read")).await;
    world.database.iam.0.lock().entities.get_mut(WEB).unwrap().inline.clear();
    world.clock.advance(world.context.resync);
    world.watched_access_pass().await;
    assert!(world.entity(WEB).unwrap().inline.contains_key("read"));
}

#[tokio::test]
async fn a_table_beyond_the_quota_grants_nothing_and_a_bad_edit_takes_nothing_away() {
    let world = shared(json!({"maxTables": 1})).await;
    let posts = world.guest_table("blog", "blog.posts", grants(0..1)).await;
    let excess = world.guest_table("blog", "blog.excess", grants(1..9)).await;
    world.access_pass().await;
    assert_eq!((world.ready(&excess).0, world.granted_roles()), (json!("QuotaExceeded"), 1));
    assert_eq!(
        world.database.iam.0.lock().entities.keys().filter(|it| it.contains('@')).count(),
        1
    );

    world.api.change(&posts, json!({"spec": {"resourcePolicy": "{}"}}));
    assert_eq!(world.reconciled(&posts).await.unwrap(), "NotAllowed");
    world.access_pass().await;
    assert_eq!(world.granted_roles(), 1);
    // As after `kubectl replace --force`.
    world.api.change(&posts, json!({"status": null}));
    world.access_pass().await;
    assert_eq!(world.granted_roles(), 1);
}

#[tokio::test]
async fn the_quota_of_service_accounts_displaces_none_that_has_a_grant() {
    let world = shared(json!({"maxServiceAccounts": 3})).await;
    let older = world.guest_table("blog", "blog.a", grants(0..1)).await;
    let newer = world.guest_table("blog", "blog.b", grants(7..9)).await;
    world.access_pass().await;
    world.api.change(&older, json!({"spec": grants(0..5)}));
    world.access_pass().await;
    assert_eq!(world.reconciled(&older).await.unwrap(), "QuotaExceeded");
    assert_eq!(
        (world.reconciled(&newer).await.unwrap(), world.granted_roles()),
        (json!("Synced"), 3)
    );
    assert_eq!(world.api.get(STORAGE).unwrap()["status"]["admittedGuests"], 1);
}

#[tokio::test]
async fn the_global_table_of_a_guest_is_refused_and_does_not_wait() {
    let world = shared(json!({})).await;
    world.guest_table("blog", "blog.posts", json!({})).await;
    let spec =
        json!({"globalTableName": "blog.posts", "replicationGroup": [{"regionName": "us-east-1"}]});
    let global = world.put_in("blog", "GlobalTable", "posts", spec);
    assert_eq!(world.reconciled(&global).await.unwrap(), "NotAllowed");
    assert!(world.condition(&global, "Stalled")["message"].to_string().contains(HOST));
}
