//! Keeps a copy of a table, and its changes, as Parquet files (ADR 0060).
//!
//! ```text
//! PREFIX/TABLE/data/COPY-items-HASH.parquet               a part of the scan
//! PREFIX/TABLE/data/COPY-complete.parquet                 written after its last part
//! PREFIX/TABLE/data/COPY-changes-TIME-HASH.parquet        a batch of stream records
//! PREFIX/TABLE/dataset.json, duckdb.sql, …                the columns, and the statements for query engines
//! ```
//!
//! Each epoch of the reader gets its own copy, because changes may be missing between two epochs. The scan begins after the epoch's
//! start is fixed. So an item has either a change in that epoch, or the value that the scan has read.
//! With `RetireAfterSeconds`, `renewal` also begins copies within an epoch.

mod copy;
mod renewal;

use std::time::Duration;

use anyhow::{Context as _, Result, anyhow, bail, ensure};
use jiff::Timestamp;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use stator_exchange::TableKeys;
use stator_kit::task::{TaskOwner, blocking, boxed};
use stator_model::Item;
use stator_model::json::{item_to_json, parse_item};
use stator_model::key::KeyAttribute;
use stator_parquet::{Census, ColumnType, Coverage, Dataset, Event, Layout, Schema, Writer};
use tokio::sync::{Mutex, Semaphore};

use self::copy::{CopyId, ScanState, TableCopy};
use super::change::{Change, fingerprint, malformed};
use super::files::sortable_number;
use super::{Batch, FilesConfig, Source, Store, TargetConfig};
use crate::migration::{Pacer, ReadRate};
use crate::state::{Entry, StateTable};

/// The entry of the state table that has the [`TableCopy`].
const ENTRY: &str = "parquet";
const DATASET_FILE: &str = "dataset.json";
const START_AFRESH: &str = "replay the trigger from the present time to begin a new copy";
const ATTEMPTS_MAX: usize = 20;
const ID_FORMAT: &str = "%Y%m%dT%H%M%SZ";
/// The batches that a worker converts at once. Parsed items take several times the memory of their records.
const CONVERSIONS_MAX: usize = 4;
/// Keeps the entry small, because each file rewrites it.
const NOTES_MAX: usize = 20;
/// The share of the table's read capacity that a scan uses.
const READ_RATE: ReadRate = ReadRate::PercentOfCapacity(50);

pub(super) struct Parquet {
    store: Store,
    source: Source,
    state: StateTable,
    /// Identifies the folder.
    address: String,
    owner: Owner,
    keys: Vec<KeyAttribute>,
    declared: Vec<(String, ColumnType)>,
    /// The grace period of replaced copies. `None` if copies are neither renewed nor deleted.
    retire_after: Option<Duration>,
    pacer: Pacer,
    conversions: Semaphore,
    /// Held while this worker scans, because a shard may deliver several batches at once.
    scanning: Mutex<()>,
    /// Held while this worker deletes earlier copies.
    retiring: Mutex<()>,
    /// What this worker last wrote to [`DATASET_FILE`].
    published: Mutex<Option<Published>>,
}

/// What a later trigger needs to go on in the same folder.
#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
struct Published {
    /// The id of the newest copy: seconds since 1970.
    copy: i64,
    columns: Schema,
    owner: Owner,
    /// The columns of the earlier copies that may still be in the folder, the latest first.
    #[serde(default)]
    earlier_columns: Schema,
    /// `false` in a copy that release 0.4 began.
    #[serde(default)]
    has_utc_times: bool,
}

/// Who writes into a folder. The view shows only the newest copy, so a second writer would hide the first.
#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Owner {
    trigger: String,
    table_id: String,
}

/// Returns what a query of a trigger's Parquet copy would miss. It is empty for other targets.
///
/// # Errors
/// The state table cannot be read.
#[boxed]
pub async fn parquet_notes(state: &StateTable) -> Result<Vec<String>> {
    let Some(entry) = state.get::<TableCopy>(ENTRY).await? else { return Ok(Vec::new()) };
    let TableCopy { notes, unseen, scan, .. } = entry.value;
    let unseen = unseen.iter().filter(|_| scan == ScanState::Ended).map(|name| unseen_note(name));
    Ok(unseen.chain(notes).collect())
}

impl Parquet {
    pub(super) async fn open(
        config: &FilesConfig,
        source: Source,
        state: StateTable,
        tasks: &TaskOwner,
    ) -> Result<Self> {
        let mut checked = Schema::default();
        config
            .declared()
            .iter()
            .try_for_each(|(name, kind)| checked.declare(name, *kind))
            .context("Columns")?;
        let described: Value =
            state.client().read("DescribeTable", &json!({"TableName": source.table})).await?;
        let member =
            |path: &str| described.pointer(&format!("/Table{path}")).unwrap_or(&Value::Null);
        if let Some(view @ ("KEYS_ONLY" | "OLD_IMAGE")) =
            member("/StreamSpecification/StreamViewType").as_str()
        {
            bail!(
                "PARQUET needs a stream with NEW_IMAGE or NEW_AND_OLD_IMAGES, and the table's has {view}"
            );
        }
        let keys = TableKeys::described(
            &Vec::deserialize(member("/KeySchema"))?,
            &Vec::deserialize(member("/AttributeDefinitions"))?,
        );
        Ok(Self {
            store: Store::open(config, tasks).await?,
            address: fingerprint([TargetConfig::Files(config.clone())
                .address()
                .to_string()
                .as_bytes()]),
            keys: keys.context("the table has no key")?.key_schema.attributes().cloned().collect(),
            owner: Owner {
                trigger: source.trigger.clone(),
                table_id: member("/TableId").as_str().unwrap_or_default().to_owned(),
            },
            declared: config.declared(),
            pacer: Pacer::of_table(READ_RATE, member(""))?,
            retire_after: config.retire_after_seconds.map(|it| Duration::from_secs(it.into())),
            conversions: Semaphore::new(CONVERSIONS_MAX),
            scanning: Mutex::default(),
            retiring: Mutex::default(),
            published: Mutex::default(),
            source,
            state,
        })
    }

    pub(super) async fn deliver(&self, batch: &Batch<'_>) -> Result<()> {
        let mut copy = self.current(batch.epoch).await?;
        for _ in 0..ATTEMPTS_MAX {
            let id = copy.id();
            let outcome = match self.write_changes(copy, batch).await {
                Ok(written) => self.maintain(written, batch.shard_id).await,
                Err(error) => Err(error),
            };
            let Err(error) = outcome else { return Ok(()) };
            // If another shard has begun the next copy meanwhile, the batch belongs there.
            match self.current(batch.epoch).await {
                Ok(next) if next.id() != id => copy = next,
                _ => return Err(error),
            }
        }
        bail!("other workers keep beginning new copies")
    }

    async fn write_changes(&self, copy: TableCopy, batch: &Batch<'_>) -> Result<TableCopy> {
        let records = || batch.records.iter().filter(|it| Some(it.created) > copy.age.cutoff);
        let Some(first) = records().next() else { return Ok(copy) };
        let (_permit, mut rows) = (self.conversions.acquire().await?, Vec::new());
        for record in records() {
            let Change { event_name, dynamodb, .. } = Change::of(record)?;
            let image =
                if event_name == "REMOVE" { Some(&*record.keys) } else { dynamodb.new_image };
            let image = image.context(
                "the stream has no new images: replay the trigger from the present time",
            )?;
            let item = parse_item(image.get().as_bytes()).map_err(|_| malformed(record))?;
            rows.push(self.row(item, event_name, sortable_number(record), record.created));
        }
        let numbers = batch.records.iter().map(|record| record.sequence_number.as_str());
        let hash = fingerprint([batch.shard_id].into_iter().chain(numbers).map(str::as_bytes));
        self.write(
            copy.id(),
            &format!("changes-{}-{hash}", first.created.strftime(ID_FORMAT)),
            rows,
        )
        .await
    }

    /// Returns a row without its copy, which [`Self::write`] sets.
    fn row(&self, item: Item, name: String, sequence: String, time: Timestamp) -> (Item, Event) {
        let key = self
            .keys
            .iter()
            .filter_map(|key| Some((key.name.clone(), item.get(&key.name)?.clone())));
        let key = String::from_utf8_lossy(&item_to_json(&key.collect())).into_owned();
        (item, Event { copy: String::new(), name, key, sequence, time })
    }

    /// Writes one file, and returns the copy with it. First, the workers agree on columns for its new attributes.
    async fn write(&self, id: CopyId, name: &str, rows: Vec<(Item, Event)>) -> Result<TableCopy> {
        let mut census = Census::default();
        rows.iter().for_each(|(item, _)| census.add(item));
        let TableCopy { dataset, newest_file, notes, .. } = self.ready(id, &census).await?;
        let warnings = census.warnings(&dataset.columns, &self.declared);
        for note in warnings.iter().filter(|it| notes.len() < NOTES_MAX && !notes.contains(*it)) {
            tracing::warn!(note, "a query of the copy may miss values");
        }
        let is_scanned = rows.first().is_some_and(|(_, event)| event.name == Event::COPY);
        let changes = rows.iter().filter(|(_, event)| !event.sequence.is_empty());
        let (newest_change, count) =
            (changes.map(|(_, event)| event.time).max(), rows.len() as u64);
        let copy = id_text(id.copy)?;
        let path = self.path(&format!("data/{copy}-{name}.parquet"));
        let file = blocking::spawn(move || {
            let mut file = Writer::new(Vec::new(), &dataset.columns, dataset.layout())?;
            for (item, event) in rows {
                file.write(item, Some(Event { copy: copy.clone(), ..event }))?;
            }
            file.finish()
        });
        self.store.put(&path, file.await??.into()).await?;
        let record = |copy: &mut TableCopy| {
            if is_scanned {
                copy.first_part.get_or_insert_with(|| path.clone());
                copy.age.add_scanned(count);
            } else if newest_change.is_some() {
                copy.age.add_changes(count, newest_change);
            }
            // If another shard has recorded a file meanwhile, that is as new.
            if copy.newest_file == newest_file {
                copy.newest_file = Some(path.clone());
            }
            warnings.iter().for_each(|note| copy.add_note(note));
            copy.unseen.retain(|name| !census.has(name));
            Ok(())
        };
        self.change(id, record).await
    }

    /// Reports something in the log and in the trigger's status.
    async fn note(&self, id: CopyId, note: String) -> Result<()> {
        tracing::warn!(note, "the copy needs attention");
        let add = |copy: &mut TableCopy| {
            copy.add_note(&note);
            Ok(())
        };
        self.change(id, add).await.map(drop)
    }

    /// Returns the copy with columns for `census`, once it is published. Fails if the folder was emptied, expired or rolled back.
    async fn ready(&self, id: CopyId, census: &Census) -> Result<TableCopy> {
        let copy = self.change(id, |copy| self.add_columns(copy, census)).await?;
        for path in copy.first_part.iter().chain(&copy.newest_file) {
            self.check_stored(path).await?;
        }
        self.publish(id.epoch, copy.dataset.clone()).await.map(|()| copy)
    }

    async fn check_stored(&self, path: &str) -> Result<()> {
        ensure!(
            self.store.size(path).await?.is_some(),
            "the store has lost {path}, so the view is incomplete; {START_AFRESH}"
        );
        Ok(())
    }

    async fn stored_dataset(&self) -> Result<Option<Published>> {
        let json = self.store.read_whole(&self.path(DATASET_FILE)).await?;
        json.map(|json| serde_json::from_slice(&json))
            .transpose()
            .with_context(|| format!("{DATASET_FILE} in the store is damaged; delete it"))
    }

    fn add_columns(&self, copy: &mut TableCopy, census: &Census) -> Result<()> {
        let Published { columns, earlier_columns, .. } = &mut copy.dataset;
        let added =
            census.extend(columns, &self.keys, &self.declared, earlier_columns, Coverage::Sample);
        added.map_err(|error| anyhow!("{error}; correct Columns, or {START_AFRESH}"))
    }

    /// Writes the columns and the statements, until they are the newest that any worker has.
    async fn publish(&self, epoch: u64, mut dataset: Published) -> Result<()> {
        let mut published = self.published.lock().await;
        match self.stored_dataset().await? {
            Some(stored) if stored.copy >= dataset.copy => ensure!(
                (stored.copy, &stored.owner) == (dataset.copy, &dataset.owner),
                "the trigger {} has begun a newer copy in this folder; {START_AFRESH}",
                stored.owner.trigger
            ),
            _ => *published = None,
        }
        while published.as_ref() != Some(&dataset) {
            *published = None;
            self.store
                .put(&self.path(DATASET_FILE), serde_json::to_vec_pretty(&dataset)?.into())
                .await?;
            let (table, location) = (&self.source.table, &self.store.location(&self.path("data/")));
            let (schema, earlier) = (&dataset.columns, &dataset.earlier_columns);
            for (name, script) in
                (Dataset { table, location, schema, earlier, layout: dataset.layout() }).scripts()
            {
                self.store.put(&self.path(name), script.into()).await?;
            }
            let newest = self.current(epoch).await?.dataset;
            *published = Some(std::mem::replace(&mut dataset, newest));
        }
        Ok(())
    }

    /// Returns the newest copy of `epoch`.
    async fn current(&self, epoch: u64) -> Result<TableCopy> {
        self.entry(epoch).await.map(|entry| entry.value)
    }

    async fn entry(&self, epoch: u64) -> Result<Entry<TableCopy>> {
        let entry = self.state.get::<TableCopy>(ENTRY).await?;
        let entry = entry.context("the state of the copy was deleted")?;
        ensure!(
            entry.value.epoch == epoch && entry.value.address == self.address,
            "a newer copy has begun"
        );
        Ok(entry)
    }

    /// Edits a copy in the state table, and returns it. Fails if it is no longer the newest.
    async fn change(
        &self,
        id: CopyId,
        edit: impl Fn(&mut TableCopy) -> Result<()>,
    ) -> Result<TableCopy> {
        for _ in 0..ATTEMPTS_MAX {
            let entry = self.entry(id.epoch).await?;
            let mut copy = entry.value.clone();
            ensure!(copy.id() == id, "a newer copy has begun");
            edit(&mut copy)?;
            if copy == entry.value
                || self.state.swap(ENTRY, Some(&entry.version), &copy).await?.is_some()
            {
                return Ok(copy);
            }
        }
        bail!("other workers keep changing the entry {ENTRY} of the state table")
    }

    fn path(&self, name: &str) -> String {
        format!("{}/{name}", self.source.table)
    }
}

impl Published {
    fn layout(&self) -> Layout {
        if self.has_utc_times { Layout::History } else { Layout::LocalHistory }
    }
}

/// Returns the id of a copy as its files have it.
fn id_text(copy: i64) -> Result<String> {
    Ok(Timestamp::from_second(copy)?.strftime(ID_FORMAT).to_string())
}

fn unseen_note(attribute: &str) -> String {
    format!("no item has the attribute {attribute:?}, which Columns names")
}
