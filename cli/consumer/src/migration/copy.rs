//! Copies the items by a parallel Scan. Each segment saves a checkpoint after each page that the target has taken.

use std::time::Duration;

use anyhow::{Result, bail};
use futures::future::try_join_all;
use jiff::Timestamp;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::pace::READ_UNIT_BYTES;
use super::pause::Costs;
use super::writer::Change;
use super::{Failure, Job, Phase};

pub(super) const SEGMENT: &str = "segment/";

/// The entry `segment/N`.
#[derive(Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Checkpoint {
    after: Option<Value>,
    items: u64,
    /// The read units of those items. Earlier releases have stored none.
    #[serde(default)]
    units: f64,
    is_done: bool,
}

pub(super) async fn run(job: &Job<'_>) -> Result<()> {
    let Job { migration, plan, .. } = job;
    let mut notes = plan.value.notes.clone();
    let target = job.target.describe().await?;
    if let Some(units) = target.and_then(|target| target.provisioned("WriteCapacityUnits")) {
        notes.push(format!("the target's {units} provisioned write units may limit the copy"));
    }
    let mut checkpoints = Vec::new();
    for segment in 0..plan.value.segments {
        let saved = migration.state.get::<Checkpoint>(&entry(segment)).await?;
        checkpoints.push((segment, saved.map(|saved| saved.value).unwrap_or_default()));
    }
    let copied = checkpoints.iter().map(|(_, checkpoint)| checkpoint.items).sum();
    migration.progress.send_modify(|progress| progress.copied_items = copied);
    migration.report(Phase::Copying, (!notes.is_empty()).then(|| notes.join("; ")));
    let open = checkpoints.into_iter().filter(|(_, checkpoint)| !checkpoint.is_done);
    try_join_all(open.map(|(segment, from)| Box::pin(copy_segment(job, segment, from)))).await?;
    check_time(job)
}

/// Returns the size of the source: what the copy has read, or what the source reports if that is more.
#[expect(clippy::cast_possible_truncation, reason = "the cast saturates, and is an estimate")]
pub(super) async fn costs(job: &Job<'_>) -> Result<Costs> {
    let segments = job.migration.state.list::<Checkpoint>(SEGMENT).await?;
    let items: u64 = segments.iter().map(|segment| segment.value.items).sum();
    let units: f64 = segments.iter().map(|segment| segment.value.units).sum();
    let described = job.source.describe().await?;
    let (count, bytes) =
        described.map(|it| (it.item_count, it.table_size_bytes)).unwrap_or_default();
    Ok(Costs {
        items: items.max(count.unwrap_or(0)),
        scan_units: (units as u64).max(bytes.unwrap_or(0).div_ceil(READ_UNIT_BYTES)),
        segments: job.migration.segments,
    })
}

async fn copy_segment(job: &Job<'_>, segment: u16, mut checkpoint: Checkpoint) -> Result<()> {
    let mut scan = job.source.scan(segment, job.plan.value.segments, checkpoint.after.clone());
    let mut next = job.source.next_page(&mut scan).await?;
    while let Some(page) = next {
        check_time(job)?;
        let items = page.items.len() as u64;
        checkpoint = Checkpoint {
            units: checkpoint.units + page.units(),
            is_done: page.last_evaluated_key.is_none(),
            after: page.last_evaluated_key,
            items: checkpoint.items + items,
        };
        let changes: Vec<Change> = page.items.into_iter().map(Change::Put).collect();
        let write = async {
            job.writer.write(&changes).await?;
            job.lease.held().await;
            job.migration.state.put(&entry(segment), &checkpoint).await?;
            job.migration.progress.send_modify(|progress| progress.copied_items += items);
            anyhow::Ok(())
        };
        (next, ()) = futures::try_join!(job.source.next_page(&mut scan), write)?;
    }
    Ok(())
}

/// The reader would notice the loss too, but only after a copy that may take days more.
fn check_time(job: &Job<'_>) -> Result<()> {
    let retention = job.migration.stream_retention;
    if has_outlasted(job.plan.value.noted_at, job.migration.now(), retention) {
        bail!(Failure::beyond_repair(&format!(
            "the copy has taken longer than the {} seconds for which the source's stream keeps records, \
             so changes may have expired",
            retention.as_secs()
        )));
    }
    Ok(())
}

fn has_outlasted(noted_at: Timestamp, now: Timestamp, retention: Duration) -> bool {
    Duration::try_from(now.duration_since(noted_at)).is_ok_and(|taken| taken >= retention)
}

fn entry(segment: u16) -> String {
    format!("{SEGMENT}{segment}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_copy_may_take_as_long_as_the_stream_keeps_records() {
        let at = |second| Timestamp::from_second(second).unwrap();
        let outlasted = |now| has_outlasted(at(1000), at(now), Duration::from_secs(100));
        assert_eq!([0, 1099, 1100].map(outlasted), [false, false, true]);
    }
}
