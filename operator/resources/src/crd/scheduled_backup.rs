//! `ScheduledBackup`: makes a `Backup` of each of its tables at set times, and removes old ones.

use std::collections::BTreeMap;

use kube::{CustomResource, KubeSchema};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::condition::Condition;

/// When and of which tables backups are made.
#[derive(
    CustomResource, KubeSchema, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize,
)]
#[kube(
    group = "stator.dev",
    version = "v1alpha1",
    kind = "ScheduledBackup",
    shortname = "ddbschedule",
    namespaced,
    status = "ScheduledBackupStatus",
    derive = "PartialEq",
    doc = "Makes a Backup of each of its tables at set times, and removes old ones.",
    category = "stator",
    annotation("helm.sh/resource-policy", "keep"),
    printcolumn(name = "Schedule", type_ = "string", json_path = ".spec.schedule"),
    printcolumn(name = "Suspend", type_ = "boolean", json_path = ".spec.suspend"),
    printcolumn(
        name = "Ready",
        type_ = "string",
        json_path = r#".status.conditions[?(@.type=="Ready")].status"#
    ),
    printcolumn(
        name = "Reason",
        type_ = "string",
        json_path = r#".status.conditions[?(@.type=="Ready")].reason"#
    ),
    printcolumn(name = "Last-Run", type_ = "date", json_path = ".status.lastScheduleTime"),
    printcolumn(name = "Last-Good", type_ = "date", json_path = ".status.lastGoodBackupTime"),
    printcolumn(name = "Next-Run", type_ = "string", json_path = ".status.nextScheduleTime"),
    printcolumn(name = "Time-Zone", type_ = "string", json_path = ".spec.timeZone", priority = 1),
    printcolumn(name = "Tables", type_ = "integer", json_path = ".status.tables", priority = 1),
    printcolumn(name = "Backups", type_ = "integer", json_path = ".status.backups", priority = 1),
    printcolumn(name = "Verified", type_ = "date", json_path = ".status.verifiedAt", priority = 1),
    printcolumn(name = "Age", type_ = "date", json_path = ".metadata.creationTimestamp"),
    validation = Rule::new("self.metadata.name.size() <= 52")
        .message("metadata.name: at most 52 characters, so that the names of its Backups fit")
)]
#[serde(rename_all = "camelCase")]
pub struct ScheduledBackupSpec {
    /// Five cron fields: minute, hour, day of the month, month, day of the week. Or `@hourly`, `@daily`, `@weekly`, `@monthly`,
    /// `@yearly`.
    #[schemars(length(min = 1, max = 256))]
    #[x_kube(validation = Rule::new("self.startsWith('@') || self.trim().split(' ').filter(f, f != '').size() == 5")
        .message("schedule: needs five cron fields, such as 0 2 * * *"))]
    pub schedule: String,
    /// Name of the time zone of `schedule`, such as `Europe/Berlin`. Absent: UTC.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 64))]
    pub time_zone: Option<String>,
    /// While it is true, the operator makes no backups and removes none. Afterwards it makes up for the last run that was missed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub suspend: Option<bool>,
    /// Make the first backups at once.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub immediate: Option<bool>,
    /// The `StorageCluster` that holds the tables, as `NAME` or `NAMESPACE/NAME`. Absent: `default`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(
        length(min = 1, max = 104),
        regex(
            pattern = r"^([a-z0-9]([-a-z0-9]{0,61}[a-z0-9])?/)?[a-z]([-a-z0-9]{0,38}[a-z0-9])?$"
        )
    )]
    pub storage_cluster: Option<String>,
    /// Names of tables in the DynamoDB API. They need no `Table` object.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(
        length(max = 1000),
        inner(length(min = 3, max = 255), regex(pattern = r"^[a-zA-Z0-9_.-]+$"))
    )]
    pub table_names: Option<Vec<String>>,
    /// Selects `Table` objects of this namespace by their labels. Without this and `tableNames`, all of them are selected.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub table_selector: Option<TableSelector>,
    /// Which of its backups stay. Absent: all. The last good backup of a table always stays.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub keep: Option<Keep>,
    /// Restore a new backup of each table for a check, at least every so many days.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 365))]
    pub verify_every_days: Option<i64>,
}

/// A backup stays as long as one of these keeps it.
#[derive(KubeSchema, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[x_kube(validation = Rule::new("has(self.newest) || has(self.days)").message("keep: needs newest or days"))]
#[serde(rename_all = "camelCase")]
pub struct Keep {
    /// Keeps so many good backups of each table.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 10000))]
    pub newest: Option<i64>,
    /// Keeps backups for so many days.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 36500))]
    pub days: Option<i64>,
}

/// A label selector, as in a Service or a Deployment.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct TableSelector {
    /// Labels that an object must have.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub match_labels: Option<BTreeMap<String, String>>,
    /// Conditions that its labels must meet.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 100))]
    pub match_expressions: Option<Vec<SelectorExpression>>,
}

/// A condition for one label.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct SelectorExpression {
    /// Name of the label.
    pub key: String,
    /// How the label is compared with `values`.
    #[schemars(extend("enum" = ["In", "NotIn", "Exists", "DoesNotExist"]))]
    pub operator: String,
    /// For `In` and `NotIn`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub values: Option<Vec<String>>,
}

/// Observed state of the schedule.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct ScheduledBackupStatus {
    /// The generation of the spec that the operator has seen when it wrote this status.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub observed_generation: Option<i64>,
    /// The state of the object. `kubectl wait --for=condition=Ready` waits for `Ready`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(extend("x-kubernetes-list-type" = "map", "x-kubernetes-list-map-keys" = ["type"]))]
    pub conditions: Vec<Condition>,
    /// When the last run was due.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(extend("format" = "date-time"))]
    pub last_schedule_time: Option<String>,
    /// When the next run is due. Absent while the schedule is suspended.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(extend("format" = "date-time"))]
    pub next_schedule_time: Option<String>,
    /// The times in force. A run that was due before they were set is not made up for.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub timetable: Option<TimetableStatus>,
    /// Number of tables in the last look.
    #[serde(default)]
    pub tables: i64,
    /// Number of `Backup` objects of this schedule.
    #[serde(default)]
    pub backups: i64,
    /// Every table has a good backup that is at least as young.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(extend("format" = "date-time"))]
    pub last_good_backup_time: Option<String>,
    /// Every table has a backup whose check succeeded then or later.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(extend("format" = "date-time"))]
    pub verified_at: Option<String>,
}

/// The times in force.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct TimetableStatus {
    /// `spec.schedule` and its time zone.
    pub schedule: String,
    /// Since when they hold.
    #[schemars(extend("format" = "date-time"))]
    pub since: String,
}
