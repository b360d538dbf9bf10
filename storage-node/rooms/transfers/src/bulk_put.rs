//! Putting the items of files into a table that exists.
//!
//! Items take PutItem's write path, including conditions and capacity. So clients, indexes and streams see ordinary writes. A record that
//! cannot be put is reported in the bucket that the request names.
//!
//! Records are put in steps. Between steps, the leader periodically writes a checkpoint to the transfer's row. The next leader resumes
//! there, and may repeat the last few seconds of writes.

mod put;
mod rate;
mod records;
mod report;

use std::sync::Arc;

use stator_backups::driver::Done;
use stator_backups::retry::{JobError, RetryLater};
use stator_catalog::Table;
use stator_catalog::rows::{
    BackupIdRow, TableId, TransferCountsRow, TransferKind, TransferProgressRow, TransferRow,
    TransferStateRow, TransferWorkRow, WrittenBytesRow,
};
use stator_model::operations::StartBulkPutItemsRequest;
use tokio::sync::mpsc;
use tokio::time::Instant;

use self::put::{Put, add_written_bytes};
use self::rate::Rate;
use self::records::{Found, Reader};
use self::report::Report;
use super::bucket::{Bucket, TransferFailure, encryption, stopping};
use super::files::{PIECES_AHEAD, fetch, find_files, read_options, table_keys};
use super::{NOTE_EVERY, ended};
use crate::Transfers;

/// Steps that are read ahead.
const STEPS_AHEAD: usize = 2;

/// A bulk put under way.
struct BulkPut {
    id: BackupIdRow,
    table_name: String,
    table_id: TableId,
    rate: Rate,
    /// The output bucket and the report. `None` if the request names no output bucket.
    output: Option<(Bucket, Report)>,
    done: TransferProgressRow,
    /// Bytes of all files, once they were listed.
    input_bytes: Option<u64>,
    written: WrittenBytesRow,
    /// The error of the first file from which no record could be read.
    unsuitable: Option<TransferFailure>,
    noted_at: Instant,
}

impl Transfers {
    /// Runs or resumes a bulk put.
    pub(crate) async fn run_bulk_put(&self, id: BackupIdRow) -> Result<Done, RetryLater> {
        let state = self.cluster.catalog.current();
        let Some(row) = state.transfers.get(&id) else { return Ok(Done::default()) };
        let TransferWorkRow::BulkPut { written, input_bytes, reports } = row.work.clone() else {
            return Ok(Done::default());
        };
        let mut work = BulkPut {
            id,
            table_name: row.table_name.clone(),
            table_id: row.table_id,
            rate: Rate::unlimited(),
            output: None,
            done: row.done.clone(),
            input_bytes,
            written,
            unsuitable: None,
            noted_at: Instant::now(),
        };
        let mut outcome = self.bulk_put(row, &mut work, reports).await;
        if let Some((bucket, report)) = &mut work.output
            && let Err(trouble) = report.finish(bucket, &work.done).await
        {
            outcome = outcome.and(Err(trouble));
        }
        let was_cancelled = matches!(&outcome, Err(trouble) if trouble.code == CANCELLED);
        let table = &row.table_name;
        match &outcome {
            Ok(()) => tracing::info!(table, items = work.done.counts.items, "a bulk put has ended"),
            Err(trouble) => {
                tracing::warn!(table, reason = trouble.text, "a bulk put has ended early")
            }
        }
        let counts = outcome.map(|()| work.done.counts);
        let mut end = ended(self.cluster.now_millis(), &counts);
        if let TransferStateRow::Ended { was_cancelled: held, .. } = &mut end {
            *held = was_cancelled;
        }
        self.metrics.ended(TransferKind::BulkPut, &end);
        self.note_bulk_put(&work, Some(end)).await?;
        Ok(Done::default())
    }

    /// Puts the records of the input files into the table, and resumes after the files that `row` records as done.
    async fn bulk_put(
        &self,
        row: &TransferRow,
        work: &mut BulkPut,
        reports: u32,
    ) -> Result<(), TransferFailure> {
        let request = StartBulkPutItemsRequest::parse(row.request.as_bytes())?;
        work.rate = Rate::new(request.max_write_request_units);
        let input = request.input_s3_configuration;
        let output = request.output_s3_configuration;
        if let Some(name) = &output.s3_bucket {
            let encryption = encryption(output.s3_sse_algorithm, output.s3_sse_kms_key_id.as_ref());
            let bucket = self.bucket(name, encryption).await?;
            let report =
                Report::new(&output, &input.s3_bucket, self.cluster.account_id(), row.id, reports);
            work.output = Some((bucket, report));
        }
        let bucket = self.bucket(&input.s3_bucket, None).await?;
        let mut files = find_files(&bucket, input.s3_key_prefix.as_deref(), "").await?;
        let all = files.iter().map(|file| file.size_bytes).sum();
        work.input_bytes.get_or_insert(all);
        if let Some((_, report)) = &mut work.output {
            report.expect(&files, &row.done.through);
        }
        files.retain(|file| file.path > row.done.through);
        let table = self.filled_table(work)?;
        let (fetched, pieces) = mpsc::channel(PIECES_AHEAD);
        let (found, mut steps) = mpsc::channel(STEPS_AHEAD);
        let reader = Reader {
            keys: table_keys(&table),
            options: read_options(input.input_format, None, input.input_compression_type),
            done: row.done.reading.clone(),
            found,
        };
        let reading = self.cluster.tasks.spawn_blocking("read records", move || reader.run(pieces));
        let reading = async { reading.await.map_err(|_| stopping()) };
        let putting = async {
            while let Some(step) = steps.recv().await {
                self.do_step(work, step).await?;
            }
            Ok::<_, TransferFailure>(())
        };
        let fetching = fetch(&bucket, files, fetched);
        let ((), (), ()) = tokio::try_join!(putting, fetching, reading)?;
        match work.unsuitable.take() {
            Some(trouble) if work.done.counts.items == work.done.counts.failed => Err(trouble),
            _ => Ok(()),
        }
    }

    /// Puts a batch of records, or ends a file, and updates the counts and the report. It fails if the bulk put was cancelled.
    async fn do_step(&self, work: &mut BulkPut, step: Found) -> Result<(), TransferFailure> {
        if self.is_cancelling(work.id) {
            let text = "The bulk operation was cancelled. What it has written stays in the table.";
            return Err(TransferFailure::new(CANCELLED, text));
        }
        let before = work.done.counts;
        match step {
            Found::Records { key, records, through } => {
                let table = self.filled_table(work)?;
                let (count, puts) =
                    (records.len() as u64, self.put_records(work, &table, records).await?);
                let counts = &mut work.done.counts;
                counts.items += count;
                for (index, put) in puts {
                    if let Put::Written(outcome) = &put {
                        add_written_bytes(&mut work.written, outcome);
                    }
                    counts.failed += u64::from(matches!(put, Put::Refused { .. }));
                    if let Some((_, report)) = &mut work.output {
                        report.add(&key, index, put);
                    }
                }
                work.done.reading = Some((key, through));
            }
            Found::End { file, problem } => {
                let rows = work.done.reading.take().filter(|(key, _)| *key == file.path);
                let rows = rows.map_or(0, |(_, rows)| rows);
                if let Some(reason) = problem {
                    if rows == 0 && work.unsuitable.is_none() {
                        let text = format!("{}: {reason}", file.path);
                        work.unsuitable = Some(TransferFailure::new("ValidationException", text));
                    }
                    // The unreadable rest of the file counts as one failed record.
                    work.done.counts.items += 1;
                    work.done.counts.failed += 1;
                    if let Some((_, report)) = &mut work.output {
                        let (item, text) = (None, Vec::new());
                        report.add(&file.path, rows, Put::Refused { reason, item, text });
                        report.is_cut(&file.path);
                    }
                }
                if let Some((_, report)) = &mut work.output {
                    report.file_done(&file.path, rows);
                }
                work.done.counts.bytes += file.size_bytes;
                work.done.through = file.path;
            }
        }
        let counts = work.done.counts;
        let more = TransferCountsRow {
            items: counts.items - before.items,
            failed: counts.failed - before.failed,
            bytes: counts.bytes - before.bytes,
        };
        self.metrics.moved(TransferKind::BulkPut, more);
        let is_due = work.noted_at.elapsed() >= NOTE_EVERY;
        if let Some((bucket, report)) = &mut work.output
            && (is_due || report.is_large())
        {
            report.flush(bucket).await?;
        }
        if is_due {
            work.noted_at = Instant::now();
            if let Err(problem) = self.note_bulk_put(work, None).await {
                tracing::debug!(?problem, "cannot report the progress of a bulk put; will retry");
            }
        }
        Ok(())
    }

    /// Saves the progress of `work` in the catalog, together with the final state if `end` has one.
    async fn note_bulk_put(
        &self,
        work: &BulkPut,
        end: Option<TransferStateRow>,
    ) -> Result<(), JobError> {
        let made = work.output.as_ref().map(|(_, report)| report.files());
        self.change_transfer(work.id, |row| {
            row.seen = work.done.counts;
            row.done = work.done.clone();
            if let TransferWorkRow::BulkPut { written, reports, input_bytes } = &mut row.work {
                (*written, *input_bytes) = (work.written.clone(), work.input_bytes);
                *reports = made.unwrap_or(*reports);
            }
            row.state = end.unwrap_or_else(|| row.state.clone());
        })
        .await
    }

    /// Whether the bulk put has to stop: its row is gone, or is no longer `Running`.
    fn is_cancelling(&self, id: BackupIdRow) -> bool {
        let state = self.cluster.catalog.current();
        let row = state.transfers.get(&id);
        row.is_none_or(|row| row.state != TransferStateRow::Running)
    }

    /// Looks up the target table in the current catalog. A recreated table with the same name does not match.
    fn filled_table(&self, work: &BulkPut) -> Result<Arc<Table>, TransferFailure> {
        let table = self.cluster.catalog.table(&work.table_name);
        let table = table.filter(|table| table.row.table_id == work.table_id && table.is_active());
        table.ok_or_else(|| {
            TransferFailure::new("DynamoDBResourceNotFoundException", "The table was deleted")
        })
    }
}

/// The `FailureCode` of a cancelled bulk put.
const CANCELLED: &str = "RequestCancelled";
