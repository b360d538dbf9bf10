//! Reads and writes the frames of one connection, and detects a dead peer. Both ends use it.

use std::io;
use std::sync::atomic::{AtomicU8, Ordering};
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use parking_lot::Mutex;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, ReadHalf, WriteHalf};
use tokio::sync::Notify;

use super::frame::{self, Header};
use crate::Socket;

const PING_INTERVAL: Duration = Duration::from_secs(2);
const LINGER: Duration = Duration::from_millis(250);
const SILENT_INTERVALS_MAX: u8 = 3;
/// While more than this is queued, calls use gRPC and answers are parked.
const CONGESTED_BYTES: usize = 256 << 10;
/// Only a peer that has stopped reading lets this much pile up. It is disconnected.
const QUEUED_BYTES_MAX: usize = 4 << 20;
const BUFFER_BYTES: usize = 64 << 10;

pub(super) type OnFrame<'a> = &'a (dyn Fn(Header, Bytes) -> io::Result<()> + Sync);

pub(super) type IsBusy<'a> = &'a (dyn Fn() -> bool + Sync);

#[derive(Default)]
pub(super) struct Pipe {
    queue: Mutex<Queue>,
    has_work: Notify,
    silent_intervals: AtomicU8,
}

#[derive(Default)]
struct Queue {
    bytes: Vec<u8>,
    frames: usize,
    is_closed: bool,
}

impl Pipe {
    pub(super) fn is_congested(&self) -> bool {
        self.queue.lock().bytes.len() > CONGESTED_BYTES
    }

    /// A closed pipe discards the frame.
    pub(super) fn send(&self, header: &Header, payload: &[u8]) {
        let mut queue = self.queue.lock();
        if queue.is_closed {
            return;
        }
        let was_empty = queue.bytes.is_empty();
        frame::encode(header, payload, &mut queue.bytes);
        queue.frames += 1;
        queue.is_closed = queue.bytes.len() > QUEUED_BYTES_MAX;
        drop(queue);
        if was_empty {
            self.has_work.notify_one();
        }
    }

    /// [`Self::run`] writes the queued frames, and returns.
    pub(super) fn close(&self) {
        self.queue.lock().is_closed = true;
        self.has_work.notify_one();
    }

    /// `is_busy` tells whether the stream has several open calls.
    pub(super) async fn run(
        &self,
        socket: Socket,
        on_frame: OnFrame<'_>,
        is_busy: IsBusy<'_>,
    ) -> io::Result<()> {
        let (reader, writer) = tokio::io::split(socket);
        tokio::select! {
            biased;
            error = self.keep_alive() => Err(error),
            ended = self.write(writer, is_busy) => ended,
            ended = self.read(reader, on_frame) => ended,
        }
    }

    /// Counts intervals instead of time, so that a pause of this process is not held against the peer.
    async fn keep_alive(&self) -> io::Error {
        loop {
            let was_closed = self.queue.lock().is_closed;
            tokio::time::sleep(PING_INTERVAL).await;
            if was_closed {
                return io::Error::other("the peer does not read");
            }
            if self.silent_intervals.fetch_add(1, Ordering::Relaxed) + 1 >= SILENT_INTERVALS_MAX {
                return io::Error::other("the peer is silent");
            }
            self.send(&Header::Ping, &[]);
        }
    }

    async fn write(&self, mut writer: WriteHalf<Socket>, is_busy: IsBusy<'_>) -> io::Result<()> {
        let mut batch = Vec::new();
        loop {
            self.has_work.notified().await;
            // Other runnable tasks go first, and their frames join this write. That costs a system call, which a lone frame saves.
            if is_busy() || self.queue.lock().frames > 1 {
                tokio::task::yield_now().await;
            }
            let is_closed = {
                let mut queue = self.queue.lock();
                std::mem::swap(&mut queue.bytes, &mut batch);
                queue.frames = 0;
                queue.is_closed
            };
            writer.write_all(&batch).await?;
            if is_closed {
                writer.shutdown().await?;
                // Closing with unread input would reset the connection, and discard these frames. The peer usually closes first.
                tokio::time::sleep(LINGER).await;
                return Ok(());
            }
            writer.flush().await?;
            batch.clear();
            batch.shrink_to(BUFFER_BYTES);
        }
    }

    async fn read(&self, mut reader: ReadHalf<Socket>, on_frame: OnFrame<'_>) -> io::Result<()> {
        let mut buffer = BytesMut::with_capacity(BUFFER_BYTES);
        while reader.read_buf(&mut buffer).await? > 0 {
            self.silent_intervals.store(0, Ordering::Relaxed);
            while let Some((header, payload)) = frame::decode(&mut buffer)? {
                on_frame(header, payload)?;
            }
            buffer.reserve(BUFFER_BYTES / 2);
        }
        Ok(())
    }
}
