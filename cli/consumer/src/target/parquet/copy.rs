//! The scan that begins a copy. The worker of one shard runs it before it reads that shard, so the shard's lease covers it.

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use jiff::Timestamp;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use stator_model::Item;
use stator_parquet::{Census, Event, Schema};

use super::renewal::Age;
use super::{ENTRY, NOTES_MAX, Parquet, Published, unseen_note};
use crate::migration::{Scan, Segment};
use crate::reader::{Shard, Start, Wanted};
use crate::target::fingerprint;

/// A file of the scan ends after this much JSON, or this many items. It is built in memory.
const PART_BYTES: u64 = 8 << 20;
const PART_ITEMS: usize = 50_000;
/// How long a scan waits after the cutoff of its copy. The times of records are rounded down, and the clocks of nodes differ.
const CUTOFF_MARGIN: Duration = Duration::from_secs(5);

/// The newest copy, as all workers know it.
#[derive(Clone, PartialEq, Serialize, Deserialize)]
pub(super) struct TableCopy {
    pub(super) epoch: u64,
    pub(super) address: String,
    pub(super) dataset: Published,
    /// The first file of the scan. A lifecycle rule of the bucket would delete it early.
    pub(super) first_part: Option<String>,
    /// A file that an older copy of the folder would lack.
    pub(super) newest_file: Option<String>,
    pub(super) scan: ScanState,
    #[serde(default)]
    pub(super) age: Age,
    /// What a query would miss.
    #[serde(default)]
    pub(super) notes: BTreeSet<String>,
    /// The declared attributes that no item has had.
    #[serde(default)]
    pub(super) unseen: BTreeSet<String>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct CopyId {
    pub(super) epoch: u64,
    pub(super) copy: i64,
}

#[derive(Clone, PartialEq, Serialize, Deserialize)]
pub(super) enum ScanState {
    /// The worker of `shard` continues after the key `after`.
    Running {
        shard: String,
        after: Option<Value>,
    },
    Ended,
}

impl TableCopy {
    pub(super) fn id(&self) -> CopyId {
        CopyId { epoch: self.epoch, copy: self.dataset.copy }
    }

    pub(super) fn add_note(&mut self, note: &str) {
        if self.notes.len() < NOTES_MAX {
            self.notes.insert(note.to_owned());
        }
    }

    fn is_scanned_by(&self, shard: &str) -> bool {
        matches!(&self.scan, ScanState::Running { shard: owner, .. } if owner == shard)
    }
}

impl Parquet {
    /// Begins the copy of the shard's epoch if there is none, and runs its scan if that belongs to this shard.
    pub(in crate::target) async fn prepare(&self, shard: &Shard) -> Result<()> {
        self.begin(shard).await?;
        let id = self.current(shard.epoch()).await?.id();
        let copy = self.ready(id, &Census::default()).await?;
        if let Start::At(start) = shard.start()
            && copy.is_scanned_by(shard.id())
        {
            ensure!(start <= self.now(), "the copy waits for the starting position, {start}");
        }
        self.scan(copy, shard.id()).await
    }

    /// Runs the scan of a copy to its end, if it belongs to `shard`.
    pub(super) async fn scan(&self, copy: TableCopy, shard: &str) -> Result<()> {
        if !copy.is_scanned_by(shard) {
            return Ok(());
        }
        let _only = self.scanning.lock().await;
        let mut copy = self.current(copy.epoch).await?;
        // A record with the time of the cutoff exists, so that time has come, whatever this worker's clock says.
        if copy.is_scanned_by(shard) && copy.age.cutoff.is_some() && copy.first_part.is_none() {
            tokio::time::sleep(CUTOFF_MARGIN).await;
        }
        while let (id, ScanState::Running { shard: owner, after }) = (copy.id(), copy.scan)
            && owner == shard
        {
            let scan = match self.copy_part(id, after).await.context("cannot copy the table")? {
                None => ScanState::Ended,
                after => ScanState::Running { shard: owner, after },
            };
            let advance = |copy: &mut TableCopy| {
                copy.scan = scan.clone();
                Ok(())
            };
            copy = self.change(id, advance).await?;
        }
        Ok(())
    }

    async fn begin(&self, shard: &Shard) -> Result<()> {
        let held = self.state.get::<TableCopy>(ENTRY).await?;
        let in_this_folder =
            held.as_ref().map(|entry| &entry.value).filter(|copy| copy.address == self.address);
        if in_this_folder.is_some_and(|copy| copy.epoch >= shard.epoch()) {
            return Ok(());
        }
        let (stored, own) =
            (self.stored_dataset().await?, in_this_folder.map(|copy| copy.dataset.clone()));
        if let Some(Published { owner, .. }) = &stored {
            // A trigger keeps its folder when its table is created again.
            ensure!(
                *owner == self.owner || own.as_ref().is_some_and(|own| own.owner == *owner),
                "the folder {} belongs to the trigger {} on the table with the id {}; choose another Url, or empty the folder",
                self.path(""),
                owner.trigger,
                owner.table_id
            );
        }
        let earlier =
            stored.into_iter().chain(own).max_by_key(|dataset| dataset.copy).unwrap_or_default();
        let copy = TableCopy {
            epoch: shard.epoch(),
            address: self.address.clone(),
            // The id grows even if the clock does not.
            dataset: Published {
                copy: self.now().as_second().max(earlier.copy.saturating_add(1)),
                owner: self.owner.clone(),
                columns: Schema::default(),
                earlier_columns: earlier.columns.with(earlier.earlier_columns),
                has_utc_times: true,
            },
            first_part: None,
            newest_file: None,
            age: Age::default(),
            notes: BTreeSet::new(),
            unseen: self.declared.iter().map(|(name, _)| name.clone()).collect(),
            scan: ScanState::Running { shard: shard.id().to_owned(), after: None },
        };
        // If another shard comes first, its copy counts.
        self.state.swap(ENTRY, held.as_ref().map(|entry| &entry.version), &copy).await.map(drop)
    }

    /// Writes the next file of the scan. Returns its last key, or `None` if the scan has ended.
    async fn copy_part(&self, id: CopyId, first: Option<Value>) -> Result<Option<Value>> {
        if self.is_superseded().await? {
            return Ok(None);
        }
        let (table, pacer) = (&self.source.table, Some(&self.pacer));
        let whole = Segment { table, number: 0, total: 1, is_consistent: true, pacer };
        let mut scan = Scan::new(whole, first.clone());
        let (mut rows, mut bytes, mut after) = (Vec::new(), 0, None);
        let row = |item, name: &str| self.row(item, name.to_owned(), String::new(), self.now());
        while bytes < PART_BYTES
            && rows.len() < PART_ITEMS
            && let Some(page) = scan.next(self.state.client()).await?
        {
            rows.extend(page.parse()?.into_iter().map(|item| row(item, Event::COPY)));
            (bytes, after) = (bytes + page.bytes(), page.last_evaluated_key);
        }
        tracing::info!(
            items = rows.len(),
            is_last = after.is_none(),
            "copying a part of the table"
        );
        // Both ends are in the name, so a worker that has lost the shard cannot replace a file by a shorter one.
        let range = fingerprint([json!([first, after]).to_string().as_bytes()]);
        self.write(id, &format!("items-{range}"), rows).await?;
        if after.is_none() && !self.is_superseded().await? {
            self.write(id, "complete", vec![row(Item::new(), Event::COMPLETE)]).await?;
            let complete = |copy: &mut TableCopy| {
                copy.age.completed_at = Some(self.now());
                Ok(())
            };
            for name in self.change(id, complete).await?.unseen {
                tracing::warn!(note = unseen_note(&name), "a column of the copy is empty");
            }
        }
        Ok(after)
    }

    /// Whether the table was replaced, or has a newer stream. Its items then do not match the records that this worker reads.
    /// Such a copy stays incomplete, so the view never shows it. The next stream gets its own copy.
    pub(super) async fn is_superseded(&self) -> Result<bool> {
        let request = json!({"TableName": self.source.table});
        let described: Value = self.state.client().read("DescribeTable", &request).await?;
        let table = described.get("Table").context("DescribeTable returned no table")?;
        let own = &self.source.stream_arn;
        let is_superseded = Wanted::latest_of(&self.source.table, table).supersedes(own);
        if is_superseded {
            tracing::warn!(
                stream = own,
                "abandoning the copy: this is not the table's latest stream"
            );
        }
        Ok(is_superseded)
    }

    pub(super) fn now(&self) -> Timestamp {
        Timestamp::try_from(self.state.client().clock.now()).unwrap_or_default()
    }
}
