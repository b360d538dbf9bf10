//! Exports a table as of a timestamp, or its changes within a period, to files in a bucket.
//!
//! 1. `_started` shows that the bucket can be written.
//! 2. The task finds the files of the table's archive, as a restore does. An export requested before the table's first copy waits for that
//!    copy, and uses the copy's end as its export time.
//! 3. Each partition is merged on a thread of its own, and the rows go into data files.
//! 4. The manifests name the files. The summary comes last.
//!
//! A data file's name depends only on the export and the file's position in it. So the next leader overwrites the same files, and leaves no
//! orphans. A failed export deletes all its files.

mod rows;

use std::time::Duration;

use bytes::Bytes;
use futures::{StreamExt as _, TryStreamExt as _};
use stator_backup_files::manifest::PartitionFiles;
use stator_backup_files::merge::Merge;
use stator_backups::archives::table_by_id;
use stator_backups::describe::table_uuid;
use stator_backups::driver::Done;
use stator_backups::due::transfers::Period;
use stator_backups::retry::{Failure, JobError, RetryBudget, RetryLater, retry};
use stator_backups::source::{Source, last_of};
use stator_backups::window::cut_at;
use stator_catalog::rows::{
    ArchiveRow, BackupIdRow, TableId, TransferCountsRow, TransferKind, TransferRow, TransferWorkRow,
};
use stator_core::routing::REQUEST_TIMEOUT;
use stator_exchange::export::{
    DataFileWriter, ExportFormat, ExportKeys, ExportType, ExportView, Manifest, ManifestFile,
    ManifestSummary, export_time,
};
use stator_model::key::KeySchema;
use stator_model::operations::{
    ExportFilter, ExportFormat as GivenFormat, ExportTableToPointInTimeRequest, ExportViewType,
    JobId, S3SseAlgorithm,
};
use stator_replication::PartitionId;
use stator_tables::describe::seconds;
use stator_types::Hlc;
use tokio::sync::mpsc;
use tokio::time::{Instant, timeout};
use xxhash_rust::xxh3::xxh3_64;

use self::rows::{Exported, ExportedRows, Selection};
use super::bucket::{Bucket, TransferFailure, encryption};
use super::ended;
use crate::Transfers;
use crate::describe::export_keys;

/// How many partitions of an export are merged concurrently.
const PARTITIONS_AT_ONCE: usize = 2;
/// Data files that wait for the store, for each partition.
const FILES_AHEAD: usize = 1;
/// How long an export waits for the first copy of its table. Copies of large tables take hours.
const FIRST_COPY_WITHIN: Duration = Duration::from_secs(24 * 60 * 60);

/// An export under way.
struct Export<'a> {
    id: String,
    request: &'a ExportTableToPointInTimeRequest,
    bucket: Bucket,
    keys: ExportKeys,
    format: ExportFormat,
}

/// Why a partition was not exported.
enum Stop {
    /// An upload to the bucket has failed.
    TransferFailure(TransferFailure),
    /// The files of the table could not be merged.
    JobError(JobError),
}

impl Transfers {
    /// Runs or restarts an export.
    pub(crate) async fn run_export(&self, id: BackupIdRow) -> Result<Done, RetryLater> {
        let state = self.cluster.catalog.current();
        let Some(row) = state.transfers.get(&id) else { return Ok(Done::default()) };
        let outcome = self.export(row).await;
        let table = &row.table_name;
        match &outcome {
            Ok(done) => tracing::info!(table, items = done.items, "a table is exported"),
            Err(trouble) => tracing::warn!(table, reason = trouble.text, "an export has failed"),
        }
        let end = ended(self.cluster.now_millis(), &outcome);
        self.metrics.ended(TransferKind::Export, &end);
        self.change_transfer(id, |row| {
            row.seen = outcome.unwrap_or_default();
            row.state = end.clone();
        })
        .await?;
        Ok(Done::default())
    }

    /// Runs an export and returns its counts. After a failure it clears what the export has written.
    async fn export(&self, row: &TransferRow) -> Result<TransferCountsRow, TransferFailure> {
        let request = ExportTableToPointInTimeRequest::parse(row.request.as_bytes())?;
        let encryption = encryption(request.s3_sse_algorithm, request.s3_sse_kms_key_id.as_ref());
        let export = Export {
            id: JobId::from(row.id).to_string(),
            bucket: self.bucket(&request.s3_bucket, encryption).await?,
            keys: export_keys(row, &request),
            format: match request.export_format {
                GivenFormat::DynamodbJson => ExportFormat::DynamoDbJson,
                GivenFormat::Ion => ExportFormat::Ion,
            },
            request: &request,
        };
        let written = self.write_export(row, &export).await;
        if written.is_err() {
            export.clear().await;
        }
        written
    }

    /// Writes the export's files into the bucket, `PARTITIONS_AT_ONCE` partitions at a time, and returns the counts.
    async fn write_export(
        &self,
        row: &TransferRow,
        export: &Export<'_>,
    ) -> Result<TransferCountsRow, TransferFailure> {
        export.bucket.put(&export.keys.started(), Bytes::new()).await?;
        let (row, period) = self.settled_period(row).await?;
        let source = self.exported_source(&row, period).await?;
        let request =
            source.table.request().map_err(|text| TransferFailure::from(Failure(text)))?;
        let keys = request.settings.key_schema;
        let filter = export.request.filter_specification.as_ref();
        let filter = filter.map(|filter| filter.resolve(&keys)).transpose()?;
        let mut partitions = Vec::new();
        for files in &source.partitions {
            let filter = filter.as_ref();
            partitions.push(self.export_partition(export, &source, files, period, &keys, filter));
        }
        let partitions = futures::stream::iter(partitions).buffered(PARTITIONS_AT_ONCE);
        let partitions: Vec<_> = partitions.try_collect().await?;
        let (mut counts, mut files) = (TransferCountsRow::default(), Vec::new());
        for (exported, written) in partitions {
            counts += exported;
            files.extend(written);
        }
        if files.is_empty() {
            // Readers expect a data file even for an empty table.
            let empty = DataFileWriter::new(Vec::new(), export.format).finish();
            let (body, file) = empty.map_err(|error| Failure(error.to_string()))?;
            files.push(export.put_data(PartitionId(0), 0, Exported { body, file }).await?);
        }
        export.finish(&row, self.cluster.now_millis(), counts, &files).await?;
        Ok(counts)
    }

    /// Merges a partition into data files. Returns its counts, and the files' manifest entries.
    async fn export_partition(
        &self,
        export: &Export<'_>,
        source: &Source,
        files: &PartitionFiles,
        period: Period,
        keys: &KeySchema,
        filter: Option<&ExportFilter>,
    ) -> Result<(TransferCountsRow, Vec<ManifestFile>), TransferFailure> {
        let mut retry_budget = None::<RetryBudget>;
        loop {
            match self.merge_partition(export, source, files, period, keys, filter).await {
                Ok(done) => {
                    self.metrics.moved(TransferKind::Export, done.0);
                    return Ok(done);
                }
                Err(Stop::TransferFailure(trouble)) => return Err(trouble),
                Err(Stop::JobError(obstacle)) => {
                    let retry_budget = retry_budget.get_or_insert_with(RetryBudget::for_long_steps);
                    retry_budget.wait(obstacle).await?;
                }
            }
        }
    }

    /// Merges a partition's files into data files, and uploads them meanwhile. It returns the counts and the manifest's lines.
    async fn merge_partition(
        &self,
        export: &Export<'_>,
        source: &Source,
        files: &PartitionFiles,
        period: Period,
        keys: &KeySchema,
        filter: Option<&ExportFilter>,
    ) -> Result<(TransferCountsRow, Vec<ManifestFile>), Stop> {
        let (written, mut to_put) = mpsc::channel::<Exported>(FILES_AHEAD);
        let view = export.request.incremental_export_specification.unwrap_or_default();
        let rows = ExportedRows::new(
            export.format,
            Selection {
                keys: keys.clone(),
                filter: filter.cloned(),
                is_incremental: period.since.is_some(),
                view: view.export_view_type.unwrap_or_default(),
            },
            written,
        );
        let merge = |scratch| match period.since {
            Some(since) => Merge::between(keys.clone(), since, period.cut, scratch),
            None => Merge::until(keys.clone(), period.cut, scratch),
        };
        let merging = async {
            let merged = self.backups.read_partition(source, files, merge, rows).await;
            merged.map_err(Stop::JobError)
        };
        let putting = async {
            let mut lines = Vec::new();
            while let Some(file) = to_put.recv().await {
                let number = lines.len() as u64;
                let put = export.put_data(PartitionId(files.partition), number, file).await;
                lines.push(put.map_err(Stop::TransferFailure)?);
            }
            Ok::<_, Stop>(lines)
        };
        // The upload comes first: if it fails, the merge can only report a closed channel.
        let (lines, counts) = tokio::try_join!(putting, merging)?;
        Ok((counts, lines))
    }

    /// Determines the export's period. If the time of a full export is not restorable, uses the first later time that is, and records that
    /// in the row.
    async fn settled_period(
        &self,
        row: &TransferRow,
    ) -> Result<(TransferRow, Period), TransferFailure> {
        let period = Period::of(row);
        let period = period
            .ok_or_else(|| TransferFailure::from(Failure("the job is not an export".to_owned())))?;
        if period.since.is_some() {
            return Ok((row.clone(), period));
        }
        let first = self.first_copy_behind(row.table_id, period.cut).await?;
        if first <= period.cut {
            return Ok((row.clone(), period));
        }
        let work = TransferWorkRow::Export { from: None, to: seconds(first.millis()) };
        let row = TransferRow { work: work.clone(), ..row.clone() };
        retry(|| {
            let work = work.clone();
            self.change_transfer(row.id, |row| row.work = work)
        })
        .await?;
        let period = Period { since: None, cut: last_of(first.millis()) };
        Ok((row, period))
    }

    /// Waits for [`first_copy`].
    async fn first_copy_behind(&self, table_id: TableId, cut: Hlc) -> Result<Hlc, TransferFailure> {
        let gone =
            || TransferFailure::new("InternalFailure", "point-in-time recovery was switched off");
        let mut versions = self.cluster.catalog.versions();
        let until = Instant::now() + FIRST_COPY_WITHIN;
        loop {
            let state = self.cluster.catalog.current();
            let archive = state.archives.get(&table_id).ok_or_else(gone)?;
            if let Some(first) = first_copy(archive, cut) {
                return Ok(first);
            }
            if table_by_id(&state, table_id).is_none() {
                return Err(gone());
            }
            if Instant::now() >= until {
                return Err(TransferFailure::new(
                    "InternalFailure",
                    "the table has no PITR snapshot",
                ));
            }
            // While the store is unavailable, the catalog may not change for a long time.
            let _changed = timeout(REQUEST_TIMEOUT, versions.changed()).await.is_ok();
        }
    }

    /// Waits until the period's changes are archived, and returns the files that cover it.
    async fn exported_source(
        &self,
        row: &TransferRow,
        period: Period,
    ) -> Result<Source, TransferFailure> {
        let mut retry_budget = RetryBudget::new();
        // The archive of a deleted table is complete.
        while let Some(table) = table_by_id(&self.cluster.catalog.current(), row.table_id).cloned()
        {
            let deadline = Instant::now() + REQUEST_TIMEOUT;
            match self.archive.table_archived_through(&table, period.cut, deadline).await {
                Ok(archived) if archived.through >= period.cut || archived.has_gap => break,
                Ok(_) => {
                    let reason = "changes wait for the backup store".to_owned();
                    retry_budget.wait(JobError::Transient(reason)).await?;
                }
                Err(refusal) => retry_budget.wait(refusal).await?,
            }
        }
        retry_budget.renew();
        let since = period.since.unwrap_or(period.cut);
        loop {
            match self.backups.source_of_table(row.table_id, since, period.cut).await {
                Ok(source) => return Ok(source),
                Err(obstacle) => retry_budget.wait(obstacle).await?,
            }
        }
    }
}

impl Export<'_> {
    /// Puts a data file of a partition.
    async fn put_data(
        &self,
        partition: PartitionId,
        number: u64,
        exported: Exported,
    ) -> Result<ManifestFile, TransferFailure> {
        let Exported { body, file } = exported;
        let key =
            self.keys.data_file(data_name(&self.id, Some((partition.0, number))), self.format);
        self.bucket.put(&key, Bytes::from(body)).await?;
        Ok(ManifestFile::new(file, key))
    }

    /// Puts the manifests.
    async fn finish(
        &self,
        row: &TransferRow,
        now_millis: u64,
        counts: TransferCountsRow,
        files: &[ManifestFile],
    ) -> Result<(), TransferFailure> {
        let (keys, request) = (&self.keys, self.request);
        let time = |seconds: f64| time_of(cut_at(seconds).millis());
        let (moment, from, to) = match row.work {
            TransferWorkRow::Export { from: Some(from), to } => (None, Some(from), Some(to)),
            TransferWorkRow::Export { from: None, to } => (Some(to), None, None),
            _ => (None, None, None),
        };
        let is_incremental = from.is_some();
        let kind = if is_incremental { ExportType::Incremental } else { ExportType::Full };
        let view = request.incremental_export_specification.unwrap_or_default().export_view_type;
        let table_arn = request.table_arn.clone();
        let summary = ManifestSummary {
            version: ManifestSummary::version_of(kind).to_owned(),
            export_arn: format!("{table_arn}/export/{}", self.id),
            start_time: time_of(row.id.millis),
            end_time: time_of(now_millis),
            table_arn,
            table_id: table_uuid(row.table_id),
            export_time: moment.map(time),
            export_from_time: from.map(time),
            export_to_time: to.map(time),
            s3_bucket: request.s3_bucket.clone(),
            s3_prefix: request.s3_prefix.clone(),
            s3_sse_algorithm: request.s3_sse_algorithm.map(|algorithm| match algorithm {
                S3SseAlgorithm::Aes256 => "AES256".to_owned(),
                S3SseAlgorithm::Kms => "KMS".to_owned(),
            }),
            s3_sse_kms_key_id: request.s3_sse_kms_key_id.clone(),
            manifest_files_s3_key: keys.manifest_files(),
            billed_size_bytes: counts.bytes,
            item_count: counts.items,
            output_format: self.format,
            output_view: is_incremental.then(|| match view.unwrap_or_default() {
                ExportViewType::NewImage => ExportView::NewImage,
                ExportViewType::NewAndOldImages => ExportView::NewAndOldImages,
            }),
            export_type: is_incremental.then_some(kind),
        };
        for (key, manifest) in [
            (keys.manifest_files(), Manifest::of_files(files)),
            (keys.manifest_summary(), Manifest::of_summary(&summary)),
        ] {
            let Manifest { body, md5 } = manifest;
            let name = key.strip_suffix("json").unwrap_or(&key);
            // DynamoDB writes `.md5`, but its documentation says `.checksum`.
            for ending in ["md5", "checksum"] {
                self.bucket.put(&format!("{name}{ending}"), Bytes::from(md5.clone())).await?;
            }
            self.bucket.put(&key, Bytes::from(body)).await?;
        }
        Ok(())
    }

    /// Removes everything that the export has written.
    async fn clear(&self) {
        let folder =
            |key: String| key.rsplit_once('/').map_or(String::new(), |(path, _)| path.into());
        let own = folder(self.keys.started());
        let sample = self.keys.data_file(data_name(&self.id, None), self.format);
        let mut shared = Vec::new();
        // Incremental exports share one data folder. The prefix of a file name identifies its export.
        if !sample.starts_with(&own) {
            let begins = sample.rsplit_once('/').map_or(0, |(path, _)| path.len() + 1 + OF_EXPORT);
            let begins = sample.get(..begins).unwrap_or(&sample).to_owned();
            if let Ok(files) = self.bucket.list(&folder(sample)).await {
                let paths = files.into_iter().map(|file| file.path);
                shared.extend(paths.filter(|path| path.starts_with(&begins)));
            }
        }
        self.bucket.clear(&own, &shared).await;
    }
}

/// Returns the end of the first copy in the span that contains `cut`, or else in the next span.
fn first_copy(archive: &ArchiveRow, cut: Hlc) -> Option<Hlc> {
    let spans = archive.spans.iter().filter(|span| span.removed_millis.is_none());
    let mut spans = spans.filter(|span| span.ended.is_none_or(|ended| Hlc(ended) > cut));
    spans.next()?.copies.iter().map(|copy| Hlc(copy.ended)).min()
}

fn time_of(millis: u64) -> String {
    export_time(i64::try_from(millis).unwrap_or_default())
}

/// The length of the name prefix that all data files of an export share. Each character encodes five of the low 64 bits.
const OF_EXPORT: usize = 12;

/// Returns the number that a data file's name encodes. The low half hashes the export id, and the high half the file's position.
fn data_name(export_id: &str, place: Option<(u64, u64)>) -> u128 {
    let place = place.map_or(0, |(partition, number)| {
        xxh3_64(&[partition.to_be_bytes(), number.to_be_bytes()].concat())
    });
    u128::from(place) << 64 | u128::from(xxh3_64(export_id.as_bytes()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn data_files_of_one_export_begin_alike() {
        let keys = ExportKeys::new(None, "a", ExportType::Incremental);
        let name = |export: &str, place| {
            let key = keys.data_file(data_name(export, place), ExportFormat::Ion);
            key.strip_prefix("AWSDynamoDB/data/").unwrap().to_owned()
        };
        let (first, second) = (name("a", Some((1, 0))), name("a", Some((1, 1))));
        assert_eq!(first, name("a", Some((1, 0))));
        assert_ne!(first, second);
        assert_eq!(first[..OF_EXPORT], second[..OF_EXPORT]);
        assert_eq!(first[..OF_EXPORT], name("a", None)[..OF_EXPORT]);
        assert_ne!(first[..OF_EXPORT], name("b", None)[..OF_EXPORT]);
    }

    #[test]
    fn a_period_has_its_first_moment_and_not_its_last() {
        let row = |from: Option<f64>, to: f64| TransferRow {
            id: BackupIdRow { millis: 1, random: 1 },
            table_name: String::new(),
            table_id: TableId(1),
            request: String::new(),
            token: None,
            work: TransferWorkRow::Export { from, to },
            state: stator_catalog::rows::TransferStateRow::Running,
            done: Default::default(),
            seen: Default::default(),
        };
        let period = Period::of(&row(Some(2.0), 5.0)).unwrap();
        assert!(period.since.unwrap() < Hlc(2_000 << 16));
        assert_eq!(period.since.unwrap().next(), Hlc(2_000 << 16));
        assert_eq!(period.cut.next(), Hlc(5_000 << 16));
        // A full export includes every write of its millisecond.
        let full = Period::of(&row(None, 5.0)).unwrap();
        assert_eq!((full.since, full.cut.next()), (None, Hlc(5_001 << 16)));
    }
}
