//! RESP, as far as Redis `GET`, `MGET` and `SET` need it.

use bytes::Bytes;

use super::Parsed;

/// Returns the serialised command `SET key value`.
#[must_use]
pub fn set(key: &str, value: &[u8]) -> Bytes {
    command(&[b"SET", key.as_bytes(), value])
}

/// Returns the serialised command `GET key`.
#[must_use]
pub fn get(key: &str) -> Bytes {
    command(&[b"GET", key.as_bytes()])
}

/// Returns a serialised command: its name, and then its arguments.
#[must_use]
pub fn command(words: &[&[u8]]) -> Bytes {
    let mut request = format!("*{}\r\n", words.len()).into_bytes();
    for word in words {
        request.extend([format!("${}\r\n", word.len()).as_bytes(), word, b"\r\n"].concat());
    }
    request.into()
}

/// Knows simple strings, errors, integers, bulk strings and arrays. An error or a missing value is no success.
#[must_use]
pub fn parse(buffer: &[u8]) -> Option<Parsed> {
    let line = buffer.windows(2).position(|pair| pair == b"\r\n")?;
    let head = buffer.get(1..line)?;
    match buffer.first()? {
        b'$' => {
            let size: i64 = std::str::from_utf8(head).ok()?.parse().ok()?;
            let Ok(size) = usize::try_from(size) else {
                return Some(Parsed { length: line + 2, success: false });
            };
            let length = line + 2 + size + 2;
            (buffer.len() >= length).then_some(Parsed { length, success: true })
        }
        b'*' => {
            let count: usize = std::str::from_utf8(head).ok()?.parse().ok()?;
            (0..count).try_fold(Parsed { length: line + 2, success: true }, |all, _| {
                let Parsed { length, success } = parse(buffer.get(all.length..)?)?;
                Some(Parsed { length: all.length + length, success: all.success && success })
            })
        }
        kind => Some(Parsed { length: line + 2, success: *kind != b'-' }),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn answers_end_where_they_end() {
        let check = |bytes: &[u8], expected: Option<(usize, bool)>| {
            let parsed = parse(bytes).map(|parsed| (parsed.length, parsed.success));
            assert_eq!(parsed, expected, "{bytes:?}");
        };
        check(b"+OK\r\n", Some((5, true)));
        check(b"-ERR\r\n", Some((6, false)));
        check(b"$-1\r\n", Some((5, false)));
        check(b"$3\r\nabc\r\n+", Some((9, true)));
        check(b"$3\r\nabc\r", None);
        check(b"$3", None);
        check(b"*2\r\n$1\r\na\r\n$-1\r\n", Some((16, false)));
        check(b"*2\r\n$1\r\na\r\n", None);
        check(b"", None);
    }
}
