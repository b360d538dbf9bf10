//! A network between two processes of one machine: each message waits on its way.

use std::io::{Read as _, Write as _};
use std::net::{Ipv4Addr, Shutdown, SocketAddr, TcpListener, TcpStream};
use std::thread;
use std::time::Duration;

use anyhow::{Context as _, Result};
use tokio::time::Instant;

/// Large enough for a message of the benchmark in one piece.
const PIECE_BYTES: usize = 64 * 1024;
/// In each direction of a connection. More than a sender writes within the delay.
const PIECES_IN_FLIGHT: usize = 256;

/// Listens for connections that lead to `server` through the network, and gives the address. The listener ends with the
/// process, and each thread with its connection.
pub(crate) fn far(server: SocketAddr, one_way: Duration) -> Result<SocketAddr> {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).context("no free port")?;
    let near = listener.local_addr().context("no address")?;
    thread::spawn(move || {
        for client in listener.incoming().flatten() {
            // If the server cannot be reached, the client's connection is closed.
            carry_on(client, server, one_way).ok();
        }
    });
    Ok(near)
}

fn carry_on(client: TcpStream, server: SocketAddr, one_way: Duration) -> std::io::Result<()> {
    let server = TcpStream::connect(server)?;
    client.set_nodelay(true)?;
    server.set_nodelay(true)?;
    let (requests, answers) = (client.try_clone()?, server.try_clone()?);
    thread::spawn(move || carry(requests, server, one_way));
    thread::spawn(move || carry(answers, client, one_way));
    Ok(())
}

/// Keeps reading while earlier pieces wait, so that the delays of pipelined messages overlap.
fn carry(mut from: TcpStream, mut to: TcpStream, one_way: Duration) {
    let (sender, in_flight) = std::sync::mpsc::sync_channel(PIECES_IN_FLIGHT);
    thread::spawn(move || {
        let mut piece = vec![0; PIECE_BYTES];
        while let Ok(length @ 1..) = from.read(&mut piece) {
            if sender.send((Instant::now() + one_way, piece[..length].to_vec())).is_err() {
                break;
            }
        }
    });
    for (due, piece) in in_flight {
        thread::sleep(due.duration_since(Instant::now()));
        if to.write_all(&piece).is_err() {
            break;
        }
    }
    to.shutdown(Shutdown::Both).ok();
}
