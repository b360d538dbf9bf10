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

mod copy;

use anyhow::{Context as _, Result, anyhow, bail, ensure};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use stator_exchange::TableKeys;
use stator_kit::task::{TaskOwner, blocking};
use stator_model::Item;
use stator_model::json::{item_to_json, parse_item};
use stator_model::key::KeyAttribute;
use stator_parquet::{Census, ColumnType, Coverage, Dataset, Event, Layout, Schema, Writer};
use tokio::sync::Mutex;

use self::copy::TableCopy;
use super::change::{Change, fingerprint, malformed};
use super::files::sortable_number;
use super::{Batch, FilesConfig, Source, Store, TargetConfig};
use crate::migration::{Pacer, ReadRate};
use crate::state::StateTable;

/// The entry of the state table that has the [`TableCopy`].
const ENTRY: &str = "parquet";
const DATASET_FILE: &str = "dataset.json";
const START_AFRESH: &str = "replay the trigger from the present time to begin a new copy";
const ATTEMPTS_MAX: usize = 20;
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
    pacer: Pacer,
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
}

/// Who writes into a folder. The view shows only the newest copy, so a second writer would hide the first.
#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Owner {
    trigger: String,
    table_id: String,
}

impl Parquet {
    pub(super) async fn open(
        config: &FilesConfig,
        source: Source,
        state: StateTable,
        tasks: &TaskOwner,
    ) -> Result<Self> {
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
            published: Mutex::default(),
            source,
            state,
        })
    }

    pub(super) async fn deliver(&self, batch: &Batch<'_>) -> Result<()> {
        let Some(first) = batch.records.first() else { return Ok(()) };
        let mut rows = Vec::new();
        for record in batch.records {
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
            batch.epoch,
            &format!("changes-{}-{hash}", first.created.strftime("%Y%m%dT%H%M%SZ")),
            rows,
        )
        .await
    }

    /// Returns a row without its copy, which [`Self::write`] sets.
    fn row(
        &self,
        item: Item,
        name: String,
        sequence: String,
        time: jiff::Timestamp,
    ) -> (Item, Event) {
        let key = self
            .keys
            .iter()
            .filter_map(|key| Some((key.name.clone(), item.get(&key.name)?.clone())));
        let key = String::from_utf8_lossy(&item_to_json(&key.collect())).into_owned();
        (item, Event { copy: String::new(), name, key, sequence, time })
    }

    /// Writes one file. First, the workers agree on columns for its new attributes.
    async fn write(&self, epoch: u64, name: &str, rows: Vec<(Item, Event)>) -> Result<()> {
        let mut census = Census::default();
        rows.iter().for_each(|(item, _)| census.add(item));
        let TableCopy { dataset, newest_file, .. } = self.ready(epoch, &census).await?;
        let is_scanned = rows.first().is_some_and(|(_, event)| event.name == Event::COPY);
        let id = jiff::Timestamp::from_second(dataset.copy)?.strftime("%Y%m%dT%H%M%SZ").to_string();
        let path = self.path(&format!("data/{id}-{name}.parquet"));
        let file = blocking::spawn(move || {
            let mut file = Writer::new(Vec::new(), &dataset.columns, Layout::History)?;
            for (item, event) in rows {
                file.write(item, Some(Event { copy: id.clone(), ..event }))?;
            }
            file.finish()
        });
        self.store.put(&path, file.await??.into()).await?;
        let record = |copy: &mut TableCopy| {
            if is_scanned {
                copy.first_part.get_or_insert_with(|| path.clone());
            }
            // If another shard has recorded a file meanwhile, that is as new.
            if copy.newest_file == newest_file {
                copy.newest_file = Some(path.clone());
            }
            Ok(())
        };
        self.change(epoch, record).await.map(drop)
    }

    /// Returns the copy with columns for `census`, once it is published. Fails if the folder was emptied, expired or rolled back.
    async fn ready(&self, epoch: u64, census: &Census) -> Result<TableCopy> {
        let copy = self.change(epoch, |copy| self.add_columns(copy, census)).await?;
        for path in copy.first_part.iter().chain(&copy.newest_file) {
            ensure!(
                self.store.size(path).await?.is_some(),
                "the store has lost {path}, so the view is incomplete; {START_AFRESH}"
            );
        }
        self.publish(epoch, copy.dataset.clone()).await.map(|()| copy)
    }

    async fn stored_dataset(&self) -> Result<Option<Published>> {
        let json = self.store.get(&self.path(DATASET_FILE), Vec::new()).await?;
        json.map(|json| serde_json::from_slice(&json))
            .transpose()
            .with_context(|| format!("{DATASET_FILE} in the store is damaged; delete it"))
    }

    fn add_columns(&self, copy: &mut TableCopy, census: &Census) -> Result<()> {
        let added =
            census.extend(&mut copy.dataset.columns, &self.keys, &self.declared, Coverage::Sample);
        added.map_err(|error| anyhow!("{error}; correct Columns, or choose another Url"))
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
            for (name, script) in
                (Dataset { table, location, schema: &dataset.columns, layout: Layout::History })
                    .scripts()
            {
                self.store.put(&self.path(name), script.into()).await?;
            }
            let newest = self.change(epoch, |_| Ok(())).await?.dataset;
            *published = Some(std::mem::replace(&mut dataset, newest));
        }
        Ok(())
    }

    /// Edits the copy of `epoch` in the state table, and returns it.
    async fn change(
        &self,
        epoch: u64,
        edit: impl Fn(&mut TableCopy) -> Result<()>,
    ) -> Result<TableCopy> {
        for _ in 0..ATTEMPTS_MAX {
            let entry = self
                .state
                .get::<TableCopy>(ENTRY)
                .await?
                .context("the state of the copy was deleted")?;
            let mut copy = entry.value.clone();
            ensure!(copy.epoch == epoch && copy.address == self.address, "a newer copy has begun");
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
