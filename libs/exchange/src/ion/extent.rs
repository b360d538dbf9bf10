//! Finds where a value in Ion text ends, without reading it.

use memchr::{memchr2, memchr3, memmem};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Extent {
    /// The value has this many bytes.
    Ends(usize),
    /// It goes on behind the text.
    Open,
    /// The reason, and where it lies.
    Broken(usize, &'static str),
}

/// The deepest nesting that is read. DynamoDB allows 32 levels, and the parser of Ion calls itself for each.
const DEPTH_MAX: usize = 64;

/// The most digits that a number is read with. DynamoDB allows 38, and the parser takes very long for very many.
const DIGITS_MAX: usize = 1_000;

/// Measures the struct or list at the beginning of `text`.
pub(super) fn extent(text: &[u8]) -> Extent {
    let mut depth = 0_usize;
    let mut digits = 0;
    let mut at = 0;
    while let Some(&byte) = text.get(at) {
        let rest = text.get(at..).unwrap_or_default();
        digits = if byte.is_ascii_digit() || byte == b'_' { digits + 1 } else { 0 };
        let length = match token(rest) {
            Extent::Ends(length) => length,
            Extent::Open => return Extent::Open,
            Extent::Broken(_, why) => return Extent::Broken(at, why),
        };
        at += length;
        match (byte, length) {
            (b'{' | b'[' | b'(', 1) => depth += 1,
            (b'}' | b']' | b')', _) if depth <= 1 => return Extent::Ends(at),
            (b'}' | b']' | b')', _) => depth -= 1,
            _ => {}
        }
        if depth > DEPTH_MAX {
            return Extent::Broken(at, "the item has too many levels");
        }
        if digits > DIGITS_MAX {
            return Extent::Broken(at, "a number has too many digits");
        }
    }
    Extent::Open
}

/// Measures the text in quotes, comment, blob or clob at the beginning of `text`. Any other byte is
/// a token of its own.
pub(super) fn token(text: &[u8]) -> Extent {
    let length = match text {
        [b'{', b'{', ..] => lob_length(text),
        [b'\'', b'\'', b'\'', ..] => long_quoted_length(text),
        [quote @ (b'"' | b'\''), ..] => quoted_length(text, *quote),
        [b'/', b'/', ..] => memchr2(b'\n', b'\r', text),
        [b'/', b'*', ..] => comment_length(text),
        [b'$', ..] if text.starts_with(b"$ion_1_0") => {
            return Extent::Broken(0, "the next item begins before this one has ended");
        }
        _ => Some(1),
    };
    match length {
        Some(0) => Extent::Broken(0, "a text does not end on its line"),
        Some(length) => Extent::Ends(length),
        None => Extent::Open,
    }
}

/// As [`quoted_length`], for a blob or clob. The quotes of a clob may have brackets in them.
fn lob_length(text: &[u8]) -> Option<usize> {
    let mut at = 2;
    loop {
        at += memchr3(b'}', b'"', b'\'', text.get(at..)?)?;
        match text.get(at..)? {
            [b'}', b'}', ..] => return Some(at + 2),
            rest => match token(rest) {
                Extent::Ends(length) => at += length,
                Extent::Open => return None,
                Extent::Broken(..) => return Some(0),
            },
        }
    }
}

/// The length of a text in three quotes. `None` if there is more to read.
fn long_quoted_length(text: &[u8]) -> Option<usize> {
    let mut at = 3;
    loop {
        at += memchr2(b'\'', b'\\', text.get(at..)?)?;
        match text.get(at..)? {
            [b'\'', b'\'', b'\'', ..] => return Some(at + 3),
            [b'\\', ..] => at += 2,
            _ => at += 1,
        }
    }
}

/// The length of a comment that begins with `/*`. `None` if there is more to read.
pub(super) fn comment_length(text: &[u8]) -> Option<usize> {
    memmem::find(text.get(2..)?, b"*/").map(|end| end + 4)
}

/// The length of a text in quotes. 0 if its line ends first, and `None` if there is more to read.
fn quoted_length(text: &[u8], quote: u8) -> Option<usize> {
    let mut at = 1;
    loop {
        let rest = text.get(at..)?;
        let found = rest.iter().position(|byte| [quote, b'\\', b'\n', b'\r'].contains(byte))?;
        at += found;
        match text.get(at)? {
            b'\\' => at += 2,
            b'\n' | b'\r' => return Some(0),
            _ => return Some(at + 1),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn brackets_in_texts_comments_and_blobs_do_not_count() {
        for value in [
            "{}",
            "{a:[1.,{b:\"}\\\"]\"}],'}':'''x' }\n''' '''''',c:{{aGk//}Q==}} // }\n /* } */ }",
            "[{a:1.}]",
            r#"{a:'''\''' }''',b:{{"}}"}}}"#,
        ] {
            assert_eq!(extent(format!("{value} }} ]").as_bytes()), Extent::Ends(value.len()));
            for end in 0..value.len() {
                assert_eq!(extent(&value.as_bytes()[..end]), Extent::Open, "{}", &value[..end]);
            }
        }
    }

    #[test]
    fn what_would_run_on_is_broken() {
        let check = |text: &str, why| match extent(text.as_bytes()) {
            Extent::Broken(_, found) => assert_eq!(found, why),
            other => panic!("{text}: {other:?}"),
        };
        check("{a:\"b\n\"}", "a text does not end on its line");
        check("{a:{b:1.}\n$ion_1_0 {a:1.}", "the next item begins before this one has ended");
        check(&"[".repeat(100), "the item has too many levels");
        check(&format!("{{a:{}.}}", "1".repeat(2_000)), "a number has too many digits");
    }
}
