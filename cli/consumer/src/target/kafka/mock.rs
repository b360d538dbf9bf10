//! Two brokers with one topic of two partitions.

use std::collections::VecDeque;
use std::net::SocketAddr;
use std::sync::Arc;

use bytes::{Buf as _, BufMut as _, Bytes};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::ApiKey;
use kafka_protocol::protocol::decode_request_header_from_buffer;
use kafka_protocol::records::{Record, RecordBatchDecoder};
use parking_lot::Mutex;
use stator_kit::task::TaskOwner;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};

pub(super) struct Brokers {
    pub(super) addresses: Vec<SocketAddr>,
    /// The broker that leads each partition.
    pub(super) leaders: [i32; 2],
    pub(super) partitions: [Vec<Record>; 2],
    /// The highest version of Produce and Metadata.
    pub(super) version_max: i16,
    pub(super) batch_bytes_max: usize,
    /// The message of PLAIN that a connection needs.
    pub(super) plain: Option<&'static str>,
    /// What happens to the next batches instead of being written. `None` closes the connection.
    pub(super) faults: VecDeque<Option<ResponseError>>,
}

impl Brokers {
    /// They end with the runtime of the test.
    pub(super) async fn start() -> Arc<Mutex<Self>> {
        let brokers = Arc::new(Mutex::new(Self {
            addresses: Vec::new(),
            leaders: [0, 1],
            partitions: Default::default(),
            version_max: 12,
            batch_bytes_max: 1024 * 1024,
            plain: None,
            faults: VecDeque::new(),
        }));
        for id in 0..2 {
            let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
            brokers.lock().addresses.push(listener.local_addr().unwrap());
            let brokers = Arc::clone(&brokers);
            TaskOwner::new("test").spawn("broker", async move {
                while let Ok((stream, _)) = listener.accept().await {
                    let served = serve(Arc::clone(&brokers), id, stream);
                    TaskOwner::new("test").spawn("connection", async move {
                        served.await;
                    });
                }
            });
        }
        brokers
    }

    fn answer(&mut self, id: i32, is_known: &mut bool, mut request: Bytes) -> Option<Vec<u8>> {
        let header = decode_request_header_from_buffer(&mut request).unwrap();
        let (version, mut out) = (header.request_api_version, Vec::new());
        assert!(version <= self.version_max);
        out.put_i32(header.correlation_id);
        match ApiKey::try_from(header.request_api_key).unwrap() {
            ApiKey::ApiVersions => {
                out.put_i16(0);
                out.put_i32(4);
                for (key, max) in [(0, self.version_max), (3, self.version_max), (17, 1), (36, 0)] {
                    [key, 0, max].into_iter().for_each(|number| out.put_i16(number));
                }
            }
            ApiKey::SaslHandshake => out.put_bytes(0, 6),
            ApiKey::SaslAuthenticate => {
                *is_known = self.plain.is_some_and(|plain| request[4..] == *plain.as_bytes());
                out.put_i16(if *is_known { 0 } else { 58 });
                out.put_bytes(0, 6);
            }
            _ if self.plain.is_some() && !*is_known => return None,
            ApiKey::Metadata => self.metadata(version, &mut out),
            _ => self.produce(id, version, request, &mut out)?,
        }
        Some(out)
    }

    fn metadata(&self, version: i16, out: &mut Vec<u8>) {
        out.put_i32(0);
        out.put_i32(2);
        for (address, id) in self.addresses.iter().zip(0..) {
            out.put_i32(id);
            put_string(out, "127.0.0.1");
            out.put_i32(address.port().into());
            out.put_i16(-1);
        }
        put_string(out, "cluster");
        out.put_i32(0);
        out.put_i32(1);
        out.put_i16(0);
        put_string(out, "changes");
        out.put_u8(0);
        out.put_i32(2);
        for (partition, leader) in [(1, self.leaders[1]), (0, self.leaders[0])] {
            out.put_i16(0);
            out.put_i32(partition);
            out.put_i32(leader);
            // The leader's epoch, and empty lists of replicas.
            out.put_bytes(0, 8 + 4 * usize::from(version >= 5) + 4 * usize::from(version >= 7));
        }
    }

    fn produce(
        &mut self,
        id: i32,
        version: i16,
        mut request: Bytes,
        out: &mut Vec<u8>,
    ) -> Option<()> {
        let (transaction, acks, _timeout) =
            (request.get_i16(), request.get_i16(), request.get_i32());
        assert_eq!((transaction, acks, request.get_i32()), (-1, -1, 1));
        assert_eq!(request.split_to(9), "\0\x07changes");
        let count = request.get_i32();
        out.put_i32(1);
        put_string(out, "changes");
        out.put_i32(count);
        for _ in 0..count {
            let (index, size) = (request.get_i32(), usize::try_from(request.get_i32()).unwrap());
            let (partition, mut batch) = (usize::try_from(index).unwrap(), request.split_to(size));
            let code = match self.faults.pop_front() {
                Some(fault) => fault?.code(),
                None if self.leaders[partition] != id => ResponseError::NotLeaderOrFollower.code(),
                None if size > self.batch_bytes_max => ResponseError::MessageTooLarge.code(),
                None => {
                    let records = RecordBatchDecoder::decode(&mut batch).unwrap().records;
                    assert!(batch.is_empty(), "Kafka takes one batch for each partition");
                    self.partitions[partition].extend(records);
                    0
                }
            };
            out.put_i32(index);
            out.put_i16(code);
            out.put_bytes(0, 16 + 8 * usize::from(version >= 5) + 6 * usize::from(version >= 8));
        }
        Some(())
    }
}

async fn serve(brokers: Arc<Mutex<Brokers>>, id: i32, mut stream: TcpStream) -> Option<()> {
    stream.set_nodelay(true).unwrap();
    let mut is_known = false;
    loop {
        let mut request = vec![0; usize::try_from(stream.read_u32().await.ok()?).unwrap()];
        stream.read_exact(&mut request).await.ok()?;
        let answer = brokers.lock().answer(id, &mut is_known, request.into())?;
        stream.write_u32(u32::try_from(answer.len()).unwrap()).await.ok()?;
        stream.write_all(&answer).await.ok()?;
    }
}

fn put_string(out: &mut Vec<u8>, text: &str) {
    out.put_i16(i16::try_from(text.len()).unwrap());
    out.put_slice(text.as_bytes());
}
