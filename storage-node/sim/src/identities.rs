//! IAM identities across the nodes of a cluster: staleness, encryption and restores.

use std::time::Duration;

use stator_access::STALENESS_MAX;
use stator_core::options::Upkeep;
use stator_core::routing::REQUEST_TIMEOUT;
use stator_formats::FormatLevel;
use stator_iam::Change;
use stator_identities::{CONFIRM_EVERY, plan};
use stator_model::error::{ApiError, ErrorCode};
use tokio::time::{Instant, sleep};

use stator_harness::{TestNodes, simulate};

const ROW: &str = "secret/access-key/A";

fn secret(text: &str) -> Change {
    let value = format!("\x01{{\"created\":1,\"secret\":\"{text}\"}}");
    Change { key: ROW.to_owned(), value: Some(value.into()) }
}

async fn commit(nodes: &TestNodes, change: Change) -> Result<(), ApiError> {
    nodes.nodes[0]
        .identities
        .change(Instant::now() + REQUEST_TIMEOUT, &mut |_| vec![change.clone()])
        .await
}

fn held(nodes: &TestNodes) -> Option<Vec<u8>> {
    nodes.nodes[0].identities.current().unwrap().directory.row(ROW).map(<[u8]>::to_vec)
}

#[test]
#[ignore = "cargo xtask test --extended"]
fn a_node_that_is_cut_off_trusts_its_identities_for_the_stated_time() {
    simulate(async {
        let nodes = TestNodes::start_at(FormatLevel::ACCESS, 1, Upkeep::default()).await;
        commit(&nodes, secret("a")).await.unwrap();
        sleep(2 * CONFIRM_EVERY).await;
        let trusting =
            || nodes.nodes.iter().map(|node| node.identities.trusted().is_ok()).collect::<Vec<_>>();
        nodes.cut_off(0, true);
        sleep(STALENESS_MAX - 2 * CONFIRM_EVERY).await;
        assert_eq!(trusting(), [true; 3]);
        sleep(2 * CONFIRM_EVERY + Duration::from_millis(1)).await;
        assert_eq!(trusting(), [false, true, true]);
        nodes.cut_off(0, false);
        nodes.eventually("the node trusts its identities again", || trusting() == [true; 3]).await;
        nodes.stop().await;
    });
}

#[test]
fn secrets_from_before_the_master_key_get_encrypted() {
    simulate(async {
        let mut nodes = TestNodes::start_at(FormatLevel::ACCESS, 1, Upkeep::default()).await;
        commit(&nodes, secret("classified")).await.unwrap();
        for at in 0..3 {
            nodes.restart_with_keys(at, &[[1; 32]]).await;
        }
        // A restarted node lacks the row until it has replayed its log.
        let is_encrypted = || {
            let state = nodes.nodes[0].cluster.catalog.current();
            state
                .identities
                .get(ROW)
                .is_some_and(|row| !String::from_utf8_lossy(&row.value).contains("classified"))
        };
        nodes.eventually("the secret is encrypted", is_encrypted).await;
        assert_eq!(held(&nodes), secret("classified").value);
        nodes.stop().await;
    });
}

#[test]
fn a_restore_replaces_nothing_and_revives_nothing_when_repeated() {
    simulate(async {
        let nodes = TestNodes::start_at(FormatLevel::ACCESS, 1, Upkeep::default()).await;
        let identities = &nodes.nodes[0].identities;
        assert!(identities.restore("lost", &[secret("a")]).await.unwrap().is_empty());
        assert_eq!(identities.restore("other", &[secret("b")]).await.unwrap(), [ROW]);
        assert_eq!(held(&nodes), secret("a").value);
        commit(&nodes, Change { key: ROW.to_owned(), value: None }).await.unwrap();
        identities.restore("lost", &[secret("a")]).await.unwrap();
        assert_eq!(held(&nodes), None);
        nodes.stop().await;
    });
}

#[test]
fn nothing_is_stored_below_level_3() {
    simulate(async {
        let nodes = TestNodes::start_at(FormatLevel::BACKUPS, 1, Upkeep::default()).await;
        let refused = commit(&nodes, secret("a")).await.unwrap_err();
        assert!(refused.message.unwrap().contains("raise-formats"));
        assert!(nodes.nodes[0].cluster.catalog.current().identities.is_empty());
        nodes.stop().await;
    });
}

#[test]
fn a_cluster_without_a_catalog_asks_for_a_retry() {
    assert_eq!(
        plan::check_level(&Default::default()).unwrap_err().code,
        ErrorCode::ServiceUnavailable
    );
}
