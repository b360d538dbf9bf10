//! Lets a client that has closed its sending half still get the answer to a GET, as some versions of `nc` do in a health check.
//!
//! hyper takes the end of the input for a client that has gone, and drops its request. That is right for a request that may
//! change something. So the end is hidden from hyper only while a handler answers a GET or HEAD without a body.

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, ready};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

/// A connection whose end of input is hidden while `hides_end` is true.
pub(super) struct HalfClosable<'a, I> {
    io: I,
    hides_end: &'a AtomicBool,
    /// Whether a read has met the end and returned `Pending`. The socket wakes nobody for that read.
    owes_wake: bool,
}

impl<'a, I> HalfClosable<'a, I> {
    pub(super) fn new(io: I, hides_end: &'a AtomicBool) -> Self {
        Self { io, hides_end, owes_wake: false }
    }
}

impl<I: AsyncRead + Unpin> AsyncRead for HalfClosable<'_, I> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let filled = buffer.filled().len();
        ready!(Pin::new(&mut self.io).poll_read(cx, buffer))?;
        self.owes_wake = buffer.filled().len() == filled && self.hides_end.load(Ordering::Relaxed);
        if self.owes_wake { Poll::Pending } else { Poll::Ready(Ok(())) }
    }
}

impl<I: AsyncWrite + Unpin> AsyncWrite for HalfClosable<'_, I> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.io).poll_write(cx, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.io).poll_write_vectored(cx, slices)
    }

    fn is_write_vectored(&self) -> bool {
        self.io.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        ready!(Pin::new(&mut self.io).poll_flush(cx))?;
        // The answer is out, so hyper must read again to find the end.
        if self.owes_wake && !self.hides_end.load(Ordering::Relaxed) {
            self.owes_wake = false;
            cx.waker().wake_by_ref();
        }
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_shutdown(cx)
    }
}
