//! The `NextToken` of lists whose newest entry comes first: the ARN of the last entry, in hexadecimal digits.

use std::cmp::Reverse;

use crate::error::ApiError;
use crate::operations::job_errors::invalid_request;

/// The service's tokens consist of blocks of 16 digits.
const BLOCK: usize = 16;
/// ListImports takes no shorter token.
const LENGTH_MIN: usize = 7 * BLOCK;

/// Makes the token of the page that begins after the entry with this ARN.
fn write(arn: &str) -> String {
    let mut token: String = arn.bytes().map(|byte| format!("{byte:02x}")).collect();
    while token.len() < LENGTH_MIN || !token.len().is_multiple_of(BLOCK) {
        token.push('0');
    }
    token
}

/// Reads the ARN in a token.
///
/// # Errors
/// A ValidationException, also for the token of another list: `is_entry` knows the ARNs of this one.
pub(super) fn check(token: &str, is_entry: fn(&str) -> bool) -> Result<String, ApiError> {
    let byte = |at: usize| u8::from_str_radix(token.get(at..at + 2)?, 16).ok();
    let bytes: Option<Vec<u8>> = (0..token.len()).step_by(2).map(byte).collect();
    let arn = bytes.and_then(|bytes| String::from_utf8(bytes).ok());
    let arn = arn.map(|arn| arn.trim_end_matches('\0').to_owned());
    // There is only one spelling.
    arn.filter(|arn| is_entry(arn) && write(arn) == token)
        .ok_or_else(|| invalid_request(format_args!("Provided nextToken is invalid: {token}")))
}

/// Picks one page out of all entries: those after the one with the ARN `after`, in descending order of their `place`.
/// The second value is the token of the next page.
pub(super) fn page<T, P: Ord>(
    entries: impl Iterator<Item = T>,
    after: Option<&str>,
    length: usize,
    arn: fn(&T) -> &str,
    place: fn(&str) -> P,
) -> (Vec<T>, Option<String>) {
    let after = after.map(place);
    let is_after = |entry: &T| after.as_ref().is_none_or(|after| place(arn(entry)) < *after);
    let mut page: Vec<T> = entries.filter(is_after).collect();
    page.sort_by_key(|entry| Reverse(place(arn(entry))));
    let has_more = page.len() > length;
    page.truncate(length);
    let token = page.last().filter(|_| has_more).map(|entry| write(arn(entry)));
    (page, token)
}
