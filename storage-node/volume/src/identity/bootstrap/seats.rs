//! Which node has which name, and what follows from that for a node that starts.
//!
//! A *seat* is the name of a node, with its address, its rack and its place in the groups. When the node of a seat has lost its
//! volume, another node can get the seat. It has an id of its own, because an id must never vote with two different logs:
//!
//! - A process with an empty volume has a random token, which it tells everybody who asks. The catalog gives the seat to that token
//!   only. A process has another token after a restart, so it can take one id at most, and an empty volume never gets an id that
//!   somebody may have used.
//! - A node that finds its old volume again asks its peers before it takes part. If its seat has another node, or none because it has
//!   left the cluster, it stays out.

use std::collections::BTreeMap;

use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use serde::{Deserialize, Serialize};
use stator_formats::FormatLevel;
use stator_kit::task::boxed;
use stator_replication::rpc::{NodeId, Transport};
use tokio::time::Instant;

use super::peers::{Answer, Ask, ask, try_ask};
use super::{Bootstrap, Outcome, hex_id};
use crate::identity::volume::VolumeIdentity;

/// The node id in the seat of a node that has left.
const NOBODY: NodeId = NodeId(0);

/// The seats of a cluster, as its catalog has them.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Seats {
    /// The level of formats that a new volume has to demand of its program.
    pub level: FormatLevel,
    /// The seat of each node name, also of the names whose node has left.
    pub by_name: BTreeMap<String, Seat>,
}

/// The node on a seat.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Seat {
    /// 0 if the node has left, and nobody has come in its place.
    pub node_id: NodeId,
    /// Counts the nodes of this name from 1. If the seat is free, the number that its next node gets.
    pub incarnation: u64,
    /// The process that may become this node; `None` for a founder.
    pub token: Option<u128>,
}

impl Seat {
    /// The seat of a node that has left as the last of so many with its name.
    #[must_use]
    pub fn free_after(nodes: u64) -> Self {
        Self { node_id: NOBODY, incarnation: nodes + 1, token: None }
    }

    /// Why the node of this volume takes no part any more, if that is so.
    #[must_use]
    pub fn is_over_for(&self, identity: &VolumeIdentity) -> Option<Retirement> {
        if self.incarnation <= identity.incarnation {
            return None;
        }
        Some(match self.node_id {
            NOBODY => Retirement { reason: has_left(identity), is_removal: true },
            successor => Retirement { reason: succeeded(identity, successor), is_removal: false },
        })
    }
}

/// Why a node is no longer a member.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Retirement {
    /// The explanation for people, with what to do about the volume.
    pub reason: String,
    /// False if the node was replaced.
    pub is_removal: bool,
}

/// How a node stands in its cluster, as it says itself.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Standing {
    /// Whether it takes no part, because its volume is not that of a member.
    pub is_out: bool,
    /// Why, or what it waits for. A member has no reason.
    pub reason: Option<String>,
    /// The token of this process, while its volume is empty in a cluster that exists.
    pub token: Option<u128>,
    /// The program's version.
    pub version: String,
    /// The newest level of formats that the program knows.
    pub newest_level: FormatLevel,
}

/// Whether the node of this volume still has its seat.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Tenure {
    /// A peer has confirmed that the node has its seat.
    Kept,
    /// The node was replaced or has left, and takes no part, for this reason.
    Over(Retirement),
    /// No peer has said.
    Unknown,
}

/// Asks a node how it stands; `None` without an answer before `deadline`, and from releases that do not know the question.
#[boxed]
pub async fn standing_of(
    transport: &dyn Transport,
    node: NodeId,
    deadline: Instant,
) -> Option<Standing> {
    standing_or_problem(transport, node, deadline).await.ok()
}

/// Asks a node how it stands, like [`standing_of`], and tells a failure of TLS from silence.
///
/// # Errors
/// What is wrong with TLS, if that is why no answer came.
#[boxed]
pub async fn standing_or_problem(
    transport: &dyn Transport,
    node: NodeId,
    deadline: Instant,
) -> Result<Standing, Option<String>> {
    match try_ask(transport, node, &Ask::Standing, deadline).await? {
        Answer::Standing(standing) => Ok(standing),
        _ => Err(None),
    }
}

impl Bootstrap {
    /// Remembers the seats of the catalog, to answer the questions of peers.
    pub fn note_seats(&self, seats: Seats) {
        *self.seats.lock() = Some(seats);
    }

    /// Asks the other nodes whether this node still has its seat. The first one that knows decides.
    #[boxed]
    pub async fn tenure(&self, transport: &dyn Transport) -> Tenure {
        let Some(identity) = self.volume.lock().clone() else { return Tenure::Unknown };
        let question = Ask::Seat(identity.name.clone());
        let mut answers: FuturesUnordered<_> =
            self.known().into_iter().map(|node| ask(transport, node, &question)).collect();
        while let Some(answer) = answers.next().await {
            let Some(Answer::Seat { seat, founding, .. }) = answer else { continue };
            if founding.cluster_id != identity.founding.cluster_id {
                continue;
            }
            if seat.node_id == identity.node_id {
                return Tenure::Kept;
            }
            // A peer that is behind may name a predecessor.
            if let Some(retirement) = seat.is_over_for(&identity) {
                return Tenure::Over(retirement);
            }
        }
        Tenure::Unknown
    }

    /// Asks the other nodes where they reach `node`; `None` if nobody knows.
    #[boxed]
    pub async fn address_of(&self, transport: &dyn Transport, node: NodeId) -> Option<String> {
        let question = Ask::Address(node);
        let mut answers: FuturesUnordered<_> =
            self.known().into_iter().map(|other| ask(transport, other, &question)).collect();
        while let Some(answer) = answers.next().await {
            if let Some(Answer::Address(address)) = answer {
                return Some(address);
            }
        }
        None
    }

    /// The other nodes that this one can ask: those in `--peers`, and those that the catalog has besides.
    fn known(&self) -> Vec<NodeId> {
        let mut known: Vec<NodeId> = self.others().into_iter().map(|(peer, _)| peer).collect();
        let is_listed =
            |name: &String| *name == self.options.name || self.options.peers.contains(name);
        if let Some(seats) = &*self.seats.lock() {
            let more = seats.by_name.iter().filter(|(name, _)| !is_listed(name));
            known.extend(more.map(|(_, seat)| seat.node_id).filter(|id| *id != NOBODY));
        }
        known
    }

    pub(super) fn standing(&self) -> Standing {
        let outcome = self.outcome.borrow().clone();
        let (is_out, reason) = match outcome {
            Outcome::NotVoting(reason) => (true, Some(reason)),
            Outcome::Waiting(reason) => (false, Some(reason)),
            Outcome::Member(_) => (false, None),
        };
        let is_empty = self.volume.lock().is_none();
        Standing {
            is_out,
            reason,
            token: self.token.get().copied().filter(|_| is_empty),
            version: env!("CARGO_PKG_VERSION").to_owned(),
            newest_level: self.options.newest_level,
        }
    }

    /// Tells a peer who has the seat `name`.
    pub(super) fn answer_seat(&self, name: &str) -> Answer {
        let founding = self.volume.lock().as_ref().map(|identity| identity.founding.clone());
        let seats = self.seats.lock();
        let seat = seats.as_ref().and_then(|seats| Some((seats.by_name.get(name)?, seats.level)));
        match (seat, founding) {
            (Some((seat, level)), Some(founding)) => {
                Answer::Seat { seat: seat.clone(), level, founding }
            }
            _ => Answer::Refused(format!("{} does not know who {name} is", self.options.name)),
        }
    }

    /// Tells a peer where this node reaches another one. Its own address may be one that only this machine can use.
    pub(super) fn answer_address(&self, node: NodeId) -> Answer {
        let is_own = self.volume.lock().as_ref().is_some_and(|own| own.node_id == node);
        match self.options.addresses.get(node).filter(|_| !is_own) {
            Some(address) => Answer::Address(address),
            None => Answer::Refused(format!("{} does not reach node {node}", self.options.name)),
        }
    }
}

/// Why the volume of a node that was replaced takes no part any more.
fn succeeded(identity: &VolumeIdentity, successor: NodeId) -> String {
    let VolumeIdentity { name, node_id, founding, .. } = identity;
    format!(
        "this volume is that of node {node_id} of cluster {}, which was replaced: {name} is node {successor} now. The volume is \
         not needed any more. Wipe it and start the node again, or give the node the volume of its successor",
        hex_id(founding.cluster_id)
    )
}

/// Why the volume of a node that has left takes no part any more.
fn has_left(identity: &VolumeIdentity) -> String {
    let VolumeIdentity { name, node_id, founding, .. } = identity;
    format!(
        "this volume is that of {name}, node {node_id} of cluster {}, which has left the cluster. The volume is not needed any more. \
         With an empty one, {name} joins as a new node",
        hex_id(founding.cluster_id)
    )
}
