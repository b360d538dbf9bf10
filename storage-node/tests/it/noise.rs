//! Invariant 8: bytes from the network never panic a process.
//!
//! Source: ARCHITECTURE.md, "Invariants". Each decoder has property tests of its own. Here noise reaches a whole node, on each
//! of its ports. A panic in any task ends the process, so the proof is that the node still serves. No stronger form is true: a
//! peer inside mutual TLS, or a caller with a key, can still send a harmful message that is well formed.

use std::time::Duration;

use bytes::Bytes;
use stator_kit::rng::{RandomSource as _, SeededRandom};
use stator_kit::task::TaskOwner;
use stator_replication::rpc::{AddressBook, RpcClient, Service};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::time::{Instant, timeout};

use crate::harness::{Cluster, loopback, pk};

/// Rounds against every port.
const ROUNDS: u64 = 60;

/// Random bytes, or `grain`, which the port understands, with random changes and random bytes behind it.
fn noise(random: &SeededRandom, grain: &[u8]) -> Vec<u8> {
    let length = usize::try_from(random.below(300)).unwrap();
    let mut bytes = vec![0; length];
    random.fill_bytes(&mut bytes);
    let mut grain = grain.to_vec();
    match random.below(4) {
        0 => return bytes,
        1 => grain.truncate(usize::try_from(random.below(grain.len() as u64)).unwrap()),
        2 => {
            let at = usize::try_from(random.below(grain.len() as u64)).unwrap();
            grain[at] ^= 1 << random.below(8);
        }
        _ => {}
    }
    grain.extend(bytes);
    grain
}

/// Sends bytes, and reads the answer until the node closes.
async fn send(port: u16, bytes: &[u8]) {
    let mut stream = TcpStream::connect(loopback(port)).await.unwrap();
    // The node may close at any byte.
    if stream.write_all(bytes).await.is_ok() && stream.shutdown().await.is_ok() {
        let mut answer = Vec::new();
        drop(timeout(Duration::from_secs(2), stream.read_to_end(&mut answer)).await);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn noise_at_every_port_ends_nothing() {
    let (cluster, client) = Cluster::with_orders().await;
    let node = &cluster.nodes[0];

    let random = SeededRandom::new(8);
    let body = br#"{"TableName":"orders","Item":{"pk":{"S":"a"}}}"#;
    let post = format!(
        "POST / HTTP/1.1\r\nhost: a\r\ncontent-type: application/x-amz-json-1.0\r\nx-amz-target: \
         DynamoDB_20120810.PutItem\r\ncontent-length: {}\r\n\r\n",
        body.len()
    );
    let request = [post.as_bytes(), body].concat();
    let get = b"GET /v1/cluster HTTP/1.1\r\nhost: a\r\n\r\n";
    let http2 = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\x00\x00\x00\x04\x00\x00\x00\x00\x00";
    let stream = [b"STATOR/3".as_slice(), &[7; 16], b"\0\0\0\x06\x01\0\x01\x01\0p"].concat();
    for _ in 0..ROUNDS {
        send(node.api, &noise(&random, &request)).await;
        send(node.admin, &noise(&random, get)).await;
        send(node.ops, &noise(&random, get)).await;
        send(node.rpc, &noise(&random, http2)).await;
        send(node.rpc, &noise(&random, &stream)).await;
    }

    // Noise inside of the framing: as the body of a signed request, and as a message of another node.
    let owner = TaskOwner::new("noise");
    let peer = RpcClient::new(AddressBook::new(), None, owner);
    let address = loopback(node.rpc).to_string();
    for round in 0..ROUNDS {
        let bytes = Bytes::from(noise(&random, body));
        let target = "DynamoDB_20120810.PutItem".to_owned();
        client.post(node.api, target, bytes).await;
        for service in [Service::Raft, Service::Data, Service::Bootstrap] {
            // The first byte is a version, so that the noise reaches the decoders behind it.
            let mut message = noise(&random, body);
            message.insert(0, u8::try_from(round % 3).unwrap());
            let deadline = Instant::now() + Duration::from_secs(5);
            drop(peer.call_address(&address, service, message.into(), deadline).await);
        }
    }

    client.put_item(node.api, "orders", &pk("still there")).await;
    assert!(node.ready(&client).await.is_ok());
    cluster.wait_replicated(&client, 0).await;
}
