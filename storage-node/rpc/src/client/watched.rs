//! Ends a connection whose peer has fallen silent.
//!
//! A ping cannot detect silence: on a slow link it queues behind the data. So any received byte counts as a sign of life. So does
//! a write that the socket accepts after it was full, because the peer has then acknowledged earlier bytes.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::time::{Instant, Sleep, sleep};

/// A socket whose reads fail after a silence.
pub(super) struct Watched<S> {
    socket: S,
    silence_max: Duration,
    heard_at: Instant,
    is_full: bool,
    timer: Pin<Box<Sleep>>,
}

impl<S> Watched<S> {
    pub(super) fn new(socket: S, silence_max: Duration) -> Self {
        let timer = Box::pin(sleep(silence_max));
        Self { socket, silence_max, heard_at: Instant::now(), is_full: false, timer }
    }

    fn note_write<T>(&mut self, written: Poll<T>) -> Poll<T> {
        if std::mem::replace(&mut self.is_full, written.is_pending()) && written.is_ready() {
            self.heard_at = Instant::now();
        }
        written
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for Watched<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if let Poll::Ready(read) = Pin::new(&mut self.socket).poll_read(cx, buffer) {
            self.heard_at = Instant::now();
            return Poll::Ready(read);
        }
        loop {
            ready!(self.timer.as_mut().poll(cx));
            let due = self.heard_at + self.silence_max;
            if due <= Instant::now() {
                let error = io::Error::new(io::ErrorKind::TimedOut, "the peer is silent");
                return Poll::Ready(Err(error));
            }
            self.timer.as_mut().reset(due);
        }
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for Watched<S> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        let written = Pin::new(&mut self.socket).poll_write(cx, bytes);
        self.note_write(written)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let written = Pin::new(&mut self.socket).poll_write_vectored(cx, slices);
        self.note_write(written)
    }

    fn is_write_vectored(&self) -> bool {
        self.socket.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.socket).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.socket).poll_shutdown(cx)
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_slow_upload_goes_on_until_the_peer_stops_reading() {
        let (near, mut far) = tokio::io::duplex(1);
        let (mut reader, mut writer) = tokio::io::split(Watched::new(near, Duration::from_secs(6)));
        let began = Instant::now();
        let read_slowly = async {
            for _ in 0..20 {
                sleep(Duration::from_secs(1)).await;
                far.read_u8().await.unwrap();
            }
            std::future::pending().await
        };
        tokio::select! {
            () = read_slowly => {}
            _ = writer.write_all(&[0; 100]) => panic!("the peer has read everything"),
            read = reader.read_u8() => assert_eq!(read.unwrap_err().kind(), io::ErrorKind::TimedOut),
        }
        assert_eq!(began.elapsed().as_secs(), 26);
    }
}
