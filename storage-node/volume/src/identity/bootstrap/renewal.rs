//! How a node with damaged data gives it up, and becomes a new node of its name (ADR 0031).
//!
//! It asks a member, which has the catalog replace it if the others have whole copies. Then it marks its volume as retired, removes
//! the data, and writes the new identity. A crash may come anywhere:
//!
//! - Before the mark, the volume is as it was. If the catalog has replaced the node, its old id counts nowhere.
//! - After the mark, the old id never starts again, so it cannot vote with half a log.
//!
//! In both cases the next process asks again, with a token of its own, and gets another id.

use std::sync::atomic::Ordering;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use stator_formats::FormatLevel;
use stator_formats::message::decode;
use stator_kit::task::boxed;
use stator_replication::NodeId;
use stator_replication::rpc::Transport;
use tokio::time::{Instant, sleep};

use super::peers::{Answer, Ask, ask, ask_until};
use super::seats::{Seat, Tenure};
use super::{ASK_EVERY, Bootstrap, BootstrapError, Outcome, volume};
use crate::identity::volume::VolumeIdentity;

/// How long a member may take to ask all nodes, and the catalog.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(10);
/// How long a node stays away from its groups for a repair that is refused. They elect other leaders within that time.
const ABSENCE_MAX: Duration = Duration::from_secs(5);

/// The request of a damaged node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Renewal {
    /// The cluster that the damaged volume belongs to.
    pub cluster_id: u128,
    /// The node's name, which its successor keeps.
    pub name: String,
    /// The id that the node gives up.
    pub node_id: NodeId,
    /// The random number that identifies the asking process ([`Seat::token`]).
    pub token: u128,
    /// When the damage was found, in milliseconds since 1970. The other nodes must have checked their data since then.
    pub found_at_millis: u64,
}

/// The request, if `payload` is that of a damaged node. Only a member that has the catalog can answer it.
pub fn renewal_in(payload: &[u8]) -> Option<Renewal> {
    match decode(payload) {
        Ok(Ask::Renew(renewal)) => Some(renewal),
        _ => None,
    }
}

impl Bootstrap {
    /// The id of the volume's node; `None` while the volume is empty.
    pub fn node_id(&self) -> Option<NodeId> {
        self.volume.lock().as_ref().map(|identity| identity.node_id)
    }

    /// Whether `--peers` names another node.
    pub fn has_peers(&self) -> bool {
        !self.others().is_empty()
    }

    /// Asks to give up the data of the volume, and does so if it may. Returns whether the volume is that of a new node now. Call it
    /// before anything of the data is open.
    ///
    /// # Errors
    /// [`BootstrapError`] when the volume cannot be written.
    #[boxed]
    pub async fn renew(
        &self,
        found_at_millis: u64,
        token: u128,
        transport: &dyn Transport,
    ) -> Result<bool, BootstrapError> {
        *self.renewal_token.lock() = Some(token);
        let renewed = self.ask_for_renewal(found_at_millis, token, transport).await;
        *self.renewal_token.lock() = None;
        renewed
    }

    async fn ask_for_renewal(
        &self,
        found_at_millis: u64,
        token: u128,
        transport: &dyn Transport,
    ) -> Result<bool, BootstrapError> {
        let Some(old) = self.volume.lock().clone() else { return Ok(false) };
        let question = Ask::Renew(Renewal {
            cluster_id: old.founding.cluster_id,
            name: old.name.clone(),
            node_id: old.node_id,
            token,
            found_at_millis,
        });
        let mut until = Instant::now() + ABSENCE_MAX;
        let waits = |why: &str| {
            let reason = format!("the data of this node is damaged, and its repair waits: {why}");
            self.set_outcome(Outcome::Waiting(reason));
        };
        waits("no other node has agreed yet");
        loop {
            let mut why = "no other node answers".to_owned();
            for (peer, _) in self.others() {
                match ask_until(transport, peer, &question, Instant::now() + ANSWER_TIMEOUT).await {
                    Some(Answer::Seat { seat, level, .. }) if seat.token == Some(token) => {
                        return self.begin_anew(old, &seat, level).map(|()| true);
                    }
                    // The others are all well, so they do without this node while they check their data.
                    Some(Answer::NotAdmitted { is_final: false, reason }) => {
                        (why, until) = (reason, Instant::now() + ABSENCE_MAX);
                        break;
                    }
                    Some(Answer::NotAdmitted { reason, .. }) => why = reason,
                    _ => {}
                }
            }
            self.follow_demanded_level(&old, transport).await?;
            // A node that was replaced has nothing to go back to.
            if Instant::now() >= until
                && !self.is_retired.load(Ordering::Relaxed)
                && !matches!(self.tenure(transport).await, Tenure::Over(_))
            {
                tracing::warn!(why, "the repair of this node is refused for now");
                return Ok(false);
            }
            waits(&why);
            sleep(ASK_EVERY).await;
        }
    }

    /// Records the format level that the cluster requires. A repair needs level 2, and raising the level waits for every volume.
    async fn follow_demanded_level(
        &self,
        own: &VolumeIdentity,
        transport: &dyn Transport,
    ) -> Result<(), BootstrapError> {
        for (peer, _) in self.others() {
            if let Some(Answer::Seat { level, founding, .. }) =
                ask(transport, peer, &Ask::Seat(own.name.clone())).await
                && founding.cluster_id == own.founding.cluster_id
                && level <= self.options.newest_level
            {
                return self.record_level(level);
            }
        }
        Ok(())
    }

    /// Removes the mark that retired the volume's previous node, so that its new node can take part.
    ///
    /// # Errors
    /// [`BootstrapError`] when the volume cannot be written.
    pub fn end_renewal(&self) -> Result<(), BootstrapError> {
        volume::reinstate(&self.options.data_dir)?;
        self.is_retired.store(false, Ordering::Relaxed);
        self.set_outcome(Outcome::Waiting("the damaged data was removed".to_owned()));
        Ok(())
    }

    /// Retires the old node, removes its data, and writes the identity of the new node on `seat`, in this order.
    fn begin_anew(
        &self,
        old: VolumeIdentity,
        seat: &Seat,
        level: FormatLevel,
    ) -> Result<(), BootstrapError> {
        let data_dir = &self.options.data_dir;
        tracing::warn!(
            node_id = seat.node_id.0,
            "discarding the damaged or outdated data to rejoin as a new node"
        );
        self.retire("this node has begun to remove its damaged data; wipe the volume")?;
        volume::remove_data(data_dir)?;
        let (node_id, incarnation) = (seat.node_id, seat.incarnation);
        let level = level.max(old.level);
        let new = VolumeIdentity { node_id, incarnation, complete: true, level, ..old };
        volume::write(data_dir, &new)?;
        *self.volume.lock() = Some(new);
        Ok(())
    }
}
