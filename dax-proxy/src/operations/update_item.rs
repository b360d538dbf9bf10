//! UpdateItem: asks the upstream for the new item, wherever the caller's answer can be derived from it.
//!
//! | the caller's ReturnValues | sent | answered | key |
//! | --- | --- | --- | --- |
//! | NONE | ALL_NEW | without `Attributes` | new image |
//! | ALL_NEW | ALL_NEW | as it comes | new image |
//! | UPDATED_NEW, paths of attribute names only | ALL_NEW | the paths, taken from the image | new image |
//! | UPDATED_NEW otherwise, ALL_OLD, UPDATED_OLD | as it is | as it comes | dropped |
//!
//! If a policy may test `dynamodb:ReturnValues`, the request is always sent as it is.

use std::sync::Arc;

use stator_dax_cache::{CachedItem, WriteOutcome};
use stator_dax_codec::wire::{Members, MembersError, item_json, parse_item};
use stator_dax_upstream::UpstreamAnswer;
use stator_dax_upstream::answer::{Answer, CacheOutcome, Refusal};
use stator_front::Invocation;
use tokio::time::Instant;

use super::updated_new::UpdatedNew;
use super::write::{OnSuccess, Write, in_item_write};
use super::{Call, Proxy};

/// How to derive the caller's answer from the upstream's.
enum Derive {
    /// It is the same.
    AllNew,
    /// Without `Attributes`.
    Nothing,
    /// `Attributes` has only these paths of the new item.
    Updated(UpdatedNew),
}

impl Proxy {
    pub(super) async fn update_item(
        self: &Arc<Self>,
        call: &Call,
        members: Option<Members<'_>>,
    ) -> Result<Answer, Refusal> {
        let members = members.ok_or(MembersError::Malformed)?;
        let table_name = members.table_name()?;
        stator_kit::trace::record_table(&table_name);
        let Some(table) = self.table(&table_name, Instant::now()).await? else {
            return self.write_unknown_table(call).await;
        };
        let key = parse_item(members.required("Key")?).map_err(in_item_write)?;
        let primary_key = table.key_schema.key_from_map(&key).map_err(in_item_write)?;
        // The key as the proxy has read it.
        let key = item_json(&key);
        let may_rewrite = self.may_ask_for_image(&call.sender, &table_name).await;
        let derive =
            derive(&members).filter(|derive| may_rewrite || matches!(derive, Derive::AllNew));
        let invocation = match derive {
            Some(Derive::Nothing) => {
                call.invocation.map(|invocation| Invocation { needs_values: false, ..invocation })
            }
            _ => call.invocation,
        };
        let (body, on_success): (Vec<u8>, OnSuccess) = match derive {
            Some(derive) => (
                members.with(&[("Key", Some(&key)), ("ReturnValues", Some(b"\"ALL_NEW\""))]),
                Box::new(move |answered| with_image(answered, &derive)),
            ),
            None => (
                members.with(&[("Key", Some(&key))]),
                Box::new(|answered| {
                    (WriteOutcome::NoImage, Answer::passed(answered, CacheOutcome::Bypass))
                }),
            ),
        };
        let write = Write {
            table_name: table_name.into_owned(),
            table,
            primary_key,
            body: body.into(),
            invocation,
            on_success,
        };
        self.write(call, write).await
    }
}

/// How to derive the answer from that with ALL_NEW; `None` if that is not possible.
fn derive(members: &Members<'_>) -> Option<Derive> {
    match members.text("ReturnValues").ok()?.as_deref() {
        None | Some("NONE") => Some(Derive::Nothing),
        Some("ALL_NEW") => Some(Derive::AllNew),
        Some("UPDATED_NEW") => UpdatedNew::of(members).map(Derive::Updated),
        // The new item does not show old values. The upstream refuses values that are not in the enum.
        Some(_) => None,
    }
}

/// The new entry, and the caller's answer, made of the upstream's answer with ALL_NEW.
fn with_image(answered: UpstreamAnswer, derive: &Derive) -> (WriteOutcome, Answer) {
    let unchanged =
        |answered| (WriteOutcome::NoImage, Answer::passed(answered, CacheOutcome::Bypass));
    let body = answered.body.clone();
    let Ok(members) = Members::parse(&body) else {
        return unchanged(answered);
    };
    // Without attributes there is no item after the update. But an endpoint that does not know ALL_NEW would answer the
    // same, so the cache concludes nothing from it.
    let image = members.get("Attributes");
    let outcome = image.map_or(WriteOutcome::NoImage, |json| {
        WriteOutcome::Image(CachedItem::from_item_json(json.as_bytes()))
    });
    let attributes = match (derive, image) {
        (Derive::AllNew, _) => {
            return (outcome, Answer::passed(answered, CacheOutcome::Bypass));
        }
        (Derive::Nothing, _) | (_, None) => None,
        (Derive::Updated(updated), Some(image)) => updated.of_image(image),
    };
    let body = members.with(&[("Attributes", attributes.as_deref())]);
    let answer = Answer { body: body.into(), ..Answer::passed(answered, CacheOutcome::Bypass) };
    (outcome, answer)
}
