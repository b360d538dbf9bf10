//! One connection of the load generator, with one request in flight.

use std::net::SocketAddr;

use anyhow::{Context as _, Result, ensure};
use bytes::{Buf as _, BytesMut};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

use super::{Parser, etcd};

/// A TCP connection that sends one request and then waits for its answer.
pub struct Connection {
    stream: TcpStream,
    buffer: BytesMut,
    parser: Parser,
    /// Only HTTP/2 has state. The other protocols send a request as it is.
    session: Option<etcd::Session>,
}

impl Connection {
    /// Connects and sends `opening`. [`etcd::OPENING`] selects HTTP/2.
    ///
    /// # Errors
    /// If the connection fails.
    pub async fn open(address: SocketAddr, opening: &[u8], parser: Parser) -> Result<Self> {
        let mut stream = TcpStream::connect(address).await.context("cannot connect")?;
        stream.set_nodelay(true).context("cannot set TCP_NODELAY")?;
        stream.write_all(opening).await.context("cannot send")?;
        let session = (opening == etcd::OPENING).then(etcd::Session::default);
        Ok(Self { stream, buffer: BytesMut::with_capacity(64 * 1024), parser, session })
    }

    /// Sends a request and waits for its answer. The inner error is an answer that is no success.
    ///
    /// # Errors
    /// If the connection fails, or the server closes it.
    pub async fn call(&mut self, request: &[u8]) -> Result<Result<(), String>> {
        let request = self.session.as_mut().map_or(request, |session| session.frames(request));
        self.stream.write_all(request).await.context("cannot send")?;
        let parsed = loop {
            if let Some(parsed) = (self.parser)(&self.buffer) {
                break parsed;
            }
            let read = self.stream.read_buf(&mut self.buffer).await.context("cannot receive")?;
            ensure!(read > 0, "the server closed the connection");
        };
        let answer = self.buffer.get(..parsed.length).unwrap_or_default();
        if let Some(session) = &mut self.session {
            session.acknowledge(answer);
        }
        let outcome =
            if parsed.success { Ok(()) } else { Err(String::from_utf8_lossy(answer).into_owned()) };
        self.buffer.advance(parsed.length);
        Ok(outcome)
    }
}
