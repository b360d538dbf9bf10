//! Writes the rows of a merged partition to data files. The thread sleeps as long as it has worked, to leave CPU time for clients.

use std::time::Duration;

use stator_backup_files::merge::Row;
use stator_backups::reading::Rows;
use stator_backups::retry::Failure;
use stator_catalog::rows::TransferCountsRow;
use stator_exchange::export::{Change, DataFile, DataFileWriter, ExportFormat};
use stator_kit::task::blocking;
use stator_model::key::KeySchema;
use stator_model::operations::{ExportFilter, ExportViewType};
use stator_model::value::{Item, item_size_bytes};
use tokio::sync::mpsc;
use tokio::time::Instant;

/// Compressed bytes of a data file. Two of them are in memory for each partition that is exported.
const FILE_SIZE_BYTES: u64 = 16 << 20;
/// How long the thread works between two sleeps.
const WORK: Duration = Duration::from_millis(10);

/// A finished data file.
#[derive(Debug)]
pub(super) struct Exported {
    pub(super) body: Vec<u8>,
    pub(super) file: DataFile,
}

/// Which rows, attributes and images an export includes.
#[derive(Debug)]
pub(super) struct Selection {
    pub(super) keys: KeySchema,
    pub(super) filter: Option<ExportFilter>,
    pub(super) is_incremental: bool,
    pub(super) view: ExportViewType,
}

/// Encodes the rows of one partition, and sends each finished data file to the uploader.
pub(super) struct ExportedRows {
    selection: Selection,
    format: ExportFormat,
    writer: DataFileWriter<Vec<u8>>,
    /// Items in the present file.
    in_file: u64,
    counts: TransferCountsRow,
    files: mpsc::Sender<Exported>,
    /// The time worked since the last sleep.
    worked: Duration,
}

impl ExportedRows {
    pub(super) fn new(
        format: ExportFormat,
        selection: Selection,
        files: mpsc::Sender<Exported>,
    ) -> Self {
        Self {
            selection,
            format,
            writer: DataFileWriter::new(Vec::new(), format),
            in_file: 0,
            counts: TransferCountsRow::default(),
            files,
            worked: Duration::ZERO,
        }
    }

    /// Finishes the current data file, hands it to the upload, and begins the next. It blocks while the upload's queue is full.
    fn finish_file(&mut self) -> Result<(), Failure> {
        let next = DataFileWriter::new(Vec::new(), self.format);
        let written = std::mem::replace(&mut self.writer, next).finish();
        let (body, file) = written.map_err(|error| Failure(error.to_string()))?;
        self.in_file = 0;
        let sent = blocking::send(&self.files, Exported { body, file });
        sent.map_err(|_| Failure("the upload to the bucket has stopped".to_owned()))
    }

    /// Writes `row` as an item, or as a change in an incremental export. It returns `false` if the export omits the row.
    fn write(&mut self, row: &Row) -> std::io::Result<bool> {
        let Selection { keys, filter, is_incremental, view } = &self.selection;
        let projected = |item: &Item| filter.as_ref().and_then(|filter| filter.project(item));
        let selects = |item: &Item| filter.as_ref().is_none_or(|filter| filter.selects(item));
        // For a deleted item, the filter applies to the old image. An item created and deleted within the period is omitted.
        let Some(last) = row.new.as_ref().or(row.old.as_ref()).filter(|item| selects(item)) else {
            return Ok(false);
        };
        if !is_incremental {
            self.writer.write_item(projected(last).as_ref().unwrap_or(last))?;
            return Ok(true);
        }
        let is_with_old = *view == ExportViewType::NewAndOldImages;
        let old = row.old.as_ref().filter(|_| is_with_old);
        let (new_part, old_part) = (row.new.as_ref().and_then(projected), old.and_then(projected));
        self.writer.write_change(&Change {
            write_timestamp_micros: row.hlc.millis() * 1_000,
            keys: &row.keys(keys),
            new_image: new_part.as_ref().or(row.new.as_ref()),
            old_image: old_part.as_ref().or(old),
        })?;
        Ok(true)
    }
}

impl Rows for ExportedRows {
    type Output = TransferCountsRow;

    fn take(&mut self, row: Row) -> Result<(), Failure> {
        let started = Instant::now();
        let size = [&row.new, &row.old].into_iter().flatten().map(item_size_bytes).sum::<usize>();
        self.counts.bytes += size as u64;
        if self.write(&row).map_err(|error| Failure(error.to_string()))? {
            self.counts.items += 1;
            self.in_file += 1;
        }
        self.worked += started.elapsed();
        if self.worked >= WORK {
            std::thread::sleep(self.worked);
            self.worked = Duration::ZERO;
        }
        if self.writer.size_bytes() >= FILE_SIZE_BYTES { self.finish_file() } else { Ok(()) }
    }

    fn end(mut self) -> Result<TransferCountsRow, Failure> {
        if self.in_file > 0 {
            self.finish_file()?;
        }
        Ok(self.counts)
    }
}

#[cfg(test)]
mod tests {
    use std::io::Read as _;

    use stator_backup_files::merge::{Merge, Scratch};
    use stator_catalog::table::example::orders;
    use stator_model::json::parse_item;
    use stator_model::operations::ExportTableToPointInTimeRequest;
    use stator_types::Hlc;

    use super::*;

    fn schema() -> KeySchema {
        orders(1).key_schema
    }

    /// Returns the exported lines for an item that was written twice, and for items that were deleted.
    fn lines(filter: &str, since: Option<Hlc>, view: ExportViewType) -> Vec<String> {
        let request = format!(
            r#"{{"TableArn":"arn:aws:dynamodb:us-east-1:000000000000:table/orders","S3Bucket":"abc"{filter}}}"#
        );
        let request = ExportTableToPointInTimeRequest::parse(request.as_bytes()).unwrap();
        let filter = request.filter_specification.map(|filter| filter.resolve(&schema()).unwrap());
        let selection = Selection { keys: schema(), filter, is_incremental: since.is_some(), view };
        let (files, mut written) = mpsc::channel(10);
        let mut rows = ExportedRows::new(ExportFormat::DynamoDbJson, selection, files);
        let item = |text: &str| parse_item(text.as_bytes()).unwrap();
        let mut merged = merged(since, &item);
        while let Some(row) = merged.next_row().unwrap() {
            rows.take(row).unwrap();
        }
        rows.end().unwrap();
        let mut text = String::new();
        while let Some(file) = blocking::recv(&mut written) {
            flate2::read::GzDecoder::new(&*file.body).read_to_string(&mut text).unwrap();
        }
        let mut lines: Vec<_> = text.lines().map(str::to_owned).collect();
        lines.sort();
        lines
    }

    fn merged(
        since: Option<Hlc>,
        item: &dyn Fn(&str) -> Item,
    ) -> stator_backup_files::merge::Merged {
        use stator_backup_files::ChangeFileWriter;
        use stator_table::codec::attributes_to_bytes;
        let mut changes = ChangeFileWriter::new("orders");
        let mut push = |hlc: u64, key: &str, new: Option<&str>| {
            let key = attributes_to_bytes(&item(key));
            let new = new.map(|new| attributes_to_bytes(&item(new)));
            changes.push(Hlc(hlc << 16), None, &key, new.as_deref()).unwrap();
        };
        push(1, KEPT, Some(r#"{"pk":{"S":"kept"},"v":{"N":"1"}}"#));
        push(1, GONE, Some(r#"{"pk":{"S":"gone"},"v":{"N":"1"}}"#));
        push(3, KEPT, Some(r#"{"pk":{"S":"kept"},"v":{"N":"2"}}"#));
        push(3, GONE, None);
        push(3, BRIEF, Some(BRIEF));
        push(4, BRIEF, None);
        let scratch = Scratch { directory: std::env::temp_dir(), memory_bytes: 1 << 20, key: None };
        let mut merge = match since {
            Some(since) => Merge::between(schema(), since, Hlc(9 << 16), scratch),
            None => Merge::until(schema(), Hlc(9 << 16), scratch),
        };
        let file = changes.finish();
        merge.add_changes(&file.entry, file.body).unwrap();
        let mut merged = merge.merge().unwrap();
        merged.end_items();
        merged
    }

    const KEPT: &str = r#"{"pk":{"S":"kept"}}"#;
    const GONE: &str = r#"{"pk":{"S":"gone"}}"#;
    const BRIEF: &str = r#"{"pk":{"S":"brief"}}"#;

    #[test]
    fn a_full_export_has_what_there_was_and_can_be_filtered() {
        let both = ExportViewType::NewAndOldImages;
        let item = r#"{"Item":{"pk":{"S":"kept"},"v":{"N":"2"}}}"#;
        assert_eq!(lines("", None, both), [item]);
        let filter = |value| {
            format!(
                r#","FilterSpecification":{{"FilterExpression":"v > :v","ExpressionAttributeValues":{{":v":{{"N":"{value}"}}}}}}"#
            )
        };
        assert_eq!(lines(&filter(1), None, both), [item]);
        assert!(lines(&filter(2), None, both).is_empty());
        let projection = r#","FilterSpecification":{"ProjectionExpression":"v"}"#;
        assert_eq!(lines(projection, None, both), [r#"{"Item":{"v":{"N":"2"}}}"#]);
    }

    #[test]
    fn an_incremental_export_has_each_changed_item_once() {
        let since = Some(Hlc(2 << 16));
        let head = r#"{"Metadata":{"WriteTimestampMicros":{"N":"3000"}},"Keys":"#;
        let new = r#""NewImage":{"pk":{"S":"kept"},"v":{"N":"2"}}"#;
        let old = |name| format!(r#""OldImage":{{"pk":{{"S":"{name}"}},"v":{{"N":"1"}}}}"#);
        assert_eq!(
            lines("", since, ExportViewType::NewAndOldImages),
            [
                format!("{head}{GONE},{}}}", old("gone")),
                format!("{head}{KEPT},{new},{}}}", old("kept"))
            ]
        );
        assert_eq!(
            lines("", since, ExportViewType::NewImage),
            [format!("{head}{GONE}}}"), format!("{head}{KEPT},{new}}}")]
        );
    }
}
