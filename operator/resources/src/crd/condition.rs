//! Conditions and the other pieces of status that every kind shares.

use jiff::Timestamp;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::Reason;

// Not the struct of k8s-openapi: that has a schema only with a feature which takes long to build.
/// One condition of an object, in the form that ACK and `kubectl wait` expect.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Condition {
    /// Name of the condition, such as `Ready`, `Available` or `Degraded`.
    #[serde(rename = "type")]
    pub condition_type: String,
    /// `True`, `False` or `Unknown`.
    #[schemars(extend("enum" = ["True", "False", "Unknown"]))]
    pub status: String,
    /// One word for the reason, for programs.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
    /// What has happened, for people.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub message: Option<String>,
    /// When `status` last changed, RFC 3339.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(extend("format" = "date-time"))]
    pub last_transition_time: Option<String>,
    /// The generation of the spec that this condition was written for.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub observed_generation: Option<i64>,
}

/// The object serves requests.
pub const AVAILABLE: &str = "Available";
/// Something is being created or changed.
pub const PROGRESSING: &str = "Progressing";
/// Something is wrong, and somebody should look at it.
pub const DEGRADED: &str = "Degraded";
/// What `kubectl wait --for=condition=Ready` waits for.
pub const READY: &str = "Ready";
/// The manifest must change. Tools that use kstatus, such as Flux, then report a failure. Present only while it is true.
pub const STALLED: &str = "Stalled";
/// The storage cluster has no pods, on purpose. Objects have this condition only while it is true.
pub const HIBERNATED: &str = "Hibernated";
/// A backup or a part of a recovery window cannot be restored, or the store needs attention. Present only while it is true.
pub const BACKUPS_DEGRADED: &str = "BackupsDegraded";
/// Whether all tables of a storage cluster are encrypted. Absent with storage nodes that cannot encrypt.
pub const ENCRYPTED: &str = "Encrypted";
/// Whether `podAntiAffinityType: auto` lets storage nodes share a machine. Absent if the operator has counted several.
pub const SPREAD_RELAXED: &str = "SpreadRelaxed";
/// Records have left the stream before a trigger read them. Present only while it is true.
pub const RECORDS_EXPIRED: &str = "RecordsExpired";
/// The table of a `Table` has vanished, or a `StorageCluster` lacks data of its predecessor, and nobody has restored it or accepted the
/// loss. Present only while it is true.
pub const DATA_LOST: &str = "DataLost";
/// An older release's schema has erased fields of the spec. Present only while it is true.
pub const FIELDS_PRUNED: &str = "FieldsPruned";
/// ACK: the service matches the spec.
pub const ACK_RESOURCE_SYNCED: &str = "ACK.ResourceSynced";
/// ACK: no progress until the spec changes.
pub const ACK_TERMINAL: &str = "ACK.Terminal";
/// ACK: a problem that may pass. The operator tries again.
pub const ACK_RECOVERABLE: &str = "ACK.Recoverable";
/// ACK: an existing table was taken over.
pub const ACK_ADOPTED: &str = "ACK.Adopted";

/// The three values of [`Condition::status`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Truth {
    /// `True`
    True,
    /// `False`
    False,
    /// `Unknown`
    Unknown,
}

impl Truth {
    pub fn as_str(self) -> &'static str {
        match self {
            Self::True => "True",
            Self::False => "False",
            Self::Unknown => "Unknown",
        }
    }
}

impl From<bool> for Truth {
    fn from(value: bool) -> Self {
        if value { Self::True } else { Self::False }
    }
}

impl Condition {
    /// A condition without a time, which [`merge`] sets.
    pub fn new(
        condition_type: &str,
        status: impl Into<Truth>,
        reason: &str,
        message: impl Into<String>,
    ) -> Self {
        Self {
            condition_type: condition_type.to_owned(),
            status: status.into().as_str().to_owned(),
            reason: Some(reason.to_owned()),
            message: Some(message.into()),
            last_transition_time: None,
            observed_generation: None,
        }
    }

    pub fn is_true(&self) -> bool {
        self.status == Truth::True.as_str()
    }

    pub fn has_reason(&self, reason: Reason) -> bool {
        self.reason.as_deref() == Some(reason.as_str())
    }
}

pub fn find<'a>(conditions: &'a [Condition], condition_type: &str) -> Option<&'a Condition> {
    conditions.iter().find(|condition| condition.condition_type == condition_type)
}

/// Sets the generation and the time of each wanted condition. The time is the old one if the status has not changed, else `now`.
///
/// The result is ordered by type, so that equal conditions make equal lists and cause no write.
pub fn merge(
    old: &[Condition],
    wanted: Vec<Condition>,
    generation: Option<i64>,
    now: Timestamp,
) -> Vec<Condition> {
    let now = format!("{:.0}", now);
    let mut merged: Vec<Condition> = wanted
        .into_iter()
        .map(|mut condition| {
            let before = find(old, &condition.condition_type);
            condition.last_transition_time = match before {
                Some(before) if before.status == condition.status => {
                    before.last_transition_time.clone()
                }
                _ => None,
            }
            .or_else(|| Some(now.clone()));
            condition.observed_generation = generation;
            condition
        })
        .collect();
    merged.sort_by(|left, right| left.condition_type.cmp(&right.condition_type));
    merged
}

/// Progress of a start, of an update, or of new nodes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Progress {
    /// What the nodes are counted for: the reason of the conditions, such as `Starting`, `RollingUpdate` or `AddingNodes`.
    pub step: String,
    /// The highest number of nodes that were ready with the present template at the same time.
    pub nodes: i64,
    /// When that number was reached, RFC 3339. After ten minutes without progress the condition `Degraded` becomes true.
    #[schemars(extend("format" = "date-time"))]
    pub since: String,
}

/// Where the resource is, in ACK's form.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct AckResourceMetadata {
    /// The Amazon Resource Name.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub arn: Option<String>,
    /// The account, 12 digits.
    #[serde(rename = "ownerAccountID")]
    pub owner_account_id: String,
    /// The partition of the ARN, `aws`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub partition: Option<String>,
    /// The Region of the storage cluster.
    pub region: String,
}

/// Schema of a Kubernetes object that is handed through unread (affinity, resources, tolerations).
pub(crate) fn any_object(_: &mut schemars::SchemaGenerator) -> schemars::Schema {
    schemars::json_schema!({"type": "object", "x-kubernetes-preserve-unknown-fields": true})
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn time_stays_while_the_status_stays() {
        let first = merge(
            &[],
            vec![Condition::new(READY, false, "A", "a")],
            Some(1),
            Timestamp::UNIX_EPOCH,
        );
        let later = Timestamp::from_second(1_000).unwrap();
        let second = merge(&first, vec![Condition::new(READY, false, "B", "b")], Some(2), later);
        assert_eq!(second[0].last_transition_time.as_deref(), Some("1970-01-01T00:00:00Z"));
        let third = merge(&second, vec![Condition::new(READY, true, "B", "b")], Some(2), later);
        assert_eq!(third[0].last_transition_time.as_deref(), Some("1970-01-01T00:16:40Z"));
    }
}
