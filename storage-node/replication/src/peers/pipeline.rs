//! Sends a leader's appends to one follower, and returns the acknowledgements in order (ADR 0048).
//!
//! While few commands are in flight, the next append leaves without waiting for them. Otherwise entries accumulate into a batch.
//!
//! Raft produces an append without entries, a commit notice, whenever the commit index moves and no entry waits. That costs a follower
//! nearly as much as an append with entries. So a busy group holds it briefly, and the next append replaces it.

use std::time::Duration;

use futures::future::BoxFuture;
use futures::stream::{Fuse, FuturesOrdered};
use futures::{Stream, StreamExt as _, stream};
use openraft::EntryPayload;
use openraft::errors::RPCError;
use openraft::raft::{AppendEntriesRequest, AppendError, AppendResult};
use tokio::time::{Instant, sleep};

use crate::LogCommand;
use crate::raft::{RaftEntry, RaftLogId, RaftVote, Types};

/// With this many commands in flight, the next append waits.
const WINDOW_COMMANDS: usize = 2;
/// How long a busy group holds a commit notice.
const HOLD: Duration = Duration::from_millis(1);

type Append = AppendEntriesRequest<Types>;
type Answer = Result<Response, RPCError<Types>>;
pub(super) type Acknowledgement = Result<AppendResult<Types>, RPCError<Types>>;

/// A follower's response to one append.
pub(super) enum Response {
    Success,
    /// Only the entries up to this one have arrived.
    PartialSuccess(Option<RaftLogId>),
    /// The follower lacks this entry, which precedes those of the append.
    Conflict(RaftLogId),
    HigherVote(RaftVote),
}

impl Response {
    /// Returns the response to `append` in Raft's form.
    pub(super) fn into_result(self, append: &Append) -> AppendResult<Types> {
        match self {
            Self::Success => Ok(end_of(append)),
            Self::PartialSuccess(last) => Ok(last),
            // The wire format has no hint, so Raft finds the end of the follower's log by a binary search.
            Self::Conflict(log_id) => Err(AppendError::Conflict { log_id, hint: None }),
            Self::HigherVote(vote) => Err(AppendError::HigherVote(vote)),
        }
    }
}

pub(super) trait Follower: Sync {
    /// Returns a partial success if only the first entries have arrived.
    fn append(&self, append: &Append) -> impl Future<Output = Answer> + Send;

    fn is_pipelined(&self) -> bool;

    /// Waits until the leader's log has an entry after this one.
    fn log_passes(&self, log_index: u64) -> impl Future<Output = ()> + Send;

    /// Waits until a follower asks for the read index.
    fn probed(&self) -> impl Future<Output = ()> + Send;
}

/// The stream ends after the first failure or partial success. Raft then resumes from the last acknowledged entry.
pub(super) fn send<'f>(
    follower: &'f impl Follower,
    appends: impl Stream<Item = Append> + Send + Unpin + 'f,
) -> impl Stream<Item = Acknowledgement> + Send + 'f {
    let pipeline = Pipeline {
        follower,
        appends: appends.fuse(),
        in_flight: FuturesOrdered::new(),
        commands_in_flight: 0,
        last_sent: 0,
        notice: None,
        load: Load::Light,
        noticed_at: None,
        is_cut_short: false,
    };
    stream::unfold(Some(Box::new(pipeline)), |pipeline| async {
        let mut pipeline = pipeline?;
        let acknowledgement = pipeline.next().await?;
        let goes_on = matches!(acknowledgement, Ok(Ok(_))) && !pipeline.is_cut_short;
        Some((acknowledgement, goes_on.then_some(pipeline)))
    })
}

struct Pipeline<'f, F, S> {
    follower: &'f F,
    appends: Fuse<S>,
    in_flight: FuturesOrdered<BoxFuture<'f, Answered>>,
    commands_in_flight: usize,
    /// The log index at which the last append ended.
    last_sent: u64,
    /// The held commit notice. It waits until nothing is in flight: a follower takes a notice beyond its log as proof that it has lost entries.
    notice: Option<Append>,
    load: Load,
    /// When Raft produced the last notice, if no append has followed.
    noticed_at: Option<Instant>,
    /// Only a part of an append has arrived, so Raft's next one would leave a gap.
    is_cut_short: bool,
}

struct Answered {
    append: Append,
    answer: Answer,
    /// The append was sent while another one was in flight, and may have overtaken it.
    was_pipelined: bool,
}

/// Decides how long a notice is held.
#[derive(Clone, Copy, PartialEq)]
enum Load {
    /// Not at all, so that followers soon show a lone write.
    Light,
    /// Single writes follow each other closely. A reader on a follower ends the hold.
    Sequential,
    /// Writes are concurrent. Only the next append or the timeout ends the hold.
    Batched,
}

impl<'f, F: Follower, S: Stream<Item = Append> + Unpin> Pipeline<'f, F, S> {
    async fn next(&mut self) -> Option<Acknowledgement> {
        loop {
            if self.in_flight.is_empty() {
                self.send_next().await?;
                continue;
            }
            let may_send = self.commands_in_flight < WINDOW_COMMANDS
                && self.notice.is_none()
                && !self.appends.is_done()
                && self.follower.is_pipelined();
            // Raft is asked only when it has entries, because it would produce a notice otherwise.
            let more = async {
                self.follower.log_passes(self.last_sent).await;
                self.appends.next().await
            };
            tokio::select! {
                biased;
                Some(answered) = self.in_flight.next() => {
                    if let Some(acknowledgement) = self.settle(answered) {
                        return Some(acknowledgement);
                    }
                }
                append = more, if may_send => append.into_iter().for_each(|append| self.take(append)),
            }
        }
    }

    /// With nothing in flight, sends the held notice or takes Raft's next append. `None` at the end.
    async fn send_next(&mut self) -> Option<()> {
        let next = match self.notice {
            None => Some(self.appends.next().await?),
            Some(_) if self.load == Load::Light => None,
            Some(_) => tokio::select! {
                biased;
                next = self.appends.next() => next,
                () = self.follower.probed(), if self.load == Load::Sequential => None,
                () = sleep(HOLD) => None,
            },
        };
        match next {
            Some(append) => {
                // A notice is held once.
                if self.notice.is_some() && append.entries.is_empty() {
                    self.load = Load::Light;
                }
                self.take(append);
            }
            None => {
                let notice = self.notice.take()?;
                self.load = Load::Light;
                self.start(notice);
            }
        }
        Some(())
    }

    /// Any append replaces a held notice. It begins at the same position, and has the same or a later commit index.
    fn take(&mut self, append: Append) {
        if append.entries.is_empty() {
            if !self.in_flight.is_empty() {
                self.load = Load::Batched;
            }
            (self.notice, self.noticed_at) = (Some(append), Some(Instant::now()));
            return;
        }
        let follows_closely = self.noticed_at.take().is_some_and(|at| at.elapsed() <= HOLD);
        self.load = if commands_in(&append) > 1 {
            Load::Batched
        } else if follows_closely || self.commands_in_flight > 0 {
            Load::Sequential
        } else {
            Load::Light
        };
        self.notice = None;
        self.start(append);
    }

    fn start(&mut self, append: Append) {
        self.last_sent = end_of(&append).map_or(0, |end| end.index);
        self.commands_in_flight += commands_in(&append);
        let call = self.call(append, !self.in_flight.is_empty());
        self.in_flight.push_back(call);
    }

    fn call(&self, append: Append, was_pipelined: bool) -> BoxFuture<'f, Answered> {
        let follower = self.follower;
        Box::pin(async move {
            let answer = follower.append(&append).await;
            Answered { append, answer, was_pipelined }
        })
    }

    /// Handles the oldest answer; all earlier appends have succeeded. `None` if Raft must not hear of it.
    fn settle(
        &mut self,
        Answered { append, answer, was_pipelined }: Answered,
    ) -> Option<Acknowledgement> {
        if was_pipelined && matches!(answer, Ok(Response::Conflict(_))) {
            let call = self.call(append, false);
            self.in_flight.push_front(call);
            return None;
        }
        self.commands_in_flight -= commands_in(&append);
        self.is_cut_short = matches!(answer, Ok(Response::PartialSuccess(_)));
        // Raft would take this success for an answer to the notice, which it has produced later, and would confirm its leadership for
        // that later time. The success of the next message covers both.
        if self.notice.is_some()
            && self.in_flight.is_empty()
            && matches!(answer, Ok(Response::Success))
        {
            return None;
        }
        Some(answer.map(|answer| answer.into_result(&append)))
    }
}

/// An entry without a command counts as one.
fn commands_in(append: &Append) -> usize {
    let count = |entry: &RaftEntry| match &entry.payload {
        EntryPayload::Normal(commands) => LogCommand::count_in(&commands.0),
        EntryPayload::Blank | EntryPayload::Membership(_) => 1,
    };
    append.entries.iter().map(count).sum()
}

fn end_of(append: &Append) -> Option<RaftLogId> {
    append.entries.last().map(|entry| entry.log_id).or(append.prev_log_id)
}

#[cfg(test)]
mod tests;
