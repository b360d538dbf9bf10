//! What a cluster fetches, and what it keeps through restarts.

use serde_json::{Value, json};

use super::links::Mode;
use super::nodes::{Election, Nodes};
use crate::client::{eventually, item, key, query};
use crate::fake_upstream::until;

#[tokio::test]
async fn a_cluster_fetches_an_item_once() {
    let cluster = Nodes::start(3, Election::Lease).await;
    cluster.ready(&[0, 1, 2]).await;
    for first in 0..3 {
        let [single, one, two] = ["a", "b", "c"].map(|pk| format!("{pk}{first}"));
        for pk in [&single, &one] {
            cluster.upstream.put("orders", item(pk, "1"));
        }
        let batch = json!({"RequestItems": {"orders": {"Keys": [key(&one), key(&two)]}}});
        for node in (first..3).chain(0..first) {
            assert_eq!(cluster.get(node, &single).await.v(), Some("1"));
            let read = cluster.try_call(node, "BatchGetItem", batch.clone()).await.unwrap();
            assert_eq!(read.body["Responses"]["orders"], json!([item(&one, "1")]));
        }
    }
    assert_eq!((cluster.upstream.count("GetItem"), cluster.upstream.count("BatchGetItem")), (3, 3));
}

#[tokio::test]
#[ignore = "cargo xtask test --extended"]
async fn a_rolling_restart_keeps_items_and_pages() {
    let mut cluster = Nodes::start(3, Election::Lease).await;
    cluster.ready(&[0, 1, 2]).await;
    let keys: Vec<Value> = (0..100).map(|number| key(&number.to_string())).collect();
    let batch = json!({"RequestItems": {"orders": {"Keys": keys}}});
    let read = async |cluster: &Nodes| {
        for node in 0..3 {
            for (operation, body) in [("BatchGetItem", batch.clone()), ("Query", query("a"))] {
                assert_eq!(cluster.try_call(node, operation, body).await.unwrap().status, 200);
            }
        }
        (cluster.upstream.count("BatchGetItem"), cluster.upstream.count("Query"))
    };
    let fetched = read(&cluster).await;
    for node in 0..3 {
        cluster.all_vouch().await;
        cluster.stop(node).await;
        cluster.promoted(node).await;
        cluster.run(node).await;
        let readiness = cluster.nodes[node].running.as_ref().unwrap().readiness.clone();
        until("readiness", || readiness.is_ready()).await;
        cluster.ready(&[0, 1, 2]).await;
    }
    let has_page = async |node| cluster.metric(node, "stator_dax_query_cache_entries").await > 0;
    for node in 0..3 {
        eventually("the page", async || has_page(node).await).await;
    }
    cluster.all_vouch().await;
    assert_eq!(read(&cluster).await, fetched);
}

#[tokio::test]
#[ignore = "cargo xtask test --extended"]
async fn a_slow_replica_has_no_session_until_it_is_fast_again() {
    let cluster = Nodes::start(3, Election::Lease).await;
    cluster.ready(&[0, 1, 2]).await;
    let (primary, slow) = (cluster.primary(), cluster.replica());
    let replicas = async || cluster.metric(primary, "stator_dax_cluster_replicas").await;
    cluster.set_links(slow, Mode::Slow);
    // A stall of the machine also ends a session, by its lease. The replica then joins again, and the writes must go on.
    eventually("a replica that stays without a session", async || {
        assert_eq!(cluster.put(primary, "a", "1").await.status, 200);
        if replicas().await == 2 {
            return false;
        }
        // The replica tries to join several times meanwhile.
        tokio::time::sleep(std::time::Duration::from_secs(2)).await;
        replicas().await == 1 && !cluster.serves_hits(slow).await
    })
    .await;
    assert_eq!(cluster.put(slow, "a", "2").await.status, 200);
    assert_eq!(cluster.get(primary, "a").await.v(), Some("2"));
    cluster.set_links(slow, Mode::Open);
    cluster.hit(slow, "a", "2").await;
}

#[tokio::test]
async fn a_replica_of_a_fixed_primary_is_ready_only_with_its_entries() {
    let mut cluster = Nodes::start(2, Election::FirstPeer).await;
    cluster.ready(&[0, 1]).await;
    assert_eq!(cluster.put(0, "a", "1").await.status, 200);
    cluster.stop(1).await;
    cluster.set_links(1, Mode::Slow);
    cluster.run(1).await;
    let readiness = cluster.nodes[1].running.as_ref().unwrap().readiness.clone();
    until("readiness", || readiness.is_ready()).await;
    assert_eq!(cluster.metric(1, "stator_dax_item_cache_entries").await, 1);
}

#[tokio::test]
async fn nodes_with_another_ttl_say_so_until_it_is_the_same_again() {
    let mut cluster = Nodes::start(2, Election::FirstPeer).await;
    let usual = cluster.cache.item_ttl;
    for (ttl, differing) in [(Some(std::time::Duration::from_secs(1)), 1), (usual, 0)] {
        cluster.stop(1).await;
        cluster.cache.item_ttl = ttl;
        cluster.run(1).await;
        for node in 0..2 {
            let count = async || cluster.metric(node, "stator_dax_cluster_differing_peers").await;
            eventually("the comparison", async || count().await == differing).await;
        }
    }
}
