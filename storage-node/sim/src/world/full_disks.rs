//! Invariants 13 and 14 on full disks: no request takes a disk to zero, and each remedy works.
//!
//! Clients fill all disks with one table, and then delete items as fast as they may. After that an
//! administrator does only what the findings say, until every Region takes writes again. This
//! repeats until the findings have nothing left to give up but the table's items.

use std::cell::{Cell, RefCell};
use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;
use futures::future::{BoxFuture, join_all};
use serde_json::{Value, json};
use stator_admin_api::{Action, Finding, Severity, TrimPreviewRequest};
use stator_catalog::message::ControlOperation;
use stator_core::options::Upkeep;
use stator_core::routing::REQUEST_TIMEOUT;
use stator_database::Database;
use stator_formats::FormatLevel;
use stator_global::{RegionError, RegionTransport};
use stator_group::faults::{self, Fault};
use stator_harness::{Surroundings, TestNodes, simulate, write};
use stator_kit::rng::RandomSource as _;
use stator_model::error::{ApiError, ErrorCode};
use stator_model::operations::UpdateTableRequest;
use tokio::time::{Instant, sleep};

use super::{Outcome, SECOND};
use crate::backups::moments::switch_recovery_on;

const REGIONS: [&str; 2] = ["a-1", "b-1"];
const TABLE: &str = "app";
/// The table whose writes show that a Region has recovered.
const BYSTANDER: &str = "bystander";
const ITEM_BYTES: usize = 16_000;
const CLIENTS: usize = 4;
/// The floor of a simulated disk is 40 MiB. Writes that are under way may take half of it.
const LEAST_FREE_BYTES: u64 = 20 << 20;
const BELOW_FLOOR_BYTES: u64 = 30 << 20;
/// The status measures the space every ten seconds.
const LOOK_EVERY: Duration = Duration::from_secs(12);
const TIMEOUT: Duration = Duration::from_secs(240);

/// Who reads the changes of the table.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Reader {
    Nobody,
    Stream,
    GlobalIndex,
    Archive,
    /// The backup store is down, so the changes stay.
    StalledArchive,
    OtherRegion,
}

/// How full the disks are when the administrator first looks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Depth {
    Reserve,
    /// Another program has taken the space down to below the floor.
    Floor,
}

struct Link {
    caller: &'static str,
    other: Weak<TestNodes>,
}

impl RegionTransport for Link {
    fn call<'a>(
        &'a self,
        _: &'a str,
        request: Bytes,
        _: Instant,
    ) -> BoxFuture<'a, Result<Bytes, RegionError>> {
        Box::pin(async move {
            sleep(Duration::from_millis(20)).await;
            let other = self.other.upgrade().map(|nodes| Arc::clone(&nodes.nodes[0]));
            let other = other.ok_or_else(|| RegionError::Unreachable("stopped".to_owned()))?;
            Ok(other.global.answer_region(self.caller, &request).await)
        })
    }
}

struct History {
    regions: Vec<Arc<TestNodes>>,
    /// The items have the numbers from `oldest` up to `next`.
    oldest: Cell<u32>,
    next: Cell<u32>,
    /// The remedies that the administrator has followed.
    followed: RefCell<Vec<Action>>,
}

fn soon() -> Instant {
    Instant::now() + REQUEST_TIMEOUT
}

fn definition(reader: Reader) -> Value {
    let key = |name| json!([{"AttributeName": name, "KeyType": "HASH"}]);
    let string = |name| json!({"AttributeName": name, "AttributeType": "S"});
    let mut table = json!({
        "TableName": TABLE, "BillingMode": "PAY_PER_REQUEST",
        "KeySchema": key("pk"), "AttributeDefinitions": [string("pk")],
    });
    if matches!(reader, Reader::Stream | Reader::OtherRegion) {
        table["StreamSpecification"] =
            json!({"StreamEnabled": true, "StreamViewType": "NEW_AND_OLD_IMAGES"});
    }
    if reader == Reader::GlobalIndex {
        table["AttributeDefinitions"] = json!([string("pk"), string("g")]);
        table["GlobalSecondaryIndexes"] = json!([
            {"IndexName": "by-g", "KeySchema": key("g"), "Projection": {"ProjectionType": "ALL"}},
        ]);
    }
    table
}

async fn control(node: &Database, operation: ControlOperation, body: Value) -> Outcome {
    let answer = node.cluster.control(operation, body.to_string().into(), soon()).await;
    answer.map(drop).map_err(|error| format!("{operation:?}: {error}"))
}

/// Puts an item with `text`, or deletes it. It repeats a throttled write, as an SDK does.
async fn send(
    nodes: &TestNodes,
    table: &str,
    key: u32,
    text: Option<&str>,
) -> Result<(), ApiError> {
    let node = nodes.any_node().await;
    let table = node.cluster.catalog.table(table).unwrap();
    let key = key.to_string();
    let texts = text.map(|text| [("g", &*key), ("v", text)]);
    let write = write(&table, &key, texts.as_ref().map(|texts| &texts[..]));
    let deadline = Instant::now() + TIMEOUT;
    loop {
        match node.items.write(&write, soon()).await {
            Err(error) if error.is_throttled() && Instant::now() < deadline => sleep(SECOND).await,
            written => return written.map(drop),
        }
    }
}

fn is_full(error: &ApiError) -> bool {
    error.code == ErrorCode::ServiceUnavailable && error.to_string().contains("low on space")
}

/// Returns the errors of the status about full disks.
async fn full_disks(nodes: &TestNodes) -> Vec<Finding> {
    let status = nodes.nodes[0].cluster.cluster_status().await.with_findings();
    let mut findings = status.findings.unwrap_or_default();
    findings.retain(|it| it.severity == Severity::Error && it.what.contains(" is full"));
    findings
}

impl History {
    async fn begin(seed: u64, reader: Reader) -> Self {
        let count = if reader == Reader::OtherRegion { 2 } else { 1 };
        let mut regions = Vec::new();
        for (at, region) in (0..count).zip(REGIONS) {
            let surroundings = Surroundings {
                region,
                has_disks: true,
                clocks_differ: false,
                heartbeat: SECOND,
                ..Surroundings::default()
            };
            let level = FormatLevel::NEWEST;
            let nodes =
                TestNodes::start_in(surroundings, level, seed * 2 + at, Upkeep::default()).await;
            nodes.create_table(BYSTANDER).await;
            regions.push(Arc::new(nodes));
        }
        let first = &regions[0];
        control(&first.nodes[0], ControlOperation::CreateTable, definition(reader)).await.unwrap();
        first.table(TABLE).await;
        if matches!(reader, Reader::Archive | Reader::StalledArchive) {
            switch_recovery_on(first, TABLE).await;
            sleep(LOOK_EVERY).await;
            first.cut_store_off(reader == Reader::StalledArchive);
        }
        let (oldest, next, followed) = Default::default();
        let history = Self { regions, oldest, next, followed };
        if reader == Reader::OtherRegion {
            history.replicate().await;
        }
        history
    }

    async fn replicate(&self) {
        for (at, caller) in REGIONS.into_iter().enumerate() {
            for node in &self.regions[at].nodes {
                let other = Arc::downgrade(&self.regions[1 - at]);
                node.global.connect(Arc::new(Link { caller, other }));
            }
        }
        let create = json!([{"Create": {"RegionName": REGIONS[1]}}]);
        let body = json!({"TableName": TABLE, "ReplicaUpdates": create}).to_string();
        let request = UpdateTableRequest::parse(body.as_bytes()).unwrap();
        self.regions[0].nodes[0].global.update_replicas(&request).await.unwrap();
        sleep(LOOK_EVERY * 2).await;
        assert!(self.regions[1].table(TABLE).await.is_active());
    }

    /// Puts items until the disks of the first Region refuse them, and compactions free no more.
    async fn fill(&self) -> Outcome {
        let nodes = &self.regions[0];
        let mut refusals = 0;
        while refusals < 3 {
            let text = nodes.random.next_u64().to_string().repeat(ITEM_BYTES / 19);
            match send(nodes, TABLE, self.next.get(), Some(&text)).await {
                Ok(()) => {
                    self.next.set(self.next.get() + 1);
                    refusals = 0;
                    sleep(SECOND / 20).await;
                }
                Err(error) if is_full(&error) => {
                    refusals += 1;
                    sleep(LOOK_EVERY / 3).await;
                }
                Err(error) => return Err(format!("a put: {error}")),
            }
        }
        Ok(())
    }

    /// Deletes the older half of the items, unless the disks refuse that. Returns the number.
    async fn delete_items(&self, nodes: &TestNodes) -> Result<u32, String> {
        let end = self.oldest.get().midpoint(self.next.get());
        let client = async || {
            let mut deleted = 0;
            while self.oldest.get() < end {
                match send(nodes, TABLE, self.oldest.replace(self.oldest.get() + 1), None).await {
                    Ok(()) => deleted += 1,
                    Err(error) if is_full(&error) => break,
                    Err(error) => return Err(format!("a deletion: {error}")),
                }
            }
            Ok::<u32, String>(deleted)
        };
        join_all((0..CLIENTS).map(|_| client())).await.into_iter().sum()
    }

    /// Follows the findings until no disk is full, and every Region takes writes.
    async fn follow_findings(&self) -> Outcome {
        let deadline = Instant::now() + TIMEOUT;
        loop {
            sleep(LOOK_EVERY).await;
            let mut found = Vec::new();
            for nodes in &self.regions {
                if let Some(finding) = full_disks(nodes).await.into_iter().next() {
                    self.act(nodes, &finding).await?;
                    found.push(finding);
                }
            }
            if found.is_empty() {
                return self.takes_writes().await;
            }
            if Instant::now() >= deadline {
                return Err(format!("these findings stay: {found:?}"));
            }
        }
    }

    async fn act(&self, nodes: &TestNodes, finding: &Finding) -> Outcome {
        let node = &nodes.nodes[0];
        tracing::info!(region = node.cluster.region(), finding.what, finding.remedy, "following");
        match &finding.action {
            Action::Wait => return Ok(()),
            Action::TrimStream { table, deleted } => {
                let all = TrimPreviewRequest { keep_seconds: 0, is_deleted: *deleted };
                let preview = node.streams.preview_trim(table, all).await;
                let request = preview.map_err(|error| format!("a preview: {error}"))?.request;
                let trim = || node.streams.trim_streams(table, request.clone());
                while !trim().await.map_err(|error| format!("a trim: {error}"))?.is_complete {}
            }
            Action::DeleteItems { .. } => {
                if self.delete_items(nodes).await? == 0 {
                    return Err(format!("every deletion was refused, against {finding:?}"));
                }
            }
            Action::DeleteTable { table } => self.delete_table(node, table).await?,
            Action::AbandonLastBackup { table } => {
                let abandoned = node.backups.abandon_last_backup(table, soon()).await;
                abandoned.map_err(|error| format!("abandoning: {error}"))?;
            }
            Action::DrainChangeLog { .. } => nodes.cut_store_off(false),
            Action::RemoveOtherFiles { node } => nodes.disks()[node].remove_other_files(),
            _ => return Err(format!("no remedy to follow in {finding:?}")),
        }
        self.followed.borrow_mut().push(finding.action.clone());
        Ok(())
    }

    /// Deletes a table, unless that is under way.
    ///
    /// As in DynamoDB, the source of a young replica cannot go. Then that replica goes first.
    async fn delete_table(&self, node: &Database, table: &str) -> Outcome {
        let delete = async |node: &Database| match control(
            node,
            ControlOperation::DeleteTable,
            json!({"TableName": table}),
        )
        .await
        {
            Err(problem) if problem.contains("ResourceInUse") => Ok(()),
            deleted => deleted,
        };
        match delete(node).await {
            Err(problem) if problem.contains("source region") => {
                delete(&self.regions[1].nodes[0]).await
            }
            deleted => deleted,
        }
    }

    async fn takes_writes(&self) -> Outcome {
        // The leaders learn of the other disks with their next poll.
        sleep(SECOND * 3).await;
        for nodes in &self.regions {
            for key in 0..10 {
                let text = nodes.random.next_u64().to_string();
                let written = send(nodes, BYSTANDER, key, Some(&text)).await;
                written.map_err(|error| format!("a write after the remedies: {error}"))?;
            }
        }
        Ok(())
    }

    fn kept_the_floor(&self) -> Outcome {
        for (name, disk) in self.regions.iter().flat_map(|nodes| nodes.disks()) {
            if disk.least_free_bytes() < LEAST_FREE_BYTES {
                return Err(format!("{name} had only {} MiB", disk.least_free_bytes() >> 20));
            }
        }
        Ok(())
    }

    /// Lets another program take the disks below their floor, where no deletion may pass.
    async fn sink_below_floor(&self) -> Outcome {
        for disk in self.regions.iter().flat_map(|nodes| nodes.disks().into_values()) {
            disk.fill(BELOW_FLOOR_BYTES);
        }
        sleep(SECOND / 2).await;
        match send(&self.regions[0], TABLE, self.next.get() - 1, None).await {
            Err(error) if is_full(&error) => Ok(()),
            other => Err(format!("a deletion below the floor: {other:?}")),
        }
    }

    async fn run(&self, depth: Depth) -> Outcome {
        self.fill().await?;
        self.delete_items(&self.regions[0]).await?;
        self.kept_the_floor()?;
        let gives_up_items =
            |it: &Action| matches!(it, Action::DeleteItems { .. } | Action::DeleteTable { .. });
        for _ in 0..10 {
            self.fill().await?;
            if depth == Depth::Floor {
                self.sink_below_floor().await?;
            }
            self.follow_findings().await?;
            self.kept_the_floor()?;
            if self.followed.borrow().iter().any(gives_up_items) {
                return Ok(());
            }
            for disk in self.regions.iter().flat_map(|nodes| nodes.disks().into_values()) {
                disk.remove_other_files();
            }
        }
        Err("the findings never name the items".to_owned())
    }
}

/// Runs a history, and returns the kinds of the remedies that were followed, each once in a row.
fn remedies(
    seed: u64,
    reader: Reader,
    run: impl AsyncFnOnce(&History) -> Outcome,
) -> Result<String, String> {
    simulate(async {
        let history = History::begin(seed, reader).await;
        let outcome = run(&history).await;
        for nodes in history.regions {
            Arc::into_inner(nodes).unwrap().stop().await;
        }
        let kind = |action: &Action| json!(action)["kind"].as_str().unwrap().to_owned();
        let mut kinds = Vec::from_iter(history.followed.borrow().iter().map(kind));
        kinds.dedup();
        let kinds = kinds.join(" ");
        outcome.map_err(|problem| format!("{problem}; after {kinds:?}")).map(|()| kinds)
    })
}

/// Checks the remedy with which the findings begin, at the reserve and below the floor.
fn check(reader: Reader, first_remedies: [&str; 2]) {
    for seed in super::seeds(1) {
        for (depth, first) in [Depth::Reserve, Depth::Floor].into_iter().zip(first_remedies) {
            let followed = remedies(seed, reader, async |history| history.run(depth).await);
            println!("seed {seed}, {reader:?}, {depth:?}: {followed:?}");
            assert!(followed.unwrap().starts_with(first));
        }
    }
}

#[test]
#[ignore = "cargo xtask test --extended"]
fn the_findings_free_full_disks_of_a_table_with_a_stream() {
    check(Reader::Stream, ["trimStream"; 2]);
}

#[test]
#[ignore = "cargo xtask test --long"]
fn the_findings_free_full_disks_of_a_table_without_readers() {
    check(Reader::Nobody, ["deleteItems", "deleteTable"]);
}

#[test]
#[ignore = "cargo xtask test --long"]
fn the_findings_free_full_disks_of_a_table_with_a_global_index() {
    check(Reader::GlobalIndex, ["deleteItems", "deleteTable"]);
}

#[test]
#[ignore = "cargo xtask test --long"]
fn the_findings_free_full_disks_of_a_table_with_an_archive() {
    check(Reader::Archive, ["deleteItems", "deleteTable"]);
}

#[test]
#[ignore = "cargo xtask test --long"]
fn the_findings_free_full_disks_while_the_backup_store_is_down() {
    check(Reader::StalledArchive, ["drainChangeLog"; 2]);
}

#[test]
#[ignore = "cargo xtask test --long"]
fn the_findings_free_full_disks_of_a_global_table() {
    check(Reader::OtherRegion, ["trimStream"; 2]);
}

#[test]
#[ignore = "cargo xtask test --long"]
fn the_findings_free_full_disks_of_a_deleted_table_whose_last_backup_is_stuck() {
    let followed = remedies(0, Reader::Archive, async |history| {
        // Each upload frees the change log, which makes space for more items.
        for _ in 0..4 {
            history.fill().await?;
            sleep(SECOND * 70).await;
        }
        history.regions[0].cut_store_off(true);
        history.sink_below_floor().await?;
        history.follow_findings().await
    });
    assert_eq!(followed.unwrap(), "deleteTable abandonLastBackup");
}

#[test]
fn the_findings_free_full_disks_of_other_files() {
    let followed = remedies(0, Reader::Stream, async |history| {
        send(&history.regions[0], TABLE, 0, Some("text")).await.unwrap();
        history.next.set(1);
        history.sink_below_floor().await?;
        history.follow_findings().await
    });
    assert_eq!(followed.unwrap(), "removeOtherFiles");
}

#[test]
#[ignore = "cargo xtask test --extended"]
fn deletions_that_take_full_disks_to_zero_are_caught() {
    faults::set(Some(Fault::DeletionsUnlimited));
    let followed = remedies(0, Reader::Stream, async |history| history.run(Depth::Reserve).await);
    let problem = followed.unwrap_err();
    assert!(problem.contains("had only"), "{problem}");
}
