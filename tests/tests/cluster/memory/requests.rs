//! The largest requests, in JSON and in the native DAX protocol, and clients that send them.

use std::fmt::Write as _;

use bytes::Bytes;
use minicbor::{Decoder, Encoder};
use stator_tests::client::{Client, signed_parts};
use stator_tests::load::dax;
use stator_tests::node_processes::root_key;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

pub(super) const TABLE: &str = "large";
/// Items that make an answer of 16 MB.
pub(super) const READ_ITEMS: usize = 40;
/// Items that make a request of 10 MB.
pub(super) const WRITTEN_ITEMS: usize = 25;
pub(super) const VALUE_BYTES: usize = 400_000;

/// Method ids (docs/internals/dax-protocol.md, "Requests").
const BATCH_GET_ITEM: i32 = -697_851_100;
const BATCH_WRITE_ITEM: i32 = 116_217_951;
const DEFINE_ATTRIBUTE_LIST_ID: i32 = -1_230_579_644;

#[derive(Clone, Copy)]
pub(super) enum Protocol {
    Http,
    Native,
}

fn keys(prefix: &str, count: usize) -> impl Iterator<Item = String> {
    (0..count).map(move |number| format!("{prefix}-{number}"))
}

/// The prefixes of the items that [`batch_get`] reads, each with its number of items.
pub(super) const READ_PREFIXES: [(&str, usize); 2] = [("a", READ_ITEMS / 2), ("b", READ_ITEMS / 2)];

fn read_keys() -> impl Iterator<Item = String> {
    READ_PREFIXES.into_iter().flat_map(|(prefix, count)| keys(prefix, count))
}

pub(super) fn batch_get() -> Bytes {
    let keys: Vec<_> = read_keys().map(|key| format!(r#"{{"pk":{{"S":"{key}"}}}}"#)).collect();
    let keys = keys.join(",");
    format!(r#"{{"RequestItems":{{"{TABLE}":{{"Keys":[{keys}]}}}}}}"#).into()
}

fn batch_write(prefix: &str, count: usize) -> Bytes {
    let value = "x".repeat(VALUE_BYTES);
    let mut json = format!(r#"{{"RequestItems":{{"{TABLE}":["#);
    for key in keys(prefix, count) {
        let item = format_args!(r#"{{"pk":{{"S":"{key}"}},"v":{{"S":"{value}"}}}}"#);
        write!(json, r#"{{"PutRequest":{{"Item":{item}}}}},"#).unwrap();
    }
    json.pop();
    (json + "]}}").into()
}

async fn connect(client: &Client) -> TcpStream {
    TcpStream::connect(client.endpoint().trim_start_matches("http://")).await.unwrap()
}

fn native_request(method: i32, before: &[u8]) -> Encoder<Vec<u8>> {
    let mut request = Encoder::new(before.to_vec());
    request.u8(1).unwrap().i32(method).unwrap();
    request
}

/// Asks for 16 MB, and returns the connection without reading from it.
pub(super) async fn ask_and_never_read(client: &Client, protocol: Protocol) -> TcpStream {
    let request = match protocol {
        Protocol::Http => {
            let body = batch_get();
            let parts = signed_parts(client.endpoint(), Some(&root_key()), "BatchGetItem", &body);
            let mut head = format!("POST / HTTP/1.1\r\ncontent-length: {}\r\n", body.len());
            for (name, value) in &parts.unwrap().headers {
                write!(head, "{name}: {}\r\n", value.to_str().unwrap()).unwrap();
            }
            [head.as_bytes(), b"\r\n", &body].concat()
        }
        Protocol::Native => {
            let opening = dax::opening(&root_key(), "us-east-1");
            let mut request = native_request(BATCH_GET_ITEM, &opening);
            request.map(1).unwrap().str(TABLE).unwrap().array(3).unwrap();
            request.bool(false).unwrap().null().unwrap().array(READ_ITEMS as u64).unwrap();
            for key in read_keys() {
                request.bytes(key.as_bytes()).unwrap();
            }
            request.null().unwrap();
            request.into_writer()
        }
    };
    let mut stream = connect(client).await;
    stream.write_all(&request).await.unwrap();
    stream
}

/// Asks for the metrics 500 times, and returns the connection without reading from it.
pub(super) async fn scrape_and_never_read(ops: &str) -> TcpStream {
    let mut stream = TcpStream::connect(ops).await.unwrap();
    let requests = "GET /metrics HTTP/1.1\r\nhost: ops\r\n\r\n".repeat(500);
    stream.write_all(requests.as_bytes()).await.unwrap();
    stream
}

/// Writes `count` large items once. `false`: an error that SDKs retry, or unprocessed items.
pub(super) async fn write(client: &Client, protocol: Protocol, prefix: &str, count: usize) -> bool {
    if let Protocol::Native = protocol {
        return write_natively(client, prefix, count).await;
    }
    let answer = client.send_bytes("BatchWriteItem", batch_write(prefix, count)).await;
    let Ok((status, body)) = answer else { return false };
    let text = String::from_utf8_lossy(&body);
    assert!(status == 200 || status >= 500 || text.contains("ThrottlingException"), "{text}");
    text == r#"{"UnprocessedItems":{}}"#
}

async fn write_natively(client: &Client, prefix: &str, count: usize) -> bool {
    let mut stream = connect(client).await;
    let opening = dax::opening(&root_key(), "us-east-1");
    let mut request = native_request(DEFINE_ATTRIBUTE_LIST_ID, &opening);
    request.array(1).unwrap().str("v").unwrap();
    let answer = exchange(&mut stream, request).await.expect("a small request is dropped");
    let mut answer = Decoder::new(&answer);
    assert_eq!(answer.array().unwrap(), Some(0), "a small request is refused");

    let mut values = Encoder::new(Vec::new());
    values.i64(answer.i64().unwrap()).unwrap().str(&"x".repeat(VALUE_BYTES)).unwrap();
    let mut request = native_request(BATCH_WRITE_ITEM, &[]);
    request.map(1).unwrap().str(TABLE).unwrap().array(2 * count as u64).unwrap();
    for key in keys(prefix, count) {
        request.bytes(key.as_bytes()).unwrap().bytes(values.writer()).unwrap();
    }
    request.null().unwrap();
    // While requests wait for memory, the cache drops a client that sends slowly. A busy machine makes this one slow.
    let Some(answer) = exchange(&mut stream, request).await else { return false };
    let mut answer = Decoder::new(&answer);
    let codes: Vec<u8> = answer.array_iter().unwrap().collect::<Result<_, _>>().unwrap();
    // Throttling of both kinds, and errors of the server.
    assert!(matches!(codes[..], [] | [4, .., 40 | 50] | [1 | 3, ..]), "{codes:?}");
    codes.is_empty()
}

/// The answers here are short, and arrive in one piece. `None`: the cache has closed the connection.
async fn exchange(stream: &mut TcpStream, request: Encoder<Vec<u8>>) -> Option<Vec<u8>> {
    stream.write_all(&request.into_writer()).await.ok()?;
    let mut answer = Vec::with_capacity(4_096);
    let length = stream.read_buf(&mut answer).await.ok()?;
    (length > 0).then_some(answer)
}
