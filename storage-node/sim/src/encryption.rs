//! Encryption at rest: master keys and data keys across the nodes of a cluster.

mod lost_key;
mod rotation;

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use stator_admin_api::{EncryptionState, EncryptionStatus};
use stator_catalog::keyring::{KeyUnavailable, Unwrapped};
use stator_catalog::message::{ControlOperation, WriteMessage};
use stator_catalog::rows::keys::{DataKeyRow, KeyAccess};
use stator_core::change::Change;
use stator_core::options::Upkeep;
use stator_encryption::customer::{may_hold, next_access};
use stator_engine::Keyspace;
use stator_formats::FormatLevel;
use stator_items::write_message::to_message;
use stator_keys::{DataKey, KeyError, Wrapper};
use stator_kit::rng::{RandomSource, SeededRandom};
use stator_replication::{EngineWrite, GroupId, NodeId, RequestId};
use stator_table::codec::{CodecError, decode_attributes};
use stator_table::keys::{StorageId, in_epoch};
use stator_table::{Image, ReturnValues, StoredItem, TableKey};
use stator_types::Hlc;
use tokio::time::{Instant, sleep};

use stator_harness::{TestNodes, simulate, write};

const OLD: [u8; 32] = [1; 32];
const NEW: [u8; 32] = [2; 32];

fn soon() -> Instant {
    Instant::now() + Duration::from_secs(10)
}

async fn settled(nodes: &TestNodes) -> EncryptionStatus {
    sleep(Duration::from_secs(3)).await;
    nodes.nodes[0].cluster.cluster_status().await.encryption.unwrap()
}

async fn with_master_key(level: FormatLevel) -> TestNodes {
    let mut nodes = TestNodes::start_at(level, 1, Upkeep::default()).await;
    for at in 0..3 {
        nodes.restart_with_keys(at, &[OLD]).await;
    }
    nodes
}

#[test]
fn a_master_key_takes_effect_only_when_all_nodes_have_it() {
    simulate(async {
        let mut nodes = TestNodes::start_at(FormatLevel::ENCRYPTION, 1, Upkeep::default()).await;
        let put = write(&nodes.create_table("orders").await, "a", Some(&[]));
        nodes.nodes[0].items.write(&put, soon()).await.unwrap();
        assert_eq!(nodes.nodes[0].cluster.seal_secret(b"id", b"secret"), Ok(None));
        for at in 0..2 {
            nodes.restart_with_keys(at, &[OLD]).await;
        }
        nodes.nodes[2].health.drain_leaders().await;
        let waiting = settled(&nodes).await;
        assert_eq!(waiting.state, EncryptionState::Waiting);
        assert!(waiting.problem.unwrap().ends_with("--master-key-file of node-3"));
        nodes.restart_with_keys(2, &[NEW]).await;
        assert!(settled(&nodes).await.problem.unwrap().contains("different new master keys"));
        nodes.restart_with_keys(2, &[OLD]).await;
        let first = settled(&nodes).await;
        assert_eq!((first.state, first.may_hold_plain_remnants), (EncryptionState::On, true));
        let secret = nodes.nodes[0].cluster.seal_secret(b"id", b"secret").unwrap().unwrap();

        let give = |keys: &[[u8; 32]]| {
            (1..=3).for_each(|id| nodes.key_source(NodeId(id)).set_master_keys(keys))
        };
        give(&[NEW]);
        let mistaken = settled(&nodes).await;
        assert_eq!(mistaken.master_key_ids, first.master_key_ids);
        assert!(mistaken.problem.unwrap().contains("node-1 lacks the master key"));
        nodes.cut_off(2, true);
        give(&[NEW, OLD]);
        assert_eq!(settled(&nodes).await.master_key_ids, first.master_key_ids);
        nodes.cut_off(2, false);
        assert_ne!(settled(&nodes).await.master_key_ids, first.master_key_ids);

        nodes.restart_with_keys(0, &[NEW]).await;
        let node = &nodes.nodes[0];
        assert!(node.items.get(&put.table, &put.key, true, soon()).await.unwrap().is_some());
        assert_eq!(node.cluster.open_secret(b"id", &secret).unwrap(), b"secret");
        assert_eq!(node.cluster.open_secret(b"other", &secret), Err(KeyUnavailable::Foreign));
        nodes.stop().await;
    });
}

#[test]
fn nothing_is_encrypted_below_level_3() {
    simulate(async {
        let nodes = with_master_key(FormatLevel::BACKUPS).await;
        let status = settled(&nodes).await;
        assert_eq!(status.state, EncryptionState::Waiting);
        assert!(status.problem.unwrap().contains("raise-formats"));
        nodes.stop().await;
    });
}

#[test]
fn a_node_with_the_wrong_key_says_so_and_still_votes() {
    simulate(async {
        let mut nodes = with_master_key(FormatLevel::ENCRYPTION).await;
        let table = nodes.create_table("orders").await;
        nodes.restart_with_keys(1, &[NEW]).await;
        assert!(settled(&nodes).await.problem.unwrap().contains("node-2 lacks"));
        nodes.crash(&[NodeId(3)]).await;
        for key in ["a", "b", "c", "d", "e", "f"] {
            nodes.nodes[0].items.write(&write(&table, key, Some(&[])), soon()).await.unwrap();
        }
        let (node, key) = (&nodes.nodes[1], write(&table, "a", None).key);
        assert!(node.status.obstacle().unwrap().reason.contains("lacks the master key"));
        let refused = node.items.get(&table, &key, false, soon()).await.unwrap_err();
        assert!(refused.message.unwrap().contains("lacks the master key"));
        nodes.key_source(NodeId(2)).set_master_keys(&[OLD]);
        assert!(node.items.get(&table, &key, false, soon()).await.unwrap().is_some());
        nodes.stop().await;
    });
}

#[test]
fn a_repeated_write_gets_its_old_item_and_the_key_goes_with_its_table() {
    simulate(async {
        let nodes = with_master_key(FormatLevel::ENCRYPTION).await;
        let (table, node) = (nodes.create_table("orders").await, &nodes.nodes[0]);
        assert!(!settled(&nodes).await.may_hold_plain_remnants);
        node.items.write(&write(&table, "a", Some(&[("v", "1")])), soon()).await.unwrap();
        let mut delete = write(&table, "a", None);
        delete.operation.return_values = ReturnValues::AllOld;
        let partition = table.partition_for(&delete.key).unwrap();
        let message = WriteMessage {
            request_id: RequestId(7),
            deadline_millis: 1_000,
            ..to_message(&delete, &table, partition)
        };
        for _ in 0..2 {
            let leader = nodes.leader_of(partition.group_id).unwrap();
            let written = leader.items.write_for_router(message.clone()).await.unwrap();
            let outcome = written.into_outcome().unwrap();
            assert!(decode_attributes(&outcome.attributes.unwrap()).unwrap().contains_key("v"));
        }
        let body = Bytes::from_static(br#"{"TableName":"orders"}"#);
        node.cluster.control(ControlOperation::DeleteTable, body, soon()).await.unwrap();
        nodes.eventually("removed", || node.cluster.catalog.current().keys.len() == 1).await;
        nodes.stop().await;
    });
}

#[test]
fn a_router_whose_catalog_lacks_the_key_catches_up() {
    simulate(async {
        let nodes = with_master_key(FormatLevel::ENCRYPTION).await;
        settled(&nodes).await;
        nodes.cut_off(2, true);
        let (ahead, behind) = (&nodes.nodes[0].cluster, &nodes.nodes[2].cluster);
        let reading = async {
            nodes.eventually("created", || ahead.catalog.table("orders").is_some()).await;
            let id = ahead.catalog.table("orders").unwrap().storage_id();
            let sealed =
                ahead.catalog.table_key(id).unwrap().seal(Image::Outcome(1), "plain".into());
            assert_eq!(
                behind.catalog.table_key(id).unwrap().open(Image::Outcome(1), sealed.clone()),
                Err(CodecError::Encrypted)
            );
            nodes.cut_off(2, false);
            assert_eq!(
                behind
                    .decrypt(id, soon(), |key| key.open(Image::Outcome(1), sealed.clone()))
                    .await
                    .unwrap(),
                "plain"
            );
        };
        tokio::join!(nodes.create_table("orders"), reading);
        nodes.stop().await;
    });
}

#[test]
#[ignore = "cargo xtask test --extended"]
fn a_node_that_is_cut_off_closes_only_tables_under_customer_keys() {
    simulate(async {
        let nodes = with_master_key(FormatLevel::ENCRYPTION).await;
        let (table, other) =
            (nodes.create_table("orders").await, nodes.create_table("other").await);
        settled(&nodes).await;
        let meta = &nodes.leader_of(GroupId::META).unwrap().cluster;
        let mut row = DataKeyRow::clone(&meta.catalog.current().keys[&table.storage_id()]);
        row.wrapped.wrapper = Wrapper::Customer("mine".to_owned());
        let change = Change::of_rows(vec![row.put()], Vec::new());
        meta.change_catalog(meta.request_id(), soon(), |_, _| Ok(change)).await.unwrap();
        settled(&nodes).await;
        let key = write(&table, "a", None).key;
        let read = async |at: usize| nodes.nodes[at].items.get(&table, &key, false, soon()).await;
        nodes.cut_off(2, true);
        sleep(Duration::from_secs(290)).await;
        assert!(nodes.nodes[2].cluster.serving_key(&table).is_ok());
        sleep(Duration::from_secs(11)).await;
        assert!(nodes.nodes[2].cluster.serving_key(&table).is_err());
        assert!(nodes.nodes[2].cluster.serving_key(&other).is_ok());
        assert!(read(2).await.unwrap_err().code.is_retryable());
        read(0).await.unwrap();
        nodes.cut_off(2, false);
        sleep(Duration::from_secs(15)).await;
        read(2).await.unwrap();
        nodes.stop().await;
    });
}

#[test]
fn an_item_is_bound_to_its_key_and_header_and_has_the_bytes_of_level_3() {
    let random: Arc<dyn RandomSource> = Arc::new(SeededRandom::new(1));
    let key = TableKey::new(Arc::new(Unwrapped::first(
        Arc::new(DataKey::from_bytes(&OLD, &random).unwrap()),
        false,
    )));
    let (at, plain) = (
        Bytes::from(StorageId(1).key(b"position")),
        StoredItem::with_origin(b"\x01\x01a\x0b", 2, Hlc(5), None),
    );
    let mut writes =
        [EngineWrite { keyspace: Keyspace::Items, key: at.clone(), value: Some(plain.clone()) }];
    key.seal_writes(&mut writes, &mut []).unwrap();
    let sealed = writes[0].value.clone().unwrap();
    stator_frozen::hold_bytes(3, "stored item", "encrypted", &sealed);
    assert_eq!(key.open_item(&in_epoch(at.clone(), 2), sealed.clone()).unwrap().as_bytes(), &plain);
    assert!(key.open_item(&StorageId(1).key(b"another"), sealed.clone()).is_err());
    assert_eq!(
        TableKey::default().open_item(&at, sealed.clone()).unwrap_err(),
        CodecError::Encrypted
    );
    for byte in 0..sealed.len() {
        let mut changed = sealed.to_vec();
        changed[byte] ^= 4;
        for bytes in [changed.into(), sealed.slice(..byte)] {
            assert!(
                !key.open_item(&at, bytes)
                    .and_then(|stored| stored.item())
                    .is_ok_and(|item| !item.is_empty())
            );
        }
    }
}

#[test]
fn a_revocation_closes_at_once_and_an_outage_after_the_grace_period() {
    let (away, revoked) = (KeyError::Unreachable(String::new()), KeyError::Disabled(String::new()));
    let next =
        |held: &KeyAccess, problem, now| next_access(held, problem, now, Duration::from_secs(1));
    let waiting = next(&KeyAccess::Granted, Some(&away), 5_000);
    assert!(next(&waiting, Some(&away), 5_999).is_unreachable());
    assert!(next(&waiting, Some(&away), 6_000).is_closed());
    let closed = next(&waiting, Some(&revoked), 5_001);
    assert_eq!(next(&closed, Some(&away), 5_002), closed);
    assert!(may_hold(&closed, 305_001) && !may_hold(&closed, 305_002));
    assert_eq!(next(&closed, None, 5_002), KeyAccess::Granted);
}

#[test]
fn the_row_of_level_3_stays() {
    stator_catalog::frozen::hold_row::<DataKeyRow>(3);
}
