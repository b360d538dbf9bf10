//! Writes that have waited in a socket while the node was frozen. Their clients may have written newer items since.
//!
//! The proxy runs on the test's only thread, so it stands still until the test awaits something.
//! `tests/dax/test_stalls.py` freezes a process.

use tokio::io::AsyncReadExt as _;
use tokio::net::TcpStream;

use crate::client::{Native, Proxy, eventually, item};

async fn connected(proxy: &Proxy) -> Native {
    let mut connection = Native::connect(proxy).await;
    connection.get("a").await.unwrap();
    connection
}

/// Whether the answer on this connection is a success, which begins with an empty list of error codes.
async fn succeeds(connection: std::net::TcpStream) -> bool {
    TcpStream::from_std(connection).unwrap().read_u8().await.unwrap() == 0x80
}

#[tokio::test]
async fn a_write_whose_client_has_closed_its_connection_is_not_sent() {
    let proxy = Proxy::start().await;
    proxy.put("a", "1").await;
    let connections = async || proxy.metric("stator_dax_client_connections ").await;
    let before = connections().await;
    drop(connected(&proxy).await.delete_at_once("a"));
    eventually("the end of the connection", async || connections().await == before).await;
    assert_eq!(proxy.upstream.item("orders", "a"), Some(item("a", "1")));
    assert!(succeeds(connected(&proxy).await.delete_at_once("a")).await);
    assert_eq!(proxy.upstream.item("orders", "a"), None);
}
