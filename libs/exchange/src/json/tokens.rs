//! Cuts JSON into tokens, without reading or checking them.

use memchr::memchr2;

/// The tokens of `json` without the blanks between them: each bracket, comma and colon, each string
/// with its quotes, and each word or number.
pub(crate) fn tokens(json: &[u8]) -> impl Iterator<Item = &[u8]> {
    let is_sign = |byte: &u8| matches!(byte, b'{' | b'}' | b'[' | b']' | b',' | b':');
    let mut rest = json;
    std::iter::from_fn(move || {
        rest = rest.trim_ascii_start();
        let length = match rest.split_first()? {
            (b'"', behind) => string_length(behind),
            (first, _) if is_sign(first) => 0,
            (_, behind) => {
                let is_end = |byte: &u8| is_sign(byte) || byte.is_ascii_whitespace();
                behind.iter().position(is_end).unwrap_or(behind.len())
            }
        };
        rest.split_off(..=length)
    })
}

/// The length of a string with its closing quote, from behind its opening quote.
pub(super) fn string_length(text: &[u8]) -> usize {
    let mut at = 0;
    while let Some(found) = text.get(at..).and_then(|rest| memchr2(b'"', b'\\', rest)) {
        at += found;
        if text.get(at) == Some(&b'"') {
            return at + 1;
        }
        at += 2;
    }
    text.len()
}
