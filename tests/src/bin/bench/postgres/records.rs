//! Fills a table of Stator with records, and measures a mix of requests on it.
//!
//! Unlike the loop of [`stator_tests::load`], this one never sends a request twice, and expects its own answer to each.

use std::collections::VecDeque;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use bytes::{Bytes, BytesMut};
use futures::future::try_join_all;
use rand::SeedableRng as _;
use rand::rngs::StdRng;
use serde_json::json;
use stator_tests::load::http;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::time::{Instant, timeout};

use super::Sample;
use super::cases::{Mix, WARM_UP};
use super::requests::{Requests, item};
use super::store::Store;
use crate::servers::{self, Endpoint, START_LIMIT};

/// The most writes in a BatchWriteItem.
const BATCH_ITEMS: usize = 25;
/// Only this much of each end of an answer is searched for the expected text. The items lie between.
const ANSWER_END_BYTES: usize = 512;

/// Has one request in flight.
struct Client<'a> {
    table: &'a str,
    requests: Requests,
    /// The requests go to these nodes in turn.
    nodes: Vec<(&'a Endpoint, TcpStream)>,
    turn: usize,
    /// Requests that were signed before the clock started.
    prepared: VecDeque<Signed>,
    buffer: BytesMut,
}

struct Signed {
    node: usize,
    bytes: Bytes,
    expected: Option<String>,
}

pub(super) async fn measure(
    store: &Store,
    table: &str,
    mix: Mix,
    connections: usize,
    length: Duration,
) -> Result<Sample> {
    fill(&store.endpoints, table, mix).await?;
    let mut clients = Vec::new();
    for number in 0..connections {
        // A lone client asks every node, so its figure does not depend on which one leads.
        let count = if connections == 1 { store.endpoints.len() } else { 1 };
        let nodes = store.endpoints.iter().cycle().skip(number).take(count);
        clients.push(Client::connect(table, Requests::new(mix, number), nodes).await?);
    }
    let warm_up = run(&mut clients, WARM_UP).await?;
    // Twice the rate of the warm-up, whose clients signed as they went. A client that runs out does that again.
    let ahead = 2 * u128::from(warm_up) * length.as_millis() / WARM_UP.as_millis();
    for client in &mut clients {
        client.prepared =
            (0..ahead / connections as u128).map(|_| client.sign()).collect::<Result<_>>()?;
    }
    let (before, began) = (store.processor_time()?, Instant::now());
    let requests = run(&mut clients, length).await?;
    Sample::new(requests, began.elapsed().as_secs_f64(), store.processor_time()? - before)
}

/// Returns the number of answers.
async fn run(clients: &mut [Client<'_>], length: Duration) -> Result<u64> {
    let end = Instant::now() + length;
    let runs = try_join_all(clients.iter_mut().map(|client| client.run_until(end)));
    let answers =
        timeout(length + START_LIMIT, runs).await.context("a request has no answer")??;
    Ok(answers.into_iter().sum())
}

impl<'a> Client<'a> {
    async fn connect(
        table: &'a str,
        requests: Requests,
        endpoints: impl Iterator<Item = &'a Endpoint>,
    ) -> Result<Self> {
        let mut nodes = Vec::new();
        for endpoint in endpoints {
            let stream = TcpStream::connect(endpoint.address).await?;
            stream.set_nodelay(true)?;
            nodes.push((endpoint, stream));
        }
        let buffer = BytesMut::with_capacity(256 * 1024);
        Ok(Self { table, requests, nodes, turn: 0, prepared: VecDeque::new(), buffer })
    }

    fn sign(&mut self) -> Result<Signed> {
        let (operation, mut body, expected) = self.requests.draw();
        body["TableName"] = self.table.into();
        self.turn = (self.turn + 1) % self.nodes.len();
        let Endpoint { url, key, .. } = self.nodes[self.turn].0;
        let bytes = http::request(url, key.as_ref(), operation, &body)?;
        Ok(Signed { node: self.turn, bytes, expected })
    }

    async fn run_until(&mut self, end: Instant) -> Result<u64> {
        let mut answers = 0;
        while Instant::now() < end {
            let request = self.prepared.pop_front().map_or_else(|| self.sign(), Ok)?;
            self.call(&request).await?;
            answers += 1;
        }
        Ok(answers)
    }

    async fn call(&mut self, Signed { node, bytes, expected }: &Signed) -> Result<()> {
        let (stream, answer) = (&mut self.nodes[*node].1, &mut self.buffer);
        stream.write_all(bytes).await?;
        answer.clear();
        let parsed = loop {
            ensure!(stream.read_buf(answer).await? > 0, "a node has closed the connection");
            if let Some(parsed) = http::parse(answer) {
                break parsed;
            }
        };
        let count = answer.len().min(ANSWER_END_BYTES);
        let ends = [&answer[..count], &answer[answer.len() - count..]];
        let has =
            |text: &String| ends.iter().any(|end| String::from_utf8_lossy(end).contains(text));
        ensure!(
            parsed.success && expected.as_ref().is_none_or(has),
            "expected a success with {expected:?}, and got {:?}",
            ends.map(String::from_utf8_lossy)
        );
        Ok(())
    }
}

/// Creates the table with the records that `mix` begins with. Each node writes a part, so each knows the table afterwards.
async fn fill(nodes: &[Endpoint], table: &str, mix: Mix) -> Result<()> {
    nodes[0].client().call_until_ok("CreateTable", &servers::table(table), START_LIMIT).await?;
    let ((partitions, each), mut random) = (mix.shape(), StdRng::seed_from_u64(u64::MAX));
    let put = |at| json!({"PutRequest": {"Item": item(&mut random, at / each, at % each)}});
    let puts: Vec<_> = (0..partitions * each).map(put).collect();
    let parts = nodes.iter().zip(puts.chunks(puts.len().div_ceil(nodes.len())));
    let writers = parts.map(|(node, part)| async move {
        let client = node.client();
        for batch in part.chunks(BATCH_ITEMS) {
            let mut left = json!({table: batch});
            while left.get(table).is_some() {
                let body = json!({"RequestItems": left});
                let mut answer = client.call_until_ok("BatchWriteItem", &body, START_LIMIT).await?;
                left = answer["UnprocessedItems"].take();
            }
        }
        anyhow::Ok(())
    });
    timeout(4 * START_LIMIT, try_join_all(writers)).await.context("the table does not fill")??;
    Ok(())
}
