//! Finds where a value in Ion text ends, without reading it.

use memchr::{memchr2, memmem};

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
        let length = match byte {
            b'{' if rest.starts_with(b"{{") => memmem::find(rest, b"}}").map(|end| end + 2),
            b'{' | b'[' | b'(' => {
                depth += 1;
                Some(1)
            }
            b'}' | b']' | b')' => {
                depth = depth.saturating_sub(1);
                if depth == 0 {
                    return Extent::Ends(at + 1);
                }
                Some(1)
            }
            b'\'' if rest.starts_with(b"'''") => {
                memmem::find(rest.get(3..).unwrap_or_default(), b"'''").map(|end| end + 6)
            }
            b'"' | b'\'' => match quoted_length(rest, byte) {
                Some(0) => return Extent::Broken(at, "a text does not end on its line"),
                length => length,
            },
            b'/' if rest.starts_with(b"//") => memchr2(b'\n', b'\r', rest),
            b'/' if rest.starts_with(b"/*") => comment_length(rest),
            b'$' if rest.starts_with(b"$ion_1_0") => {
                return Extent::Broken(at, "the next item begins before this one has ended");
            }
            _ => Some(1),
        };
        match length {
            Some(length) => at += length,
            None => return Extent::Open,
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
