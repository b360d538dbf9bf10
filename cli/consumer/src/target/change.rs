//! What targets read from a stream record.

use std::collections::BTreeMap;

use aws_lc_rs::digest;
use bytes::Bytes;
use jiff::Timestamp;
use serde::Deserialize;
use serde_json::value::RawValue;
use stator_model::json::parse_item;

use super::Failure;
use crate::reader::Record;
use crate::ttl::had_expired;

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Change<'a> {
    #[serde(rename = "eventID")]
    pub(super) event_id: String,
    pub(super) event_name: String,
    #[serde(borrow)]
    pub(super) dynamodb: Images<'a>,
    /// Only the deletion of an expired item has it, and only in the Region that made it.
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

    /// Whether the record, which was created at `created`, is the deletion of an expired item.
    pub(super) fn is_expiry(&self, created: Timestamp, ttl_attribute: Option<&str>) -> bool {
        let deleted = self.dynamodb.old_image.filter(|_| self.event_name == "REMOVE");
        let had_expired = |(item, attribute): (&RawValue, &str)| {
            parse_item(item.get().as_bytes()).is_ok_and(|it| had_expired(&it, attribute, created))
        };
        self.user_identity.is_some() || deleted.zip(ttl_attribute).is_some_and(had_expired)
    }
}

/// The key in DynamoDB JSON, with sorted names and without spaces, so that all records of an item have the same text.
pub(super) fn item_key(record: &Record) -> Result<String, Failure> {
    serde_json::from_str::<BTreeMap<String, BTreeMap<String, String>>>(record.keys.get())
        .and_then(|key| serde_json::to_string(&key))
        .map_err(|_| malformed(record))
}

/// 32 hexadecimal digits that identify a list of texts.
pub(crate) fn fingerprint<'a>(parts: impl IntoIterator<Item = &'a [u8]>) -> String {
    let mut context = digest::Context::new(&digest::SHA256);
    for part in parts {
        context.update(part);
        context.update(&[0]);
    }
    let hash = context.finish();
    let first = hash.as_ref().first_chunk().copied().unwrap_or_default();
    format!("{:032x}", u128::from_be_bytes(first))
}

/// Returns the message about a batch that was given up, without its records. `None` if it has none.
pub(super) fn without_payload(message: &[u8]) -> Option<Bytes> {
    let mut members: BTreeMap<String, &RawValue> = serde_json::from_slice(message).ok()?;
    members.remove("payload")?;
    serde_json::to_vec(&members).ok().map(Bytes::from)
}

/// It leaves out the parser's message, which may quote a value.
pub(super) fn malformed(record: &Record) -> Failure {
    Failure::Rejected(format!("record {:?} is malformed", record.sequence_number))
}
