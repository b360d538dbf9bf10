//! The list of an import's bad rows: files in the cluster's own folder of the backup store, `imports/<import id>/<number>.json`.
//!
//! Each line is JSON, with the members that DynamoDB writes to its logs. The files are deleted with the import's catalog row.

use bytes::Bytes;
use serde::Serialize;
use stator_catalog::rows::BackupIdRow;
use stator_model::operations::JobId;
use xxhash_rust::xxh3::xxh3_64;

/// The most bad rows listed for each part of the input. The rest are only counted.
const ROWS_MAX: u64 = 10_000;

pub(super) fn folder(id: BackupIdRow) -> String {
    format!("imports/{}", JobId::from(id))
}

/// The bad rows of one part of the input.
#[derive(Debug, Default)]
pub(super) struct FaultList {
    import_arn: String,
    bucket: String,
    rows: u64,
    lines: Vec<u8>,
}

/// A row's position in the input.
#[derive(Debug, Clone, Copy, Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct RowPlace<'a> {
    bucket: &'a str,
    pub(super) key: &'a str,
    /// From 0.
    pub(super) item_index: u64,
    /// The line on which it begins, from 1.
    pub(super) line: u64,
}

impl<'a> RowPlace<'a> {
    pub(super) fn new(key: &'a str, item_index: u64, line: u64) -> Self {
        Self { bucket: "", key, item_index, line }
    }
}

/// One line of the list: a bad row and its error.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct FaultLine<'a> {
    #[serde(rename = "itemS3Pointer")]
    place: RowPlace<'a>,
    import_arn: &'a str,
    error_messages: [&'a str; 1],
}

impl FaultList {
    pub(super) fn new(import_arn: &str, bucket: &str) -> Self {
        Self {
            import_arn: import_arn.to_owned(),
            bucket: bucket.to_owned(),
            rows: 0,
            lines: Vec::new(),
        }
    }

    /// Counts a refused row, and logs it as a line of JSON. Only the first `ROWS_MAX` rows get a line.
    pub(super) fn push(&mut self, place: RowPlace<'_>, reason: &str) {
        self.rows += 1;
        if self.rows > ROWS_MAX {
            return;
        }
        let line = FaultLine {
            place: RowPlace { bucket: &self.bucket, ..place },
            import_arn: &self.import_arn,
            error_messages: [reason],
        };
        // Strings and numbers cannot fail to serialize.
        self.lines.extend(serde_json::to_vec(&line).unwrap_or_default());
        self.lines.push(b'\n');
    }

    /// Returns the list's path and contents, unless it is empty. Reading the same part again yields the same path.
    pub(super) fn finish(self, id: BackupIdRow, first_key: &str) -> Option<(String, Bytes)> {
        let name = xxh3_64(first_key.as_bytes());
        let path = format!("{}/{name:016x}.json", folder(id));
        (!self.lines.is_empty()).then(|| (path, Bytes::from(self.lines)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_names_the_row_and_the_reason() {
        let mut list = FaultList::new("arn", "abc");
        assert!(FaultList::new("arn", "abc").finish(ID, "a").is_none());
        for index in 0..ROWS_MAX + 1 {
            list.push(RowPlace::new("in/a.csv", index, index + 2), "no key");
        }
        let (path, lines) = list.finish(ID, "in/a.csv").unwrap();
        assert!(path.starts_with("imports/00000000000007-00000001/"), "{path}");
        let lines = String::from_utf8(lines.to_vec()).unwrap();
        assert_eq!(lines.lines().count() as u64, ROWS_MAX);
        assert_eq!(
            lines.lines().next().unwrap(),
            r#"{"itemS3Pointer":{"bucket":"abc","key":"in/a.csv","itemIndex":0,"line":2},"importArn":"arn","errorMessages":["no key"]}"#
        );
    }

    const ID: BackupIdRow = BackupIdRow { millis: 7, random: 1 };
}
