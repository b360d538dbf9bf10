//! The files that say what other files are: JSON with the name and the version of its format.
//!
//! Readers ignore members that they do not know. A member that they must not ignore comes with a new version, which they refuse.

use bytes::Bytes;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use stator_model::operations::CreateTableRequest;
use stator_table::change_log::ChangePosition;
use stator_types::Hlc;

use crate::entry::{FileEntry, stamp};
use crate::envelope::{Opener, is_sealed, not_encrypted};
use crate::names::place;
use crate::read::{FileError, check_head};
use crate::store::BackupStore;

/// A kind of manifest.
pub trait Manifest: Serialize + DeserializeOwned {
    /// The `format` in the file.
    const FORMAT: &'static str;
    /// The newest version, which is written.
    const VERSION: u32 = 1;
    /// Whether the file only coordinates writers, and so is never encrypted.
    const IS_PLAIN: bool = false;

    /// The earliest time at which the file can have been written, according to its content.
    fn written_after_millis(&self) -> u64 {
        0
    }
}

/// `cluster.json`: who writes into the folder. See [`crate::claim::claim`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ClusterManifest {
    /// The cluster's id, as a UUID.
    pub cluster_id: String,
    /// The Region in the cluster's ARNs.
    pub region: String,
    /// The account in the cluster's ARNs, twelve digits.
    pub account_id: String,
    /// Random. All nodes of a cluster read the same one, or they do not see the same store.
    pub token: String,
}

/// A table and all its settings, without anything that only Stator understands.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct TableRecord {
    /// The `TableId`, a UUID.
    pub table_id: String,
    /// The `TableArn` of the original table.
    pub table_arn: String,
    /// When the table was created, milliseconds since 1970.
    pub created_millis: u64,
    /// The request that makes the table again: what `aws dynamodb create-table --cli-input-json` takes. It includes tags and the
    /// resource policy.
    pub create_table: serde_json::Value,
    /// The attribute by which items expire.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub time_to_live: Option<String>,
    /// For how many days the table can be restored to any second, if it can.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub recovery_days: Option<u32>,
    /// The table's own Region, if the table is global. An item without an origin has the version of a write there at its timestamp.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub global_region: Option<String>,
    /// The other Regions in which the table has a replica. Release 0.3 neither writes nor reads it.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub replica_regions: Vec<String>,
}

impl TableRecord {
    /// A record of the table that `request` would make again. Settings that no such request has are left out.
    #[must_use]
    pub fn new(
        table_id: String,
        table_arn: String,
        created_millis: u64,
        request: &CreateTableRequest,
    ) -> Self {
        let create_table = serde_json::from_slice(&request.to_json()).unwrap_or_default();
        Self {
            table_id,
            table_arn,
            created_millis,
            create_table,
            time_to_live: None,
            recovery_days: None,
            global_region: None,
            replica_regions: Vec::new(),
        }
    }

    /// The request that makes the table again.
    ///
    /// # Errors
    /// Why this release cannot make such a table.
    pub fn request(&self) -> Result<CreateTableRequest, String> {
        let request = CreateTableRequest::parse(self.create_table.to_string().as_bytes());
        request.map_err(|error| error.to_string())
    }
}

/// The files of one partition.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct PartitionFiles {
    /// The partition's id.
    pub partition: u64,
    /// Where its change log stood when the copy began. Changes behind this place are needed beside the copy.
    #[serde(with = "place")]
    pub from: ChangePosition,
    /// The copy has every change at or before this timestamp.
    #[serde(with = "stamp")]
    pub began: Hlc,
    /// Nothing that happened after this timestamp is in the copy: no put, and no removal. It can be restored to this time and later ones.
    #[serde(with = "stamp")]
    pub ended: Hlc,
    /// In the order of their items.
    pub items: Vec<FileEntry>,
    /// Only in a backup. An archive has its changes in a folder of their own.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub changes: Vec<FileEntry>,
}

/// `copy.json`: all items of a table with recovery, copied while clients were writing. Written last.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct CopyManifest {
    /// In the order of their keys.
    pub partitions: Vec<PartitionFiles>,
}

impl CopyManifest {
    /// The first moment to which the copy can be restored.
    #[must_use]
    pub fn ended(&self) -> Hlc {
        self.partitions.iter().map(|partition| partition.ended).max().unwrap_or_default()
    }
}

/// `backup.json`: a table at one moment. Written last.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct BackupManifest {
    /// `BackupArn`.
    pub backup_arn: String,
    /// `BackupName`.
    pub backup_name: String,
    /// `USER`, `SYSTEM` or `AWS_BACKUP`.
    pub backup_type: String,
    /// When the backup was requested, milliseconds since 1970.
    pub created_millis: u64,
    /// The table that was backed up, with its settings.
    pub table: TableRecord,
    /// The moment: everything at or before this timestamp, and nothing later.
    #[serde(with = "stamp")]
    pub cut: Hlc,
    /// Of all items by DynamoDB's measure, when they were copied.
    pub size_bytes: u64,
    /// Number of items when they were copied.
    pub item_count: u64,
    /// In the order of their keys.
    pub partitions: Vec<PartitionFiles>,
}

/// `table.json`: the table of a span. Written when the span begins, when a setting changes, and when the span ends.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct TableManifest {
    /// The table, with its settings when the file was written.
    pub table: TableRecord,
    /// The last moment to which the span can be restored. `None` while it goes on; then the groups' files say it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ended_millis: Option<u64>,
    /// The groups that have the table's partitions.
    pub groups: Vec<u32>,
    /// `groups` accounts only for partitions with a smaller number. Releases before 0.4 did not write this.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub next_partition: Option<u64>,
    /// Once the span has ended, where the files of its partitions end. Release 0.2 did not write this.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub partitions: Vec<PartitionMark>,
}

/// `clock.json`: the periods in which the cluster's timestamps lay in the future. Most histories have no such file.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClockManifest {
    /// The periods, oldest first.
    pub blurs: Vec<Blur>,
}

/// A period whose timestamps do not tell when the writes were made. Both ends are milliseconds since 1970.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Blur {
    /// The first time that cannot be restored.
    pub from_millis: u64,
    /// The first time that can be restored again.
    pub until_millis: u64,
}

impl Manifest for ClockManifest {
    const FORMAT: &'static str = "stator-clock";
    const IS_PLAIN: bool = true;
}

/// `groups/<id>.json`: until when the changes of a group's partitions are in the store.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct GroupManifest {
    /// Every change at or before this timestamp is in the store.
    #[serde(with = "stamp")]
    pub closed: Hlc,
    /// How far the files of changes reach, for each archived partition of the group.
    pub partitions: Vec<PartitionMark>,
}

/// How far the files of changes of a partition reach. For one that has ended, this is `lineage/<partition>-end.json`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct PartitionMark {
    /// The partition's id.
    pub partition: u64,
    /// The end of its last file.
    #[serde(with = "place")]
    pub through: ChangePosition,
}

/// `lineage/<partition>-<successor>.json`: the successor may have later changes of the partition's items.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct SuccessorManifest {
    /// The id of the partition that is split, moved or merged.
    pub partition: u64,
    /// The id of a partition that takes its keys, or some of them.
    pub successor: u64,
    /// The successor's group. Releases before 0.4 did not write this.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub group: Option<u32>,
}

impl Manifest for BackupManifest {
    const FORMAT: &'static str = "stator-backup";

    fn written_after_millis(&self) -> u64 {
        // Timestamps may be some seconds ahead of the clock.
        self.cut.millis().saturating_sub(60_000)
    }
}

macro_rules! manifests {
    ($($kind:ident $format:literal $(plain: $is_plain:literal)?,)*) => {
        $(impl Manifest for $kind {
            const FORMAT: &'static str = $format;
            $(const IS_PLAIN: bool = $is_plain;)?
        })*
    };
}
manifests! {
    ClusterManifest "stator-cluster" plain: true,
    CopyManifest "stator-copy",
    TableManifest "stator-table",
    GroupManifest "stator-group" plain: true,
    SuccessorManifest "stator-successor" plain: true,
    PartitionMark "stator-end" plain: true,
}

/// The file of a manifest.
#[must_use]
pub fn write<M: Manifest>(manifest: &M) -> Bytes {
    #[derive(Serialize)]
    struct Whole<'a, M> {
        format: &'static str,
        version: u32,
        #[serde(flatten)]
        manifest: &'a M,
    }
    let whole = Whole { format: M::FORMAT, version: M::VERSION, manifest };
    let mut text = serde_json::to_vec_pretty(&whole).unwrap_or_default();
    assert!(!text.is_empty(), "manifests hold only what JSON can write");
    text.push(b'\n');
    Bytes::from(text)
}

/// Reads the file of a manifest.
///
/// # Errors
/// [`FileError::Damaged`] and [`FileError::NewerVersion`], with `path`.
pub fn read<M: Manifest>(path: &str, file: &[u8]) -> Result<M, FileError> {
    check_head(M::FORMAT, M::VERSION, path, file)?;
    serde_json::from_slice(file)
        .map_err(|error| FileError::Damaged { path: path.to_owned(), reason: error.to_string() })
}

/// Reads a manifest from the store.
///
/// # Errors
/// [`FileError`].
pub async fn load<M: Manifest>(store: &BackupStore, path: &str) -> Result<M, FileError> {
    let file = store.get(path).await?;
    if M::IS_PLAIN {
        return read(path, &file);
    }
    let plain_until = store.encrypted_since_millis().filter(|_| !is_sealed(&file));
    let manifest: M = read(path, &Opener::new(store).open(path, file).await?)?;
    if plain_until.is_some_and(|until| until < manifest.written_after_millis()) {
        return Err(not_encrypted(path));
    }
    Ok(manifest)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn record() -> TableRecord {
        let request = br#"{
            "TableName": "music", "BillingMode": "PAY_PER_REQUEST",
            "AttributeDefinitions": [{"AttributeName": "pk", "AttributeType": "S"}, {"AttributeName": "n", "AttributeType": "N"}],
            "KeySchema": [{"AttributeName": "pk", "KeyType": "HASH"}],
            "GlobalSecondaryIndexes": [{
                "IndexName": "by-n", "KeySchema": [{"AttributeName": "n", "KeyType": "HASH"}], "Projection": {"ProjectionType": "ALL"}
            }],
            "Tags": [{"Key": "a", "Value": "b"}], "DeletionProtectionEnabled": true,
            "StreamSpecification": {"StreamEnabled": true, "StreamViewType": "NEW_IMAGE"}
        }"#;
        let request = CreateTableRequest::parse(request).unwrap();
        TableRecord::new("id".to_owned(), "arn".to_owned(), 5, &request)
    }

    #[test]
    fn a_table_comes_back_with_its_settings() {
        let record = record();
        let request = record.request().unwrap();
        assert_eq!(request.settings.global_secondary_indexes.len(), 1);
        assert_eq!(request.tags.len(), 1);
        assert!(request.settings.deletion_protection_enabled);
        assert_eq!(TableRecord::new("id".to_owned(), "arn".to_owned(), 5, &request), record);
    }

    #[test]
    fn only_a_global_table_names_its_region() {
        let member = |record| serde_json::to_value(record).unwrap().get("globalRegion").cloned();
        assert_eq!(member(record()), None);
        let global = TableRecord { global_region: Some("eu-west-1".to_owned()), ..record() };
        assert_eq!(member(global), Some("eu-west-1".into()));
    }

    #[test]
    fn a_manifest_says_what_it_is_and_ignores_what_a_later_release_adds() {
        let manifest = GroupManifest {
            closed: Hlc(u64::MAX),
            partitions: vec![PartitionMark { partition: 7, through: ChangePosition::FIRST }],
        };
        let file = write(&manifest);
        let mut json: serde_json::Value = serde_json::from_slice(&file).unwrap();
        assert_eq!(
            json,
            serde_json::json!({
                "format": "stator-group", "version": 1, "closed": "18446744073709551615",
                "partitions": [{"partition": 7, "through": "000001.00000000000000.00000"}]
            })
        );
        json["colour"] = "red".into();
        json["partitions"][0]["colour"] = "red".into();
        assert_eq!(read::<GroupManifest>("a", json.to_string().as_bytes()).unwrap(), manifest);
        json["version"] = 2.into();
        let refused = read::<GroupManifest>("groups/1.json", json.to_string().as_bytes());
        assert_eq!(
            refused.unwrap_err().to_string(),
            "groups/1.json has version 2 of the format stator-group, and this release reads versions up to 1"
        );
        assert!(read::<CopyManifest>("a", &file).is_err(), "another kind of manifest");
    }
}
