//! A table as access decisions see it.

use std::borrow::Cow;
use std::collections::BTreeMap;

use stator_access::{KeyAttributes, ResourcePolicy, ResourceRules, TableRules};
use stator_model::operations::stream_label;

use super::{Table, table_arn};
use crate::CatalogState;
use crate::rows::{SettingsRow, StreamRow};

impl Table {
    /// Returns the keys, tags and enforced policies of the table and its streams. The first call builds them.
    pub fn rules(&self) -> &TableRules {
        self.rules.get_or_init(|| {
            let settings = &self.row.settings;

            let indexes = self
                .local_indexes
                .iter()
                .chain(&self.global_indexes)
                .filter(|index| index.vector.is_none())
                .map(|index| {
                    let key = KeyAttributes {
                        partition: index.hash_keys.clone(),
                        sort: index.range_keys.clone(),
                    };
                    (index.name.clone(), key)
                });

            TableRules {
                arn: self.arn.clone(),
                key: (&self.key_schema).into(),
                indexes: indexes.collect(),
                own: ResourceRules { policy: policy(settings, ""), tags: self.row.tags.clone() },
                streams: stream_rules(&self.row.streams, settings),
            }
        })
    }
}

impl CatalogState {
    /// The rules of the table that an ARN names. A stream outlives its table, and keeps its own rules.
    pub fn rules_for<'a>(&'a self, arn: &'a str) -> Option<Cow<'a, TableRules>> {
        let name = TableRules::table_in(arn)?;
        if !arn.contains("/stream/") {
            return self.tables.get(name).map(|table| Cow::Borrowed(table.rules()));
        }
        let cluster = self.cluster.as_deref()?;
        let dropped = self.dropped.values().filter(|row| row.name == name).map(|row| {
            let settings = SettingsRow {
                resource_policies: row.resource_policies.clone(),
                ..SettingsRow::default()
            };
            Cow::Owned(TableRules {
                arn: table_arn(&cluster.region, &cluster.account_id, name),
                streams: stream_rules(&row.streams, &settings),
                ..TableRules::default()
            })
        });
        self.tables_named(name)
            .map(|table| Cow::Borrowed(table.rules()))
            .chain(dropped)
            .find(|rules| rules.of(arn).is_some())
    }
}

/// Returns the enforced policy and the tags of each stream, by its label.
fn stream_rules(streams: &[StreamRow], settings: &SettingsRow) -> BTreeMap<String, ResourceRules> {
    let rules = |label: &str| ResourceRules {
        policy: policy(settings, label),
        tags: settings.stream_tags(label),
    };
    streams
        .iter()
        .map(|stream| stream_label(stream.enabled_millis))
        .map(|label| (label.clone(), rules(&label)))
        .collect()
}

fn policy(settings: &SettingsRow, label: &str) -> Option<ResourcePolicy> {
    settings.enforced_policy(label).map(|text| text.to_owned().into())
}
