//! Passes the primary's progress marks on to replicas and sidecars.
//!
//! The primary answers a replica only when that has applied every change which the marks cover. The replica counts a mark from
//! when it asked, so no two clocks are compared.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use stator_dax_cache::TableId;
use stator_dax_cluster::{ChangeSource, Cluster, MarkList, Marks, TableMark, Trouble};
use stator_dax_codec::message::{decode, encode};
use tokio::time::Instant;

use super::{Coherence, Followed, MARK_LASTS, Standing, State, StreamPosition};

/// How often a replica asks for the position in streams. After a takeover it applies the changes of this time again.
const POSITION_EVERY: Duration = Duration::from_secs(1);
/// The most paused tables that a sidecar is told of. With more of them, it serves no hits at all.
const PAUSED_MAX: usize = 64;

/// [`MarkList::position`].
#[derive(Serialize, Deserialize)]
struct Position {
    feed: Vec<u8>,
    streams: BTreeMap<[u8; 16], StreamPosition>,
}

impl Coherence {
    /// Returns this node's marks for a replica.
    pub(crate) fn marks(&self, with_position: bool) -> MarkList {
        let (state, now) = (self.state.lock(), Instant::now());
        let judged = state.followed.iter().filter(|(_, followed)| !followed.is_new());
        let tables = judged.map(|(id, Followed { name, handle, standing, .. })| TableMark {
            id: *id.as_bytes(),
            name: name.clone(),
            millis: u32::try_from(handle.marked_for(now).as_millis()).unwrap_or(u32::MAX),
            trouble: match standing {
                Standing::Troubled(trouble) => Some(trouble.clone()),
                Standing::New(_) | Standing::Marked => None,
            },
        });
        // The feed's position is no larger than the marks, and a takeover would drop each table that is newer than it.
        let with_position = with_position || state.source == ChangeSource::Feed;
        let position = with_position.then(|| encode(&state.position()));
        MarkList { source: state.source, tables: tables.collect(), position }
    }

    /// Returns the tables that a sidecar must not serve now. `None` if it must serve none.
    pub(crate) fn paused_tables(&self, now: Instant) -> Option<Vec<TableId>> {
        let state = self.state.lock();
        state.listed.filter(|listed| now < *listed + MARK_LASTS)?;
        let paused = state.followed.iter().filter(|(_, table)| !table.handle.is_marked(now));
        let paused: Vec<_> = paused.map(|(id, _)| *id).take(PAUSED_MAX + 1).collect();
        (paused.len() <= PAUSED_MAX).then_some(paused)
    }

    /// Ends what this node has from its last primary. The next one may be less far, and send entries that those marks do not cover.
    pub(crate) fn forget_primary(&self) {
        let mut state = self.state.lock();
        state.epoch += 1;
        state.listed = None;
        state.forget_positions();
        drop(state);
        self.drop_sidecars();
        self.has_new_table.notify_one();
    }

    /// Asks the primary once for its marks. `position_asked` has the epoch and the time of the last position that it has sent.
    pub(super) async fn mirror(
        &self,
        cluster: &Cluster,
        position_asked: &mut Option<(u64, Instant)>,
    ) {
        let (epoch, sent) = (self.state.lock().epoch, Instant::now());
        let Some(session) = cluster.session() else { return };
        let wants_position =
            position_asked.is_none_or(|(of, at)| of != epoch || sent >= at + POSITION_EVERY);
        let answer = cluster.ask_primary(&Marks { session, wants_position }, MARK_LASTS).await;
        let Some(Some(list)) = answer else {
            let text = "the primary gives no progress marks; it needs --coherent and release 0.6";
            for followed in self.state.lock().followed.values_mut() {
                followed.standing = Standing::Troubled(Trouble::Unreachable(text.to_owned()));
            }
            return self.judged.send_replace(());
        };
        self.adopt(list.source);
        let mut state = self.state.lock();
        if state.epoch != epoch {
            return;
        }
        self.take_marks(&mut state, list.tables, sent);
        if let Some(position) = list.position.and_then(|bytes| decode(&bytes).ok()) {
            state.set_position(position);
            *position_asked = Some((epoch, sent));
        }
        self.judged.send_replace(());
    }

    /// Follows the tables that the primary follows, with its marks.
    fn take_marks(&self, state: &mut State, marks: Vec<TableMark>, sent: Instant) {
        let mut before = std::mem::take(&mut state.followed);
        for TableMark { id, name, millis, trouble } in marks {
            let id = TableId::from_bytes(id);
            let new = || Followed::new(name, self.parts.tables.make_handle(id), sent);
            let mut followed = before.remove(&id).unwrap_or_else(new);
            match millis {
                0 => followed.handle.end_mark(),
                _ => followed.handle.mark(Some(sent + Duration::from_millis(millis.into()))),
            }
            // The primary knows when the table was used. This node must not stop following it right after a takeover.
            followed.used = sent;
            followed.standing = trouble.map_or(Standing::Marked, Standing::Troubled);
            state.followed.insert(id, followed);
        }
        for (id, unlisted) in before {
            unlisted.handle.end_mark();
            match unlisted.standing {
                Standing::New(since) if sent < since + MARK_LASTS => {
                    state.followed.insert(id, unlisted);
                }
                // The primary follows the table as soon as this node resolves its name again.
                _ => self.parts.tables.describe_again(id),
            }
        }
        state.listed = Some(sent);
    }
}

impl State {
    fn position(&self) -> Position {
        let of_table =
            |(id, table): (&TableId, &Followed)| Some((*id.as_bytes(), table.stream.clone()?));
        Position {
            feed: self.position.clone(),
            streams: self.followed.iter().filter_map(of_table).collect(),
        }
    }

    fn set_position(&mut self, Position { feed, mut streams }: Position) {
        self.position = feed;
        for (id, followed) in &mut self.followed {
            followed.stream = streams.remove(id.as_bytes());
        }
    }
}
