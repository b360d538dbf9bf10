use parking_lot::Mutex;
use tokio::time::sleep_until;

use super::*;
use crate::entry::{LogEntry, LogPosition, Payload, Vote};
use crate::ids::NodeId;
use crate::raft::{to_entry, to_log_id, to_vote};

const ROUND_TRIP_MILLIS: u64 = 10;

/// A time in milliseconds, and a number of entries or a log index.
type Event = (u64, u64);

struct Script {
    start: Instant,
    /// When Raft has each append, and its number of entries.
    produced: Vec<Event>,
    is_pipelined: bool,
    /// The follower finds no predecessor of these messages, counted from 0.
    conflicts: Vec<usize>,
    probe_millis: Option<u64>,
    sent: Mutex<Vec<Event>>,
}

impl Follower for Script {
    async fn append(&self, append: &Append) -> Answer {
        let number = self.sent.lock().len();
        self.sent.lock().push((self.now(), append.entries.len() as u64));
        sleep(Duration::from_millis(ROUND_TRIP_MILLIS)).await;
        Ok(match self.conflicts.contains(&number) {
            true => Response::Conflict(append.prev_log_id.unwrap()),
            false => Response::Success,
        })
    }

    fn is_pipelined(&self) -> bool {
        self.is_pipelined
    }

    async fn log_passes(&self, log_index: u64) {
        let mut end = 0;
        let passing = self.produced.iter().find(|(_, entries)| {
            end += entries;
            end > log_index
        });
        self.reach(passing.map(|(millis, _)| *millis)).await;
    }

    async fn probed(&self) {
        self.reach(self.probe_millis).await;
    }
}

impl Script {
    fn new(produced: &[Event]) -> Self {
        Self {
            start: Instant::now(),
            produced: produced.to_vec(),
            is_pipelined: true,
            conflicts: Vec::new(),
            probe_millis: None,
            sent: Mutex::default(),
        }
    }

    fn now(&self) -> u64 {
        u64::try_from(self.start.elapsed().as_millis()).unwrap()
    }

    async fn reach(&self, millis: Option<u64>) {
        match millis {
            Some(millis) => sleep_until(self.start + Duration::from_millis(millis)).await,
            None => std::future::pending().await,
        }
    }

    /// Returns the messages, and the log index of each acknowledgement. A conflict has the index 0.
    async fn run(self) -> (Vec<Event>, Vec<Event>) {
        let (script, mut end) = (&self, 0);
        let position = |log_index| LogPosition { term: 1, log_index };
        let entry =
            |index| to_entry(LogEntry { position: position(index), payload: Payload::Blank });
        let appends = stream::iter(self.produced.clone()).then(|(millis, entries)| {
            let append = Append {
                vote: to_vote(Vote { term: 1, node: NodeId(1), committed: true }),
                prev_log_id: Some(to_log_id(position(end))),
                entries: (end + 1..=end + entries).map(|index| entry(index).unwrap()).collect(),
                leader_commit: None,
            };
            end += entries;
            async move {
                script.reach(Some(millis)).await;
                append
            }
        });
        // Raft's stream stays open while it has nothing to send.
        let appends = appends.chain(stream::pending()).take_until(script.reach(Some(1_000)));
        let acknowledged = send(script, Box::pin(appends))
            .map(|result| (script.now(), result.unwrap().map_or(0, |end| end.unwrap().index)))
            .collect()
            .await;
        (self.sent.into_inner(), acknowledged)
    }
}

#[tokio::test(start_paused = true)]
async fn appends_overlap_until_the_window_is_full() {
    let produced = [(0, 1), (1, 1), (2, 5), (3, 1)];
    let (sent, acknowledged) = Script::new(&produced).run().await;
    assert_eq!(sent, [(0, 1), (1, 1), (10, 5), (20, 1)]);
    assert_eq!(acknowledged, [(10, 1), (11, 2), (20, 7), (30, 8)]);
}

#[tokio::test(start_paused = true)]
async fn below_level_3_one_append_is_in_flight() {
    let script = Script { is_pipelined: false, ..Script::new(&[(0, 1), (1, 1)]) };
    assert_eq!(script.run().await.0, [(0, 1), (10, 1)]);
}

#[tokio::test(start_paused = true)]
async fn an_append_that_overtook_another_is_sent_again_once() {
    let run = |conflicts| Script { conflicts, ..Script::new(&[(0, 1), (1, 1)]) }.run();
    assert_eq!(run(vec![1]).await, (vec![(0, 1), (1, 1), (11, 1)], vec![(10, 1), (21, 2)]));
    assert_eq!(run(vec![1, 2]).await.1, [(10, 1), (21, 0)]);
    assert_eq!(run(vec![0]).await.1, [(10, 0)]);
}

#[tokio::test(start_paused = true)]
async fn a_notice_never_overtakes_entries() {
    let (sent, acknowledged) = Script::new(&[(0, 1), (2, 0)]).run().await;
    assert_eq!((sent, acknowledged), (vec![(0, 1), (10, 0)], vec![(10, 1), (20, 1)]));
}

/// Raft dates an acknowledgement by the last append that it has produced up to that index.
#[tokio::test(start_paused = true)]
async fn an_answer_does_not_count_for_a_notice_that_was_produced_later() {
    let (sent, acknowledged) = Script::new(&[(0, 1), (5, 0), (5, 1)]).run().await;
    assert_eq!((sent, acknowledged), (vec![(0, 1), (10, 1)], vec![(20, 2)]));
}

#[tokio::test(start_paused = true)]
async fn only_a_busy_group_holds_a_notice_and_only_briefly() {
    let sent = async |produced: &[Event]| Script::new(produced).run().await.0;
    assert_eq!(sent(&[(0, 3), (10, 0), (11, 3)]).await, [(0, 3), (11, 3)]);
    assert_eq!(sent(&[(0, 3), (10, 0), (30, 3)]).await, [(0, 3), (11, 0), (30, 3)]);
    assert_eq!(sent(&[(0, 1), (10, 0), (11, 1)]).await, [(0, 1), (10, 0), (11, 1)]);
}

#[tokio::test(start_paused = true)]
async fn a_reader_on_a_follower_ends_the_hold_for_a_sequential_writer() {
    let produced = [(0, 0), (1, 1), (11, 0)];
    assert_eq!(Script::new(&produced).run().await.0, [(0, 0), (1, 1), (12, 0)]);
    let script = Script { probe_millis: Some(11), ..Script::new(&produced) };
    assert_eq!(script.run().await.0, [(0, 0), (1, 1), (11, 0)]);
}
