//! The head of a request in the plain form that SDKs send, read in place.

use std::mem::MaybeUninit;

use http::request::Parts;
use http::{HeaderName, HeaderValue, Method, Request};
use httparse::{Header, Status};

/// The most headers of a plain request. SDKs send about a dozen.
const HEADERS_MAX: usize = 32;

/// The headers of `POST / HTTP/1.1` with one `Content-Length`, on a connection that stays open.
#[derive(Clone, Copy)]
pub struct Head<'a>(&'a [Header<'a>]);

/// What the bytes at the start of a buffer are.
pub(super) enum Form<'a> {
    /// They may become a plain head.
    Partial,
    Plain {
        head: Head<'a>,
        head_bytes: usize,
        body_bytes: usize,
    },
    /// Anything else, valid or not. Only hyper knows where it ends.
    Other,
}

/// Space for the headers of one request.
pub(super) type Slots<'a> = [MaybeUninit<Header<'a>>; HEADERS_MAX];

pub(super) fn slots<'a>() -> Slots<'a> {
    [const { MaybeUninit::uninit() }; HEADERS_MAX]
}

/// Reads the head at the start of `bytes`. A plain one has at most `head_bytes_max`.
pub(super) fn parse<'a>(
    bytes: &'a [u8],
    slots: &'a mut Slots<'a>,
    head_bytes_max: usize,
) -> Form<'a> {
    let mut request = httparse::Request::new(&mut []);
    let head_bytes = match request.parse_with_uninit_headers(bytes, slots) {
        Ok(Status::Complete(length)) if length < head_bytes_max => length,
        Ok(Status::Partial) if bytes.len() < head_bytes_max => return Form::Partial,
        Ok(_) | Err(_) => return Form::Other,
    };
    let is_plain =
        (request.method, request.path, request.version) == (Some("POST"), Some("/"), Some(1));
    let head = Head(request.headers);
    match head.body_bytes().filter(|_| is_plain) {
        Some(body_bytes) => Form::Plain { head, head_bytes, body_bytes },
        None => Form::Other,
    }
}

impl<'a> Head<'a> {
    /// Shows `read` the head and the body of a plain request; `None` for any other bytes.
    #[cfg(test)]
    pub(crate) fn read<T>(bytes: &[u8], read: impl FnOnce(Head<'_>, &[u8]) -> T) -> Option<T> {
        let mut slots = slots();
        let Form::Plain { head, head_bytes, .. } = parse(bytes, &mut slots, usize::MAX) else {
            return None;
        };
        Some(read(head, bytes.get(head_bytes..)?))
    }

    /// Returns the first value of the header `name`.
    #[must_use]
    pub fn get(self, name: &str) -> Option<&'a [u8]> {
        self.get_all(name).next()
    }

    /// Returns the values of the header `name`, in their order.
    pub fn get_all(self, name: &str) -> impl Iterator<Item = &'a [u8]> {
        let named = self.0.iter().filter(move |header| header.name.eq_ignore_ascii_case(name));
        named.map(|header| header.value)
    }

    /// Returns the names of all headers, as the client has spelt them.
    pub fn names(self) -> impl Iterator<Item = &'a str> {
        self.0.iter().map(|header| header.name)
    }

    /// Returns the head as hyper would pass it to a handler. It allocates for every header.
    #[must_use]
    pub fn to_parts(self) -> Option<Parts> {
        let (mut parts, ()) = Request::new(()).into_parts();
        parts.method = Method::POST;
        parts.headers.reserve(self.0.len());
        for Header { name, value } in self.0 {
            let name = HeaderName::from_bytes(name.as_bytes()).ok()?;
            parts.headers.append(name, HeaderValue::from_bytes(value).ok()?);
        }
        Some(parts)
    }

    /// Returns the length of the body; `None` if any header may change how the message or the connection ends.
    fn body_bytes(self) -> Option<usize> {
        let mut length = None;
        for Header { name, value } in self.0 {
            let is = |known: &str| name.eq_ignore_ascii_case(known);
            if is("content-length") {
                let is_number = value.iter().all(u8::is_ascii_digit) && length.is_none();
                length =
                    Some(str::from_utf8(value).ok()?.parse::<u32>().ok().filter(|_| is_number)?);
            } else if is("transfer-encoding")
                || is("expect")
                || is("upgrade")
                || (is("connection") && !value.eq_ignore_ascii_case(b"keep-alive"))
            {
                return None;
            }
        }
        usize::try_from(length?).ok()
    }
}
