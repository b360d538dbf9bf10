//! Filling a new table from files.
//!
//! The files are cut into parts of about the same size. Each part has a thread that parses its files, checks the items as PutItem does,
//! and batches them by partition. `Backups::load` writes the batches, bypassing the request path.
//!
//! Bad rows are counted and listed. The import then ends as FAILED, as in DynamoDB, and the table keeps all valid rows. If a file vanishes,
//! or nothing at all can be read, the table is deleted, so that the next import can reuse its name.
//!
//! The catalog row holds a checkpoint: the file up to which everything is loaded. The next leader resumes after it.

mod parse;

use std::convert::Infallible;
use std::sync::Arc;

use futures::{StreamExt as _, TryStreamExt as _};
use parking_lot::Mutex;
use stator_backup_files::StoredFile;
use stator_backups::delegation::Crew;
use stator_backups::driver::Done;
use stator_backups::load::Batches;
use stator_backups::retry::{RetryLater, retry};
use stator_catalog::Table;
use stator_catalog::message::load::{Part, PartAnswer};
use stator_catalog::rows::{
    BackupIdRow, LoadId, TransferCountsRow, TransferKind, TransferProgressRow, TransferRow,
    TransferStateRow,
};
use stator_exchange::ReadOptions;
use stator_model::operations::{IMPORT_FAILED_ITEMS, ImportTableRequest};
use tokio::sync::mpsc;
use tokio::time::sleep;

pub(super) use self::parse::check;
use self::parse::{Parsed, Parser};
use super::bucket::{Bucket, TransferFailure, stopping};
use super::faults::FaultList;
use super::files::{PIECES_AHEAD, fetch, find_files, read_options, table_keys};
use super::plan::ended_import;
use super::{NOTE_EVERY, ended};
use crate::Transfers;
use crate::describe::arn_of_transfer;

/// The bounds on a part's target size. A part should be large enough to fill whole batches, and small enough that the next leader repeats
/// little.
const PART_BYTES_MIN: u64 = 4 << 20;
const PART_BYTES_MAX: u64 = 64 << 20;
/// The most parts that are read concurrently. More threads than processors do not help.
const PARTS_AT_ONCE_MAX: usize = 4;
/// The target number of parts for a small import: four for each thread. With fewer, some threads would soon be idle.
const PARTS_MIN: u64 = 16;
/// Batches that wait for their partition.
const BATCHES_AHEAD: usize = 4;

/// An import under way.
struct Import {
    id: BackupIdRow,
    job: LoadId,
    table: Arc<Table>,
    bucket: Bucket,
    options: ReadOptions,
    import_arn: String,
    bucket_name: String,
    key_prefix: Option<String>,
    /// The counts of what has been read, including unfinished parts.
    seen: Arc<Mutex<TransferCountsRow>>,
}

impl Transfers {
    /// Runs or resumes an import.
    pub(crate) async fn run_import(&self, id: BackupIdRow) -> Result<Done, RetryLater> {
        let state = self.cluster.catalog.current();
        let Some(row) = state.transfers.get(&id) else { return Ok(Done::default()) };
        let (table, outcome) = (&row.table_name, self.import(row).await);
        let (seen, keeps_table) = match &outcome {
            Ok(seen) => (*seen, true),
            Err(_) => (row.seen, false),
        };
        let mut state = ended(self.cluster.now_millis(), &outcome);
        if let TransferStateRow::Ended { failure, .. } = &mut state
            && keeps_table
            && seen.failed > 0
        {
            let (code, text) = IMPORT_FAILED_ITEMS;
            *failure = Some((code.to_owned(), text.to_owned()));
        }
        match &outcome {
            Ok(seen) => tracing::info!(table, seen.items, seen.failed, "a table is imported"),
            Err(trouble) => {
                tracing::warn!(
                    table,
                    reason = trouble.text,
                    "an import has failed, and its table is removed"
                );
            }
        }
        let row = TransferRow { state, seen, ..(**row).clone() };
        self.metrics.ended(TransferKind::Import, &row.state);
        self.backups.change_for_backups(|state, _| ended_import(state, &row, keeps_table)).await?;
        Ok(Done::default())
    }

    /// Finds the table and the bucket of an import.
    async fn open_import(&self, row: &TransferRow) -> Result<Import, TransferFailure> {
        let request = ImportTableRequest::parse(row.request.as_bytes())?;
        let table = self.cluster.catalog.table(&row.table_name);
        let table = table.filter(|table| table.row.extras.loading == Some(row.job()));
        let table = table
            .ok_or_else(|| TransferFailure::new("InternalFailure", "the new table was removed"))?;
        let source = &request.s3_bucket_source;
        let bucket = self.bucket(&source.s3_bucket, None).await?;

        let state = self.cluster.catalog.current();
        Ok(Import {
            id: row.id,
            job: row.job(),
            table,
            bucket,
            options: read_options(
                request.input_format,
                request.csv,
                request.input_compression_type,
            ),
            import_arn: state
                .cluster
                .as_deref()
                .map(|cluster| arn_of_transfer(row, cluster))
                .unwrap_or_default(),
            bucket_name: source.s3_bucket.clone(),
            key_prefix: source.s3_key_prefix.clone(),
            seen: Arc::new(Mutex::new(row.done.counts)),
        })
    }

    /// Loads the source files into the new table, and returns the counts. It resumes after the files that `row` records as done.
    async fn import(&self, row: &TransferRow) -> Result<TransferCountsRow, TransferFailure> {
        let import = self.open_import(row).await?;
        let files =
            find_files(&import.bucket, import.key_prefix.as_deref(), &row.done.through).await?;
        let reading = self.read_parts(&import, files, row.done.clone());
        let (done, trouble) = tokio::select! {
            biased;
            done = reading => done?,
            never = self.note_seen(&import) => match never {},
        };
        // An empty table is useless, and the file's error says more than a count of bad rows.
        if let Some(trouble) = trouble.filter(|_| done.items == done.failed) {
            return Err(trouble);
        }
        self.backups.until_indexed(&import.table, import.job).await?;
        Ok(done)
    }

    /// Periodically records the progress in the import's row.
    async fn note_seen(&self, import: &Import) -> Infallible {
        loop {
            sleep(NOTE_EVERY).await;
            let seen = *import.seen.lock();
            if let Err(problem) = self.change_transfer(import.id, |row| row.seen = seen).await {
                tracing::debug!(?problem, "cannot report the progress of an import; will retry");
            }
        }
    }

    /// Loads all files into the table. Returns the counts, and the error of the first file from which no row could be read.
    async fn read_parts(
        &self,
        import: &Import,
        files: Vec<StoredFile>,
        mut done: TransferProgressRow,
    ) -> Result<(TransferCountsRow, Option<TransferFailure>), TransferFailure> {
        let processors = std::thread::available_parallelism().map_or(1, usize::from);
        let crew = Crew::of(&self.cluster, processors.min(PARTS_AT_ONCE_MAX));
        let left: u64 = files.iter().map(|file| file.size_bytes).sum();
        let parts = parts(files, done.counts.bytes + left).into_iter();
        let parts = parts.map(|files| self.import_part(&crew, import, files));
        // `buffered` yields in order, so a checkpoint never skips an unfinished part.
        let mut parts = futures::stream::iter(parts).buffered(crew.at_once);
        let mut trouble = None;
        while let Some((through, parsed)) = parts.try_next().await? {
            done.through = through;
            done.counts += parsed.counts;
            self.metrics.moved(TransferKind::Import, parsed.counts);
            trouble = trouble.or(parsed.unsuitable);
            let progress = done.clone();
            if let Err(problem) = self.change_transfer(import.id, |row| row.done = progress).await {
                tracing::debug!(
                    ?problem,
                    "cannot save the progress of an import; a new leader would repeat this part"
                );
            }
        }
        Ok((done.counts, trouble))
    }

    /// As [`Self::import_files`], on any node of `crew`.
    async fn import_part(
        &self,
        crew: &Crew<'_>,
        import: &Import,
        files: Vec<StoredFile>,
    ) -> Result<(String, Parsed), TransferFailure> {
        let part = Part::Import(
            import.id,
            files.iter().map(|file| (file.path.clone(), file.size_bytes)).collect(),
        );
        let size_bytes = files.iter().map(|file| file.size_bytes).sum();
        let last = files.last().map(|file| file.path.clone()).unwrap_or_default();
        let result = |answer| {
            let PartAnswer::Imported(counts) = answer else { return None };
            *import.seen.lock() += counts;
            Some(Ok((last, Parsed { counts, ..Parsed::default() })))
        };
        crew.load((part, size_bytes), result, Box::pin(self.import_files(import, files))).await
    }

    /// Loads a part that the leader has delegated. The leader repeats a part without a valid row, because it may have to report the reason.
    pub(crate) async fn import_delegated(
        &self,
        id: BackupIdRow,
        files: Vec<(String, u64)>,
    ) -> Option<TransferCountsRow> {
        let row = Arc::clone(self.cluster.catalog.current().transfers.get(&id)?);
        let files =
            files.into_iter().map(|(path, size_bytes)| StoredFile { path, size_bytes }).collect();
        let import = self.open_import(&row).await.ok()?;
        let (_, Parsed { counts, .. }) = self.import_files(&import, files).await.ok()?;
        (counts.items > counts.failed).then_some(counts)
    }

    /// Reads some files into the table. Returns the key of the last one.
    async fn import_files(
        &self,
        import: &Import,
        files: Vec<StoredFile>,
    ) -> Result<(String, Parsed), TransferFailure> {
        let keys = (files.first().cloned(), files.last().cloned());
        let (Some(first), Some(last)) = keys else {
            return Ok((String::new(), Parsed::default()));
        };
        let (fetched, pieces) = mpsc::channel(PIECES_AHEAD);
        let (batches, to_load) = mpsc::channel(BATCHES_AHEAD);
        let parser = Parser {
            table: Arc::clone(&import.table),
            keys: table_keys(&import.table),
            options: import.options.clone(),
            gathered: Batches::new(Arc::clone(&import.table)),
            batches,
            parsed: Parsed {
                faults: FaultList::new(&import.import_arn, &import.bucket_name),
                ..Parsed::default()
            },
            seen: Arc::clone(&import.seen),
            noted: TransferCountsRow::default(),
        };
        let parsing = self.cluster.tasks.spawn_blocking("parse items", move || parser.run(pieces));
        let parsing = async { parsing.await.unwrap_or_else(|_| Err(stopping())) };
        let loading = async {
            Ok::<_, TransferFailure>(self.backups.load(&import.table, import.job, to_load).await?)
        };
        let fetching = fetch(&import.bucket, files, fetched);
        // The parser comes last: if loading or fetching fails, the parser only sees a closed channel.
        let (_, (), mut parsed) = tokio::try_join!(loading, fetching, parsing)?;
        let faults = std::mem::take(&mut parsed.faults);
        if let Some((path, lines)) = faults.finish(import.id, &first.path) {
            retry(|| self.archive.put(&path, lines.clone())).await?;
        }
        Ok((last.path, parsed))
    }
}

/// Splits files into parts of about the same size. `import_bytes` is the size of the whole import, so the next leader splits the remaining
/// files at the same boundaries. Its lists of bad rows then overwrite the earlier ones.
fn parts(files: Vec<StoredFile>, import_bytes: u64) -> Vec<Vec<StoredFile>> {
    let size_bytes_max = (import_bytes / PARTS_MIN).clamp(PART_BYTES_MIN, PART_BYTES_MAX);
    let (mut parts, mut size_bytes) = (Vec::<Vec<StoredFile>>::new(), 0);
    for file in files {
        size_bytes += file.size_bytes;
        match parts.last_mut().filter(|_| size_bytes <= size_bytes_max) {
            Some(part) => part.push(file),
            None => {
                size_bytes = file.size_bytes;
                parts.push(vec![file]);
            }
        }
    }
    parts
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn small_files_are_read_together_and_large_ones_alone() {
        let file = |megabytes: u64| StoredFile { path: String::new(), size_bytes: megabytes << 20 };
        let check = |sizes: &[u64], expected: &[usize]| {
            let all = sizes.iter().sum::<u64>() << 20;
            let parts = parts(sizes.iter().copied().map(file).collect(), all);
            assert_eq!(parts.iter().map(Vec::len).collect::<Vec<_>>(), expected, "{sizes:?}");
        };
        check(&[], &[]);
        check(&[1, 1, 2], &[3]);
        check(&[60, 4, 1, 1_000, 1, 63, 1], &[2, 1, 1, 2, 1]);
        // No thread is without work before the end.
        check(&[8; 8], &[1; 8]);
        check(&[1; 8], &[4, 4]);
    }

    #[test]
    fn the_next_leader_cuts_what_is_left_at_the_same_places() {
        let file = StoredFile { path: String::new(), size_bytes: 4 << 20 };
        let lengths = |count: usize| -> Vec<usize> {
            parts(vec![file.clone(); count], 256 << 20).iter().map(Vec::len).collect()
        };
        assert_eq!(lengths(64), [4; 16]);
        assert_eq!(lengths(32), [4; 8]);
    }
}
