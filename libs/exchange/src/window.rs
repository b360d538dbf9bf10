//! A window on a long stream: what was read and not used yet.

use std::io::{self, Read};

use memchr::{memchr2, memchr2_iter};

/// The most bytes of text that one row may have; a longer one is bad. An item of 400 KB stays far below, also when it is
/// indented and written with escapes.
pub const ROW_BYTES_MAX: usize = 16 * 1024 * 1024;

/// What is read at once.
const CHUNK_BYTES: usize = 256 * 1024;

/// How far the end of a line is searched. A file may be one line.
pub(crate) const LINE_BYTES_MAX: usize = CHUNK_BYTES;

/// The unused part of what was read, and where in the file it begins.
pub(crate) struct Window<'s> {
    /// `None` after its end or failure.
    source: Option<Box<dyn Read + Send + 's>>,
    bytes: Vec<u8>,
    /// Where in `bytes` the unused part begins.
    start: usize,
    position: u64,
    line: u64,
    column: usize,
    /// The last used byte was a carriage return, so a line feed now belongs to the same line end.
    is_after_return: bool,
    /// How much was searched for the ends of values that have none.
    bytes_wasted: u64,
    failure: Option<io::Error>,
    /// The least size of the next read.
    read_bytes: usize,
}

impl<'s> Window<'s> {
    pub(crate) fn new(source: Box<dyn Read + Send + 's>) -> Window<'s> {
        Window {
            source: Some(source),
            bytes: Vec::new(),
            start: 0,
            position: 0,
            line: 1,
            column: 0,
            is_after_return: false,
            bytes_wasted: 0,
            failure: None,
            read_bytes: CHUNK_BYTES,
        }
    }

    /// Lets the first buffer end after so many bytes.
    #[cfg(test)]
    pub(crate) fn with_first_read(self, read_bytes: usize) -> Self {
        Self { read_bytes, ..self }
    }

    /// What was read and not used yet.
    pub(crate) fn rest(&self) -> &[u8] {
        self.bytes.get(self.start..).unwrap_or_default()
    }

    /// The line on which the window begins, from one. A line ends with a line feed, a carriage return, or both.
    pub(crate) fn line(&self) -> u64 {
        self.line
    }

    /// The bytes before the window on its line.
    pub(crate) fn column(&self) -> usize {
        self.column
    }

    /// The bytes that were used so far.
    pub(crate) fn bytes_used(&self) -> u64 {
        self.position
    }

    /// What was used behind that place, as far as it is still at hand.
    pub(crate) fn text_behind(&self, bytes_used: u64) -> &[u8] {
        let count = usize::try_from(self.position.saturating_sub(bytes_used));
        let start = self.start.saturating_sub(count.unwrap_or(usize::MAX));
        self.bytes.get(start..self.start).unwrap_or_default()
    }

    /// Whether the window reaches to the end of the file.
    pub(crate) fn is_last(&self) -> bool {
        self.source.is_none()
    }

    /// Whether the source failed, so that the end of the window is not the end of the file.
    pub(crate) fn has_failed(&self) -> bool {
        self.failure.is_some()
    }

    pub(crate) fn take_failure(&mut self) -> Option<io::Error> {
        self.failure.take()
    }

    /// Reads more behind the window. `false` if there is no more.
    ///
    /// Each time it reads as much as the window has, up to the longest row. So a row that is
    /// scanned anew each time costs no more than twice its length.
    pub(crate) fn read_more(&mut self) -> bool {
        let Some(source) = &mut self.source else { return false };
        self.bytes.drain(..self.start);
        self.start = 0;
        let before = self.bytes.len();
        let least = std::mem::replace(&mut self.read_bytes, CHUNK_BYTES);
        let wanted = before.min(ROW_BYTES_MAX.saturating_sub(before)).max(least);
        self.bytes.reserve_exact(wanted);
        let mut chunk = source.take(u64::try_from(wanted).unwrap_or(u64::MAX));
        match chunk.read_to_end(&mut self.bytes) {
            Ok(count) if count == wanted => {}
            Ok(_) => self.source = None,
            Err(error) => {
                self.failure = Some(error);
                self.source = None;
            }
        }
        self.bytes.len() > before
    }

    /// Reads until the window has `count` bytes, or reaches to the end of the file.
    pub(crate) fn fill(&mut self, count: usize) {
        while self.rest().len() < count && self.read_more() {}
    }

    /// Reads until the window has the end of its first line, and returns that line without its end. Of a long line it returns only
    /// [`LINE_BYTES_MAX`].
    pub(crate) fn first_line(&mut self) -> &[u8] {
        let length = loop {
            let text = self.rest().get(..LINE_BYTES_MAX).unwrap_or_else(|| self.rest());
            let (end, length) = (memchr2(b'\n', b'\r', text), text.len());
            if end.is_some() || length == LINE_BYTES_MAX || !self.read_more() {
                break end.unwrap_or(length);
            }
        };
        self.rest().get(..length).unwrap_or_default()
    }

    /// Moves the beginning of the window.
    pub(crate) fn advance(&mut self, count: usize) {
        let rest = self.rest();
        let used = rest.get(..count).unwrap_or(rest);
        let (count, last) = (used.len(), used.last().copied());
        let (mut lines, mut column) = (0, self.column + count);
        for at in memchr2_iter(b'\n', b'\r', used) {
            let is_second = used.get(at) == Some(&b'\n')
                && match at.checked_sub(1) {
                    Some(before) => used.get(before) == Some(&b'\r'),
                    None => self.is_after_return,
                };
            lines += u64::from(!is_second);
            column = count - at - 1;
        }
        if last.is_some() {
            self.is_after_return = last == Some(b'\r');
        }
        self.start += count;
        self.position += u64::try_from(count).unwrap_or(0);
        self.line += lines;
        self.column = column;
    }

    /// How far behind the beginning the end of a row is searched.
    ///
    /// A value that lacks its closing quote or bracket is searched far into the rows behind it, and then the next one may be, too. So all
    /// searches in vain are held to a multiple of what was read, except for a small part of each.
    pub(crate) fn reach(&self) -> usize {
        reach(self.position, self.bytes_wasted)
    }

    /// Notes that a value had no end in this many bytes.
    pub(crate) fn waste(&mut self, count: usize) {
        let count = u64::try_from(count).unwrap_or(u64::MAX);
        self.bytes_wasted = self.bytes_wasted.saturating_add(count);
    }

    /// Moves to the next line.
    pub(crate) fn skip_line(&mut self) {
        self.skip_line_with(|_| {});
    }

    /// Moves to the next line, and shows the skipped text to `see`, part by part.
    pub(crate) fn skip_line_with(&mut self, mut see: impl FnMut(&[u8])) {
        loop {
            let rest = self.rest();
            let end = memchr2(b'\n', b'\r', rest);
            let count = match end.and_then(|at| rest.get(at..)) {
                Some(end) if end.starts_with(b"\r\n") => rest.len() - end.len() + 2,
                Some(end) => rest.len() - end.len() + 1,
                None => rest.len(),
            };
            see(rest.get(..count).unwrap_or_default());
            self.advance(count);
            if end.is_some() || !self.read_more() {
                return;
            }
        }
    }
}

fn reach(position: u64, bytes_wasted: u64) -> usize {
    const FREE_BYTES: u64 = 4 * ROW_BYTES_MAX as u64;
    const TIMES_MAX: u64 = 16;
    const LEAST: usize = 1024;
    let allowed = FREE_BYTES.saturating_add(position.saturating_mul(TIMES_MAX));
    let left = usize::try_from(allowed.saturating_sub(bytes_wasted)).unwrap_or(usize::MAX);
    left.clamp(LEAST, ROW_BYTES_MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn window(text: &str) -> Window<'_> {
        let mut window = Window::new(Box::new(text.as_bytes()));
        while window.read_more() {}
        window
    }

    #[test]
    fn lines_are_counted_whatever_ends_them() {
        let mut window = window("a\nb\r\nc\rd\r\n\r\ne");
        let mut lines = Vec::new();
        while !window.rest().is_empty() {
            lines.push((window.rest().first().copied().map(char::from).unwrap(), window.line()));
            window.skip_line();
        }
        assert_eq!(lines, [('a', 1), ('b', 2), ('c', 3), ('d', 4), ('\r', 5), ('e', 6)]);
    }

    #[test]
    fn a_line_end_may_be_used_in_two_steps() {
        let mut window = window("ab\r\n  cd");
        window.advance(3);
        assert_eq!((window.line(), window.column()), (2, 0));
        window.advance(3);
        assert_eq!((window.line(), window.column(), window.position), (2, 2, 6));
    }

    #[test]
    fn what_came_before_a_failure_is_kept() {
        struct Fails;
        impl Read for Fails {
            fn read(&mut self, _: &mut [u8]) -> io::Result<usize> {
                Err(io::Error::other("gone"))
            }
        }
        let mut window = Window::new(Box::new(b"abc".chain(Fails)));
        assert!(window.read_more());
        assert_eq!(window.rest(), b"abc");
        assert!(window.is_last() && window.has_failed() && !window.read_more());
        assert_eq!(window.take_failure().unwrap().to_string(), "gone");
    }

    #[test]
    fn searches_in_vain_do_not_add_up() {
        assert_eq!(reach(0, 0), ROW_BYTES_MAX);
        assert_eq!(reach(0, 1 << 40), 1024);
        assert_eq!(reach(1 << 20, 64 << 20), 16 << 20);
        assert_eq!(reach(1 << 20, 79 << 20), 1 << 20);
    }
}
