//! What a table contributes to access decisions.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use stator_model::{KeyAttribute, KeySchema};
use stator_policy::{Kind, Policy};

/// The ARN, keys, policies and tags of one table. Caches get them from the store.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct TableRules {
    /// The ARN of the table. The ARNs of its indexes and streams begin with it.
    pub arn: String,
    /// The table's primary key.
    pub key: KeyAttributes,
    /// The key of each secondary index, by the name of the index.
    pub indexes: BTreeMap<String, KeyAttributes>,
    /// Also those of its indexes.
    pub own: ResourceRules,
    /// By label.
    pub streams: BTreeMap<String, ResourceRules>,
}

/// The key of a table or index. That of a global index can have several attributes of each kind.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct KeyAttributes {
    /// The `HASH` attributes, in the order of the key schema.
    pub partition: Vec<KeyAttribute>,
    /// The `RANGE` attributes, in the order of the key schema. Empty without a sort key.
    pub sort: Vec<KeyAttribute>,
}

/// The resource policy and the tags of a table or a stream.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct ResourceRules {
    /// `None` if no resource policy is attached.
    pub policy: Option<ResourcePolicy>,
    /// The values of `aws:ResourceTag`, by tag key.
    pub tags: BTreeMap<String, String>,
}

/// Serialises as its text.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(from = "String", into = "String")]
pub struct ResourcePolicy {
    text: String,
    parsed: Arc<Policy>,
}

impl TableRules {
    /// The name of the table in the ARN of the table itself, or of its index, stream, backup or export.
    #[must_use]
    pub fn table_in(arn: &str) -> Option<&str> {
        arn.split_once(":table/")?.1.split('/').next()
    }

    /// `None` for a backup or an export, which have neither policy nor tags.
    #[must_use]
    pub fn of(&self, arn: &str) -> Option<&ResourceRules> {
        let part = arn.strip_prefix(&self.arn)?;
        match part.strip_prefix("/stream/") {
            Some(label) => self.streams.get(label),
            None => (part.is_empty() || part.starts_with("/index/")).then_some(&self.own),
        }
    }
}

impl KeyAttributes {
    /// `None` for a key with several attributes of one kind.
    pub(crate) fn schema(&self) -> Option<KeySchema> {
        let ([partition], [] | [_]) = (&self.partition[..], &self.sort[..]) else { return None };
        Some(KeySchema { partition_key: partition.clone(), sort_key: self.sort.first().cloned() })
    }
}

impl From<&KeySchema> for KeyAttributes {
    fn from(schema: &KeySchema) -> Self {
        Self {
            partition: vec![schema.partition_key.clone()],
            sort: schema.sort_key.iter().cloned().collect(),
        }
    }
}

impl ResourceRules {
    /// Returns the parsed resource policy, if one is attached.
    #[must_use]
    pub fn policy(&self) -> Option<&Arc<Policy>> {
        self.policy.as_ref().map(|policy| &policy.parsed)
    }
}

impl From<String> for ResourcePolicy {
    /// A policy that only a newer release can evaluate denies everything.
    fn from(text: String) -> Self {
        let parsed = Policy::parse(&text, Kind::Resource).unwrap_or_else(|_| Policy::deny_all());
        Self { text, parsed: Arc::new(parsed) }
    }
}

impl From<ResourcePolicy> for String {
    fn from(policy: ResourcePolicy) -> Self {
        policy.text
    }
}
