//! The manifests of an export.

use serde::{Deserialize, Serialize};

use super::{DataFile, ExportFormat, ExportType, md5_base64};

/// `manifest-summary.json`. Absent members of a full export belong to incremental ones, and the other way round.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ManifestSummary {
    /// The version of the manifest: see [`ManifestSummary::version_of`].
    pub version: String,
    /// `…/table/<name>/export/<export id>`.
    pub export_arn: String,
    /// When the export began: see [`export_time`].
    pub start_time: String,
    /// When it ended.
    pub end_time: String,
    /// The table.
    pub table_arn: String,
    /// The table's id.
    pub table_id: String,
    /// The time whose items a full export has.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub export_time: Option<String>,
    /// The first moment of an incremental export.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub export_from_time: Option<String>,
    /// The end of an incremental export; changes at this moment are not in it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub export_to_time: Option<String>,
    /// The bucket.
    #[serde(rename = "s3Bucket")]
    pub s3_bucket: String,
    /// The prefix of the request.
    #[serde(rename = "s3Prefix")]
    pub s3_prefix: Option<String>,
    /// How the bucket encrypts the files: `AES256` or `KMS`.
    #[serde(rename = "s3SseAlgorithm")]
    pub s3_sse_algorithm: Option<String>,
    /// The key of KMS, if one was named.
    #[serde(rename = "s3SseKmsKeyId")]
    pub s3_sse_kms_key_id: Option<String>,
    /// The key of `manifest-files.json`.
    #[serde(rename = "manifestFilesS3Key")]
    pub manifest_files_s3_key: String,
    /// The bytes that the service would charge for.
    pub billed_size_bytes: u64,
    /// The number of lines in all data files.
    pub item_count: u64,
    /// The format of the data files.
    pub output_format: ExportFormat,
    /// The images of an incremental export.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub output_view: Option<ExportView>,
    /// Present in an incremental export.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub export_type: Option<ExportType>,
}

/// Which images an incremental export has.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "SCREAMING_SNAKE_CASE")]
pub enum ExportView {
    /// Only the new ones.
    NewImage,
    /// Both.
    NewAndOldImages,
}

/// A line of `manifest-files.json`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ManifestFile {
    /// The number of lines in the data file.
    pub item_count: u64,
    /// The MD5 of the compressed file in base64.
    pub md5_checksum: String,
    /// The ETag that the store gave to the file.
    pub etag: String,
    /// Where the file lies.
    #[serde(rename = "dataFileS3Key")]
    pub data_file_s3_key: String,
}

/// A manifest as it is stored, with the content of its checksum file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Manifest {
    /// The content of the `.json` file.
    pub body: Vec<u8>,
    /// The content of the `.md5` file.
    pub md5: String,
}

impl ManifestFile {
    /// The line for a data file that lies here.
    pub fn new(file: DataFile, data_file_s3_key: String) -> ManifestFile {
        let DataFile { item_count, md5_checksum, etag, .. } = file;
        ManifestFile { item_count, md5_checksum, etag, data_file_s3_key }
    }
}

impl ManifestSummary {
    /// The version of the manifests that this kind of export has.
    pub fn version_of(export_type: ExportType) -> &'static str {
        match export_type {
            ExportType::Full => "2020-06-30",
            ExportType::Incremental => "2023-08-01",
        }
    }
}

impl Manifest {
    /// `manifest-summary.json`.
    pub fn of_summary(summary: &ManifestSummary) -> Manifest {
        Manifest::new(serde_json::to_vec(summary).unwrap_or_default())
    }

    /// `manifest-files.json`.
    pub fn of_files(files: &[ManifestFile]) -> Manifest {
        let line = |file| [serde_json::to_vec(file).unwrap_or_default(), vec![b'\n']].concat();
        Manifest::new(files.iter().flat_map(line).collect())
    }

    fn new(body: Vec<u8>) -> Manifest {
        Manifest { md5: md5_base64(&body), body }
    }
}

/// A time as manifests write it: `2020-11-04T07:28:34.028Z`. Times that no calendar has become its first moment.
pub fn export_time(unix_millis: i64) -> String {
    let time = jiff::Timestamp::from_millisecond(unix_millis).unwrap_or_default();
    time.strftime("%Y-%m-%dT%H:%M:%S%.3fZ").to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_manifests_look_like_those_of_the_service() {
        let arn = "arn:aws:dynamodb:us-east-1:123456789012:table/ProductCatalog";
        let summary = ManifestSummary {
            version: ManifestSummary::version_of(ExportType::Full).to_owned(),
            export_arn: format!("{arn}/export/01234567890123-a1b2c3d4"),
            start_time: export_time(1_604_474_914_028),
            end_time: export_time(1_604_475_223_897),
            table_arn: arn.to_owned(),
            table_id: "12345a12-abcd-123a-ab12-1234abc12345".to_owned(),
            export_time: Some(export_time(1_604_474_914_028)),
            export_from_time: None,
            export_to_time: None,
            s3_bucket: "ddb-productcatalog-export".to_owned(),
            s3_prefix: Some("2020-Nov".to_owned()),
            s3_sse_algorithm: Some("AES256".to_owned()),
            s3_sse_kms_key_id: None,
            manifest_files_s3_key: "AWSDynamoDB/01345678901234-abc12345/manifest-files.json"
                .to_owned(),
            billed_size_bytes: 0,
            item_count: 8,
            output_format: ExportFormat::DynamoDbJson,
            output_view: None,
            export_type: None,
        };
        let body = Manifest::of_summary(&summary).body;
        assert_eq!(
            String::from_utf8(body.clone()).unwrap(),
            format!(
                "{{\"version\":\"2020-06-30\",\"exportArn\":\"{arn}/export/01234567890123-a1b2c3d4\",\
                 \"startTime\":\"2020-11-04T07:28:34.028Z\",\"endTime\":\"2020-11-04T07:33:43.897Z\",\
                 \"tableArn\":\"{arn}\",\"tableId\":\"12345a12-abcd-123a-ab12-1234abc12345\",\
                 \"exportTime\":\"2020-11-04T07:28:34.028Z\",\"s3Bucket\":\"ddb-productcatalog-export\",\
                 \"s3Prefix\":\"2020-Nov\",\"s3SseAlgorithm\":\"AES256\",\"s3SseKmsKeyId\":null,\
                 \"manifestFilesS3Key\":\"AWSDynamoDB/01345678901234-abc12345/manifest-files.json\",\
                 \"billedSizeBytes\":0,\"itemCount\":8,\"outputFormat\":\"DYNAMODB_JSON\"}}"
            )
        );
        assert_eq!(serde_json::from_slice::<ManifestSummary>(&body).unwrap(), summary);
        let incremental = ManifestSummary {
            output_view: Some(ExportView::NewAndOldImages),
            export_type: Some(ExportType::Incremental),
            ..summary
        };
        let body = String::from_utf8(Manifest::of_summary(&incremental).body).unwrap();
        assert!(
            body.ends_with(
                r#""outputView":"NEW_AND_OLD_IMAGES","exportType":"INCREMENTAL_EXPORT"}"#
            )
        );
    }

    #[test]
    fn each_data_file_has_a_line() {
        let file = ManifestFile {
            item_count: 8,
            md5_checksum: "sQMSpEILNgoQmarvDFonGQ==".to_owned(),
            etag: "af83d6f217c19b8b0fff8023d8ca4716-1".to_owned(),
            data_file_s3_key: "AWSDynamoDB/11111111111111-22222222/data/33334444EXAMPLE.json.gz"
                .to_owned(),
        };
        let manifest = Manifest::of_files(&[file.clone(), file]);
        let line = concat!(
            r#"{"itemCount":8,"md5Checksum":"sQMSpEILNgoQmarvDFonGQ==","etag":"af83d6f217c19b8b0fff8023d8ca4716-1","#,
            r#""dataFileS3Key":"AWSDynamoDB/11111111111111-22222222/data/33334444EXAMPLE.json.gz"}"#
        );
        assert_eq!(String::from_utf8(manifest.body).unwrap(), format!("{line}\n{line}\n"));
        assert_eq!(manifest.md5.len(), 24);
    }
}
