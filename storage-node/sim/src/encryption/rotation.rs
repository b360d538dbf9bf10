//! Format level 4: keys and images are bound to their tables, and data keys rotate.

use std::sync::Arc;

use bytes::Bytes;
use stator_catalog::keyring::{KeyUnavailable, Unwrapped};
use stator_catalog::rows::Row as _;
use stator_catalog::rows::keys::DataKeyRow;
use stator_core::change::Change;
use stator_formats::FormatLevel;
use stator_keys::{DataKey, WrappedKey, Wrapper};
use stator_kit::rng::{SeededRandom, SharedRandom};
use stator_replication::{GroupId, NodeId};
use stator_table::codec::CodecError;
use stator_table::keys::StorageId;
use stator_table::{Image, TableKey};

use super::{NEW, OLD, settled, soon, with_master_key};
use stator_harness::{simulate, write};

#[test]
fn the_master_key_in_the_file_is_adopted_after_the_one_in_use_was_overwritten() {
    simulate(async {
        let mut nodes = with_master_key(FormatLevel::ENCRYPTION).await;
        let put = write(&nodes.create_table("orders").await, "a", Some(&[]));
        nodes.nodes[0].items.write(&put, soon()).await.unwrap();
        let before = settled(&nodes).await.master_key_ids;
        for (node, key) in [(1, NEW), (2, NEW), (3, [3; 32])] {
            nodes.key_source(NodeId(node)).set_master_keys(&[key]);
        }
        assert!(settled(&nodes).await.lacks_master_key);
        nodes.create_table("later").await;
        let refusal = nodes.nodes[0].encryption.adopt_master_key(soon()).await.unwrap_err();
        assert!(refusal.message.unwrap().contains("different first master keys"));

        nodes.key_source(NodeId(3)).set_master_keys(&[NEW]);
        let adopted = nodes.nodes[0].encryption.adopt_master_key(soon()).await.unwrap();
        assert!(adopted.removed_keys.contains_key(&before[0]));
        for at in 0..3 {
            nodes.restart_with_keys(at, &[NEW]).await;
        }
        let after = settled(&nodes).await;
        assert_eq!((after.master_key_ids, after.problem), (vec![adopted.master_key_id], None));
        assert!(
            nodes.nodes[1].items.get(&put.table, &put.key, true, soon()).await.unwrap().is_some()
        );
        nodes.stop().await;
    });
}

#[test]
fn a_node_that_lacks_an_earlier_key_is_named() {
    simulate(async {
        let nodes = with_master_key(FormatLevel::ENCRYPTION).await;
        settled(&nodes).await;
        (1..=3).for_each(|node| nodes.key_source(NodeId(node)).set_master_keys(&[NEW, OLD]));
        assert_eq!(settled(&nodes).await.problem, None);
        nodes.key_source(NodeId(2)).set_master_keys(&[NEW]);
        let problem = settled(&nodes).await.problem.unwrap();
        assert!(problem.starts_with("the key file of node-2 lacks"), "{problem}");
        nodes.stop().await;
    });
}

#[test]
fn a_node_that_missed_a_rotation_reads_what_the_new_key_has_sealed() {
    simulate(async {
        let nodes = with_master_key(FormatLevel::BOUND_KEYS).await;
        let id = nodes.create_table("orders").await.storage_id();
        settled(&nodes).await;
        let (ahead, behind) = (&nodes.nodes[0], &nodes.nodes[2].cluster);
        let secret = ahead.cluster.seal_secret(b"id", b"secret").unwrap().unwrap();
        let old_row = Arc::clone(&ahead.cluster.catalog.current().keys[&id]);
        let old_key = ahead.cluster.catalog.keyring.get(&old_row).unwrap();
        nodes.cut_off(2, true);
        settled(&nodes).await;
        for table in [Some("orders".to_owned()), None] {
            assert_eq!(
                ahead.encryption.rotate_data_key(table, soon()).await.unwrap().generation,
                1
            );
        }
        ahead.cluster.barrier(soon()).await.unwrap();
        let sealed =
            ahead.cluster.catalog.table_key(id).unwrap().seal(Image::Outcome(1), "new".into());
        let open = |key: &TableKey| key.open(Image::Outcome(1), sealed.clone());
        assert_eq!(open(&behind.catalog.table_key(id).unwrap()), Err(CodecError::Encrypted));
        nodes.cut_off(2, false);
        assert_eq!(behind.decrypt(id, soon(), open).await.unwrap(), "new");
        assert_eq!(behind.open_secret(b"id", &secret).unwrap(), b"secret");
        // A backup file gets the wrapped key of a row, and must be sealed with that very key.
        assert_eq!(ahead.cluster.catalog.keyring.get(&old_row).unwrap().expose(), old_key.expose());
        nodes.stop().await;
    });
}

#[test]
fn the_wrapped_key_of_another_table_is_refused() {
    simulate(async {
        let nodes = with_master_key(FormatLevel::BOUND_KEYS).await;
        let (mine, theirs) = (nodes.create_table("mine").await, nodes.create_table("theirs").await);
        settled(&nodes).await;
        let meta = &nodes.leader_of(GroupId::META).unwrap().cluster;
        let foreign = DataKeyRow::clone(&meta.catalog.current().keys[&theirs.storage_id()]);
        let copied = DataKeyRow { storage_id: mine.storage_id(), ..foreign };
        for row in [DataKeyRow { earlier_keys: None, ..copied.clone() }, copied] {
            meta.catalog.keyring.retain(|_| false);
            assert_eq!(meta.catalog.keyring.get(&row).unwrap_err(), KeyUnavailable::Damaged);
        }
        nodes.stop().await;
    });
}

#[test]
fn a_rotation_needs_level_4_and_waits_for_the_one_before() {
    simulate(async {
        let rotate = async |level| {
            let nodes = with_master_key(level).await;
            let id = nodes.create_table("orders").await.storage_id();
            settled(&nodes).await;
            let meta = nodes.leader_of(GroupId::META).unwrap();
            let row = DataKeyRow::clone(&meta.cluster.catalog.current().keys[&id]);
            let sweeping = DataKeyRow { sweep_from: Some(Bytes::from_static(&[0; 8])), ..row };
            let (change, request_id) =
                (Change::of_rows(vec![sweeping.put()], Vec::new()), meta.cluster.request_id());
            meta.cluster.change_catalog(request_id, soon(), |_, _| Ok(change)).await.unwrap();
            let refusal = meta.encryption.rotate_data_key(Some("orders".to_owned()), soon()).await;
            nodes.stop().await;
            refusal.unwrap_err().message.unwrap()
        };
        assert!(rotate(FormatLevel::ENCRYPTION).await.contains("Format level 4"));
        assert!(rotate(FormatLevel::BOUND_KEYS).await.contains("still being encrypted"));
    });
}

#[test]
fn an_image_opens_only_in_its_place_and_has_the_bytes_of_level_4() {
    let random: SharedRandom = Arc::new(SeededRandom::new(1));
    let [old, new] =
        [OLD, NEW].map(|bytes| Arc::new(DataKey::from_bytes(&bytes, &random).unwrap()));
    let first = Unwrapped::first(old, false);
    let keys = first.rotated(new);
    let wrapped = WrappedKey { wrapper: Wrapper::Customer("a".to_owned()), ciphertext: vec![7] };
    let row = DataKeyRow {
        earlier_keys: keys.sealed_earlier_keys(StorageId(1)),
        ..DataKeyRow::new(StorageId(1), wrapped, 5)
    };
    stator_frozen::hold_bytes(4, "data key row, version 2", "rotated once", &row.encode());
    let row = DataKeyRow::decode(&row.encode()).unwrap();
    let key = TableKey::new(Arc::new(
        Unwrapped::of_row(&row, Arc::clone(keys.newest()), &random).unwrap(),
    ));

    let places = [
        Image::Old(1, b"a"),
        Image::New(1, b"a"),
        Image::New(2, b"a"),
        Image::New(1, b"b"),
        Image::Archived(1, b"a"),
        Image::Locked(1, b"12345678a"),
        Image::Outcome(1),
    ];
    for (at, place) in places.into_iter().enumerate() {
        let sealed = key.seal(place, "plain".into());
        stator_frozen::hold_bytes(4, "image", &format!("{place:?}"), &sealed);
        let opens =
            places.map(|other| key.open(other, sealed.clone()).is_ok_and(|plain| plain == "plain"));
        assert_eq!(opens, std::array::from_fn(|other| other == at), "{place:?}");
    }
    let of_level_3 = TableKey::new(Arc::new(first)).seal(places[0], "plain".into());
    assert_eq!(key.open(places[1], of_level_3).unwrap(), "plain");
}
