//! Stream, encryption and tags before their rules are checked.

use serde::de::MapAccess;

use crate::error::ApiError;
use crate::json::read::{Member, Members};
use crate::limits;
use crate::operations::constraints::Constraints;
use crate::table::{SseSpecification, StreamSpecification, StreamViewType, Tag};

/// A stream specification before it is checked.
#[derive(Default)]
pub(crate) struct StreamWire {
    enabled: Option<bool>,
    view_type: Option<String>,
}

impl Members for StreamWire {
    const CLASS: &'static str = "StreamSpecification";

    fn member<'de, A: MapAccess<'de>>(
        &mut self,
        name: &str,
        value: Member<'_, 'de, A>,
    ) -> Result<(), A::Error> {
        match name {
            "StreamEnabled" => self.enabled = value.boolean()?,
            "StreamViewType" => self.view_type = value.text()?,
            _ => value.ignore()?,
        }
        Ok(())
    }
}

impl StreamWire {
    /// Checks the model's constraints.
    pub(crate) fn constrain(&self, constraints: &mut Constraints) -> StreamSpecification {
        constraints.require("streamSpecification.streamEnabled", self.enabled.as_ref());
        StreamSpecification {
            stream_enabled: self.enabled.unwrap_or_default(),
            stream_view_type: constraints.word(
                "streamSpecification.streamViewType",
                self.view_type.as_deref(),
                "[OLD_IMAGE, KEYS_ONLY, NEW_AND_OLD_IMAGES, NEW_IMAGE]",
                StreamViewType::from_name,
            ),
        }
    }
}

/// An encryption specification before it is checked.
#[derive(Default)]
pub(crate) struct SseWire {
    enabled: Option<bool>,
    sse_type: Option<String>,
    kms_master_key_id: Option<String>,
}

impl Members for SseWire {
    const CLASS: &'static str = "SSESpecification";

    fn member<'de, A: MapAccess<'de>>(
        &mut self,
        name: &str,
        value: Member<'_, 'de, A>,
    ) -> Result<(), A::Error> {
        match name {
            "Enabled" => self.enabled = value.boolean()?,
            "SSEType" => self.sse_type = value.text()?,
            "KMSMasterKeyId" => self.kms_master_key_id = value.text()?,
            _ => value.ignore()?,
        }
        Ok(())
    }
}

impl SseWire {
    /// Refuses contradictory members.
    pub(crate) fn check(&self) -> Result<(), ApiError> {
        check_encryption(self.enabled, self.sse_type.as_deref(), self.kms_master_key_id.as_deref())
    }

    /// Checks the model's constraints. A request with a type and without `Enabled` asks for KMS, too.
    pub(crate) fn constrain(&self, constraints: &mut Constraints) -> SseSpecification {
        constraints.word(
            "sSESpecification.sSEType",
            self.sse_type.as_deref(),
            "[AES256, KMS]",
            |word| matches!(word, "AES256" | "KMS").then_some(()),
        );
        if let Some(key) = &self.kms_master_key_id {
            constraints.length("sSESpecification.kMSMasterKeyId", key, 1, usize::MAX);
        }
        SseSpecification {
            enabled: self.enabled.unwrap_or_else(|| self.sse_type.is_some()),
            kms_master_key_id: self.kms_master_key_id.clone(),
        }
    }
}

/// Refuses contradictory members of an encryption specification.
pub(crate) fn check_encryption(
    enabled: Option<bool>,
    sse_type: Option<&str>,
    kms_master_key_id: Option<&str>,
) -> Result<(), ApiError> {
    let refused = match (enabled, sse_type, kms_master_key_id) {
        (Some(false), Some(_), _) => "SSEType can not be specified if Enabled is false",
        (Some(false), None, Some(_)) => "KMSMasterKeyId can not be specified if Enabled is false",
        (_, Some("AES256"), _) => "SSEType AES256 is not supported",
        (_, None, Some(_)) => "SSEType KMS is required if KMSMasterKeyId is specified",
        _ => return Ok(()),
    };
    Err(ApiError::invalid_parameter(refused))
}

/// A tag before it is checked.
#[derive(Default)]
pub(crate) struct TagWire {
    key: Option<String>,
    value: Option<String>,
}

impl Members for TagWire {
    const CLASS: &'static str = "Tag";

    fn member<'de, A: MapAccess<'de>>(
        &mut self,
        name: &str,
        value: Member<'_, 'de, A>,
    ) -> Result<(), A::Error> {
        match name {
            "Key" => self.key = value.text()?,
            "Value" => self.value = value.text()?,
            _ => value.ignore()?,
        }
        Ok(())
    }
}

/// The tags of a request, with the length of each checked.
///
/// # Errors
/// A ValidationException that shows the illegal key or value, or `null`.
pub(crate) fn tags(given: &[TagWire]) -> Result<Vec<Tag>, ApiError> {
    given
        .iter()
        .map(|tag| {
            let key = check_tag_key(tag.key.as_deref())?;
            let value = tag.value.as_deref();
            match value {
                Some(value) if is_tag_text(value, 0, limits::TAG_VALUE_LENGTH_MAX) => {
                    Ok(Tag { key: key.to_owned(), value: value.to_owned() })
                }
                _ => Err(ApiError::validation(format!(
                    "The Tag Value provided is invalid, Value: {}",
                    value.unwrap_or("null")
                ))),
            }
        })
        .collect()
}

/// Whether a tag may have this text: letters and digits of any script, spaces, and `+ - = . _ : / @`.
fn is_tag_text(text: &str, length_min: usize, length_max: usize) -> bool {
    let is_legal = |c: char| {
        c.is_alphanumeric() || (c.is_whitespace() && !c.is_control()) || "+-=._:/@".contains(c)
    };
    (length_min..=length_max).contains(&text.chars().count()) && text.chars().all(is_legal)
}

/// Checks the length and the characters of a tag's key.
///
/// # Errors
/// A ValidationException that shows the illegal key, or `null`.
pub(crate) fn check_tag_key(key: Option<&str>) -> Result<&str, ApiError> {
    let is_legal = |key: &&str| is_tag_text(key, 1, limits::TAG_KEY_LENGTH_MAX);
    key.filter(is_legal).ok_or_else(|| {
        ApiError::validation(format!(
            "The Tag Key provided is invalid, Key: {}",
            key.unwrap_or("null")
        ))
    })
}
