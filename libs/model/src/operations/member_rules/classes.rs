//! The patterns and structures in requests that are checked by rules.

use super::Kind::{Flag, Formed, Fraction, Integer, Long, Many, Name, One, Strings, Text, Word};
use super::{Class, Kind, Pattern, Rule, optional, required};

/// An ARN of a backup, an export, an import or a stream.
pub(super) const ARN: Kind = Text(37, 1_024);
pub(super) const ANY_TEXT: Kind = Text(0, usize::MAX);
pub(super) const UNITS: Kind = Long(1, i64::MAX);
const ANY_LONG: Kind = Long(i64::MIN, i64::MAX);
const ANY_INTEGER: Kind = Integer(i64::MIN, i64::MAX);
const ATTRIBUTE_NAME: Kind = Text(1, 255);
pub(super) const BILLING_MODE: Kind = Word("[PROVISIONED, PAY_PER_REQUEST]");
pub(super) const S3_SSE_ALGORITHM: Kind = Word("[AES256, KMS]");
pub(super) const COMPRESSION: Kind = Word("[ZSTD, NONE, GZIP]");
pub(super) const S3_BUCKET: Kind = Formed(0, 255, &BUCKET_NAME);
pub(super) const S3_BUCKET_OWNER: Kind = Formed(0, usize::MAX, &ACCOUNT_ID);
pub(super) const CLIENT_TOKEN: Kind = Formed(0, usize::MAX, &WITHOUT_DOLLAR);

pub(super) const HEX_BLOCKS: Pattern = Pattern("([0-9a-f]{16})+", |text| {
    let is_hex = |byte| matches!(byte, b'0'..=b'9' | b'a'..=b'f');
    !text.is_empty() && text.len().is_multiple_of(16) && text.bytes().all(is_hex)
});
const ACCOUNT_ID: Pattern =
    Pattern("[0-9]{12}", |text| text.len() == 12 && text.bytes().all(|byte| byte.is_ascii_digit()));
const BUCKET_NAME: Pattern = Pattern(r"^[a-z0-9A-Z]+[\.\-\w]*[a-z0-9A-Z]+$", |text| {
    let is_end = |byte: Option<&u8>| byte.is_some_and(u8::is_ascii_alphanumeric);
    let bytes = text.as_bytes();
    bytes.len() >= 2
        && is_end(bytes.first())
        && is_end(bytes.last())
        && (bytes.iter()).all(|byte| byte.is_ascii_alphanumeric() || b".-_".contains(byte))
});
const WITHOUT_DOLLAR: Pattern =
    Pattern(r"^[^\$]+$", |text| !text.is_empty() && !text.contains('$'));
const DELIMITER: Pattern =
    Pattern(r"[,;:|\t ]", |text| matches!(text, "," | ";" | ":" | "|" | "\t" | " "));

/// An attribute value, or a map of names or values. Its members are not checked.
pub(super) const UNREAD: Class = Class("AttributeValue", &[]);
pub(super) const THROUGHPUT: Class = Class(
    "ProvisionedThroughput",
    &[required("WriteCapacityUnits", UNITS), required("ReadCapacityUnits", UNITS)],
);
pub(super) const ON_DEMAND: Class = Class(
    "OnDemandThroughput",
    &[optional("MaxReadRequestUnits", ANY_LONG), optional("MaxWriteRequestUnits", ANY_LONG)],
);
const WARM: Class = Class(
    "WarmThroughput",
    &[optional("ReadUnitsPerSecond", ANY_LONG), optional("WriteUnitsPerSecond", ANY_LONG)],
);
pub(super) const SSE: Class = Class(
    "SSESpecification",
    &[
        optional("Enabled", Flag),
        optional("KMSMasterKeyId", ANY_TEXT),
        optional("SSEType", Word("[AES256, KMS]")),
    ],
);
const KEY_SCHEMA_ELEMENT: Class = Class(
    "KeySchemaElement",
    &[required("AttributeName", ATTRIBUTE_NAME), required("KeyType", Word("[HASH, RANGE]"))],
);
const PROJECTION: Class = Class(
    "Projection",
    &[
        optional("ProjectionType", Word("[ALL, INCLUDE, KEYS_ONLY]")),
        optional("NonKeyAttributes", Strings(1, 20, &ATTRIBUTE_NAME)),
    ],
);
pub(super) const LOCAL_INDEX: Class = Class(
    "LocalSecondaryIndex",
    &[
        required("Projection", One(&PROJECTION)),
        required("IndexName", Name),
        required("KeySchema", Many(1, usize::MAX, &KEY_SCHEMA_ELEMENT)),
    ],
);
pub(super) const GLOBAL_INDEX: Class = Class(
    "GlobalSecondaryIndex",
    &[
        optional("OnDemandThroughput", One(&ON_DEMAND)),
        optional("WarmThroughput", One(&WARM)),
        required("Projection", One(&PROJECTION)),
        required("IndexName", Name),
        optional("ProvisionedThroughput", One(&THROUGHPUT)),
        required("KeySchema", Many(1, usize::MAX, &KEY_SCHEMA_ELEMENT)),
    ],
);
pub(super) const VECTOR_INDEX: Class = Class(
    "VectorIndex",
    &[
        optional("SearchSchema", Many(1, usize::MAX, &SEARCH_SCHEMA_ELEMENT)),
        required("VectorAttribute", One(&VECTOR_ATTRIBUTE)),
        required("Projection", One(&PROJECTION)),
        required("IndexName", Name),
        required("Dimensions", UNITS),
        required("DistanceFunction", Word("[COSINE, DOT_PRODUCT, EUCLIDEAN]")),
    ],
);
const VECTOR_ATTRIBUTE: Class =
    Class("VectorAttributeDefinition", &[required("AttributeName", ATTRIBUTE_NAME)]);
const SEARCH_SCHEMA_ELEMENT: Class = Class(
    "SearchSchemaElement",
    &[
        required("AttributeName", Text(0, 65_535)),
        required("SearchSchemaElementType", Word("[HASH, INLINE_FILTER]")),
    ],
);

pub(super) const INCREMENTAL_EXPORT: Class = Class(
    "IncrementalExportSpecification",
    &[
        optional("ExportFromTime", Fraction),
        optional("ExportViewType", Word("[NEW_AND_OLD_IMAGES, NEW_IMAGE]")),
        optional("ExportToTime", Fraction),
    ],
);
pub(super) const FILTER: Class = Class(
    "FilterSpecification",
    &[
        optional("ExpressionAttributeValues", One(&UNREAD)),
        optional("KeyConditionExpression", ANY_TEXT),
        optional("ProjectionExpression", ANY_TEXT),
        optional("ExpressionAttributeNames", One(&UNREAD)),
        optional("FilterExpression", ANY_TEXT),
    ],
);
pub(super) const S3_BUCKET_SOURCE: Class = Class(
    "S3BucketSource",
    &[
        required("S3Bucket", S3_BUCKET),
        optional("S3BucketOwner", S3_BUCKET_OWNER),
        optional("S3KeyPrefix", Text(0, 1_024)),
    ],
);
pub(super) const INPUT_FORMAT_OPTIONS: Class =
    Class("InputFormatOptions", &[optional("Csv", One(&CSV_OPTIONS))]);
const CSV_OPTIONS: Class = Class(
    "CsvOptions",
    &[
        optional("Delimiter", Formed(1, 1, &DELIMITER)),
        // The service only takes ASCII here. Column names in other scripts are as good.
        optional("HeaderList", Strings(1, 255, &Text(1, 65_536))),
    ],
);
pub(super) const TABLE_CREATION: Class = Class(
    "TableCreationParameters",
    &[
        required("TableName", Name),
        required("AttributeDefinitions", Many(0, usize::MAX, &ATTRIBUTE_DEFINITION)),
        optional("BillingMode", BILLING_MODE),
        optional("GlobalSecondaryIndexes", Many(0, usize::MAX, &GLOBAL_INDEX)),
        optional("OnDemandThroughput", One(&ON_DEMAND)),
        optional("SSESpecification", One(&SSE)),
        optional("ProvisionedThroughput", One(&THROUGHPUT)),
        optional("VectorIndexes", Many(0, usize::MAX, &VECTOR_INDEX)),
        required("KeySchema", Many(1, usize::MAX, &KEY_SCHEMA_ELEMENT)),
    ],
);
const ATTRIBUTE_DEFINITION: Class = Class(
    "AttributeDefinition",
    &[required("AttributeName", ATTRIBUTE_NAME), required("AttributeType", Word("[B, N, S]"))],
);
pub(super) const OUTPUT_S3: Class = Class(
    "OutputS3Configuration",
    &[
        optional("S3SseAlgorithm", S3_SSE_ALGORITHM),
        optional("S3Bucket", S3_BUCKET),
        optional("S3BucketOwner", S3_BUCKET_OWNER),
        optional("S3KeyPrefix", Text(0, 1_024)),
        optional("S3SseKmsKeyId", Text(1, 2_048)),
        required("OutputType", Strings(0, usize::MAX, &Word("[ERROR, CONDITION_CHECK_FAILURE]"))),
    ],
);
pub(super) const INPUT_S3: Class = Class(
    "InputS3Configuration",
    &[
        optional("InputCompressionType", COMPRESSION),
        required("S3Bucket", S3_BUCKET),
        optional("S3BucketOwner", S3_BUCKET_OWNER),
        optional("S3KeyPrefix", Text(0, 1_024)),
        required("InputFormat", Word("[ION, DYNAMODB_JSON]")),
    ],
);

const STREAM_PRECISION: &[Rule] =
    &[optional("ApproximateCreationDateTimePrecision", Word("[MILLISECOND, MICROSECOND]"))];
pub(super) const ENABLE_KINESIS_STREAMING_CONFIGURATION: Class =
    Class("EnableKinesisStreamingConfiguration", STREAM_PRECISION);
pub(super) const UPDATE_KINESIS_STREAMING_CONFIGURATION: Class =
    Class("UpdateKinesisStreamingConfiguration", STREAM_PRECISION);

const REGION: &[Rule] = &[required("RegionName", ANY_TEXT)];
pub(super) const REPLICA: Class = Class("Replica", &[optional("RegionName", ANY_TEXT)]);
pub(super) const REPLICA_UPDATE: Class = Class(
    "ReplicaUpdate",
    &[
        optional("Delete", One(&Class("DeleteReplicaAction", REGION))),
        optional("Create", One(&Class("CreateReplicaAction", REGION))),
    ],
);
pub(super) const REPLICA_SETTINGS: Class = Class(
    "ReplicaSettingsUpdate",
    &[
        optional("ReplicaProvisionedReadCapacityUnits", UNITS),
        optional("ReplicaTableClass", Word("[STANDARD_INFREQUENT_ACCESS, STANDARD]")),
        required("RegionName", ANY_TEXT),
        optional("ReplicaGlobalSecondaryIndexSettingsUpdate", Many(1, 20, &REPLICA_INDEX_SETTINGS)),
        optional("ReplicaProvisionedReadCapacityAutoScalingSettingsUpdate", One(&AUTO_SCALING)),
    ],
);
const REPLICA_INDEX_SETTINGS: Class = Class(
    "ReplicaGlobalSecondaryIndexSettingsUpdate",
    &[
        optional("ProvisionedReadCapacityUnits", UNITS),
        required("IndexName", Name),
        optional("ProvisionedReadCapacityAutoScalingSettingsUpdate", One(&AUTO_SCALING)),
    ],
);
pub(super) const GLOBAL_TABLE_INDEX_SETTINGS: Class = Class(
    "GlobalTableGlobalSecondaryIndexSettingsUpdate",
    &[
        required("IndexName", Name),
        optional("ProvisionedWriteCapacityAutoScalingSettingsUpdate", One(&AUTO_SCALING)),
        optional("ProvisionedWriteCapacityUnits", UNITS),
    ],
);
pub(super) const REPLICA_AUTO_SCALING: Class = Class(
    "ReplicaAutoScalingUpdate",
    &[
        required("RegionName", ANY_TEXT),
        optional("ReplicaProvisionedReadCapacityAutoScalingUpdate", One(&AUTO_SCALING)),
        optional(
            "ReplicaGlobalSecondaryIndexUpdates",
            Many(0, usize::MAX, &REPLICA_INDEX_AUTO_SCALING),
        ),
    ],
);
const REPLICA_INDEX_AUTO_SCALING: Class = Class(
    "ReplicaGlobalSecondaryIndexAutoScalingUpdate",
    &[
        optional("ProvisionedReadCapacityAutoScalingUpdate", One(&AUTO_SCALING)),
        optional("IndexName", Name),
    ],
);
pub(super) const INDEX_AUTO_SCALING: Class = Class(
    "GlobalSecondaryIndexAutoScalingUpdate",
    &[
        optional("ProvisionedWriteCapacityAutoScalingUpdate", One(&AUTO_SCALING)),
        optional("IndexName", Name),
    ],
);
pub(super) const AUTO_SCALING: Class = Class(
    "AutoScalingSettingsUpdate",
    &[
        optional("MaximumUnits", UNITS),
        optional("AutoScalingRoleArn", Text(1, 1_600)),
        optional("ScalingPolicyUpdate", One(&SCALING_POLICY)),
        optional("AutoScalingDisabled", Flag),
        optional("MinimumUnits", UNITS),
    ],
);
const SCALING_POLICY: Class = Class(
    "AutoScalingPolicyUpdate",
    &[
        optional("PolicyName", Text(1, 256)),
        required("TargetTrackingScalingPolicyConfiguration", One(&TARGET_TRACKING)),
    ],
);
const TARGET_TRACKING: Class = Class(
    "AutoScalingTargetTrackingScalingPolicyConfigurationUpdate",
    &[
        optional("ScaleInCooldown", ANY_INTEGER),
        required("TargetValue", Fraction),
        optional("ScaleOutCooldown", ANY_INTEGER),
        optional("DisableScaleIn", Flag),
    ],
);
