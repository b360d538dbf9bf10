//! Which table pays for a request that is not parsed yet.
//!
//! A large request reserves memory before it is read (ADR 0037), and a flood is refused before it is verified (ADR 0066). So this
//! file searches the first bytes for a table's name. A wrong or missing name only changes the request's place in a queue.

use stator_kit::memory::Payer;
use xxhash_rust::xxh3::xxh3_64;

/// The members that name a table, each with the punctuation before the name.
const MEMBERS: [(&str, &str); 2] = [("\"RequestItems\"", ":{\""), ("\"TableName\"", ":\"")];
/// The search ends here, so that it costs the same for every size of request.
const SEARCHED_BYTES_MAX: usize = 4 * 1024;

/// Returns the payer for the requests on the table `name`.
pub fn payer_of_table(name: &str) -> Payer {
    Payer(xxh3_64(name.as_bytes()))
}

/// Returns the payer for a request whose body begins with `start`. Requests that name no table there share one payer.
pub(crate) fn payer_of_body(start: &[u8]) -> Payer {
    named_table(start).map(payer_of_table).unwrap_or_default()
}

/// Returns the first table that a body names near its `start`.
pub fn named_table(start: &[u8]) -> Option<&str> {
    let start = start.get(..SEARCHED_BYTES_MAX).unwrap_or(start);
    let text = start.utf8_chunks().next()?.valid();
    MEMBERS.into_iter().find_map(|(member, between)| name_after(text, member, between))
}

/// Inside a JSON string, quotes are escaped and so never match.
fn name_after<'a>(text: &'a str, member: &str, punctuation: &str) -> Option<&'a str> {
    text.match_indices(member).find_map(|(at, _)| {
        let rest = text.get(at + member.len()..)?;
        let name =
            punctuation.chars().try_fold(rest, |rest, it| rest.trim_start().strip_prefix(it))?;
        Some(name.split_once('"')?.0)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_table_is_found_behind_attributes_and_text_that_look_like_its_member() {
        for body in [
            r#"{"TableName":"a","Item":{"#,
            r#"{"Item": {"TableName": {"S": "b"}}, "TableName": "a"}"#,
            r#"{"Item":{"x":{"S":"\"TableName\":\"b\""}},"TableName":"a"}"#,
            r#"{"TransactItems":[{"Put":{"TableName":"a"}}]}"#,
            r#"{"RequestItems": {"a": [], "b": []}}"#,
        ] {
            assert_eq!(payer_of_body(body.as_bytes()), payer_of_table("a"), "{body}");
        }
        let cut_in_a_character = b"{\"TableName\":\"a\",\"Item\":{\"\xc3";
        assert_eq!(payer_of_body(cut_in_a_character), payer_of_table("a"));
        for body in [&br#"{"Statement":"SELECT * FROM a"}"#[..], br#"{"TableName":"a"#, b"\x1f\x8b"]
        {
            assert_eq!(payer_of_body(body), Payer::default());
        }
    }
}
