//! What targets read from a stream record.

use std::collections::BTreeMap;

use aws_lc_rs::digest;
use serde::Deserialize;
use serde_json::value::RawValue;

use super::Failure;
use crate::reader::Record;

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Change<'a> {
    #[serde(rename = "eventID")]
    pub(super) event_id: String,
    pub(super) event_name: String,
    #[serde(borrow)]
    pub(super) dynamodb: Images<'a>,
    /// Only the deletion of an expired item has it.
    #[serde(borrow)]
    pub(super) user_identity: Option<&'a RawValue>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct Images<'a> {
    #[serde(borrow)]
    pub(super) new_image: Option<&'a RawValue>,
    #[serde(borrow)]
    pub(super) old_image: Option<&'a RawValue>,
}

impl<'a> Change<'a> {
    pub(super) fn of(record: &'a Record) -> Result<Self, Failure> {
        serde_json::from_str(record.json.get()).map_err(|_| malformed(record))
    }
}

/// The key in DynamoDB JSON, with sorted names and without spaces, so that all records of an item have the same text.
pub(super) fn item_key(record: &Record) -> Result<String, Failure> {
    serde_json::from_str::<BTreeMap<String, BTreeMap<String, String>>>(record.keys.get())
        .and_then(|key| serde_json::to_string(&key))
        .map_err(|_| malformed(record))
}

/// 32 hexadecimal digits that identify a list of texts.
pub(super) fn fingerprint<'a>(parts: impl IntoIterator<Item = &'a [u8]>) -> String {
    let mut context = digest::Context::new(&digest::SHA256);
    for part in parts {
        context.update(part);
        context.update(&[0]);
    }
    let hash = context.finish();
    let first = hash.as_ref().first_chunk().copied().unwrap_or_default();
    format!("{:032x}", u128::from_be_bytes(first))
}

/// It leaves out the parser's message, which may quote a value.
pub(super) fn malformed(record: &Record) -> Failure {
    Failure::Rejected(format!("record {:?} is malformed", record.sequence_number))
}
