//! The incremental comparison. It scans both tables while the application runs, and repairs nothing. After the writers' stop it
//! reads again only the keys that differed, or that the replay has written since the scans began.
//!
//! 1. A scan of the source reads each item from the target too. That finds the items that are missing or differ.
//! 2. A scan of the target shows whether it has other items. If so, a second one finds them, and asks the source for each.
//! 3. If many keys are pending, the oldest are read again before the stop. That keeps the pause short however long the user waits.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::time::Duration;

use anyhow::{Result, ensure};
use futures::{StreamExt as _, TryStreamExt as _};
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::{Instant, sleep};

use super::Job;
use super::compare::{Comparison, Fingerprint};
use super::item::Key;
use super::pause::Costs;
use super::pending::{Cause, Pending, Scanned, Stage};
use super::replay::Activity;
use super::sketch::Sketch;
use super::switch::SMALL_LAG_MILLIS;
use super::table::GET_KEYS_MAX;

const POLL_PERIOD: Duration = Duration::from_millis(250);
const RETRY_AFTER: Duration = Duration::from_secs(10);
const SCAN_ATTEMPTS: usize = 3;
/// How long a page of the scan gives way to the replay and to the checks of pending keys, which share its read rate.
const YIELD_MAX: Duration = Duration::from_secs(4);
/// For each segment of the scan.
const TARGET_READS_AT_ONCE: usize = 4;
const CHECKED_AT_ONCE: usize = 1_000;

const TARGET_HAS_OTHER_ITEMS: &str = "the target has an item that the source lacks";
const CHANGE_IS_MISSING: &str = "an item differs although its changes were replayed";

pub(super) struct Incremental<'j> {
    pub(super) job: &'j Job<'j>,
    pub(super) pending: &'j Pending,
    pub(super) activity: &'j watch::Receiver<Activity>,
    pub(super) costs: &'j Costs,
}

impl Incremental<'_> {
    /// Does the part that runs beside the application. If it is dropped before the scans are complete, they begin again.
    pub(super) async fn prepare(&self) -> Result<Infallible> {
        let checks = async { anyhow::Ok(self.check_oldest().await) };
        Ok(futures::try_join!(Box::pin(self.scan_with_retries()), Box::pin(checks))?.1)
    }

    /// Does the part after the writers' stop. `drain` waits until the replay has applied all records.
    /// Returns the reason if only a full comparison can tell that the tables are equal.
    pub(super) async fn conclude(
        &self,
        comparison: &Comparison<'_>,
        drain: impl Future<Output = Result<()>>,
    ) -> Result<Option<&'static str>> {
        let causes = self.pending.keys();
        let keys: Vec<Key> = causes.keys().cloned().collect();
        let progress = &self.job.migration.progress;
        progress.send_modify(|progress| progress.reread_items = Some(keys.len() as u64));
        let differing: Vec<Key> = comparison.differing(&keys).await?.into_keys().collect();
        if differing.is_empty() {
            return Ok(None);
        }
        // TTL may have deleted an item just now, or a writer may still run.
        drain.await?;
        let differing = comparison.differing(&differing).await?;
        let mut doubts =
            differing.iter().map(|(key, is_in_source)| doubt(causes.get(key), *is_in_source));
        if let Some(reason) = doubts.find_map(|doubt| doubt) {
            return Ok(Some(reason));
        }
        for keys in differing.into_keys().collect::<Vec<_>>().chunks(GET_KEYS_MAX) {
            Box::pin(comparison.repair_items(keys)).await?;
        }
        Ok(None)
    }

    async fn scan_with_retries(&self) -> Result<()> {
        let mut failures = 0;
        while self.pending.stage() == Stage::Scanning {
            if self.lag_millis().is_none_or(|lag| lag > SMALL_LAG_MILLIS) {
                sleep(POLL_PERIOD).await;
                continue;
            }
            let Err(error) = self.pending.track(Box::pin(self.scan())).await else { continue };
            failures += 1;
            if self.pending.stage() != Stage::Scanning {
                break;
            } else if failures == SCAN_ATTEMPTS {
                self.pending.abandon(&format!("the incremental one failed: {error:#}")).await?;
            } else {
                tracing::warn!("the comparison failed, and will begin again: {error:#}");
                sleep(RETRY_AFTER).await;
            }
        }
        Ok(())
    }

    async fn scan(&self) -> Result<Scanned> {
        let Job { migration, source, target, .. } = self.job;
        let ttl_attribute = source.ttl_attribute().await?;
        let comparison = Comparison::new(self.job, ttl_attribute.clone(), self.activity);
        comparison.reset_count();
        let sketch = Mutex::new(Sketch::new(comparison.seed()));
        let compare = async |page: Vec<Fingerprint>, items: u64| {
            let parts = page.chunks(GET_KEYS_MAX);
            let reads = parts.map(|part| Box::pin(self.compare(&comparison, part, &sketch)));
            let reads = futures::stream::iter(reads).buffer_unordered(TARGET_READS_AT_ONCE);
            self.pending.log(Cause::Differed).add(reads.try_concat().await?).await?;
            migration.progress.send_modify(|it| *it.compared_items.get_or_insert(0) += items);
            self.give_way().await.map(|()| items)
        };
        let items = comparison.each_page(source, &compare).await?;
        let toggle = async |page: Vec<Fingerprint>, _: u64| {
            let mut sketch = sketch.lock();
            page.iter().for_each(|item| sketch.toggle(&item.key));
            Ok(0)
        };
        comparison.each_page(target, &toggle).await?;
        let sketch = sketch.into_inner();
        let find_others = async |page: Vec<Fingerprint>, _: u64| {
            let keys = page.into_iter().map(|item| item.key);
            let suspects: Vec<Key> = keys.filter(|key| sketch.may_contain(key)).collect();
            let differing = comparison.differing(&suspects).await?;
            self.pending.log(Cause::Differed).add(differing.into_keys().collect()).await.map(|()| 0)
        };
        if !sketch.is_empty() {
            comparison.each_page(target, &find_others).await?;
        }
        Ok(Scanned { items, ttl_attribute })
    }

    /// Returns the keys of the source's items that the target lacks, or has in another version. `sketch` gets those that it has.
    async fn compare(
        &self,
        comparison: &Comparison<'_>,
        wanted: &[Fingerprint],
        sketch: &Mutex<Sketch>,
    ) -> Result<Vec<Key>> {
        let keys: Vec<Key> = wanted.iter().map(|item| item.key.clone()).collect();
        let found = comparison.in_target(&keys).await?;
        let found: BTreeMap<_, _> = found.into_iter().map(|item| (item.key, item.hash)).collect();
        let mut sketch = sketch.lock();
        found.keys().for_each(|key| sketch.toggle(key));
        let differing = wanted.iter().filter(|item| found.get(&item.key) != Some(&item.hash));
        Ok(differing.map(|item| item.key.clone()).collect())
    }

    async fn give_way(&self) -> Result<()> {
        let until = Instant::now() + YIELD_MAX;
        loop {
            ensure!(self.pending.stage() == Stage::Scanning, "the comparison was abandoned");
            let is_behind = self.lag_millis().is_some_and(|lag| lag > SMALL_LAG_MILLIS)
                || self.pending.unchecked() > self.kept_keys() + CHECKED_AT_ONCE;
            if !is_behind || Instant::now() >= until {
                return Ok(());
            }
            sleep(POLL_PERIOD).await;
        }
    }

    async fn check_oldest(&self) -> Infallible {
        loop {
            let ttl_attribute = self.activity.borrow().ttl_attribute.clone();
            let comparison = Comparison::new(self.job, ttl_attribute, self.activity);
            let differing = async |keys: &[Key]| comparison.differing(keys).await;
            match Box::pin(self.pending.check(self.kept_keys(), CHECKED_AT_ONCE, differing)).await {
                Ok(true) => {}
                Ok(false) => sleep(POLL_PERIOD).await,
                Err(error) => {
                    tracing::warn!(
                        "cannot check the changed items: {}; will retry",
                        crate::renewal::chain_with_remedy(&error)
                    );
                    sleep(RETRY_AFTER).await;
                }
            }
        }
    }

    fn kept_keys(&self) -> usize {
        self.costs.kept_keys(self.job.source.units_per_second())
    }

    fn lag_millis(&self) -> Option<u64> {
        self.job.migration.progress.borrow().lag_millis
    }
}

/// Why a difference that remains after the stop must not simply be repaired.
fn doubt(cause: Option<&Cause>, is_in_source: bool) -> Option<&'static str> {
    match cause {
        // The application may have moved too early. Only a full comparison notices that before it deletes the item.
        _ if !is_in_source => Some(TARGET_HAS_OTHER_ITEMS),
        // The stream may lack changes of other items too.
        Some(Cause::Changed) | None => Some(CHANGE_IS_MISSING),
        Some(Cause::Differed) => None,
    }
}
