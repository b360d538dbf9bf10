//! Where the files of an export lie.

use serde::{Deserialize, Serialize};

use super::ExportFormat;

/// What an export covers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ExportType {
    /// All items at one time.
    #[serde(rename = "FULL_EXPORT")]
    Full,
    /// What has changed in a period.
    #[serde(rename = "INCREMENTAL_EXPORT")]
    Incremental,
}

/// The keys of an export's objects in its bucket.
#[derive(Clone, Debug)]
pub struct ExportKeys {
    /// `<prefix>/AWSDynamoDB`.
    root: String,
    export_id: String,
    export_type: ExportType,
}

/// The id of an export, also of a backup or an import: when it began, and a random number.
pub fn export_id(began_millis: u64, random: u32) -> String {
    format!("{began_millis:014}-{random:08x}")
}

impl ExportKeys {
    /// The keys of the export with this id. The prefix is that of the request; one slash at its end makes no difference.
    pub fn new(prefix: Option<&str>, export_id: &str, export_type: ExportType) -> ExportKeys {
        let prefix = prefix.map(|prefix| prefix.strip_suffix('/').unwrap_or(prefix));
        let root = match prefix {
            None | Some("") => "AWSDynamoDB".to_owned(),
            Some(prefix) => format!("{prefix}/AWSDynamoDB"),
        };
        ExportKeys { root, export_id: export_id.to_owned(), export_type }
    }

    /// An empty object. It is written first, and shows that the bucket can be written.
    pub fn started(&self) -> String {
        self.of_export("_started")
    }

    /// The list of data files.
    pub fn manifest_files(&self) -> String {
        self.of_export("manifest-files.json")
    }

    /// The checksum of the list.
    pub fn manifest_files_md5(&self) -> String {
        self.of_export("manifest-files.md5")
    }

    /// The summary, which DescribeExport calls `ExportManifest`. It is written last.
    pub fn manifest_summary(&self) -> String {
        self.of_export("manifest-summary.json")
    }

    /// The checksum of the summary.
    pub fn manifest_summary_md5(&self) -> String {
        self.of_export("manifest-summary.md5")
    }

    /// A data file. All incremental exports under one prefix share a folder, so the random number must differ in each file.
    pub fn data_file(&self, random: u128, format: ExportFormat) -> String {
        let name = format!("data/{}.{}", base32(random), format.file_ending());
        match self.export_type {
            ExportType::Full => self.of_export(&name),
            ExportType::Incremental => format!("{}/{name}", self.root),
        }
    }

    fn of_export(&self, name: &str) -> String {
        format!("{}/{}/{name}", self.root, self.export_id)
    }
}

/// The 26 characters with which the service names data files.
fn base32(number: u128) -> String {
    const CHARACTERS: &[u8; 32] = b"abcdefghijklmnopqrstuvwxyz234567";
    let character = |at: u32| {
        let bits = usize::try_from((number >> (5 * at)) & 31).unwrap_or(0);
        CHARACTERS.get(bits).copied().map_or('a', char::from)
    };
    (0..26).map(character).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn files_lie_where_the_service_puts_them() {
        let id = export_id(1_693_467_621_041, 0x039f_cf72);
        assert_eq!(id, "01693467621041-039fcf72");
        let keys = ExportKeys::new(Some("a/b/"), &id, ExportType::Full);
        let folder = "a/b/AWSDynamoDB/01693467621041-039fcf72";
        assert_eq!(keys.started(), format!("{folder}/_started"));
        assert_eq!(keys.manifest_summary(), format!("{folder}/manifest-summary.json"));
        assert_eq!(keys.manifest_summary_md5(), format!("{folder}/manifest-summary.md5"));
        assert_eq!(keys.manifest_files(), format!("{folder}/manifest-files.json"));
        assert_eq!(keys.manifest_files_md5(), format!("{folder}/manifest-files.md5"));
        assert_eq!(
            keys.data_file(u128::MAX, ExportFormat::DynamoDbJson),
            format!("{folder}/data/{}h.json.gz", "7".repeat(25))
        );
        let keys = ExportKeys::new(None, &id, ExportType::Incremental);
        assert_eq!(
            keys.data_file(1, ExportFormat::Ion),
            format!("AWSDynamoDB/data/b{}.ion.gz", "a".repeat(25))
        );
    }
}
