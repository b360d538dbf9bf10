//! A table as access decisions see it.

use stator_access::{KeyAttributes, ResourceRules, TableRules};
use stator_model::operations::stream_label;

use super::Table;

impl Table {
    pub fn rules(&self) -> &TableRules {
        self.rules.get_or_init(|| {
            let settings = &self.row.settings;
            let policy =
                |label: &str| settings.enforced_policy(label).map(|text| text.to_owned().into());
            let indexes = self.local_indexes.iter().chain(&self.global_indexes).map(|index| {
                let key = KeyAttributes {
                    partition: index.hash_keys.clone(),
                    sort: index.range_keys.clone(),
                };
                (index.name.clone(), key)
            });
            let streams = self.row.streams.iter().map(|stream| {
                let label = stream_label(stream.enabled_millis);
                let rules =
                    ResourceRules { policy: policy(&label), tags: settings.stream_tags(&label) };
                (label, rules)
            });
            TableRules {
                arn: self.arn.clone(),
                key: (&self.key_schema).into(),
                indexes: indexes.collect(),
                own: ResourceRules { policy: policy(""), tags: self.row.tags.clone() },
                streams: streams.collect(),
            }
        })
    }
}
