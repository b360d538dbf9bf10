//! Lets a commit notice ride on the next append, while a group is busy.
//!
//! Raft sends an append without entries whenever the commit index moves and no entry waits. That costs a follower nearly as much as an
//! append with entries. A lone write gets its notice at once, so that followers soon show it.

use std::time::Duration;

use futures::{Stream, StreamExt as _, stream};
use openraft::raft::AppendEntriesRequest;

use crate::raft::Types;

const HOLD: Duration = Duration::from_millis(1);

/// An append without entries is replaced by the next one, which begins at the same position and has the same or a later commit index.
pub(super) fn merged(
    appends: impl Stream<Item = AppendEntriesRequest<Types>> + Unpin,
) -> impl Stream<Item = AppendEntriesRequest<Types>> {
    stream::unfold((appends.fuse(), false), |(mut appends, is_busy)| async move {
        let mut append = appends.next().await?;
        if is_busy
            && append.entries.is_empty()
            && let Ok(Some(next)) = tokio::time::timeout(HOLD, appends.next()).await
        {
            append = next;
        }
        let is_busy = append.entries.len() > 1;
        Some((append, (appends, is_busy)))
    })
}

#[cfg(test)]
mod tests {
    use tokio::time::{Instant, sleep_until};

    use super::*;
    use crate::entry::{LogEntry, LogPosition, Payload, Vote};
    use crate::ids::NodeId;
    use crate::raft::{to_entry, to_vote};

    /// Each append is its time in milliseconds, and its number of entries.
    async fn sent(appends: &[(u64, usize)]) -> Vec<(u128, usize)> {
        let start = Instant::now();
        let appends = stream::iter(appends.iter().copied()).then(|(millis, entries)| async move {
            sleep_until(start + Duration::from_millis(millis)).await;
            let position = LogPosition { term: 1, log_index: 1 };
            let entry = to_entry(LogEntry { position, payload: Payload::Blank }).unwrap();
            AppendEntriesRequest {
                vote: to_vote(Vote { term: 1, node: NodeId(1), committed: true }),
                prev_log_id: None,
                entries: vec![entry; entries],
                leader_commit: None,
            }
        });
        let sent = merged(Box::pin(appends));
        sent.map(|append| (start.elapsed().as_millis(), append.entries.len())).collect().await
    }

    #[tokio::test(start_paused = true)]
    async fn only_a_busy_group_holds_a_notice_and_only_briefly() {
        assert_eq!(sent(&[(0, 2), (0, 0), (1, 3)]).await, [(0, 2), (1, 3)]);
        assert_eq!(sent(&[(0, 2), (0, 0), (9, 3)]).await, [(0, 2), (1, 0), (9, 3)]);
        assert_eq!(sent(&[(0, 1), (0, 0), (1, 3)]).await, [(0, 1), (0, 0), (1, 3)]);
        assert_eq!(sent(&[(0, 2), (0, 0)]).await, [(0, 2), (0, 0)]);
    }
}
