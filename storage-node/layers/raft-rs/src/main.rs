//! A prototype of the rows `replication` of `layers` on raft-rs, a Raft core without I/O of its own.
//!
//! Three nodes in one process, with real sockets and syncs. Each leads one group. A node has one thread that works in turns, and one
//! that syncs. A turn takes all that has arrived, and ends with one write to each peer and one batch for the log.
//! It has no elections after the first, no snapshots and no engine, so its figures are a lower bound.

use std::io::{ErrorKind, Read as _, Write as _};
use std::os::unix::fs::FileExt as _;
use std::path::Path;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicU64, AtomicUsize};
use std::sync::mpsc;
use std::time::{Duration, Instant};

use mio::net::TcpStream;
use mio::{Events, Interest, Poll, Token, Waker};
use protobuf::Message as _;
use raft::StateRole;
use raft::prelude::{Config, Entry, Message, RawNode};
use raft::storage::MemStorage;

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

const NODES: usize = 3;
const VALUE_BYTES: usize = 1024;
const LOG_BYTES: u64 = 32 << 20;
const TICK: Duration = Duration::from_millis(100);
const SYNCED: Token = Token(NODES);

static WRITERS: AtomicUsize = AtomicUsize::new(0);
static WRITES: AtomicU64 = AtomicU64::new(0);

struct Peer {
    socket: TcpStream,
    input: Vec<u8>,
    output: Vec<u8>,
}

/// The records of one sync, and what each group releases after it.
#[derive(Default)]
struct Batch {
    bytes: Vec<u8>,
    readies: Vec<(usize, u64, Vec<Message>)>,
}

struct Node {
    index: usize,
    groups: Vec<RawNode<MemStorage>>,
    peers: Vec<Option<Peer>>,
    batch: Batch,
    writes_in_flight: usize,
}

fn main() {
    let seconds: f64 = std::env::args().nth(1).expect("usage: SECONDS").parse().unwrap();
    let folder = tempfile::tempdir().unwrap();
    let mut peers: Vec<Vec<Option<Peer>>> = (0..NODES).map(|_| vec![None, None, None]).collect();
    for (one, other) in [(0, 1), (0, 2), (1, 2)] {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let socket = std::net::TcpStream::connect(listener.local_addr().unwrap()).unwrap();
        peers[one][other] = Some(Peer::new(socket));
        peers[other][one] = Some(Peer::new(listener.accept().unwrap().0));
    }
    for (index, peers) in peers.into_iter().enumerate() {
        let log = folder.path().join(index.to_string());
        std::thread::spawn(move || Node::new(index, peers).run(&log));
    }
    std::thread::sleep(Duration::from_secs(2));
    println!("| layer | per second | processor us |\n|---|---|---|");
    for writers in [1, 32, 256] {
        WRITERS.store(writers, Relaxed);
        std::thread::sleep(TICK * 2);
        let (first, used) = (WRITES.load(Relaxed), processor_us());
        std::thread::sleep(Duration::from_secs_f64(seconds));
        let writes = (WRITES.load(Relaxed) - first) as f64;
        let each = (processor_us() - used) / writes;
        println!("| raft-rs x{writers} | {:.0} | {each:.1} |", writes / seconds);
    }
}

fn processor_us() -> f64 {
    let stat = std::fs::read_to_string("/proc/self/stat").unwrap();
    let fields = stat.rsplit_once(')').unwrap().1.split_ascii_whitespace();
    fields.skip(11).take(2).map(|ticks| ticks.parse::<f64>().unwrap() * 1e4).sum()
}

/// Writes and syncs each batch, and then writes a watermark, as the node's log does.
fn sync(path: &Path, batches: &mpsc::Receiver<Batch>, synced: &mpsc::Sender<Batch>, waker: &Waker) {
    let mut log = std::fs::File::create(path).unwrap();
    let watermark = std::fs::File::create(path.with_extension("watermark")).unwrap();
    (0..LOG_BYTES / 4096).for_each(|_| log.write_all(&[0; 4096]).unwrap());
    log.sync_all().unwrap();
    let mut offset = 0;
    for mut batch in batches {
        batch.bytes.extend(crc32c::crc32c(&batch.bytes).to_be_bytes());
        log.write_all_at(&batch.bytes, offset).unwrap();
        log.sync_data().unwrap();
        offset = (offset + batch.bytes.len() as u64) % (LOG_BYTES - (1 << 20));
        watermark.write_all_at(&offset.to_be_bytes(), 0).unwrap();
        synced.send(batch).unwrap();
        waker.wake().unwrap();
    }
}

impl Peer {
    fn new(socket: std::net::TcpStream) -> Self {
        socket.set_nodelay(true).unwrap();
        socket.set_nonblocking(true).unwrap();
        Self { socket: TcpStream::from_std(socket), input: Vec::new(), output: Vec::new() }
    }

    fn receive(&mut self, buffer: &mut [u8], groups: &mut [RawNode<MemStorage>]) {
        while let Ok(length) = self.socket.read(buffer) {
            self.input.extend_from_slice(&buffer[..length]);
            if length < buffer.len() {
                break;
            }
        }
        let mut rest = self.input.as_slice();
        while let Some(([group, length @ ..], body)) = rest.split_first_chunk::<5>()
            && let Some((frame, next)) = body.split_at_checked(u32::from_be_bytes(*length) as usize)
        {
            groups[usize::from(*group)].step(Message::parse_from_bytes(frame).unwrap()).unwrap();
            rest = next;
        }
        self.input.drain(..self.input.len() - rest.len());
    }

    fn flush(&mut self) {
        while !self.output.is_empty() {
            match self.socket.write(&self.output) {
                Ok(length) => drop(self.output.drain(..length)),
                Err(error) => return assert_eq!(error.kind(), ErrorKind::WouldBlock),
            }
        }
    }
}

impl Node {
    fn new(index: usize, peers: Vec<Option<Peer>>) -> Self {
        let config = Config {
            id: index as u64 + 1,
            election_tick: 100,
            heartbeat_tick: 1,
            max_size_per_msg: 1 << 20,
            batch_append: true,
            skip_bcast_commit: true,
            ..Config::default()
        };
        let logger = slog::Logger::root(slog::Discard, slog::o!());
        let storage = || MemStorage::new_with_conf_state((vec![1, 2, 3], vec![]));
        let group = |_| RawNode::new(&config, storage(), &logger).unwrap();
        let groups = (0..NODES).map(group).collect();
        Self { index, groups, peers, batch: Batch::default(), writes_in_flight: 0 }
    }

    fn run(mut self, log: &Path) {
        let (mut poll, mut events) = (Poll::new().unwrap(), Events::with_capacity(16));
        for (index, peer) in self.peers.iter_mut().enumerate() {
            let Some(peer) = peer else { continue };
            let interest = Interest::READABLE | Interest::WRITABLE;
            poll.registry().register(&mut peer.socket, Token(index), interest).unwrap();
        }
        let ((to_disk, batches), (to_node, synced)) = (mpsc::channel(), mpsc::channel());
        let (log, waker) = (log.to_owned(), Waker::new(poll.registry(), SYNCED).unwrap());
        std::thread::spawn(move || sync(&log, &batches, &to_node, &waker));
        self.groups[self.index].campaign().unwrap();
        let (mut buffer, mut is_syncing, mut tick_at) = (vec![0; 1 << 16], false, Instant::now());
        loop {
            poll.poll(&mut events, Some(tick_at.saturating_duration_since(Instant::now())))
                .unwrap();
            for event in events.iter().filter(|event| event.token() != SYNCED) {
                let peer = self.peers[event.token().0].as_mut().unwrap();
                peer.receive(&mut buffer, &mut self.groups);
            }
            if let Ok(batch) = synced.try_recv() {
                is_syncing = false;
                self.release(batch);
            }
            if Instant::now() >= tick_at {
                tick_at += TICK;
                self.tick();
            }
            self.advance();
            self.propose();
            self.advance();
            if !is_syncing && !self.batch.readies.is_empty() {
                let batch = std::mem::take(&mut self.batch);
                is_syncing = !batch.bytes.is_empty();
                if is_syncing { to_disk.send(batch).unwrap() } else { self.release(batch) }
            }
            self.peers.iter_mut().flatten().for_each(Peer::flush);
        }
    }

    fn tick(&mut self) {
        for group in &mut self.groups {
            group.tick();
            let keep_from = group.raft.raft_log.applied.saturating_sub(10_000);
            group.store().wl().compact(keep_from).unwrap();
        }
    }

    /// Each writer proposes its next command when the last one is applied.
    fn propose(&mut self) {
        let group = &mut self.groups[self.index];
        let writers = (WRITERS.load(Relaxed) + NODES - 1 - self.index) / NODES;
        while group.raft.state == StateRole::Leader && self.writes_in_flight < writers {
            group.propose(Vec::new(), vec![1; VALUE_BYTES]).unwrap();
            self.writes_in_flight += 1;
        }
    }

    fn advance(&mut self) {
        for index in 0..NODES {
            let group = &mut self.groups[index];
            if !group.has_ready() {
                continue;
            }
            let mut ready = group.ready();
            for entry in ready.entries() {
                entry.write_length_delimited_to_vec(&mut self.batch.bytes).unwrap();
            }
            group.store().wl().append(ready.entries()).unwrap();
            if let Some(state) = ready.hs() {
                group.store().wl().set_hardstate(state.clone());
            }
            if index == self.index {
                let is_write = |entry: &&Entry| !entry.data.is_empty();
                let applied = ready.committed_entries().iter().filter(is_write).count();
                self.writes_in_flight -= applied;
                WRITES.fetch_add(applied as u64, Relaxed);
            }
            let messages = ready.take_messages();
            self.batch.readies.push((index, ready.number(), ready.take_persisted_messages()));
            group.advance_append_async(ready);
            group.advance_apply();
            self.send(index, messages);
        }
    }

    fn release(&mut self, batch: Batch) {
        for (group, number, messages) in batch.readies {
            self.groups[group].on_persist_ready(number);
            self.send(group, messages);
        }
    }

    fn send(&mut self, group: usize, messages: Vec<Message>) {
        for message in messages {
            let output = &mut self.peers[message.to as usize - 1].as_mut().unwrap().output;
            output.push(group as u8);
            output.extend(message.compute_size().to_be_bytes());
            message.write_to_vec(output).unwrap();
        }
    }
}
