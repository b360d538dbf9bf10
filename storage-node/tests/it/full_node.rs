//! Three nodes, of which one has a small disk (ADR 0065). The other two must go on, and the third must recover unaided.

use std::collections::BTreeMap;
use std::ops::Range;
use std::path::PathBuf;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use http::StatusCode;
use serde_json::{Value, json};

use crate::harness::{Client, Cluster, eventually, pk};
use crate::small_disk::{FREE_MIB, SmallDisk, item, put};
use crate::streams::set_stream;

const TABLE: &str = "orders";
const LARGE_BYTES: usize = 300_000;

struct Rig {
    cluster: Cluster,
    client: std::sync::Arc<Client>,
    disk: SmallDisk,
}

impl Rig {
    async fn start(size_mib: u32) -> Self {
        let disk = SmallDisk::new(size_mib);
        let volume = disk.seen_from_outside().join("volume");
        std::fs::create_dir(&volume).unwrap();
        let (cluster, client) = Cluster::start_with_last_on(&volume).ready_with_orders().await;
        cluster.wait_replicated(&client, 0).await;
        Self { cluster, client, disk }
    }

    async fn status(&self) -> Value {
        self.client
            .admin(self.cluster.nodes[0].admin, "GET", "/v1/cluster")
            .await
            .unwrap_or_default()
    }

    async fn wait_for_finding(&self, severity: &str, words: &str) {
        eventually(words, || async {
            let findings = self.status().await["findings"].take();
            let is_it =
                |it: &Value| it["severity"] == severity && it["what"].to_string().contains(words);
            findings.as_array().is_some_and(|findings| findings.iter().any(is_it))
        })
        .await;
    }

    /// Fills the small disk until its node has paused all its replicas. Returns the file that fills it.
    async fn pause(&self) -> PathBuf {
        // Less than the reserve, also after the node has released its spare file.
        let foreign = self.disk.fill(18);
        self.wait_for_finding("warning", "redundancy is reduced").await;
        // The leaders learn of it with their next poll.
        for number in 0..20 {
            eventually("taking data", || async {
                self.try_put(0, &put(TABLE, 1_000_000 + number, 10)).await.is_ok()
            })
            .await;
        }
        foreign
    }

    async fn try_put(&self, node: usize, put: &Value) -> Result<(), String> {
        match self.client.try_call(self.cluster.nodes[node].api, "PutItem", put).await {
            Some((StatusCode::OK, _)) => Ok(()),
            other => Err(format!("{other:?}")),
        }
    }

    /// Writes items through the first node. It retries as an SDK would, but fails at a refusal for disk space.
    async fn write(&self, table: &str, numbers: Range<usize>, size: usize) {
        for number in numbers {
            eventually("written", || async {
                let written = self.try_put(0, &put(table, number, size)).await;
                assert!(
                    !written.as_ref().is_err_and(|answer| answer.contains("low on space")),
                    "{written:?}"
                );
                written.is_ok()
            })
            .await;
        }
    }

    /// Waits until every group has three current replicas, and the third node has space.
    async fn wait_recovered(&self) {
        eventually("recovered", || async {
            let status = self.status().await;
            let groups = status["groups"].as_array().into_iter().flatten();
            let mut voters = groups.flat_map(|group| group["voters"].as_array().unwrap());
            status["underReplicatedGroups"] == 0
                && status["nodes"][2]["disk"]["isShort"] == false
                && voters.all(|voter| voter["lagEntries"] == 0)
        })
        .await;
    }

    /// Returns the bytes of the table in its largest group, or `u64::MAX` while a partition changes or has no size.
    async fn largest_group_bytes(&self) -> u64 {
        let path = format!("/v1/tables/{TABLE}/partitions");
        let report = self.client.admin(self.cluster.nodes[0].admin, "GET", &path).await;
        let Some(report) = report.filter(|report| report["changes"].is_null()) else {
            return u64::MAX;
        };
        let mut groups = BTreeMap::<_, u64>::new();
        for partition in report["partitions"].as_array().unwrap() {
            let Some(bytes) = partition["sizeBytes"].as_u64() else { return u64::MAX };
            *groups.entry(partition["group"].as_u64()).or_default() += bytes;
        }
        groups.into_values().max().unwrap()
    }

    /// Returns the use of the third disk, once it has not fallen for some seconds.
    async fn settled_use_mib(&self, disk_mib: u32) -> u64 {
        loop {
            let before = self.disk.free_mib();
            tokio::time::sleep(Duration::from_secs(3)).await;
            if self.disk.free_mib() <= before {
                return u64::from(disk_mib) - self.disk.free_mib();
            }
        }
    }

    async fn has_two_voters_somewhere(&self) -> bool {
        let has_two = |group: &Value| group["voters"].as_array().unwrap().len() == 2;
        self.status().await["groups"].as_array().is_some_and(|groups| groups.iter().any(has_two))
    }

    /// Checks that the third node has these items itself, by eventually consistent reads after the others are killed.
    async fn check_third_has(&mut self, numbers: Range<usize>, size: usize) {
        self.cluster.nodes[0].kill();
        self.cluster.nodes[1].kill();
        for number in numbers {
            let get = json!({"TableName": TABLE, "Key": pk(number)});
            eventually(&format!("applied item {number}"), || async {
                let found = self.client.try_call(self.cluster.nodes[2].api, "GetItem", &get).await;
                found.is_some_and(|(_, found)| found["Item"] == item(number, size))
            })
            .await;
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "cargo xtask test --extended"]
async fn one_full_disk_of_three_stops_no_writes_until_its_node_is_needed() {
    let mut rig = Rig::start(320).await;
    let foreign = rig.pause().await;
    // More than the disk has free.
    rig.write(TABLE, 0..110, LARGE_BYTES).await;
    let third = rig.cluster.nodes[2].api;
    // The first item since the pause, because any follower may still lack the last one.
    let get = json!({"TableName": TABLE, "Key": pk(0)});
    assert!(
        rig.client.call(third, "GetItem", get).await["Item"].is_object(),
        "a paused replica answered"
    );

    // With another node away, the status must not claim that writes go on.
    rig.disk.fill_further(8);
    rig.cluster.nodes[1].signal("STOP");
    rig.wait_for_finding("error", "the disk of node-2 is full").await;
    rig.cluster.nodes[1].signal("CONT");

    std::fs::remove_file(foreign).unwrap();
    rig.wait_recovered().await;
    rig.check_third_has(0..110, LARGE_BYTES).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "cargo xtask test --long"]
async fn one_full_disk_of_two_that_answer_refuses_data_on_every_node() {
    let mut rig = Rig::start(320).await;
    rig.write(TABLE, 0..1, 1_000).await;
    rig.cluster.nodes[1].kill();
    let foreign = rig.disk.fill(20);
    for node in [0, 2] {
        let tried = AtomicUsize::new(1_000);
        eventually("refusing", || async {
            let written =
                rig.try_put(node, &put(TABLE, tried.fetch_add(1, Ordering::Relaxed), 1_000)).await;
            written
                .is_err_and(|answer| answer.contains("the disk of storage node node-2 is low on"))
        })
        .await;
        assert!(rig.client.get_item(rig.cluster.nodes[node].api, TABLE, &pk(0)).await.is_object());
    }
    std::fs::remove_file(foreign).unwrap();
    eventually("taking data again", || async {
        rig.try_put(0, &put(TABLE, 1, 1_000)).await.is_ok()
    })
    .await;
    rig.client.delete_item(rig.cluster.nodes[0].api, TABLE, &pk(0)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "cargo xtask test --extended"]
async fn a_node_that_resumes_serves_no_read_from_before_its_pause() {
    let rig = Rig::start(320).await;
    let foreign = rig.pause().await;
    rig.write(TABLE, 0..110, LARGE_BYTES).await;
    let last = 200..212;
    rig.write(TABLE, last.clone(), 10).await;
    // Within its bound, a replica may lack these items.
    tokio::time::sleep(Duration::from_secs(2)).await;
    std::fs::remove_file(foreign).unwrap();
    let read = async {
        for number in last.cycle() {
            let get = json!({"TableName": TABLE, "Key": pk(number)});
            let found = rig.client.call(rig.cluster.nodes[2].api, "GetItem", get).await;
            assert_eq!(found["Item"], item(number, 10));
        }
    };
    tokio::select! {
        () = rig.wait_recovered() => {}
        () = read => {}
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "cargo xtask test --long"]
async fn a_paused_node_drops_a_deleted_table_and_keeps_its_votes() {
    let mut rig = Rig::start(800).await;
    rig.client.create_table(rig.cluster.nodes[0].api, "large").await;
    rig.write("large", 0..1_100, LARGE_BYTES).await;
    rig.pause().await;
    rig.write(TABLE, 0..20, 1_000).await;
    // Its replicas are not readable after a start until they have caught up.
    rig.cluster.nodes[2].kill();
    // A flush that was under way at the pause may have taken the space for a start.
    rig.disk.leave_free(FREE_MIB);
    rig.cluster.nodes[2].start();
    rig.wait_for_finding("warning", "redundancy is reduced").await;
    rig.client.call(rig.cluster.nodes[0].api, "DeleteTable", json!({"TableName": "large"})).await;
    eventually("freed", || async {
        assert!(!rig.has_two_voters_somewhere().await, "the node has given up a replica");
        rig.status().await["nodes"][2]["disk"]["freeBytes"].as_u64() > Some(250 << 20)
    })
    .await;
    rig.wait_recovered().await;
    rig.check_third_has(0..20, 1_000).await;
}

/// The node misses the deletions, because earlier entries add data. So only the removal of its replicas frees the space.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "cargo xtask test --long"]
async fn a_node_that_is_full_of_deleted_items_gives_its_replicas_up_and_gets_them_again() {
    let mut rig = Rig::start(800).await;
    rig.client.create_table(rig.cluster.nodes[0].api, "large").await;
    rig.write("large", 0..1_100, LARGE_BYTES).await;
    rig.pause().await;
    rig.write(TABLE, 0..20, 1_000).await;
    for number in 0..1_100 {
        rig.client.delete_item(rig.cluster.nodes[0].api, "large", &pk(number)).await;
    }
    // The other two have ample space, so no write may be refused meanwhile.
    let write = async {
        loop {
            rig.write(TABLE, 0..20, 1_000).await;
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    };
    let give_up = async {
        eventually("without a replica", || rig.has_two_voters_somewhere()).await;
        // Each further replica waits for its turn, and the first ones may be empty.
        for _ in 0..6 {
            let mut status = rig.status().await;
            // The test runner prints this if the wait below times out.
            eprintln!("{status}");
            let before = status["nodes"][2]["replicas"].take();
            eventually("freeing space", || async {
                let third = rig.status().await["nodes"][2].take();
                third["replicas"] != before || third["disk"]["isShort"] == false
            })
            .await;
        }
        eventually("with three replicas", || async {
            rig.status().await["underReplicatedGroups"] == 0
        })
        .await;
    };
    tokio::select! {
        () = give_up => {}
        () = write => {}
    }
    rig.wait_recovered().await;
    rig.check_third_has(0..20, 1_000).await;
}

/// The disk has space for the items, the reserve and one snapshot, but not for a second copy of all items.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "cargo xtask test --long"]
async fn a_node_that_returns_to_overwritten_items_needs_space_for_one_snapshot() {
    let (mut rig, items) = (Rig::start(1_100).await, 0..1_400);
    rig.write(TABLE, items.clone(), LARGE_BYTES).await;
    rig.wait_recovered().await;
    rig.cluster.nodes[2].kill();
    // The leaders keep at most 768 MiB of their log for it.
    for round in 1..=3 {
        rig.write(TABLE, items.clone(), LARGE_BYTES + round).await;
    }
    rig.cluster.nodes[2].start();
    let number = AtomicUsize::new(10_000);
    eventually("caught up", || async {
        let next = number.fetch_add(1, Ordering::Relaxed);
        rig.write(TABLE, next..next + 1, 10).await;
        rig.status().await["underReplicatedGroups"] == 0
    })
    .await;
    let (_, metrics) = rig.client.get(rig.cluster.nodes[2].ops, "/metrics").await.unwrap();
    assert!(!metrics.contains("stator_snapshots_installed_total 0"), "the log has sufficed");
    rig.wait_recovered().await;
    rig.check_third_has(items, LARGE_BYTES + 3).await;
}

/// The node returns after the others have purged the entries that it lacks, so it needs a snapshot of each group (ADR 0098).
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "cargo xtask test --long"]
async fn a_node_returns_to_disks_that_are_seventy_percent_full() {
    const DISK_MIB: u32 = 1_024;
    let disks = [(); 3].map(|()| SmallDisk::new(DISK_MIB));
    let volumes = disks.each_ref().map(|disk| disk.seen_from_outside().join("volume"));
    volumes.iter().for_each(|volume| std::fs::create_dir(volume).unwrap());
    let (cluster, client) =
        Cluster::start_with_default_groups(3, &volumes).ready_with_orders().await;
    let [_first, _second, disk] = disks;
    let mut rig = Rig { cluster, client, disk };
    let mut count = 0;
    // Moves leave garbage behind, so the items themselves must fill over half of the disk.
    while count * LARGE_BYTES < 550 << 20
        || rig.settled_use_mib(DISK_MIB).await < u64::from(DISK_MIB) * 7 / 10
    {
        rig.write(TABLE, count..count + 200, LARGE_BYTES).await;
        count += 200;
        eventually("spread", || async {
            rig.largest_group_bytes().await <= (u64::from(DISK_MIB) << 20) / 5
        })
        .await;
    }
    rig.cluster.nodes[2].kill();
    for round in 1..=2 {
        rig.write(TABLE, 0..200, LARGE_BYTES - round).await;
    }
    rig.cluster.nodes[2].start();
    rig.wait_recovered().await;
    let metrics = rig.client.get(rig.cluster.nodes[2].ops, "/metrics").await.unwrap().1;
    assert!(!metrics.contains("stator_snapshots_installed_total 0\n"), "the log was enough");
    rig.check_third_has(0..200, LARGE_BYTES - 2).await;
    rig.check_third_has(count - 50..count, LARGE_BYTES).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "cargo xtask test --long"]
async fn stream_records_make_a_group_of_few_items_spread() {
    let disk = SmallDisk::new(1_024);
    let volume = disk.seen_from_outside().join("volume");
    std::fs::create_dir(&volume).unwrap();
    let (cluster, client) =
        Cluster::start_with_default_groups(1, &[volume]).ready_with_orders().await;
    let stream = json!({"StreamEnabled": true, "StreamViewType": "NEW_AND_OLD_IMAGES"});
    set_stream(&client, cluster.nodes[0].api, stream).await;
    let rig = Rig { cluster, client, disk };
    // The items have 6 MB, and their records 400 MB.
    for round in 0..35 {
        rig.write(TABLE, 0..20, LARGE_BYTES + round).await;
    }
    eventually("spread", || async { rig.largest_group_bytes().await < 20 * LARGE_BYTES as u64 })
        .await;
}
