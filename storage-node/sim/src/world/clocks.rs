//! Clocks that jump: nothing is deleted early, and recovery stays exact.

use std::time::Duration;

use bytes::Bytes;
use serde_json::json;
use stator_admin_api::Action;
use stator_backups::describe::table_uuid;
use stator_backups::source::Source;
use stator_backups::window::second_at;
use stator_catalog::message::ControlOperation;
use stator_core::routing::REQUEST_TIMEOUT;
use stator_group::faults::{self, Fault};
use stator_model::value::AttributeValue;
use stator_table::WriteAction;
use tokio::time::{Instant, sleep};

use super::{NAMES, Outcome, SECOND, World};
use crate::backups::moments::switch_recovery_on;
use crate::backups::restored_as_of::read;
use crate::backups::store_faults::back_up;
use stator_harness::{simulate, write};

pub(super) const MINUTE_MILLIS: i64 = 60_000;
pub(super) const YEAR_MILLIS: i64 = 365 * 24 * 60 * MINUTE_MILLIS;

impl World {
    /// Switches TTL on, and writes an item that expires after `lifetime`.
    pub(super) async fn put_expiring(&self, key: &str, lifetime: Duration) {
        let (node, deadline) = (self.node(NAMES[0]), Instant::now() + REQUEST_TIMEOUT);
        let specification = json!({"Enabled": true, "AttributeName": "until"});
        let body = json!({"TableName": "orders", "TimeToLiveSpecification": specification});
        let body = Bytes::from(body.to_string());
        node.cluster.control(ControlOperation::UpdateTimeToLive, body, deadline).await.unwrap();
        let mut put = write(&self.nodes.table("orders").await, key, Some(&[]));
        let until = (node.cluster.now_millis() / 1_000 + lifetime.as_secs()).to_string();
        if let WriteAction::Put(item) = &mut put.operation.action {
            item.insert("until".to_owned(), AttributeValue::N(until.parse().unwrap()));
        }
        node.items.write(&put, deadline).await.unwrap();
    }

    /// Checks that both the latest time of the window and that of the store alone have every acknowledged write.
    pub(super) async fn latest_is_whole(&self) -> Outcome {
        let (node, id) = (self.nodes.any_node().await, table_uuid(self.table.row.table_id));
        // A description offers the second before the last round, and the meta leader looks every 15 seconds.
        sleep(SECOND * 45).await;
        let table = node.cluster.catalog.table("orders").unwrap();
        let described = node.backups.continuous_backups(&table).await.recovery;
        let described =
            described.and_then(|recovery| recovery.latest).ok_or("no latest restorable time")?;
        let alone = Source::of_archive(&self.nodes.store, &id, None).await;
        let alone = alone.map_err(|obstacle| format!("{obstacle:?}"))?.cut;
        for cut in [second_at(described).min(alone), alone] {
            let source = Source::of_archive(&self.nodes.store, &id, Some(cut)).await;
            let source = source.map_err(|obstacle| format!("{obstacle:?}"))?;
            let items = read(&self.nodes, &table, &source).await.map_err(|failure| failure.0)?;
            let lacking =
                self.acknowledged.borrow().iter().filter(|key| !items.contains_key(*key)).count();
            if lacking > 0 {
                return Err(format!("a restore to the latest time, {cut}, lacks {lacking} items"));
            }
        }
        Ok(())
    }
}

/// All clocks are four minutes ahead for some writes.
async fn recovery_after_a_clock_was_ahead() -> Outcome {
    let world = World::begin(1).await;
    switch_recovery_on(&world.nodes, "orders").await;
    world.serves(&NAMES[..1]).await?;
    sleep(SECOND * 20).await;
    let node = world.node(NAMES[1]);
    let seconds = || Duration::from_millis(node.cluster.now_millis()).as_secs_f64();
    let before = seconds() - 5.0;
    world.set_clocks(4 * MINUTE_MILLIS);
    sleep(SECOND * 6).await;
    world.put(&node, 10).await?;
    world.set_clocks(0);
    sleep(SECOND * 6).await;
    world.serves(&NAMES).await?;
    let during = seconds();
    world.latest_is_whole().await?;

    let problems = world.problems(&node).await;
    assert!(problems.len() == 1 && problems[0].what.contains("in the future"), "{problems:?}");
    back_up(&world.nodes, "while-ahead").await;
    // The period stays refused after the real time has caught up.
    for pause in [0, 240] {
        sleep(SECOND * pause).await;
        let table = world.nodes.table("orders").await;
        let refused = node.backups.window_at(&table, Some(during)).await.unwrap_err().to_string();
        assert!(refused.contains("cannot be told apart"), "{refused}");
        node.backups.window_at(&table, Some(before)).await.unwrap();
        let offered = node.backups.continuous_backups(&table).await.recovery.unwrap();
        assert!(
            offered.earliest > Some(during) && offered.latest >= offered.earliest,
            "{offered:?}"
        );
    }
    assert_eq!(world.problems(&node).await, []);
    world.nodes.stop().await;
    Ok(())
}

#[test]
#[ignore = "cargo xtask test --extended"]
fn recovery_and_backups_have_every_write_after_a_clock_was_ahead() {
    simulate(recovery_after_a_clock_was_ahead()).unwrap();
}

#[test]
#[ignore = "cargo xtask test --extended"]
fn a_recovery_that_ignores_future_timestamps_is_caught() {
    faults::set(Some(Fault::FutureIgnored));
    assert!(simulate(recovery_after_a_clock_was_ahead()).unwrap_err().contains("lacks"));
}

/// Returns whether an item that expires in a day has survived a year's jump of all clocks, and a restart.
async fn survives_a_jump(world: &World) -> bool {
    world.put_expiring("session", SECOND * 86_400).await;
    world.set_clocks(YEAR_MILLIS);
    sleep(SECOND * 20).await;
    for name in NAMES {
        world.stop_node(name).await;
        world.start_node(name).await;
    }
    sleep(SECOND * 20).await;
    world.serves(&NAMES).await.unwrap();
    world.has(&world.node(NAMES[0]), "session").await.unwrap()
}

#[test]
#[ignore = "cargo xtask test --extended"]
fn after_a_jump_of_all_clocks_expiry_waits_for_the_command() {
    simulate(async {
        let world = World::begin(1).await;
        assert!(survives_a_jump(&world).await);
        let node = world.node(NAMES[0]);
        let actions = world.problems(&node).await.into_iter().map(|finding| finding.action);
        assert_eq!(Vec::from_iter(actions), [Action::TrustClock]);
        node.health.trust_clock().await.unwrap();
        sleep(SECOND * 15).await;
        assert_eq!(world.problems(&node).await, []);
        assert!(!world.has(&node, "session").await.unwrap());
        world.nodes.stop().await;
    });
}

#[test]
#[ignore = "cargo xtask test --extended"]
fn an_expiry_that_trusts_every_jump_is_caught() {
    faults::set(Some(Fault::JumpsTrusted));
    assert!(!simulate(async { survives_a_jump(&World::begin(1).await).await }));
}
