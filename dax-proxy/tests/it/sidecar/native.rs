//! Native connections of callers whose key is not the sidecar's. The cluster answers them.

use std::net::SocketAddr;

use minicbor::{Decoder, Encoder};
use stator_kit::sigv4::sign_detached;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

use super::*;

/// The preambles of the clients for Python and for Java, which gets a header before each answer.
const PREAMBLES: [(&[u8], usize); 2] = [
    (b"\x67J7yne5G\x00\x50aaaaaaaaaaaaaaaa\xa1\x69UserAgent\x75DaxPythonClient-2.1.0\x00", 0),
    (b"\x67J7yne5G\x01\xf6\xa1\x69UserAgent\x76DaxJavaV2Client-2.0.10\x00", 8),
];
const ENDPOINTS: &[u8] = b"\x01\x1a\x1b\x2b\xcf\x02";
/// GetItem of the key `a` of `orders`.
const GET: &[u8] = b"\x01\x1a\x0f\xb0\xcc\x6a\x46orders\x41a\xf6";
const NO_ERROR: u8 = 0x80;

struct Client {
    stream: TcpStream,
    header_bytes: usize,
}

impl Client {
    async fn connect(address: SocketAddr, (preamble, header_bytes): (&[u8], usize)) -> Self {
        let mut stream = TcpStream::connect(address).await.unwrap();
        stream.write_all(preamble).await.unwrap();
        Self { stream, header_bytes }
    }

    async fn authorize(&mut self, key: &str, secret: &str) {
        let key_of = AccessKey::new(key, secret);
        let now = SystemWallClock.now();
        let signed = sign_detached(&key_of, "us-east-1", "dax", "dax.amazonaws.com", now);
        let mut encoder = Encoder::new(Vec::new());
        let text = signed.string_to_sign.as_bytes();
        encoder.u8(1).unwrap().i32(1_489_122_155).unwrap();
        encoder.str(key).unwrap().str(&signed.signature).unwrap();
        encoder.bytes(text).unwrap().null().unwrap().null().unwrap();
        self.stream.write_all(encoder.writer()).await.unwrap();
    }

    /// Reads an answer with this number of items after the first, unless it is an error.
    async fn ask(&mut self, request: &[u8]) -> Vec<u8> {
        self.stream.write_all(request).await.unwrap();
        let mut answer = Vec::new();
        loop {
            let byte = self.stream.read_u8().await.unwrap();
            answer.push(byte);
            let Some(whole) = answer.get(self.header_bytes..) else {
                continue;
            };
            let mut decoder = Decoder::new(whole);
            let items = if whole.first() == Some(&NO_ERROR) { 2 } else { 3 };
            if (0..items).all(|_| decoder.skip().is_ok()) {
                return whole.to_vec();
            }
        }
    }
}

#[tokio::test]
async fn a_native_caller_of_another_key_is_answered_by_the_cluster() {
    let proxy = Proxy::start().await;
    let in_the_clear = format!("http://{}", proxy.running.address);
    let port = proxy.running.tls_address.unwrap().port();
    let sealed = format!("https://localhost:{port}");
    for (endpoint, preamble) in [in_the_clear, sealed].into_iter().zip(PREAMBLES) {
        let options = Options {
            upstream_ca_file: proxy.tls_directory().join("ca.crt"),
            ..sidecar_options(endpoint)
        };
        let sidecar = Sidecar::start_with(options).await;
        sidecar.serves_hits(true).await;
        sidecar.put("a", "1").await;
        let mut client = Client::connect(sidecar.running.address, preamble).await;
        client.authorize("APP", "app-secret").await;
        let (nodes, read) = (client.ask(ENDPOINTS).await, client.ask(GET).await);
        assert_eq!((nodes[0], read[0]), (NO_ERROR, NO_ERROR));
        assert_eq!(sidecar.metric("stator_dax_sidecar_passed_total").await, 0);
        // A connection may change its key, and change it back.
        client.authorize("OTHER", "other-secret").await;
        assert_eq!(client.ask(ENDPOINTS).await, nodes, "the sidecar alone");
        assert_eq!(client.ask(GET).await, read);
        assert_eq!(sidecar.metric("stator_dax_sidecar_passed_total").await, 2);
        client.authorize("OTHER", "wrong").await;
        for request in [ENDPOINTS, GET] {
            let refusal = client.ask(request).await;
            // 4, 23, 31, 32: the client must not try again.
            assert!(refusal.starts_with(b"\x84\x04\x17\x18\x1f\x18\x20"));
        }
        client.authorize("APP", "app-secret").await;
        assert_eq!(client.ask(GET).await, read);
        assert_eq!(sidecar.metric("stator_dax_sidecar_passed_total").await, 4);
    }
}

#[tokio::test]
async fn a_native_caller_of_another_key_outlives_the_cache_node() {
    let upstream = FakeUpstream::start().await;
    upstream.put("orders", item("a", "1"));
    let node = lone_node(&upstream, reserved_address()).await;
    let address = node.address;
    let sidecar = Sidecar::start(format!("http://{address}")).await;
    let mut client = Client::connect(sidecar.running.address, PREAMBLES[0]).await;
    client.authorize("OTHER", "other-secret").await;
    let read = client.ask(GET).await;
    assert_eq!(read[0], NO_ERROR);
    node.shutdown(Duration::from_secs(5)).await;
    let restart = async {
        sidecar.reaches("stator_dax_sidecar_passed_total", 2).await;
        lone_node(&upstream, address).await
    };
    let (again, node) = tokio::join!(client.ask(GET), restart);
    assert_eq!(again, read, "a restart is hidden");
    node.shutdown(Duration::from_secs(5)).await;
    assert_ne!(client.ask(GET).await[0], NO_ERROR);
    let _node = lone_node(&upstream, address).await;
    assert_eq!(client.ask(GET).await, read);
}
