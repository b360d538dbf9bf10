//! What ExportTableToPointInTime writes into a bucket: files of items, and the manifests that lead to them.
//!
//! Source: developer guide, "DynamoDB table export output format". The guide calls the checksums of the manifests `.checksum`; the
//! service writes `.md5`.
//!
//! ```text
//! <prefix>/AWSDynamoDB/<export id>/_started                empty, written first
//! <prefix>/AWSDynamoDB/<export id>/data/<name>.json.gz     a full export's items
//! <prefix>/AWSDynamoDB/data/<name>.json.gz                 an incremental export's changes
//! <prefix>/AWSDynamoDB/<export id>/manifest-files.json     a line for each data file
//! <prefix>/AWSDynamoDB/<export id>/manifest-files.md5      its MD5 in base64
//! <prefix>/AWSDynamoDB/<export id>/manifest-summary.json   written last
//! <prefix>/AWSDynamoDB/<export id>/manifest-summary.md5
//! ```

mod data_file;
mod layout;
mod lines;
mod manifest;

pub use data_file::{DataFile, DataFileWriter};
pub use layout::{ExportKeys, ExportType, export_id};
pub use lines::{Change, ExportFormat};
pub use manifest::{ExportView, Manifest, ManifestFile, ManifestSummary, export_time};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use md5::{Digest as _, Md5};

/// The MD5 of a file in base64, as the manifests and their checksum files have it.
fn md5_base64(body: &[u8]) -> String {
    BASE64.encode(Md5::digest(body))
}
