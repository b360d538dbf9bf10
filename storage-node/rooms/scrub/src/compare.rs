//! Compares a piece of this node's replica with the voters of its group, at one log index, while writes flow.
//!
//! The node picks a log index, and each replica digests the piece right after applying that entry.
//! In an idle group this is the last index. In a busy group it must lie slightly ahead, and the
//! node finds the distance by trial.

use std::time::Duration;

use futures::future::join_all;
use stator_catalog::message::scrub::{ScrubAnswer, ScrubRequest};
use stator_core::routing::millis_until;
use stator_formats::FormatLevel;
use stator_replication::{GroupHandle, GroupId, NodeId, Piece, PieceStart, Sight};
use tokio::time::{Instant, sleep};

use super::Scrubber;

/// How long replicas wait for the entry, and how long they may read afterwards.
const MEETING_TIMEOUT: Duration = Duration::from_secs(1);
const READ_TIMEOUT: Duration = Duration::from_secs(10);
/// How long the node tries to get a verdict on one piece. That covers an election, and the restart of another node.
const TIMEOUT: Duration = Duration::from_secs(20);
/// How often a mismatch must be seen, and the pause between attempts. A mismatch caused by a memory
/// fault or a table's removal does not recur.
const CONFIRMATIONS: u32 = 3;
const AGAIN_AFTER: Duration = Duration::from_millis(300);
/// The most entries by which the index lies ahead: what a group writes within a second or less.
const LEAD_MAX: u64 = 4_096;

/// The result of comparing one piece of a replica.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    /// Another replica has the same digest.
    Same(Piece),
    /// A majority of the voters agrees on something else.
    Outvoted,
    /// All voters that answered differ from this replica, but no majority agrees on a digest.
    Disputed,
    /// No comparison was possible.
    Unknown,
}

/// Remembers how far ahead the index had to lie.
#[derive(Debug, Default)]
pub(super) struct Comparer {
    lead: u64,
}

impl Comparer {
    /// Compares the piece of `group` that begins at `start` with the replicas of `voters`.
    pub(super) async fn compare(
        &mut self,
        scrubber: &Scrubber,
        group: GroupId,
        voters: &[NodeId],
        start: &PieceStart,
    ) -> Verdict {
        if scrubber.cluster.format_level() < FormatLevel::COMPARISONS {
            return Verdict::Unknown;
        }
        let Some(replica) = scrubber.cluster.replication.group(group) else {
            return Verdict::Unknown;
        };
        let (mut outvoted, mut disputed) = (0, 0);
        let deadline = Instant::now() + TIMEOUT;
        while Instant::now() < deadline {
            let log_index = *replica.applied().borrow() + self.lead;
            let Some((own, others)) = meet(scrubber, &replica, voters, log_index, start).await
            else {
                return Verdict::Unknown;
            };
            let is_late = own == Sight::Passed || others.contains(&Sight::Passed);
            let verdict = judge(&own, &others, voters.len());
            match verdict {
                Verdict::Same(_) => return verdict,
                Verdict::Outvoted => outvoted += 1,
                Verdict::Disputed => disputed += 1,
                Verdict::Unknown => {}
            }
            if outvoted >= CONFIRMATIONS {
                return Verdict::Outvoted;
            }
            if is_late && self.lead < LEAD_MAX {
                self.lead = (self.lead * 4).max(4);
                continue;
            }
            if own == Sight::Missed {
                self.lead = 0;
            }
            sleep(AGAIN_AFTER).await;
        }
        if outvoted + disputed >= CONFIRMATIONS { Verdict::Disputed } else { Verdict::Unknown }
    }
}

/// Returns the digests at `log_index` of this replica and of the other voters that answer. `None`
/// if this replica cannot be read.
async fn meet(
    scrubber: &Scrubber,
    replica: &GroupHandle,
    voters: &[NodeId],
    log_index: u64,
    start: &PieceStart,
) -> Option<(Sight, Vec<Sight>)> {
    let deadline = scrubber.cluster.deadline_after(MEETING_TIMEOUT, 3);
    let ask = |voter: &NodeId| {
        let request = ScrubRequest::Digest {
            group: replica.id(),
            log_index,
            start: start.clone(),
            deadline_millis: millis_until(deadline),
        };
        // A hung node must not cost the full timeout for every piece.
        let node = *voter;
        let reading =
            if scrubber.cluster.reach.is_silent(node) { Duration::ZERO } else { READ_TIMEOUT };
        scrubber.ask_scrub(node, request, deadline + reading)
    };
    let me = scrubber.cluster.node_id();
    let others: Vec<_> = voters.iter().filter(|voter| **voter != me).map(ask).collect();
    let own = replica.piece_at(log_index, start.clone(), deadline);
    let (own, others) = tokio::join!(own, join_all(others));
    let own = own.inspect_err(|problem| tracing::warn!(%problem, "a replica cannot be compared"));
    let others = others.into_iter().filter_map(|answer| match answer? {
        ScrubAnswer::Digest(sight) => Some(sight),
        ScrubAnswer::Hurrying { .. } => None,
    });
    Some((own.ok()?, others.collect()))
}

/// Judges this replica by one round of digests. `voters` is the group's voter count.
fn judge(own: &Sight, others: &[Sight], voters: usize) -> Verdict {
    let Sight::Seen(piece) = own else { return Verdict::Unknown };
    let seen = || others.iter().filter(|sight| matches!(sight, Sight::Seen(_)));
    let agreeing = seen().map(|one| seen().filter(|other| *other == one).count()).max();
    match agreeing {
        None => Verdict::Unknown,
        Some(_) if others.contains(own) => Verdict::Same(piece.clone()),
        // One against one is no majority, even where the other is the only voter.
        Some(agreeing) if agreeing > voters / 2 && agreeing > 1 => Verdict::Outvoted,
        Some(_) => Verdict::Disputed,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_majority_that_agrees_says_that_a_replica_is_wrong() {
        let piece = |digest| Piece { digest, size_bytes: 1, next: None };
        let sight = |digest: &u128| match digest {
            0 => Sight::Missed,
            digest => Sight::Seen(piece(*digest)),
        };
        let check = |own, others: &[u128], voters, expected| {
            let sights: Vec<Sight> = others.iter().map(sight).collect();
            assert_eq!(judge(&sight(&own), &sights, voters), expected, "{own} {others:?}");
        };
        check(1, &[1, 1], 3, Verdict::Same(piece(1)));
        check(1, &[2, 1], 3, Verdict::Same(piece(1)));
        check(1, &[2, 2], 3, Verdict::Outvoted);
        check(1, &[2, 3], 3, Verdict::Disputed);
        check(1, &[2, 0], 3, Verdict::Disputed);
        check(1, &[2], 1, Verdict::Disputed);
        check(1, &[2, 2, 0, 0], 5, Verdict::Disputed);
        check(1, &[0, 0], 3, Verdict::Unknown);
        check(0, &[2, 2], 3, Verdict::Unknown);
    }
}
