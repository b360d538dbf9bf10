//! Errors: a path of codes, a message, and the name that the API has for the error
//! (docs/internals/dax-protocol.md, "Errors").

use http::StatusCode;
use serde::Deserialize;
use serde_json::value::RawValue;
use stator_model::ApiError;

use super::super::cbor::Writer;
use super::super::lists::ListIds;
use super::super::method::AuthFailure;
use super::items::value_bytes;
use super::{Shape, Unreadable, Written};
use crate::wire::{Members, parse_item};

/// The code after the last one that an error of the API has.
const UNLISTED: i128 = 62;

/// Clients act on these codes. The first is 4 for an error of the caller, 1 for one that may pass, and 3 for one after
/// which a write may have happened; after a 1, clients would repeat the write. The last code of [`UNLISTED`] is in no
/// client's list, so that the caller sees the name.
fn codes(name: &str, status: StatusCode) -> Vec<i128> {
    let last = match name {
        "ProvisionedThroughputExceededException" => 40,
        "ResourceNotFoundException" => 41,
        "ConditionalCheckFailedException" => 43,
        "ResourceInUseException" => 45,
        "InternalServerError" => 47,
        "ItemCollectionSizeLimitExceededException" => 48,
        "LimitExceededException" => 49,
        "ThrottlingException" => 50,
        "TransactionConflictException" => 57,
        "TransactionCanceledException" => 58,
        "TransactionInProgressException" => 59,
        "IdempotentParameterMismatchException" => 60,
        "RequestLimitExceeded" => 61,
        "ValidationException" => 46,
        "AccessDeniedException" => return vec![4, 37, 38, 42],
        "NotImplementedException" => return vec![4, 37, 38, 44],
        _ if status == StatusCode::SERVICE_UNAVAILABLE => return vec![1, 37, 38, 39],
        _ if status.is_server_error() => return vec![3, 37, 54],
        _ => UNLISTED,
    };
    vec![4, 37, 38, 39, last]
}

/// Codes, message, and the first three parts of the details, which have `parts` parts in all.
fn begin(
    codes: &[i128],
    message: &str,
    name: &str,
    status: StatusCode,
    request_id: Option<&str>,
    parts: usize,
) -> Writer {
    let mut writer = Writer::new();
    writer.array(codes.len());
    codes.iter().for_each(|code| writer.integer(*code));
    writer.text(message);
    writer.array(parts);
    match request_id {
        Some(id) => writer.text(id),
        None => writer.null(),
    }
    writer.text(name);
    writer.integer(status.as_u16().into());
    writer
}

/// An error that the proxy itself has found.
pub fn encode_error(error: &ApiError) -> Vec<u8> {
    let status =
        StatusCode::from_u16(error.http_status()).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
    let name = error.code.as_str();
    let message = error.message.as_deref().unwrap_or_default();
    begin(&codes(name, status), message, name, status, None, 3).finish()
}

impl AuthFailure {
    /// The answer to a request on a connection that is not authorised.
    pub fn encode(self, message: &str) -> Vec<u8> {
        let (last, name) = match self {
            Self::Wrong => (32, "UnrecognizedClientException"),
            Self::Missing => (33, "MissingAuthenticationTokenException"),
        };
        begin(&[4, 23, 31, last], message, name, StatusCode::BAD_REQUEST, None, 3).finish()
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Reason<'a> {
    code: Option<String>,
    message: Option<String>,
    #[serde(borrow)]
    item: Option<&'a RawValue>,
}

/// An error that the upstream, or another part of the proxy, has answered.
pub(super) fn encode_refusal(
    shape: Option<&Shape>,
    status: StatusCode,
    json: &[u8],
    request_id: Option<&str>,
    ids: &mut ListIds<'_>,
) -> Written<Vec<u8>> {
    // This refusal has no body.
    if status == StatusCode::PAYLOAD_TOO_LARGE {
        let name = stator_model::ErrorCode::RequestEntityTooLarge.as_str();
        return Ok(begin(&codes(name, status), "", name, status, request_id, 3).finish());
    }
    let members = Members::parse(json)?;
    let kind = members.text("__type")?.ok_or(Unreadable)?;
    let name = kind.rsplit('#').next().unwrap_or_default();
    let message = match members.text("message")? {
        Some(message) => Some(message),
        None => members.text("Message")?,
    };
    let message = message.as_deref().unwrap_or_default();
    let codes = codes(name, status);
    let Some(reasons) = members.get("CancellationReasons") else {
        return Ok(begin(&codes, message, name, status, request_id, 3).finish());
    };
    let reasons: Vec<Reason<'_>> = serde_json::from_str(reasons)?;
    let mut writer = begin(&codes, message, name, status, request_id, 4);
    writer.array(reasons.len() * 3);
    for (place, reason) in reasons.iter().enumerate() {
        writer.text(reason.code.as_deref().unwrap_or("None"));
        match &reason.message {
            Some(message) => writer.text(message),
            None => writer.null(),
        }
        // Clients add the key to the item. Failed reads have no items.
        match (reason.item, shape) {
            (Some(item), Some(Shape::TransactWrite { schemas })) => {
                let (_, schema) = schemas.get(place).ok_or(Unreadable)?;
                writer.bytes(&value_bytes(schema, &parse_item(item.get())?, ids));
            }
            _ => writer.null(),
        }
    }
    Ok(writer.finish())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn codes_say_whether_a_client_may_repeat_and_which_error_it_shows() {
        let codes = |name, status| codes(name, StatusCode::from_u16(status).unwrap());
        assert_eq!(codes("ValidationException", 400), [4, 37, 38, 39, 46]);
        assert_eq!(codes("SerializationException", 400), [4, 37, 38, 39, 62]);
        assert_eq!(codes("InternalFailure", 500), [3, 37, 54]);
        assert_eq!(codes("ServiceUnavailable", 503), [1, 37, 38, 39]);
    }
}
