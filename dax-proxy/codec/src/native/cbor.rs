//! Reads and writes CBOR items, on `minicbor` (docs/internals/dax-protocol.md, "CBOR subset").
//!
//! The reader takes every form that a client may send. The writer uses only what every client takes: definite lengths,
//! the shortest headers, and floats of 64 bits.

use std::borrow::Cow;

use minicbor::data::{Int, Tag, Type};
use minicbor::{Decoder, Encoder};
use stator_model::ApiError;

/// An error is the answer for the client. It is boxed, because it is large and the readers of trees recurse.
pub(super) type Read<T> = Result<T, Box<ApiError>>;

/// One byte of CBOR can become an attribute value, and three a map. The largest item takes less than this when it is parsed.
const PARSED_BYTES_MAX: usize = 80 << 20;
const ELEMENT_BYTES: usize = 64;
const MAP_BYTES: usize = 640;

/// The request is complete, but cannot be understood.
pub(super) fn unreadable(what: &str) -> Box<ApiError> {
    Box::new(ApiError::validation(format!("The request cannot be read: {what}")))
}

/// Reads items one after another.
pub(super) struct Reader<'b> {
    decoder: Decoder<'b>,
    /// The memory used by the containers that were parsed so far.
    parsed_bytes: usize,
}

impl<'b> Reader<'b> {
    pub(super) fn new(bytes: &'b [u8]) -> Self {
        Self { decoder: Decoder::new(bytes), parsed_bytes: 0 }
    }

    /// Whether all items have been read.
    pub(super) fn is_at_end(&self) -> bool {
        self.decoder.position() >= self.decoder.input().len()
    }

    /// The bytes that have not been read.
    pub(super) fn rest(&self) -> &'b [u8] {
        let input = self.decoder.input();
        input.get(self.decoder.position()..).unwrap_or_default()
    }

    /// The type of the next item.
    pub(super) fn kind(&self) -> Read<Type> {
        self.decoder.datatype().map_err(|_| unreadable("an item is missing"))
    }

    /// Text, in one chunk or several.
    pub(super) fn text(&mut self) -> Read<Cow<'b, str>> {
        let bad = |_| unreadable("not a text");
        if self.kind()? == Type::StringIndef {
            let pieces = self.decoder.str_iter().map_err(bad)?;
            return Ok(Cow::Owned(pieces.collect::<Result<String, _>>().map_err(bad)?));
        }
        self.decoder.str().map(Cow::Borrowed).map_err(bad)
    }

    /// Bytes, in one chunk or several.
    pub(super) fn bytes(&mut self) -> Read<Cow<'b, [u8]>> {
        let bad = |_| unreadable("not a byte string");
        if self.kind()? == Type::BytesIndef {
            let pieces = self.decoder.bytes_iter().map_err(bad)?;
            let pieces: Vec<&[u8]> = pieces.collect::<Result<_, _>>().map_err(bad)?;
            return Ok(Cow::Owned(pieces.concat()));
        }
        self.decoder.bytes().map(Cow::Borrowed).map_err(bad)
    }

    /// Bytes that are UTF-8, like the names of tables and indexes.
    pub(super) fn name(&mut self) -> Read<String> {
        self.borrowed_name().map(Cow::into_owned)
    }

    /// As [`Self::name`], without a copy unless the client has sent the name in chunks.
    pub(super) fn borrowed_name(&mut self) -> Read<Cow<'b, str>> {
        let name = match self.bytes()? {
            Cow::Borrowed(bytes) => str::from_utf8(bytes).ok().map(Cow::Borrowed),
            Cow::Owned(bytes) => String::from_utf8(bytes).ok().map(Cow::Owned),
        };
        name.ok_or_else(|| unreadable("a name is not UTF-8"))
    }

    /// An integer of up to 65 bits.
    pub(super) fn integer(&mut self) -> Read<i128> {
        self.decoder.int().map(i128::from).map_err(|_| unreadable("not an integer"))
    }

    /// A boolean, also written as 1 or 0.
    pub(super) fn flag(&mut self) -> Read<bool> {
        if self.kind()? == Type::Bool {
            return self.decoder.bool().map_err(|_| unreadable("not a boolean"));
        }
        Ok(self.integer()? != 0)
    }

    /// A float of 32 or 64 bits.
    pub(super) fn float(&mut self) -> Read<f64> {
        self.decoder.f64().map_err(|_| unreadable("not a float"))
    }

    pub(super) fn tag(&mut self) -> Read<u64> {
        self.decoder.tag().map(|tag| tag.as_u64()).map_err(|_| unreadable("not a tag"))
    }

    /// Whether the next item is null, which is then read.
    pub(super) fn take_null(&mut self) -> Read<bool> {
        let null = matches!(self.kind()?, Type::Null | Type::Undefined);
        if null {
            self.skip()?;
        }
        Ok(null)
    }

    pub(super) fn optional<T>(
        &mut self,
        read: impl FnOnce(&mut Self) -> Read<T>,
    ) -> Read<Option<T>> {
        if self.take_null()? { Ok(None) } else { read(self).map(Some) }
    }

    /// Skips one item.
    pub(super) fn skip(&mut self) -> Read<()> {
        self.decoder.skip().map_err(|_| unreadable("an item is damaged"))
    }

    /// Reads the head of an array, and returns its length. The caller reads the elements.
    pub(super) fn array_of(&mut self) -> Read<u64> {
        match self.decoder.array() {
            Ok(Some(length)) => Ok(length),
            Ok(None) | Err(_) => Err(unreadable("not an array of known length")),
        }
    }

    /// Calls `read` at each element of an array.
    pub(super) fn elements(&mut self, mut read: impl FnMut(&mut Self) -> Read<()>) -> Read<()> {
        let length = self.decoder.array().map_err(|_| unreadable("not an array"))?;
        self.times(length, &mut read)
    }

    /// Calls `read` at each key of a map. `read` takes the key and the value.
    pub(super) fn entries(&mut self, mut read: impl FnMut(&mut Self) -> Read<()>) -> Read<()> {
        let length = self.decoder.map().map_err(|_| unreadable("not a map"))?;
        self.parsed_bytes += MAP_BYTES;
        self.times(length, &mut read)
    }

    fn times(
        &mut self,
        length: Option<u64>,
        read: &mut dyn FnMut(&mut Self) -> Read<()>,
    ) -> Read<()> {
        let mut read = |reader: &mut Self| {
            reader.parsed_bytes += ELEMENT_BYTES;
            match reader.parsed_bytes > PARSED_BYTES_MAX {
                true => Err(unreadable("it has too many values")),
                false => read(reader),
            }
        };
        match length {
            // Each round reads at least a byte or fails, so a wrong length ends with the bytes.
            Some(length) => (0..length).try_for_each(|_| read(self)),
            None => {
                while self.kind()? != Type::Break {
                    read(self)?;
                }
                self.skip_break()
            }
        }
    }

    fn skip_break(&mut self) -> Read<()> {
        self.decoder.set_position(self.decoder.position() + 1);
        Ok(())
    }
}

/// Writes items one after another.
pub(super) struct Writer {
    encoder: Encoder<Vec<u8>>,
}

impl Writer {
    pub(super) fn new() -> Self {
        Self::with_capacity(256)
    }

    pub(super) fn with_capacity(bytes: usize) -> Self {
        Self { encoder: Encoder::new(Vec::with_capacity(bytes)) }
    }

    pub(super) fn finish(self) -> Vec<u8> {
        self.encoder.into_writer()
    }

    // Writing to a vector does not fail, so the results below are ignored.

    pub(super) fn integer(&mut self, value: i128) {
        // Numbers of more than 65 bits are big integers, which the caller writes as such.
        if let Ok(value) = Int::try_from(value) {
            self.encoder.int(value).ok();
        }
    }

    pub(super) fn count(&mut self, value: usize) {
        self.integer(value.try_into().unwrap_or(i128::MAX));
    }

    pub(super) fn text(&mut self, text: &str) {
        self.encoder.str(text).ok();
    }

    pub(super) fn bytes(&mut self, bytes: &[u8]) {
        self.encoder.bytes(bytes).ok();
    }

    pub(super) fn boolean(&mut self, value: bool) {
        self.encoder.bool(value).ok();
    }

    pub(super) fn null(&mut self) {
        self.encoder.null().ok();
    }

    pub(super) fn float(&mut self, value: f64) {
        self.encoder.f64(value).ok();
    }

    pub(super) fn tag(&mut self, tag: u64) {
        self.encoder.tag(Tag::new(tag)).ok();
    }

    pub(super) fn array(&mut self, length: usize) {
        self.encoder.array(length as u64).ok();
    }

    pub(super) fn map(&mut self, length: usize) {
        self.encoder.map(length as u64).ok();
    }

    /// Writes the head of a map that [`Writer::end`] ends.
    pub(super) fn begin_map(&mut self) {
        self.encoder.begin_map().ok();
    }

    pub(super) fn end(&mut self) {
        self.encoder.end().ok();
    }

    /// Items that are already encoded.
    pub(super) fn raw(&mut self, items: &[u8]) {
        self.encoder.writer_mut().extend_from_slice(items);
    }
}
