//! The full comparison: compares all items of both tables in bounded memory, and repairs the target.
//!
//! The tables return their items in different orders. So one scan of each sums the hashes of the items in buckets, by key. If
//! the sums agree, that is all. Otherwise further scans find the keys of the buckets that differ, and those items are read from
//! both tables.
//!
//! Items whose TTL has passed do not count: the source deletes them at any time, and the target will after the switch.

use std::collections::BTreeMap;
use std::sync::Arc;

use anyhow::{Context as _, Result};
use futures::future::try_join_all;
use futures::{StreamExt as _, TryStreamExt as _};
use parking_lot::Mutex;
use serde_json::value::RawValue;
use stator_kit::rng::{OsRandom, RandomSource as _};
use stator_model::Item;
use stator_model::json::item_to_json;
use stator_model::value::items_data_equal;
use tokio::sync::watch;
use xxhash_rust::xxh3::{xxh3_64, xxh3_128_with_seed};

use super::Job;
use super::item::{Key, KeyNames, parse};
use super::replay::Activity;
use super::table::{GET_KEYS_MAX, Side, Table};
use super::writer::Change;
use crate::ttl;

/// The sums of a table take 4 MiB. With a billion items, one difference makes 4,000 of them suspects.
const BUCKETS: usize = 1 << 18;
/// While the source is silent, one round repairs everything and the next confirms it.
const ROUNDS_MAX: usize = 4;
/// Calls of BatchGetItem on each table, if the read rate allows so many in a second.
const READS_AT_ONCE_MAX: u16 = 16;

pub(super) enum Verdict {
    Equal,
    TargetIsWritten,
}

pub(super) struct Comparison<'j> {
    job: &'j Job<'j>,
    activity: &'j watch::Receiver<Activity>,
    rules: Rules,
}

#[derive(Clone)]
struct Rules {
    keys: KeyNames,
    ttl_attribute: Option<String>,
    now_seconds: i64,
    /// Random, so that nobody can write items whose hashes cancel out.
    seed: u64,
}

pub(super) struct Fingerprint {
    pub(super) key: Key,
    bucket: usize,
    pub(super) hash: u128,
}

impl<'j> Comparison<'j> {
    pub(super) fn new(
        job: &'j Job<'j>,
        ttl_attribute: Option<String>,
        activity: &'j watch::Receiver<Activity>,
    ) -> Self {
        let rules = Rules {
            keys: job.plan.value.keys.clone(),
            ttl_attribute,
            now_seconds: job.migration.now().as_second(),
            seed: u64::try_from(OsRandom.next_u128() >> 64).unwrap_or_default(),
        };
        Self { job, activity, rules }
    }

    pub(super) async fn run(&self) -> Result<Verdict> {
        let Job { source, target, .. } = self.job;
        for _ in 0..ROUNDS_MAX {
            self.reset_count();
            let steps = self.activity.borrow().steps;
            let (wanted, found) = futures::try_join!(self.sums(source), self.sums(target))?;
            if wanted == found {
                return Ok(Verdict::Equal);
            }
            // The application may have moved too early. A repair would then destroy its writes.
            if self.sums(target).await? != found && self.activity.borrow().steps == steps {
                return Ok(Verdict::TargetIsWritten);
            }
            let differs: Vec<bool> = wanted.iter().zip(&found).map(|(a, b)| a != b).collect();
            if self.repair(source, &differs).await? + self.repair(target, &differs).await? == 0 {
                return Ok(Verdict::Equal);
            }
        }
        Ok(Verdict::TargetIsWritten)
    }

    pub(super) fn reset_count(&self) {
        self.job.migration.progress.send_modify(|progress| {
            progress.compared_items = Some(0);
            progress.repaired_items.get_or_insert(0);
        });
    }

    pub(super) fn seed(&self) -> u64 {
        self.rules.seed
    }

    /// Returns the fingerprints of the target's items among at most [`GET_KEYS_MAX`] keys.
    pub(super) async fn in_target(&self, keys: &[Key]) -> Result<Vec<Fingerprint>> {
        let found = self.job.target.get(keys, &self.rules.keys).await?;
        self.rules.fingerprints(&found.into_values().collect::<Vec<_>>())
    }

    /// Reads `keys` from both tables. Returns those whose items differ, each with whether the source has the item.
    pub(super) async fn differing(&self, keys: &[Key]) -> Result<BTreeMap<Key, bool>> {
        let calls_per_second = self.job.source.units_per_second() / GET_KEYS_MAX as f64;
        let at_once = (1..=READS_AT_ONCE_MAX).rfind(|calls| f64::from(*calls) <= calls_per_second);
        let reads = keys.chunks(GET_KEYS_MAX).map(|keys| Box::pin(self.differences(keys)));
        let mut reads = futures::stream::iter(reads).buffer_unordered(at_once.unwrap_or(1).into());
        let mut differing = BTreeMap::new();
        while let Some(found) = reads.try_next().await? {
            differing.extend(found.into_iter().map(|(key, item)| (key, item.is_some())));
        }
        Ok(differing)
    }

    async fn sums(&self, table: &Table) -> Result<Vec<u128>> {
        let sums = Mutex::new(vec![0_u128; BUCKETS]);
        let add = async |fingerprints: Vec<Fingerprint>, items: u64| {
            let mut sums = sums.lock();
            for Fingerprint { bucket, hash, .. } in fingerprints {
                if let Some(sum) = sums.get_mut(bucket) {
                    *sum = sum.wrapping_add(hash);
                }
            }
            if table.side == Side::Source {
                let progress = &self.job.migration.progress;
                progress.send_modify(|it| *it.compared_items.get_or_insert(0) += items);
            }
            Ok(0)
        };
        self.each_page(table, &add).await?;
        Ok(sums.into_inner())
    }

    /// Checks the items that `table` has in the buckets that differ. Returns how many it has repaired.
    async fn repair(&self, table: &Table, differs: &[bool]) -> Result<u64> {
        let check = async |mut fingerprints: Vec<Fingerprint>, _: u64| {
            fingerprints.retain(|it| differs.get(it.bucket) == Some(&true));
            let suspects: Vec<Key> = fingerprints.into_iter().map(|it| it.key).collect();
            let mut repaired = 0;
            for keys in suspects.chunks(GET_KEYS_MAX) {
                repaired += Box::pin(self.repair_items(keys)).await?;
            }
            Ok(repaired)
        };
        self.each_page(table, &check).await
    }

    /// Makes the target's items of at most [`GET_KEYS_MAX`] keys equal to the source's. Returns how many differed.
    pub(super) async fn repair_items(&self, keys: &[Key]) -> Result<u64> {
        let Job { migration, writer, .. } = self.job;
        let differences = Box::pin(self.differences(keys)).await?.into_iter();
        let changes: Vec<_> = differences.map(|(key, item)| Change::to(&key, item)).collect();
        writer.write(&changes).await?;
        let repaired = changes.len() as u64;
        migration.progress.send_modify(|it| *it.repaired_items.get_or_insert(0) += repaired);
        Ok(repaired)
    }

    /// Returns the keys whose items differ, each with the source's item.
    async fn differences(&self, keys: &[Key]) -> Result<Vec<(Key, Option<Box<RawValue>>)>> {
        let Job { migration, source, target, .. } = self.job;
        let names = &self.rules.keys;
        let (mut wanted, found) =
            futures::try_join!(source.get(keys, names), target.get(keys, names))?;
        let rules = Rules { now_seconds: migration.now().as_second(), ..self.rules.clone() };
        let mut differences = Vec::new();
        for key in keys {
            let item = wanted.remove(key);
            if !rules.agree(item.as_deref(), found.get(key).map(Box::as_ref))? {
                differences.push((key.clone(), item));
            }
        }
        Ok(differences)
    }

    /// Calls `visit` with the fingerprints and the number of items of each page, and sums its results.
    pub(super) async fn each_page(
        &self,
        table: &Table,
        visit: &impl AsyncFn(Vec<Fingerprint>, u64) -> Result<u64>,
    ) -> Result<u64> {
        let (segments, rules) = (self.job.migration.segments, &Arc::new(self.rules.clone()));
        let scan_segment = |segment| async move {
            let (mut scan, mut sum) = (table.scan(segment, segments, None), 0);
            while let Some(page) = table.next_page(&mut scan).await? {
                let (items, rules) = (page.items.len() as u64, Arc::clone(rules));
                let hash = move || rules.fingerprints(&page.items);
                let hashed = self.job.migration.tasks.spawn_blocking("hash items", hash).await;
                sum += visit(hashed.context("the items were not hashed")??, items).await?;
            }
            anyhow::Ok(sum)
        };
        let sums = try_join_all((0..segments).map(|segment| Box::pin(scan_segment(segment))));
        Ok(sums.await?.into_iter().sum())
    }
}

impl Rules {
    fn fingerprints(&self, items: &[Box<RawValue>]) -> Result<Vec<Fingerprint>> {
        let mut fingerprints = Vec::with_capacity(items.len());
        for item in items {
            let Some(item) = self.live(Some(item))? else { continue };
            let key = self.keys.key_of(&item);
            let bucket = usize::try_from(xxh3_64(&key.0) % BUCKETS as u64)?;
            let hash = xxh3_128_with_seed(&item_to_json(&item), self.seed);
            fingerprints.push(Fingerprint { key, bucket, hash });
        }
        Ok(fingerprints)
    }

    fn agree(&self, source: Option<&RawValue>, target: Option<&RawValue>) -> Result<bool> {
        Ok(match (self.live(source)?, self.live(target)?) {
            (Some(source), Some(target)) => items_data_equal(&source, &target),
            (source, target) => source.is_none() && target.is_none(),
        })
    }

    fn live(&self, item: Option<&RawValue>) -> Result<Option<Item>> {
        Ok(item.map(parse).transpose()?.filter(|item| !self.has_expired(item)))
    }

    fn has_expired(&self, item: &Item) -> bool {
        let attribute = self.ttl_attribute.as_deref();
        attribute.is_some_and(|name| ttl::has_expired(item, name, self.now_seconds))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: i64 = 1_800_000_000;

    /// Asserts that the hashes and the exact comparison give the same answer. An empty text is no item.
    fn agree(source: &str, target: &str) -> bool {
        let keys = KeyNames(vec!["id".to_owned()]);
        let rules =
            Rules { keys, ttl_attribute: Some("ttl".to_owned()), now_seconds: NOW, seed: 7 };
        let [source, target] = [source, target].map(|text| RawValue::from_string(text.into()).ok());
        let hashes = |item: &Option<Box<RawValue>>| -> Vec<(usize, u128)> {
            let fingerprints = rules.fingerprints(item.as_slice()).unwrap();
            fingerprints.iter().map(|it| (it.bucket, it.hash)).collect()
        };
        let agree = rules.agree(source.as_deref(), target.as_deref()).unwrap();
        assert_eq!(hashes(&source) == hashes(&target), agree);
        agree
    }

    #[test]
    fn sets_have_no_order_and_numbers_count_by_value() {
        assert!(agree(
            r#"{"id":{"N":"1.50"},"m":{"M":{"s":{"NS":["10","2"]},"t":{"SS":["é","a"]}}}}"#,
            r#"{"m": {"M":{"t":{"SS":["a","\u00e9"]},"s":{"NS":["2.0","1E1"]}}}, "id":{"N":"1.5"}}"#,
        ));
    }

    #[test]
    fn order_in_lists_types_and_absence_are_differences() {
        let item = |value: &str| format!(r#"{{"id":{{"S":"a"}},"v":{value}}}"#);
        let list = item(r#"{"L":[{"N":"1"},{"N":"2"}]}"#);
        assert!(!agree(&list, &item(r#"{"L":[{"N":"2"},{"N":"1"}]}"#)));
        assert!(!agree(&item(r#"{"N":"1"}"#), &item(r#"{"S":"1"}"#)));
        assert!(!agree(&list, ""));
        assert!(!agree("", &list));
    }

    #[test]
    fn only_an_item_that_ttl_deletes_may_be_missing() {
        let item = |ttl: i64| format!(r#"{{"id":{{"S":"a"}},"ttl":{{"N":"{ttl}"}}}}"#);
        assert!(agree(&item(NOW - 1), ""));
        assert!(!agree(&item(NOW + 1), ""));
        assert!(!agree(&item(0), ""));
        assert!(!agree(&item(NOW + 1), &item(NOW - 1)));
    }
}
