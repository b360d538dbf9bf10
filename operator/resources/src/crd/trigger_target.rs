//! The targets of a `Trigger`.

use kube::KubeSchema;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Exactly one target. Each Secret that it names needs the label `stator.dev/worker-secret: "true"`.
#[derive(KubeSchema, Clone, Debug, Serialize, Deserialize)]
#[x_kube(validation = Rule::new("[has(self.http), has(self.cloudEvents), has(self.kafka), has(self.kinesis), has(self.firehose), has(self.files)].filter(f, f).size() == 1")
    .message("exactly one of http, cloudEvents, kafka, kinesis, firehose and files must be given"))]
#[serde(rename_all = "camelCase")]
pub struct Target {
    /// Posts each batch as Lambda's event.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub http: Option<HttpTarget>,
    /// Posts the records as CloudEvents.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cloud_events: Option<HttpTarget>,
    /// Produces the records to a topic.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub kafka: Option<KafkaTarget>,
    /// Puts the records of DynamoDB's Kinesis destinations into a Kinesis data stream.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub kinesis: Option<KinesisTarget>,
    /// Puts the same records into a Firehose stream.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub firehose: Option<KinesisTarget>,
    /// Writes the records to an object store.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub files: Option<FilesTarget>,
}

/// An HTTP service.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct HttpTarget {
    /// Its URL.
    #[schemars(length(max = 2048), regex(pattern = r"^https?://[^\s]+$"))]
    pub url: String,
    /// How long a worker waits for an answer.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 900))]
    pub timeout_in_seconds: Option<i32>,
    /// A Secret whose members become headers, such as `Authorization`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 253), regex(pattern = r"^[a-z0-9]([-.a-z0-9]*[a-z0-9])?$"))]
    pub headers_secret_name: Option<String>,
    /// A Secret with `ca.crt`, and optionally `tls.crt` and `tls.key`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 253), regex(pattern = r"^[a-z0-9]([-.a-z0-9]*[a-z0-9])?$"))]
    pub tls_secret_name: Option<String>,
}

/// A Kafka topic.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct KafkaTarget {
    /// Bootstrap servers, as `HOST:PORT`.
    #[schemars(length(min = 1, max = 20), inner(regex(pattern = r"^[^\s/]+:[0-9]+$")))]
    pub brokers: Vec<String>,
    /// Name of the topic.
    #[schemars(length(min = 1, max = 249), regex(pattern = r"^[a-zA-Z0-9_.-]+$"))]
    pub topic: String,
    /// Whether the brokers use TLS.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub tls: Option<bool>,
    /// A Secret with `ca.crt`, and optionally `tls.crt` and `tls.key`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 253), regex(pattern = r"^[a-z0-9]([-.a-z0-9]*[a-z0-9])?$"))]
    pub tls_secret_name: Option<String>,
    /// A Secret with `username`, `password`, and optionally `mechanism`, for SASL.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 253), regex(pattern = r"^[a-z0-9]([-.a-z0-9]*[a-z0-9])?$"))]
    pub credentials_secret_name: Option<String>,
}

/// A stream of Kinesis or Firehose.
#[derive(KubeSchema, Clone, Debug, Serialize, Deserialize)]
#[x_kube(validation = Rule::new("has(self.region) || self.stream.startsWith('arn:')").message("region must be given, unless stream is an ARN"))]
#[serde(rename_all = "camelCase")]
pub struct KinesisTarget {
    /// Name or ARN of the stream.
    #[schemars(
        length(max = 512),
        regex(
            pattern = r"^(arn:[a-z-]+:(kinesis|firehose):[-a-z0-9]+:[0-9]+:[a-z]+/)?[a-zA-Z0-9_.-]+$"
        )
    )]
    pub stream: String,
    /// Region of the stream. Absent: that of its ARN.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 64))]
    pub region: Option<String>,
    /// URL of the service, if it is not Amazon's own.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 1024), regex(pattern = r"^https?://[^\s]+$"))]
    pub endpoint: Option<String>,
    /// A Secret with `AWS_ACCESS_KEY_ID`, `AWS_SECRET_ACCESS_KEY`, and optionally `AWS_SESSION_TOKEN`.
    #[schemars(length(max = 253), regex(pattern = r"^[a-z0-9]([-.a-z0-9]*[a-z0-9])?$"))]
    pub credentials_secret_name: String,
    /// A Secret with `ca.crt`, and optionally `tls.crt` and `tls.key`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 253), regex(pattern = r"^[a-z0-9]([-.a-z0-9]*[a-z0-9])?$"))]
    pub tls_secret_name: Option<String>,
    /// The unit of the records' times. Absent: `MILLISECOND`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(extend("enum" = ["MILLISECOND", "MICROSECOND"]))]
    pub approximate_creation_date_time_precision: Option<String>,
}

/// A folder of an object store.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct FilesTarget {
    /// `s3://BUCKET/PREFIX`, `gs://BUCKET/PREFIX` or `az://CONTAINER/PREFIX`.
    #[schemars(length(max = 1024), regex(pattern = r"^(s3|gs|az)://[^/?#\s]+(/[^?#\s]*)?$"))]
    pub url: String,
    /// URL of the service, if it is not Amazon's, Google's or Azure's own.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 1024), regex(pattern = r"^https?://[^\s]+$"))]
    pub endpoint: Option<String>,
    /// Region of the bucket.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 64))]
    pub region: Option<String>,
    /// A Secret like that of a backup store. It is required, so that a worker does not use the identity of its Kubernetes node.
    #[schemars(length(max = 253), regex(pattern = r"^[a-z0-9]([-.a-z0-9]*[a-z0-9])?$"))]
    pub credentials_secret_name: String,
    /// A Secret with `ca.crt`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 253), regex(pattern = r"^[a-z0-9]([-.a-z0-9]*[a-z0-9])?$"))]
    pub tls_secret_name: Option<String>,
    /// `JSON` (the default) writes the changes. `PARQUET` writes a copy of the table and its changes, and is only for `target`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(extend("enum" = ["JSON", "PARQUET"]))]
    pub format: Option<String>,
    /// The types of Parquet columns. The other attributes get inferred types.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 248), extend("x-kubernetes-list-type" = "map", "x-kubernetes-list-map-keys" = ["name"]))]
    pub columns: Option<Vec<Column>>,
    /// Renews a Parquet copy as it ages, and deletes the previous one, with its history, this long afterwards. Absent: no file is deleted.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 0))]
    pub retire_after_seconds: Option<i32>,
}

/// A column of Parquet files.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct Column {
    /// Name of the attribute.
    #[schemars(length(min = 1, max = 255))]
    pub name: String,
    /// `string`, `integer`, `decimal:SCALE`, `double`, `boolean`, `binary` or `json`.
    #[schemars(regex(
        pattern = r"^(string|integer|decimal:([12]?[0-9]|3[0-7])|double|boolean|binary|json)$"
    ))]
    pub r#type: String,
}
