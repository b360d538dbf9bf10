//! The JSON that describes a target. [`super::Target::open`] checks the values.

use std::collections::BTreeSet;
use std::fmt;
use std::path::PathBuf;

use anyhow::{Result, bail};
use serde::Deserialize;
use serde_json::{Value, json};
use stator_parquet::ColumnType;

/// The kind of a target, with its settings.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
pub enum TargetConfig {
    /// An HTTP service that gets each batch as Lambda's event.
    Http(HttpConfig),
    /// An HTTP service that gets the records as CloudEvents.
    CloudEvents(HttpConfig),
    /// A Kafka topic.
    Kafka(KafkaConfig),
    /// A Kinesis data stream.
    Kinesis(KinesisConfig),
    /// A Firehose stream.
    Firehose(KinesisConfig),
    /// Files in an object store or a local folder.
    Files(FilesConfig),
}

/// The URL, timeout, headers and certificates of an HTTP target.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "PascalCase")]
pub struct HttpConfig {
    pub(super) url: Url,
    pub(super) timeout_in_seconds: Option<u64>,
    pub(super) headers_dir: Option<PathBuf>,
    pub(super) tls_dir: Option<PathBuf>,
}

/// The brokers, topic and credentials of a Kafka target.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "PascalCase")]
pub struct KafkaConfig {
    pub(super) brokers: Vec<String>,
    pub(super) topic: String,
    /// `tls_dir` implies it.
    pub(super) tls: Option<bool>,
    pub(super) tls_dir: Option<PathBuf>,
    pub(super) credentials_dir: Option<PathBuf>,
}

/// The stream and credentials of a Kinesis or Firehose target.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "PascalCase")]
pub struct KinesisConfig {
    /// A name or an ARN.
    pub(super) stream: String,
    pub(super) region: Option<String>,
    pub(super) endpoint: Option<Url>,
    pub(super) credentials_dir: Option<PathBuf>,
    pub(super) tls_dir: Option<PathBuf>,
    pub(super) approximate_creation_date_time_precision: Option<String>,
}

/// The location and credentials of a target that writes files.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "PascalCase")]
pub struct FilesConfig {
    pub(super) url: Url,
    pub(super) endpoint: Option<Url>,
    pub(super) region: Option<String>,
    pub(super) credentials_dir: Option<PathBuf>,
    pub(super) tls_dir: Option<PathBuf>,
    pub(super) format: Option<FilesFormat>,
    #[serde(default)]
    pub(super) columns: Vec<DeclaredColumn>,
    /// If set, a Parquet copy is renewed as it ages, and its files are deleted this long after the next copy is complete.
    pub(super) retire_after_seconds: Option<u32>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "UPPERCASE")]
pub(super) enum FilesFormat {
    Json,
    Parquet,
}

#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "PascalCase")]
pub(super) struct DeclaredColumn {
    name: String,
    r#type: ColumnType,
}

impl FilesConfig {
    /// Returns the settings for the folder at `url`. Without `credentials_dir`, the keys come from the environment.
    #[must_use]
    pub fn new(url: &str, endpoint: Option<String>, credentials_dir: Option<PathBuf>) -> Self {
        let tls_dir = credentials_dir.clone().filter(|folder| folder.join("ca.crt").exists());
        Self {
            url: Url(url.to_owned()),
            endpoint: endpoint.map(Url),
            credentials_dir,
            tls_dir,
            ..Self::default()
        }
    }

    pub(super) fn declared(&self) -> Vec<(String, ColumnType)> {
        self.columns.iter().map(|column| (column.name.clone(), column.r#type)).collect()
    }
}

/// `Debug` hides it, because the path or the query of a webhook may be its secret.
#[derive(Clone, Default, PartialEq, Eq, Deserialize)]
#[serde(transparent)]
pub(super) struct Url(pub(super) String);

impl TargetConfig {
    /// The target with default settings for a URL, or for the ARN of a bucket, a Kinesis stream or a Firehose stream.
    ///
    /// # Errors
    /// The text is neither.
    pub fn of_url(url: &str) -> Result<Self> {
        let stream = || KinesisConfig { stream: url.to_owned(), ..KinesisConfig::default() };
        match url.strip_prefix("arn:").and_then(|rest| rest.split(':').nth(1)) {
            Some("kinesis") => return Ok(Self::Kinesis(stream())),
            Some("firehose") => return Ok(Self::Firehose(stream())),
            _ => {}
        }
        let bucket = url.strip_prefix("arn:aws:s3:::");
        let url = Url(bucket.map_or_else(|| url.to_owned(), |bucket| format!("s3://{bucket}")));
        match url.0.split_once("://").map(|(scheme, _)| scheme) {
            Some("http" | "https") => Ok(Self::Http(HttpConfig { url, ..HttpConfig::default() })),
            Some("s3" | "gs" | "az" | "file") => {
                Ok(Self::Files(FilesConfig { url, ..FilesConfig::default() }))
            }
            _ => bail!(
                "a target begins with http://, https://, s3://, gs://, az://, file://, or is the ARN of S3, Kinesis or Firehose"
            ),
        }
    }

    /// Returns the name of the target's kind in the settings.
    #[must_use]
    pub fn kind(&self) -> &'static str {
        match self {
            Self::Http(_) => "Http",
            Self::CloudEvents(_) => "CloudEvents",
            Self::Kafka(_) => "Kafka",
            Self::Kinesis(_) => "Kinesis",
            Self::Firehose(_) => "Firehose",
            Self::Files(_) => "Files",
        }
    }

    /// Whether the target gets the records of a Kinesis destination.
    #[must_use]
    pub fn is_kinesis(&self) -> bool {
        matches!(self, Self::Kinesis(_) | Self::Firehose(_))
    }

    /// Whether the target's answer is that of a Lambda function.
    #[must_use]
    pub fn is_function(&self) -> bool {
        matches!(self, Self::Http(_))
    }

    /// Returns the settings if the target keeps a copy of the table as Parquet files.
    #[must_use]
    pub fn parquet(&self) -> Option<&FilesConfig> {
        match self {
            Self::Files(config) if config.format == Some(FilesFormat::Parquet) => Some(config),
            _ => None,
        }
    }

    /// Returns the settings that say where records arrive. They may contain a secret.
    pub(crate) fn address(&self) -> Value {
        match self {
            Self::Http(config) => json!(["Http", config.url.0]),
            Self::CloudEvents(config) => json!(["CloudEvents", config.url.0]),
            Self::Kafka(KafkaConfig { brokers, topic, .. }) => {
                json!(["Kafka", BTreeSet::from_iter(brokers), topic])
            }
            Self::Kinesis(config) | Self::Firehose(config) => {
                let endpoint = config.endpoint.as_ref().map(|url| &url.0);
                json!([self.kind(), config.stream, config.region, endpoint])
            }
            Self::Files(FilesConfig { url, endpoint, .. }) => {
                let kind = if self.parquet().is_some() { "Parquet" } else { "Files" };
                json!([kind, url.0, endpoint.as_ref().map(|url| &url.0)])
            }
        }
    }
}

impl fmt::Debug for Url {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("<hidden>")
    }
}

#[cfg(test)]
mod tests {
    use serde_json::from_value;

    use super::*;

    #[test]
    fn a_url_is_a_target_with_default_settings() {
        let check = |url: &str, expected: Value| {
            assert_eq!(TargetConfig::of_url(url).unwrap(), from_value(expected).unwrap(), "{url}");
        };
        check("https://a/b", json!({"Http": {"Url": "https://a/b"}}));
        check("file:///a", json!({"Files": {"Url": "file:///a"}}));
        check("arn:aws:s3:::bucket", json!({"Files": {"Url": "s3://bucket"}}));
        let stream = "arn:aws:kinesis:eu-west-1:1:stream/a";
        check(stream, json!({"Kinesis": {"Stream": stream}}));
        assert!(TargetConfig::of_url("arn:aws:sqs:eu-west-1:1:queue").is_err());
    }

    #[test]
    fn unknown_members_are_refused() {
        for target in [
            json!({"Http": {"Url": "http://a", "Timeout": 1}}),
            json!({"Kafka": {"Brokers": [], "Topic": "a", "Acks": 1}}),
            json!({"Files": {"Url": "s3://a", "Format": "csv"}}),
            json!({"Queue": {"Url": "http://a"}}),
        ] {
            assert!(from_value::<TargetConfig>(target.clone()).is_err(), "{target}");
        }
    }

    #[test]
    fn debug_hides_urls() {
        let config = TargetConfig::of_url("https://a/?code=sesame").unwrap();
        assert!(!format!("{config:?}").contains("sesame"));
    }
}
