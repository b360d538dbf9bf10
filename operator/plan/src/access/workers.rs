//! What the workers of a `Trigger` or `Migration` may do.

use kube::core::ObjectMeta;
use serde_json::{Value, json};

use crate::{
    crd::{Migration, StorageClusterSpec, Table, Trigger},
    names::{STATE_TABLE, WorkerNames},
};

const STREAM: [&str; 4] = ["DescribeStream", "GetShardIterator", "GetRecords", "ListStreams"];
/// A migration compares the policies of both tables and of their streams.
const POLICY: &str = "GetResourcePolicy";
const STATE: [&str; 4] = ["GetItem", "PutItem", "DeleteItem", "Query"];
/// A migration reads the items and settings of both its tables.
const READ: [&str; 10] = [
    "DescribeTable",
    "DescribeTimeToLive",
    "DescribeContinuousBackups",
    "DescribeContributorInsights",
    "DescribeKinesisStreamingDestination",
    POLICY,
    "ListTagsOfResource",
    "Scan",
    "GetItem",
    "BatchGetItem",
];
/// Without DeleteTable: a migration never deletes a table.
const WRITE: [&str; 7] = [
    "CreateTable",
    "UpdateTimeToLive",
    "UpdateContinuousBackups",
    "TagResource",
    "PutItem",
    "DeleteItem",
    "BatchWriteItem",
];

/// The needs of one object's workers in a storage cluster.
#[derive(Debug)]
pub struct WorkerAccess {
    /// The metadata of the `Trigger` or `Migration`.
    pub object: ObjectMeta,
    /// The names of the workers' objects, from which the name of their role follows.
    pub names: WorkerNames,
    /// The name of the `StorageCluster` that the workers call.
    pub cluster: String,
    table: String,
    table_actions: Vec<&'static str>,
    stream_actions: Vec<&'static str>,
    reads_scaling: bool,
    keeps_state: bool,
}

impl WorkerAccess {
    /// `None` while its `Table` does not exist.
    pub fn of_trigger(trigger: &Trigger, tables: &[Table]) -> Option<Self> {
        let name = Some(&trigger.spec.table);
        let table = tables.iter().find(|table| table.metadata.name.as_ref() == name)?;
        let copies = trigger
            .spec
            .target
            .files
            .as_ref()
            .is_some_and(|it| it.format.as_deref() == Some("PARQUET"));
        Some(Self {
            object: trigger.metadata.clone(),
            names: WorkerNames::of_trigger(trigger),
            cluster: table.spec.storage_cluster().to_owned(),
            table: table.spec.table_name.clone(),
            table_actions: vec![
                "DescribeTable",
                if copies { "Scan" } else { "DescribeTimeToLive" },
            ],
            stream_actions: STREAM.to_vec(),
            reads_scaling: false,
            keeps_state: true,
        })
    }

    /// `None` for a migration of the state table, which would expose the entries of all other workers.
    pub fn of_migration(migration: &Migration) -> Option<Self> {
        let spec = &migration.spec;
        let is_inbound = spec.source.is_some();
        let changes: &[&'static str] = match (is_inbound, spec.enable_stream) {
            (true, _) => &WRITE,
            (false, true) => &["UpdateTable"],
            (false, false) => &[],
        };
        let reads: &[&'static str] = if is_inbound { &[] } else { &STREAM };
        (spec.table_name != STATE_TABLE).then(|| Self {
            object: migration.metadata.clone(),
            names: WorkerNames::of_migration(migration),
            cluster: spec.storage_cluster.clone(),
            table: spec.table_name.clone(),
            table_actions: [READ.as_slice(), changes].concat(),
            stream_actions: [reads, &[POLICY]].concat(),
            reads_scaling: true,
            keeps_state: is_inbound,
        })
    }

    /// The role's only policy.
    pub(super) fn document(&self, cluster: &StorageClusterSpec) -> String {
        let allow = |actions: &[&str], table: &str| {
            let actions: Vec<String> = actions.iter().map(|it| format!("dynamodb:{it}")).collect();
            let arn =
                format!("arn:aws:dynamodb:{}:{}:table/{table}", cluster.region, cluster.account_id);
            json!({"Effect": "Allow", "Action": actions, "Resource": arn})
        };
        let mut statements = vec![
            allow(&self.table_actions, &self.table),
            allow(&self.stream_actions, &format!("{}/stream/*", self.table)),
        ];
        if self.reads_scaling {
            let action = "application-autoscaling:DescribeScalableTargets";
            statements.push(json!({"Effect": "Allow", "Action": action, "Resource": "*"}));
        }
        if self.keeps_state {
            let mut entries = allow(&STATE, STATE_TABLE);
            let own = json!({"dynamodb:LeadingKeys": [self.names.partition_key()]});
            if let Value::Object(entries) = &mut entries {
                entries.insert("Condition".to_owned(), json!({"ForAllValues:StringEquals": own}));
            }
            statements.extend([allow(&["DescribeTable"], STATE_TABLE), entries]);
        }
        json!({"Version": "2012-10-17", "Statement": statements}).to_string()
    }
}
