//! Further settings of tables: stream, encryption, tags, warm throughput.
//!
//! Source: public service model, `StreamSpecification`, `SSESpecification`, `Tag`,
//! `WarmThroughput`.

use serde::ser::SerializeStruct as _;
use serde::{Deserialize, Serialize, Serializer};

/// The images of the item in a stream record, beside its key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "SCREAMING_SNAKE_CASE")]
pub enum StreamViewType {
    /// No image.
    KeysOnly,
    /// The item after the change.
    NewImage,
    /// The item before the change.
    OldImage,
    /// The item before and after the change.
    NewAndOldImages,
}

impl StreamViewType {
    /// Every view type.
    pub const ALL: [StreamViewType; 4] = [
        StreamViewType::KeysOnly,
        StreamViewType::NewImage,
        StreamViewType::OldImage,
        StreamViewType::NewAndOldImages,
    ];

    /// The name in the API.
    pub fn as_str(self) -> &'static str {
        match self {
            StreamViewType::KeysOnly => "KEYS_ONLY",
            StreamViewType::NewImage => "NEW_IMAGE",
            StreamViewType::OldImage => "OLD_IMAGE",
            StreamViewType::NewAndOldImages => "NEW_AND_OLD_IMAGES",
        }
    }

    /// Finds a view type by its name in the API.
    pub fn from_name(name: &str) -> Option<StreamViewType> {
        StreamViewType::ALL.into_iter().find(|view| view.as_str() == name)
    }

    /// Whether records have the item before the change.
    pub fn has_old_image(self) -> bool {
        matches!(self, StreamViewType::OldImage | StreamViewType::NewAndOldImages)
    }

    /// Whether records have the item after the change.
    pub fn has_new_image(self) -> bool {
        matches!(self, StreamViewType::NewImage | StreamViewType::NewAndOldImages)
    }
}

/// Whether a table has a stream, and with which images.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct StreamSpecification {
    /// Whether changes are recorded.
    pub stream_enabled: bool,
    /// The images in a record; present when the stream is enabled.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stream_view_type: Option<StreamViewType>,
}

impl StreamSpecification {
    /// An enabled stream with these images.
    pub fn enabled(view_type: StreamViewType) -> StreamSpecification {
        StreamSpecification { stream_enabled: true, stream_view_type: Some(view_type) }
    }
}

/// Encryption under a key of KMS. A table without this is encrypted under the service's own key.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
pub struct SseSpecification {
    /// Whether a key of KMS is used.
    #[serde(rename = "Enabled")]
    pub enabled: bool,
    /// Id, alias or ARN of the key; absent for the account's default key.
    #[serde(rename = "KMSMasterKeyId", default)]
    pub kms_master_key_id: Option<String>,
}

/// A request that names a key has to name its type as well.
impl Serialize for SseSpecification {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let members = if self.kms_master_key_id.is_some() { 3 } else { 1 };
        let mut object = serializer.serialize_struct("SseSpecification", members)?;
        object.serialize_field("Enabled", &self.enabled)?;
        if let Some(key) = &self.kms_master_key_id {
            object.serialize_field("SSEType", "KMS")?;
            object.serialize_field("KMSMasterKeyId", key)?;
        }
        object.end()
    }
}

/// The units a second that a table or index shall serve without a warm-up. An absent member asks for nothing.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct WarmThroughput {
    /// Read units a second.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub read_units_per_second: Option<i64>,
    /// Write units a second.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub write_units_per_second: Option<i64>,
}

/// A tag of a table.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Tag {
    /// The key: 1 to 128 characters.
    pub key: String,
    /// The value: up to 256 characters.
    pub value: String,
}
