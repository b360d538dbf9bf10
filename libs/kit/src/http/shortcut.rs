//! Answers plain requests before hyper sees them, if that needs no wait (ADR 0094).
//!
//! A [`Switch`] owns the connection, and hyper reads and writes through it. Between two requests, the switch reads the next one
//! itself, and offers it to the [`Shortcut`]. If that declines, the switch lends the connection to hyper for exactly that request.
//! A request that is not [plain](super::head) gives hyper the connection for good. So hyper decides about every malformed or
//! unusual message, and the shortcut changes only how fast an answer comes.

#[cfg(test)]
mod tests;

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use super::head::{self, Form, Head};
use super::reply::Reply;
use crate::memory::{BUFFER_BYTES, Budget};

/// The first size of the input buffer. It grows up to [`BUFFER_BYTES`]; hyper reads longer requests.
const INPUT_BYTES: usize = 2 * 1024;

/// Answers requests of one connection at once.
pub trait Shortcut {
    /// Completes `reply` and returns `true`, or declines. The handler then gets the request, so declining must have no effect.
    fn answer(&mut self, head: Head<'_>, body: &[u8], reply: &mut Reply) -> bool;
}

/// What takes turns with hyper on a connection.
pub(super) trait Turns {
    /// Serves requests until it is hyper's turn, and calls `on_answer` for each. If `is_closing`, it begins no other.
    fn poll_own(
        &self,
        cx: &mut Context<'_>,
        is_closing: bool,
        on_answer: impl Fn(),
    ) -> Poll<io::Result<()>>;

    /// Whether hyper's turn is over.
    fn has_turn(&self) -> bool;

    /// Whether bytes have been read that hyper has not seen.
    fn has_input(&self) -> bool;

    /// Records that the handler has given hyper its response.
    fn handled(&self);
}

/// Leaves the whole connection to hyper.
pub(super) struct HyperAlone;

/// A connection that a shortcut and hyper use in turn. One task does both, so the lock is never contended.
pub(super) struct Switch<I, S>(Mutex<Line<I, S>>);

struct Line<I, S> {
    io: I,
    shortcut: S,
    /// The bytes in `start..end` have been read, and neither answered nor passed to hyper.
    input: Vec<u8>,
    start: usize,
    end: usize,
    head_bytes_max: usize,
    reply: Reply,
    turn: Turn,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Turn {
    /// The switch reads the next request.
    Reading,
    /// The switch sends the shortcut's response.
    Replying,
    /// hyper serves one request, of which it has not read `unread` bytes. The turn ends when it has flushed the response.
    Lent { unread: usize, is_handled: bool },
    /// hyper has the connection for good.
    Given,
}

impl Turns for HyperAlone {
    fn poll_own(&self, _: &mut Context<'_>, _: bool, _: impl Fn()) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn has_turn(&self) -> bool {
        false
    }

    fn has_input(&self) -> bool {
        false
    }

    fn handled(&self) {}
}

impl<I, S> Switch<I, S> {
    pub(super) fn new(io: I, shortcut: S, head_bytes_max: usize, budget: &Budget) -> Self {
        Self(Mutex::new(Line {
            io,
            shortcut,
            input: vec![0; INPUT_BYTES],
            start: 0,
            end: 0,
            head_bytes_max: head_bytes_max.min(BUFFER_BYTES),
            reply: Reply::new(budget),
            turn: Turn::Reading,
        }))
    }
}

impl<I: AsyncRead + AsyncWrite + Unpin, S: Shortcut> Turns for Switch<I, S> {
    fn poll_own(
        &self,
        cx: &mut Context<'_>,
        is_closing: bool,
        on_answer: impl Fn(),
    ) -> Poll<io::Result<()>> {
        let mut line = self.0.lock();
        loop {
            line.turn = match line.turn {
                Turn::Lent { .. } | Turn::Given => return Poll::Ready(Ok(())),
                Turn::Reading if is_closing => Turn::Given,
                Turn::Reading => match line.next_turn() {
                    Some(turn) => turn,
                    // hyper then reads the end of the stream, too, and knows whether a request is cut off.
                    None if ready!(line.poll_fill(cx))? == 0 => Turn::Given,
                    None => Turn::Reading,
                },
                Turn::Replying => {
                    on_answer();
                    ready!(line.poll_reply(cx))?;
                    Turn::Reading
                }
            };
        }
    }

    fn has_turn(&self) -> bool {
        self.0.lock().turn == Turn::Reading
    }

    fn has_input(&self) -> bool {
        !self.0.lock().buffered().is_empty()
    }

    fn handled(&self) {
        if let Turn::Lent { is_handled, .. } = &mut self.0.lock().turn {
            *is_handled = true;
        }
    }
}

impl<I: AsyncRead + AsyncWrite + Unpin, S: Shortcut> Line<I, S> {
    /// Decides about the request at the start of the input. `None`: it needs more bytes.
    fn next_turn(&mut self) -> Option<Turn> {
        let input = self.input.get(self.start..self.end).filter(|input| !input.is_empty())?;
        let mut slots = head::slots();
        let (head, head_bytes, length) = match head::parse(input, &mut slots, self.head_bytes_max) {
            Form::Partial => return None,
            Form::Other => return Some(Turn::Given),
            Form::Plain { head, head_bytes, body_bytes } => {
                (head, head_bytes, head_bytes.saturating_add(body_bytes))
            }
        };
        let lent = Turn::Lent { unread: length, is_handled: false };
        if length > BUFFER_BYTES {
            return Some(lent);
        }
        if !self.shortcut.answer(head, input.get(head_bytes..length)?, &mut self.reply) {
            self.reply.clear();
            return Some(lent);
        }
        self.start += length;
        Some(Turn::Replying)
    }

    fn poll_reply(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        while !self.reply.unsent().is_empty() {
            match ready!(Pin::new(&mut self.io).poll_write(cx, self.reply.unsent()))? {
                0 => return Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
                bytes => self.reply.sent(bytes),
            }
        }
        ready!(Pin::new(&mut self.io).poll_flush(cx))?;
        self.reply.clear();
        Poll::Ready(Ok(()))
    }

    /// Reads more input, and returns its length. The input is shorter than [`BUFFER_BYTES`] before.
    fn poll_fill(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<usize>> {
        self.input.copy_within(self.start..self.end, 0);
        (self.start, self.end) = (0, self.end - self.start);
        if self.end == self.input.len() {
            self.input.resize(2 * self.end, 0);
        }
        let mut space = ReadBuf::new(self.input.split_at_mut(self.end).1);
        ready!(Pin::new(&mut self.io).poll_read(cx, &mut space))?;
        self.end += space.filled().len();
        Poll::Ready(Ok(space.filled().len()))
    }

    fn buffered(&self) -> &[u8] {
        self.input.get(self.start..self.end).unwrap_or_default()
    }

    /// Passes at most `bytes_max` of the input to hyper, and returns their number.
    fn pass(&mut self, to: &mut ReadBuf<'_>, bytes_max: usize) -> usize {
        let buffered = self.buffered();
        let length = buffered.len().min(to.remaining()).min(bytes_max);
        to.put_slice(buffered.split_at(length).0);
        self.start += length;
        length
    }

    /// Reads for hyper, but never past the request that it was lent.
    fn poll_read(&mut self, cx: &mut Context<'_>, to: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let is_empty = self.buffered().is_empty();
        let (unread, is_handled) = match self.turn {
            // The connection's task polls the switch next.
            Turn::Reading | Turn::Replying => return Poll::Pending,
            Turn::Given if is_empty => return Pin::new(&mut self.io).poll_read(cx, to),
            Turn::Given => {
                self.pass(to, usize::MAX);
                return Poll::Ready(Ok(()));
            }
            Turn::Lent { unread, is_handled } => (unread, is_handled),
        };
        let length = if is_empty && unread >= to.remaining() {
            let before = to.filled().len();
            ready!(Pin::new(&mut self.io).poll_read(cx, to))?;
            to.filled().len() - before
        } else if is_empty && ready!(self.poll_fill(cx))? == 0 {
            // hyper reads on while the handler runs, and drops it when the client has closed the connection.
            0
        } else if unread == 0 {
            // The next request waits for its turn.
            return Poll::Pending;
        } else {
            self.pass(to, unread)
        };
        self.turn = Turn::Lent { unread: unread - length, is_handled };
        Poll::Ready(Ok(()))
    }
}

impl<I: AsyncRead + AsyncWrite + Unpin, S: Shortcut> AsyncRead for &Switch<I, S> {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        to: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        self.0.lock().poll_read(cx, to)
    }
}

impl<I: AsyncWrite + Unpin, S> AsyncWrite for &Switch<I, S> {
    fn poll_write(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.0.lock().io).poll_write(cx, bytes)
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.0.lock().io).poll_write_vectored(cx, slices)
    }

    fn is_write_vectored(&self) -> bool {
        self.0.lock().io.is_write_vectored()
    }

    /// hyper queues a response with a complete body in one step, and flushes when it has written its whole queue.
    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let mut line = self.0.lock();
        ready!(Pin::new(&mut line.io).poll_flush(cx))?;
        match line.turn {
            Turn::Lent { unread: 0, is_handled: true } => line.turn = Turn::Reading,
            // The handler has not read the whole body. hyper drains it, or closes the connection.
            Turn::Lent { is_handled: true, .. } => line.turn = Turn::Given,
            Turn::Lent { .. } | Turn::Reading | Turn::Replying | Turn::Given => {}
        }
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let mut line = self.0.lock();
        line.turn = Turn::Given;
        Pin::new(&mut line.io).poll_shutdown(cx)
    }
}
