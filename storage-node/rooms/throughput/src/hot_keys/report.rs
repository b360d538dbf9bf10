//! Adds up the hot keys of all minutes and nodes.

use std::time::Duration;

use futures::future::join_all;
use stator_catalog::Table;
use stator_catalog::message::figures::{
    CountedKey, CountedKeys, FiguresAnswer, FiguresRequest, HotKeysMessage,
};
use stator_catalog::message::{DataAnswer, DataRequest};
use stator_formats::{FormatLevel, needs_level};
use stator_model::error::ApiError;
use stator_model::key::KeyAttribute;
use stator_model::memcomparable;
use stator_model::value::Item;
use stator_replication::NodeId;
use stator_table::IndexDefinition;
use tokio::time::Instant;

use super::minutes::Rule;
use super::summary::Merged;
use super::{HotKeys, MINUTE_MILLIS, MINUTES_MAX, RuleKind, Watched, rule_names};

/// The keys of one rule in the answer of a node, and in a report. With the longest keys an answer has 12 MB.
const REPORTED_KEYS_MAX: usize = 512;
/// A silent node must not hold up the report for longer.
const ASK_TIMEOUT: Duration = Duration::from_secs(2);

/// The hot keys of one table or global index, added up over all nodes.
#[derive(Debug)]
pub struct HotKeysReport {
    /// Whether the insights count throttled requests only, and no consumed units.
    pub throttled_keys_only: bool,
    /// The start of the reported period, in milliseconds since 1970. It is never before the insights were enabled.
    pub from_millis: u64,
    /// The end of the reported period, in milliseconds since 1970.
    pub to_millis: u64,
    /// Kind, name and keys of each rule. The greatest sum comes first.
    pub rules: Vec<(RuleKind, String, Vec<HotKey>)>,
    /// The nodes whose counts are missing.
    pub missing_nodes: Vec<String>,
}

/// One key in the report of a rule.
#[derive(Debug)]
pub struct HotKey {
    /// The attributes of the partition key, and those of the sort key if the rule counts whole keys.
    pub key: Item,
    /// Throttled requests, or consumed units of which a write unit counts as three.
    pub sum: f64,
    /// The true sum is greater by at most this.
    pub error: f64,
}

impl HotKeys {
    /// The keys of the present minute and of `minutes` whole ones before it. `None` if the insights are disabled.
    ///
    /// # Errors
    /// A ValidationException if the format level does not allow asking other nodes.
    pub async fn report(
        &self,
        table: &Table,
        index: Option<&IndexDefinition>,
        minutes: u64,
    ) -> Result<Option<HotKeysReport>, ApiError> {
        let Some(watched) = Watched::of(table, index) else { return Ok(None) };
        let level = self.cluster.format_level();
        if level < FormatLevel::FIGURES && !self.cluster.is_alone() {
            return Err(needs_level("hot keys", FormatLevel::FIGURES, level));
        }
        let to_millis = self.cluster.now_millis();
        let message = HotKeysMessage {
            storage_id: watched.storage_id,
            enabled_millis: watched.enabled_millis,
            from_minute: (to_millis / MINUTE_MILLIS).saturating_sub(minutes),
        };
        let nodes = self.cluster.nodes();
        let answers = join_all(nodes.iter().map(|node| self.ask(node.node_id, message))).await;
        let mut merged = RuleKind::ALL.map(|kind| (kind, Merged::default()));
        let mut missing_nodes = Vec::new();
        for (node, answer) in nodes.into_iter().zip(answers) {
            match answer {
                Some(rules) => {
                    merged.iter_mut().zip(rules).for_each(|((_, all), one)| all.add(one))
                }
                None => missing_nodes.push(node.name),
            }
        }
        let attributes: Vec<&KeyAttribute> = match index {
            Some(index) => index.key_attributes().collect(),
            None => table.key_schema.attributes().collect(),
        };
        let names = rule_names(table, index);
        let rules = merged.into_iter().filter_map(|(kind, all)| {
            let (_, name) = names.iter().find(|(named, _)| *named == kind)?;
            let keys = all.top(REPORTED_KEYS_MAX).keys;
            let keys = keys.iter().filter_map(|counted| decoded(counted, &attributes));
            Some((kind, name.clone(), keys.collect()))
        });
        Ok(Some(HotKeysReport {
            throttled_keys_only: watched.throttled_keys_only,
            from_millis: (message.from_minute * MINUTE_MILLIS).max(watched.enabled_millis),
            to_millis: to_millis.max(watched.enabled_millis),
            rules: rules.collect(),
            missing_nodes,
        }))
    }

    /// What this node has counted, for each kind of rule.
    pub async fn counted(&self, message: HotKeysMessage) -> Vec<CountedKeys> {
        let HotKeysMessage { storage_id, enabled_millis, from_minute } = message;
        let now = self.cluster.now_millis() / MINUTE_MILLIS;
        let first = from_minute.max(now.saturating_sub(MINUTES_MAX));
        let mut rules = Vec::new();
        for kind in RuleKind::ALL {
            let (rule, mut merged) = (Rule { storage_id, enabled_millis, kind }, Merged::default());
            for minute in first.min(now)..=now {
                let counted = self.minutes.lock().counted(minute, rule);
                merged.add(counted);
            }
            rules.push(merged.top(REPORTED_KEYS_MAX));
            tokio::task::yield_now().await;
        }
        rules
    }

    async fn ask(&self, node: NodeId, message: HotKeysMessage) -> Option<Vec<CountedKeys>> {
        if node == self.cluster.node_id() {
            return Some(self.counted(message).await);
        }
        let request = DataRequest::Figures(FiguresRequest::HotKeys(message));
        match self.cluster.call(node, &request, Instant::now() + ASK_TIMEOUT).await {
            Ok(DataAnswer::Figures(FiguresAnswer::HotKeys(rules))) => Some(rules),
            _ => None,
        }
    }
}

fn decoded(counted: &CountedKey, attributes: &[&KeyAttribute]) -> Option<HotKey> {
    let (mut rest, mut key) = (&*counted.key, Item::new());
    for attribute in attributes {
        if rest.is_empty() {
            break;
        }
        let (value, length) = memcomparable::decode(rest)?;
        key.insert(attribute.name.clone(), value);
        rest = rest.get(length..)?;
    }
    Some(HotKey { key, sum: counted.sum, error: counted.error })
}
