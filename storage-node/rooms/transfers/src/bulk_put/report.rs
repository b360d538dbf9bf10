//! A bulk put's report in its output bucket: the records that were not written, and how far each file was read.
//!
//! Source: developer guide, "Bulk put items output and reconciliation".
//!
//! ```text
//! <prefix>/AWSDynamoDB/BulkOperation/<account>:<id>-1/output/errors/output-00000.json.gz
//! <prefix>/AWSDynamoDB/BulkOperation/<account>:<id>-1/output/condition-check-failures/output-00000.json.gz
//! <prefix>/AWSDynamoDB/BulkOperation/<account>:<id>/manifest-files.json       written when the operation has ended
//! ```

use std::collections::BTreeMap;
use std::io::Write as _;

use bytes::Bytes;
use flate2::Compression;
use flate2::write::GzEncoder;
use serde::Serialize;
use stator_backup_files::StoredFile;
use stator_catalog::rows::{BackupIdRow, TransferProgressRow};
use stator_model::json::{Object, write_list, write_text};
use stator_model::operations::{BulkOutputType, JobId, OutputS3Configuration};

use super::super::bucket::{Bucket, TransferFailure};
use super::put::Put;

/// Buffered lines are flushed to the bucket when they exceed this size.
const WAITING_BYTES_MAX: usize = 4 << 20;

/// The report of one bulk put, with the lines that are not in the bucket yet.
pub(super) struct Report {
    /// `<prefix>/AWSDynamoDB/BulkOperation/<account>:<id>`.
    folder: String,
    /// `arn:aws:s3:::<bucket of the input>`.
    input_arn: String,
    kinds: Vec<BulkOutputType>,
    errors: Vec<u8>,
    unfulfilled: Vec<u8>,
    /// The sequence number of the next output file.
    files: u32,
    /// How far each file of the input was read.
    inputs: BTreeMap<String, Input>,
}

/// How far one input file was read.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
struct Input {
    /// `None` if another leader has finished the file.
    records: Option<u64>,
    is_done: bool,
    /// The rest could not be read.
    is_cut: bool,
}

/// A line of the manifest.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct InputLine {
    input_source_arn: String,
    file_processing_status: &'static str,
    /// The first and the last record of each range, if it is known.
    #[serde(skip_serializing_if = "Option::is_none")]
    processed_ranges: Option<Vec<(u64, u64)>>,
}

impl Report {
    pub(super) fn new(
        output: &OutputS3Configuration,
        input_bucket: &str,
        account_id: &str,
        id: BackupIdRow,
        files: u32,
    ) -> Self {
        let prefix = output.s3_key_prefix.as_deref().unwrap_or_default().trim_matches('/');
        let slash = if prefix.is_empty() { "" } else { "/" };
        let id = JobId::from(id);
        Self {
            folder: format!("{prefix}{slash}AWSDynamoDB/BulkOperation/{account_id}:{id}"),
            input_arn: format!("arn:aws:s3:::{input_bucket}"),
            kinds: output.output_type.clone(),
            errors: Vec::new(),
            unfulfilled: Vec::new(),
            files,
            inputs: BTreeMap::new(),
        }
    }

    /// Notes all files of the input. Those up to the key `through` are done.
    pub(super) fn expect(&mut self, files: &[StoredFile], through: &str) {
        let inputs = files.iter().map(|file| {
            let is_done = file.path.as_str() <= through;
            let records = (!is_done).then_some(0);
            (file.path.clone(), Input { records, is_done, is_cut: false })
        });
        self.inputs.extend(inputs);
    }

    pub(super) fn file_done(&mut self, key: &str, records: u64) {
        let input = self.inputs.entry(key.to_owned()).or_default();
        (input.records, input.is_done) = (Some(records), true);
    }

    /// Records that the rest of the file `key` could not be read.
    pub(super) fn is_cut(&mut self, key: &str) {
        self.inputs.entry(key.to_owned()).or_default().is_cut = true;
    }

    /// Adds a record that was not written, if the request asks for that output type.
    pub(super) fn add(&mut self, key: &str, index: u64, put: Put) {
        let wants = |kind| self.kinds.contains(&kind);
        let (lines, reason, new, old, text) = match put {
            Put::Written(_) => return,
            Put::Refused { reason, item, text } if wants(BulkOutputType::Error) => {
                (&mut self.errors, reason, item, None, text)
            }
            Put::Unfulfilled { new, old } if wants(BulkOutputType::ConditionCheckFailure) => {
                let reason = "The conditional request failed".to_owned();
                (&mut self.unfulfilled, reason, Some(new), old, Vec::new())
            }
            _ => return,
        };
        let mut line = Object::begin(lines);
        let mut place = Object::begin(line.member("itemLocation"));
        place.text("inputSourceArn", &format!("{}/{key}", self.input_arn));
        place.whole("itemIndex", index);
        place.end();
        write_list([&reason], line.member("errorMessages"), |reason, out| write_text(reason, out));
        line.optional_item("newImage", new.as_ref());
        line.optional_item("oldImage", old.as_ref());
        if !text.is_empty() {
            line.text("record", &String::from_utf8_lossy(&text));
        }
        line.end();
        lines.push(b'\n');
    }

    pub(super) fn is_large(&self) -> bool {
        self.errors.len() + self.unfulfilled.len() > WAITING_BYTES_MAX
    }

    /// Returns the sequence number of the next output file. The next leader continues from it.
    pub(super) fn files(&self) -> u32 {
        self.files
    }

    /// Writes the buffered lines to the bucket.
    pub(super) async fn flush(&mut self, bucket: &Bucket) -> Result<(), TransferFailure> {
        let number = self.files;
        for (kind, lines) in
            [("errors", &mut self.errors), ("condition-check-failures", &mut self.unfulfilled)]
        {
            if lines.is_empty() {
                continue;
            }
            let mut out = GzEncoder::new(Vec::new(), Compression::fast());
            let written = out.write_all(lines).and_then(|()| out.finish());
            let body = written
                .map_err(|error| TransferFailure::new("InternalFailure", error.to_string()))?;
            let key = format!("{}-1/output/{kind}/output-{number:05}.json.gz", self.folder);
            bucket.put(&key, Bytes::from(body)).await?;
            lines.clear();
            self.files = number + 1;
        }
        Ok(())
    }

    /// Flushes the buffered lines, and writes the manifest.
    pub(super) async fn finish(
        &mut self,
        bucket: &Bucket,
        done: &TransferProgressRow,
    ) -> Result<(), TransferFailure> {
        self.flush(bucket).await?;
        let mut lines = Vec::new();
        for (key, input) in &self.inputs {
            let reading = done.reading.as_ref().filter(|(reading, _)| reading == key);
            let records = reading.map(|(_, records)| *records).or(input.records);
            let line = InputLine {
                input_source_arn: format!("{}/{key}", self.input_arn),
                file_processing_status: match (input.is_done && !input.is_cut, records) {
                    (true, _) => "FULLY_PROCESSED",
                    (false, Some(0)) if !input.is_cut => "NOT_PROCESSED",
                    _ => "PARTIALLY_PROCESSED",
                },
                processed_ranges: records.map(|records| {
                    records.checked_sub(1).map(|last| (0, last)).into_iter().collect()
                }),
            };
            // Strings and numbers cannot fail to serialize.
            lines.extend(serde_json::to_vec(&line).unwrap_or_default());
            lines.push(b'\n');
        }
        bucket.put(&format!("{}/manifest-files.json", self.folder), Bytes::from(lines)).await
    }
}
