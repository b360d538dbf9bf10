//! Reads text files that people have saved: manifests, lists of callers, certificates, settings.
//!
//! Editors and shells write several encodings. This module reads UTF-8, with or without a byte-order mark, and UTF-16, which Windows
//! PowerShell writes for `>`. It never guesses: for any other encoding the error says what is wrong.

use std::borrow::Cow;
use std::io::Read as _;
use std::path::Path;

mod utf8_reader;

pub use utf8_reader::{Encoding, Utf8Reader};

/// Unicode's byte-order mark.
const MARK: char = '\u{feff}';

/// Why a file cannot be read as text. The caller adds the path.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum TextError {
    /// The operating system returned an error.
    #[error("cannot be read: {0}")]
    Unreadable(#[from] std::io::Error),
    /// It is longer than the caller allows.
    #[error("is longer than {bytes_max} bytes")]
    TooLarge {
        /// The limit that was passed.
        bytes_max: u64,
    },
    /// A byte is not UTF-8, and the file has no mark of another encoding. Usually it was saved in a Windows code page.
    #[error(
        "is neither UTF-8 nor UTF-16 (byte 0x{byte:02X} in line {line}); save it again as UTF-8"
    )]
    UnknownEncoding {
        /// One-based.
        line: usize,
        /// The first byte that does not fit.
        byte: u8,
    },
    /// The file is UTF-16, and was cut off or joined to something else.
    #[error("begins as UTF-16 but is not valid UTF-16; save it again as UTF-8")]
    BrokenUtf16,
    /// The file is UTF-32, which is too rare to support.
    #[error("is UTF-32; save it again as UTF-8")]
    Utf32,
}

/// Reads a file of at most `bytes_max` bytes as text.
///
/// # Errors
/// [`TextError`].
pub fn read(path: &Path, bytes_max: u64) -> Result<String, TextError> {
    Ok(decode(&read_bytes(path, bytes_max)?)?.into_owned())
}

/// Reads a file of at most `bytes_max` bytes.
///
/// # Errors
/// [`TextError::Unreadable`] and [`TextError::TooLarge`].
pub fn read_bytes(path: &Path, bytes_max: u64) -> Result<Vec<u8>, TextError> {
    let mut bytes = Vec::new();
    let file = std::fs::File::open(path)?;
    file.take(bytes_max.saturating_add(1)).read_to_end(&mut bytes)?;
    if u64::try_from(bytes.len()).unwrap_or(u64::MAX) > bytes_max {
        return Err(TextError::TooLarge { bytes_max });
    }
    Ok(bytes)
}

/// The text in `bytes`, without byte-order marks.
///
/// # Errors
/// [`TextError`], for any encoding other than UTF-8 and UTF-16.
pub fn decode(bytes: &[u8]) -> Result<Cow<'_, str>, TextError> {
    let text = match utf16_unit(bytes)? {
        Some(unit) => Cow::Owned(utf16(bytes, unit)?),
        None => Cow::Borrowed(utf8(bytes)?),
    };
    Ok(without_marks(text))
}

/// Makes a unit of UTF-16 of its two bytes.
type Utf16Unit = fn([u8; 2]) -> u16;

/// Tells by the first four bytes of a text whether it is UTF-16, and in which order its bytes are.
fn utf16_unit(start: &[u8]) -> Result<Option<Utf16Unit>, TextError> {
    Ok(match start {
        [0xFF, 0xFE, 0, 0, ..] | [0, 0, 0xFE, 0xFF, ..] => return Err(TextError::Utf32),
        // UTF-16 without a mark has a zero beside the first letter. The YAML specification recognises it in the same way.
        [0xFF, 0xFE, ..] | [1..=0x7F, 0, ..] => Some(u16::from_le_bytes),
        [0xFE, 0xFF, ..] | [0, 1..=0x7F, ..] => Some(u16::from_be_bytes),
        _ => None,
    })
}

/// Removes spaces, line ends and byte-order marks around `text`, for a key or a name from a file of its own.
#[must_use]
pub fn trimmed(text: &str) -> &str {
    text.trim_matches(|c: char| c.is_whitespace() || c == MARK)
}

fn utf8(bytes: &[u8]) -> Result<&str, TextError> {
    std::str::from_utf8(bytes).map_err(|error| {
        let (before, rest) = bytes.split_at(error.valid_up_to());
        TextError::UnknownEncoding {
            line: before.iter().filter(|byte| **byte == b'\n').count() + 1,
            byte: rest.first().copied().unwrap_or_default(),
        }
    })
}

fn utf16(bytes: &[u8], unit: fn([u8; 2]) -> u16) -> Result<String, TextError> {
    let (pairs, rest) = bytes.as_chunks::<2>();
    let text: Result<String, _> = char::decode_utf16(pairs.iter().copied().map(unit)).collect();
    match text {
        Ok(text) if rest.is_empty() => Ok(text),
        _ => Err(TextError::BrokenUtf16),
    }
}

/// Removes byte-order marks at the start of any line: several files that were joined have one where each of them began.
fn without_marks(text: Cow<'_, str>) -> Cow<'_, str> {
    if !text.contains(MARK) {
        return text;
    }
    let mut line_starts = true;
    let kept = text.chars().filter(|&c| {
        if line_starts && c == MARK {
            return false;
        }
        line_starts = matches!(c, '\n' | '\r');
        true
    });
    Cow::Owned(kept.collect())
}

/// The syntax that a text should have.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Syntax {
    /// JSON.
    Json,
    /// YAML.
    Yaml,
}

/// Why a parser has probably refused `text`, such as a tab or a fence of Markdown. The parser itself only reports an unexpected
/// character.
///
/// `None` if there is no common mistake. The result shows no part of the text.
#[must_use]
pub fn likely_cause(text: &str, syntax: Syntax) -> Option<String> {
    if text.trim().is_empty() {
        return Some("it is empty".to_owned());
    }
    CAUSES.into_iter().find_map(|cause| {
        let mut lines = text.lines().enumerate();
        lines.find_map(|(index, line)| Some(format!("line {} {}", index + 1, cause(line, syntax)?)))
    })
}

/// As [`likely_cause`], for one line of a text whose other lines are good.
#[must_use]
pub fn likely_cause_in_line(line: &str, syntax: Syntax) -> Option<String> {
    CAUSES.into_iter().find_map(|cause| cause(line, syntax))
}

/// The most certain cause comes first.
const CAUSES: [fn(&str, Syntax) -> Option<String>; 4] =
    [fence, tab_indentation, comment_in_json, odd_character];

fn fence(line: &str, _: Syntax) -> Option<String> {
    let line = line.trim_start();
    (line.starts_with("```") || line.starts_with("~~~"))
        .then(|| "is a code fence of Markdown; leave out the lines with it".to_owned())
}

fn tab_indentation(line: &str, syntax: Syntax) -> Option<String> {
    let indentation = line.len() - line.trim_start().len();
    let has_tab = line.get(..indentation)?.contains('\t');
    (syntax == Syntax::Yaml && has_tab && indentation < line.len())
        .then(|| "is indented with a tab, where YAML takes only spaces".to_owned())
}

fn comment_in_json(line: &str, syntax: Syntax) -> Option<String> {
    let line = line.trim_start();
    (syntax == Syntax::Json && (line.starts_with("//") || line.starts_with('#')))
        .then(|| "is a comment, which JSON does not have".to_owned())
}

/// Finds characters from word processors and web pages that only look like those of the syntax.
fn odd_character(line: &str, _: Syntax) -> Option<String> {
    if line.trim_start().starts_with('#') {
        return None;
    }
    let (name, found) = line.chars().find_map(|c| match c {
        '\u{a0}' | '\u{2000}'..='\u{200b}' | '\u{202f}' | '\u{3000}' | MARK => {
            Some(("a non-ASCII space", c))
        }
        '\u{201c}'..='\u{201f}' | '\u{2018}'..='\u{201b}' => Some(("a typographic quote", c)),
        '\u{ff1a}' | '\u{ff0c}' | '\u{ff02}' => Some(("full-width punctuation", c)),
        _ => None,
    })?;
    Some(format!("has {name} (U+{:04X}); type it again", u32::from(found)))
}

#[cfg(test)]
mod tests {
    use super::*;

    const TEXT: &str = "kind: Table # Größe\r\nname: 注文 👍\n";

    fn utf16_bytes(text: &str, unit: fn(u16) -> [u8; 2]) -> Vec<u8> {
        text.encode_utf16().flat_map(unit).collect()
    }

    #[test]
    fn what_editors_and_shells_write_is_read() {
        let marked = format!("{MARK}{TEXT}");
        for bytes in [
            TEXT.as_bytes().to_vec(),
            marked.as_bytes().to_vec(),
            utf16_bytes(&marked, u16::to_le_bytes),
            utf16_bytes(&marked, u16::to_be_bytes),
            utf16_bytes(TEXT, u16::to_le_bytes),
            utf16_bytes(TEXT, u16::to_be_bytes),
            // Two files in one.
            format!("{MARK}{MARK}{TEXT}").into_bytes(),
        ] {
            assert_eq!(decode(&bytes).unwrap(), TEXT, "{bytes:?}");
        }
        assert_eq!(decode(format!("a\n{MARK}b{MARK}").as_bytes()).unwrap(), format!("a\nb{MARK}"));
        for empty in [&b""[..], b"\xEF\xBB\xBF", b"\xFF\xFE"] {
            assert_eq!(decode(empty).unwrap(), "");
        }
    }

    fn check_refused(bytes: &[u8], expected: &str) {
        assert_eq!(decode(bytes).unwrap_err().to_string(), expected);
    }

    #[test]
    fn other_encodings_are_named_and_not_guessed() {
        check_refused(
            b"a: b\n# Gr\xF6\xDFe\n",
            "is neither UTF-8 nor UTF-16 (byte 0xF6 in line 2); save it again as UTF-8",
        );
        check_refused(b"\xFF\xFE\0\0a\0\0\0", "is UTF-32; save it again as UTF-8");
        let broken = "begins as UTF-16 but is not valid UTF-16; save it again as UTF-8";
        check_refused(b"\xFF\xFEa\0b", broken);
        check_refused(b"\xFF\xFEa\0\0\xD8", broken);
    }

    #[test]
    fn a_long_file_is_not_read_to_its_end() {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(file.path(), "12345").unwrap();
        assert_eq!(read(file.path(), 5).unwrap(), "12345");
        let error = read(file.path(), 4).unwrap_err();
        assert_eq!(error.to_string(), "is longer than 4 bytes");
    }

    fn check_cause(text: &str, syntax: Syntax, expected: Option<&str>) {
        assert_eq!(likely_cause(text, syntax).as_deref(), expected, "{text:?}");
    }

    #[test]
    fn the_usual_mishaps_are_named() {
        use Syntax::{Json, Yaml};
        let fence = "line 2 is a code fence of Markdown; leave out the lines with it";
        let tab = "line 2 is indented with a tab, where YAML takes only spaces";
        check_cause(" \n", Yaml, Some("it is empty"));
        check_cause("\n```yaml\na: b\n```\n", Yaml, Some(fence));
        check_cause("a:\n\tb: c\n", Yaml, Some(tab));
        check_cause("{\n\t\"a\": }", Json, None);
        check_cause("// keys\n{}", Json, Some("line 1 is a comment, which JSON does not have"));
        check_cause(
            "# \u{a0}\nkind:\u{a0}Table",
            Yaml,
            Some("line 2 has a non-ASCII space (U+00A0); type it again"),
        );
        check_cause(
            "{\u{201c}a\u{201d}: 1}",
            Json,
            Some("line 1 has a typographic quote (U+201C); type it again"),
        );
        check_cause("a: [", Yaml, None);
    }

    #[test]
    fn a_value_from_a_file_of_its_own_is_trimmed() {
        assert_eq!(trimmed("\u{feff}AKID\r\n"), "AKID");
    }
}
