//! Long text files, converted to UTF-8 while they are read.

use std::io::{self, Read};

use super::{TextError, Utf16Unit, utf16_unit};

/// The encoding of a text that has no byte-order mark.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub enum Encoding {
    /// UTF-8 or UTF-16, whichever it is.
    #[default]
    Unicode,
    /// The code page of Western European Windows, also called CP1252 or, nearly rightly, Latin-1.
    Windows1252,
}

/// Reads a text that is too long for [`decode`](super::decode).
///
/// Byte-order marks are not removed. UTF-8 is passed on unchecked, so that whoever splits it into lines can name the line that
/// is wrong.
pub struct Utf8Reader<R> {
    source: R,
    form: Form,
    /// What was read from the source and not converted yet.
    raw: Vec<u8>,
    text: Vec<u8>,
    /// How much of `text` the caller has.
    taken: usize,
}

#[derive(Clone, Copy)]
enum Form {
    Utf8,
    Utf16(Utf16Unit),
    Windows1252,
}

/// How much is converted at once.
const CHUNK_BYTES: u64 = 64 * 1024;

impl<R: Read> Utf8Reader<R> {
    /// Reads the first bytes to find out the encoding.
    ///
    /// # Errors
    /// Those of the source, and [`TextError::Utf32`].
    pub fn new(mut source: R, encoding: Encoding) -> Result<Utf8Reader<R>, TextError> {
        let mut start = Vec::new();
        source.by_ref().take(4).read_to_end(&mut start)?;
        let form = match (utf16_unit(&start)?, encoding) {
            (Some(unit), _) => Form::Utf16(unit),
            (None, Encoding::Windows1252) if !start.starts_with(b"\xEF\xBB\xBF") => {
                Form::Windows1252
            }
            (None, _) => Form::Utf8,
        };
        let (raw, text) = match form {
            Form::Utf8 => (Vec::new(), start),
            Form::Utf16(_) | Form::Windows1252 => (start, Vec::new()),
        };
        Ok(Utf8Reader { source, form, raw, text, taken: 0 })
    }

    /// Converts the next piece into `text`, which stays empty only at the end of the source.
    fn convert(&mut self) -> io::Result<()> {
        self.text.clear();
        self.taken = 0;
        while self.text.is_empty() {
            let read = self.source.by_ref().take(CHUNK_BYTES).read_to_end(&mut self.raw)?;
            let used = match self.form {
                Form::Utf8 => 0,
                Form::Utf16(unit) => from_utf16(&self.raw, unit, read == 0, &mut self.text)?,
                Form::Windows1252 => from_windows_1252(&self.raw, &mut self.text),
            };
            self.raw.drain(..used);
            if read == 0 {
                break;
            }
        }
        Ok(())
    }
}

impl<R: Read> Read for Utf8Reader<R> {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        if self.taken == self.text.len() {
            if matches!(self.form, Form::Utf8) {
                return self.source.read(into);
            }
            self.convert()?;
        }
        let mut left = self.text.get(self.taken..).unwrap_or_default();
        let count = left.read(into)?;
        self.taken += count;
        Ok(count)
    }
}

/// Appends the text in `raw` to `text`, and returns how many bytes of `raw` it was. A character that is cut in two stays for the
/// next time.
fn from_utf16(raw: &[u8], unit: Utf16Unit, is_last: bool, text: &mut Vec<u8>) -> io::Result<usize> {
    let broken = || io::Error::new(io::ErrorKind::InvalidData, TextError::BrokenUtf16);
    let (pairs, _) = raw.as_chunks::<2>();
    let is_cut = pairs.last().is_some_and(|pair| matches!(unit(*pair), 0xD800..0xDC00));
    let whole = pairs.len() - usize::from(is_cut);
    for character in char::decode_utf16(pairs.iter().take(whole).copied().map(unit)) {
        let character = character.map_err(|_| broken())?;
        text.extend_from_slice(character.encode_utf8(&mut [0; 4]).as_bytes());
    }
    let used = whole * 2;
    if is_last && used < raw.len() { Err(broken()) } else { Ok(used) }
}

fn from_windows_1252(raw: &[u8], text: &mut Vec<u8>) -> usize {
    /// The characters of the bytes 0x80 to 0x9F, as browsers read them. Every other byte is the character with its number.
    const SPECIAL: [char; 32] = [
        '€', '\u{81}', '‚', 'ƒ', '„', '…', '†', '‡', 'ˆ', '‰', 'Š', '‹', 'Œ', '\u{8d}', 'Ž',
        '\u{8f}', '\u{90}', '‘', '’', '“', '”', '•', '–', '—', '˜', '™', 'š', '›', 'œ', '\u{9d}',
        'ž', 'Ÿ',
    ];
    for byte in raw {
        let special = byte.checked_sub(0x80).and_then(|at| SPECIAL.get(usize::from(at)));
        let character = special.map_or_else(|| char::from(*byte), |special| *special);
        text.extend_from_slice(character.encode_utf8(&mut [0; 4]).as_bytes());
    }
    raw.len()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Gives one byte at a time, as a slow pipe may.
    struct Drops<'a>(&'a [u8]);

    impl Read for Drops<'_> {
        fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
            let count = into.len().min(1);
            self.0.read(into.get_mut(..count).unwrap_or_default())
        }
    }

    fn read(bytes: &[u8], encoding: Encoding) -> io::Result<String> {
        let mut text = String::new();
        let mut reader = Utf8Reader::new(Drops(bytes), encoding).map_err(io::Error::other)?;
        reader.read_to_string(&mut text).map(|_| text)
    }

    #[test]
    fn a_long_text_is_read_like_a_short_one() {
        let text = "id;Größe\r\n1;👍 注文\r\n".repeat(20_000);
        let marked = format!("\u{feff}{text}");
        let utf16 = |text: &str, bytes: fn(u16) -> [u8; 2]| -> Vec<u8> {
            text.encode_utf16().flat_map(bytes).collect()
        };
        let check = |bytes: &[u8], expected: &str| {
            let mut found = String::new();
            let mut reader = Utf8Reader::new(bytes, Encoding::Unicode).unwrap();
            reader.read_to_string(&mut found).unwrap();
            assert!(found == expected, "{:?}", bytes.first_chunk::<8>());
        };
        check(text.as_bytes(), &text);
        check(marked.as_bytes(), &marked);
        check(&utf16(&marked, u16::to_le_bytes), &marked);
        check(&utf16(&marked, u16::to_be_bytes), &marked);
        check(&utf16(&text, u16::to_le_bytes), &text);
        check(b"", "");
    }

    #[test]
    fn a_character_may_arrive_in_pieces() {
        let bytes: Vec<u8> = "a👍b".encode_utf16().flat_map(u16::to_le_bytes).collect();
        assert_eq!(read(&bytes, Encoding::Unicode).unwrap(), "a👍b");
    }

    #[test]
    fn utf_16_that_breaks_off_is_an_error() {
        for bytes in [&b"a\0b"[..], b"a\0\x3d\xd8", b"a\0\0\xdcb\0"] {
            let error = read(bytes, Encoding::Unicode).unwrap_err();
            assert_eq!(
                error.to_string(),
                "begins as UTF-16 but is not valid UTF-16; save it again as UTF-8"
            );
        }
    }

    #[test]
    fn windows_1252_is_read_when_named_and_nothing_else_is_marked() {
        let read = |bytes: &[u8]| read(bytes, Encoding::Windows1252).unwrap();
        assert_eq!(read(b"Gr\xF6\xDFe \x80 5 \x93x\x94 \xFF"), "Größe € 5 “x” ÿ");
        assert_eq!(read("\u{feff}Größe".as_bytes()), "\u{feff}Größe");
        assert_eq!(read(b"\xFF\xFEa\0"), "\u{feff}a");
    }
}
