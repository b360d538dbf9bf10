//! Gives a volume its identity: the node founds a cluster, joins one, or finds out that it must stay out.
//!
//! [`Bootstrap`] is the state machine of one node. [`Bootstrap::answer`] answers its peers at any time.
//! [`Bootstrap::run`] repeats one step, which depends on what the volume holds:
//!
//! | the volume holds | the step |
//! | --- | --- |
//! | nothing | Ask the peers. Join their cluster if they have one (`joining`); otherwise found one (`founding`) or wait. |
//! | a plan that this node has minted, not yet complete | Hand the plan to the other founders (`founding`). |
//! | any other identity | Ask the peers whether the node was replaced or has left (`seats`). Start unless one says so. |
//!
//! The *founders* are the nodes in `--peers` of a new cluster. The first of them by name mints the *founding plan*, which lists
//! the nodes and the voters of each group. A founding is *complete* once every founder has stored the plan.
//!
//! Invariant: a node accepts a founding plan only on an empty volume, or on one that holds that very plan. The first founder
//! hands the plan out only until the founding is complete. So at most one cluster ever comes out of a set of volumes. A wiped
//! volume never gets back the vote that its name had: it can only become a node with a new id.
//!
//! A copy of the plan may arrive after the founding is complete, at a volume that was wiped meanwhile. So a process accepts a plan
//! only after it has asked the first founder itself, and has heard of no complete founding.
//!
//! The plan comes with the format level at which the cluster begins. The first identity file already names that level, so a
//! program that does not know the level never opens the volume.

mod details;
mod founding;
mod joining;
mod lineage;
mod peers;
mod reassignment;
mod renewal;
mod seats;

use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use stator_formats::FormatLevel;
use stator_formats::message::{decode, encode};
use stator_kit::rng::RandomSource;
use stator_kit::task::boxed;
use stator_replication::rpc::{AddressBook, NodeId, Transport};
use tokio::sync::watch;
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;

pub use self::details::{Details, DetailsAnswer, details_of};
pub use self::joining::{Admission, Applicant, applicant_in, lost_volume};
pub use self::lineage::{LineageAnswer, ask_lineage, lineage_question_in};
use self::peers::{Answer, Ask};
pub use self::reassignment::{Reassignment, reassign_id};
pub use self::renewal::{Renewal, renewal_in};
pub use self::seats::{
    Retirement, Seat, Seats, Standing, Tenure, standing_of, standing_or_problem,
};
use super::plan::{contact_at, node_id_at};
use super::volume;
use super::volume::{Founding, IdentityError, VolumeIdentity};

/// The pause between two rounds of questions to the peers.
const ASK_EVERY: Duration = Duration::from_millis(250);

/// How long a starting node waits for a peer to say whether it is still a member. A running peer answers at once.
const TENURE_WITHIN: Duration = Duration::from_secs(1);

/// The flags and addresses with which a node founds or joins a cluster.
#[derive(Clone)]
pub struct BootstrapOptions {
    /// The directory that holds the volume's identity file.
    pub data_dir: PathBuf,
    /// This node's name.
    pub name: String,
    /// This node's failure domain.
    pub rack: String,
    /// Where other nodes reach this one; `None` if none can.
    pub address: Option<String>,
    /// The names in `--peers`, in name order. If they include this node and there is no cluster yet, they found one together.
    /// Otherwise this node asks them about their cluster.
    pub peers: Vec<String>,
    /// The cluster's Region. A volume of another Region is refused.
    pub region: String,
    /// The cluster's account id. A volume of another account is refused.
    pub account_id: String,
    /// The number of data groups of a new cluster. `None` for one for every three nodes.
    pub groups: Option<u32>,
    /// The newest level of formats that this program knows.
    pub newest_level: FormatLevel,
    /// The level with which a new cluster begins, if all founders know it; `newest_level` at most.
    pub founding_level: FormatLevel,
    /// The addresses of other nodes. At first it has only the peers, under the ids of [`contact_at`].
    pub addresses: AddressBook,
}

/// Why a node cannot begin at all.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum BootstrapError {
    /// The node cannot read or write the volume's identity, or the flags contradict it.
    #[error(transparent)]
    Identity(#[from] IdentityError),
}

/// Where a node is on its way to an identity.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Outcome {
    /// The node asks its peers; the reason says what it waits for.
    Waiting(String),
    /// The node stays out of the cluster for this reason, and only a person can change that. Usually its volume is empty although
    /// the cluster knows its name, or the volume belongs to a node that was replaced or has left.
    NotVoting(String),
    /// The node has an identity.
    Member(VolumeIdentity),
}

/// The state machine that gives one node its identity, and answers the questions of its peers about theirs.
pub struct Bootstrap {
    options: BootstrapOptions,
    volume: Mutex<Option<VolumeIdentity>>,
    /// Whether the volume is marked as that of a node that must stay out of the cluster.
    is_retired: AtomicBool,
    /// Whether the first founder has answered this process's last round of questions, and no peer was in a complete cluster.
    awaits_plan: AtomicBool,
    outcome: watch::Sender<Outcome>,
    /// A random number that identifies this process when it asks to join. It is never stored, so a restart makes another one.
    token: OnceLock<u128>,
    /// Present while this process asks to give up its damaged data.
    renewal_token: Mutex<Option<u128>>,
    /// Which node has which name. `None` until this node has the catalog.
    seats: Mutex<Option<Seats>>,
    departure: CancellationToken,
}

impl Bootstrap {
    /// Reads the volume's identity and compares it with the flags.
    ///
    /// # Errors
    /// [`BootstrapError`]: a damaged or newer identity, or one of another node or cluster.
    pub fn open(options: BootstrapOptions) -> Result<Arc<Self>, BootstrapError> {
        let found = volume::read(&options.data_dir, options.newest_level)?;
        let found = found.map(|identity| identity.under_name(&options.name));
        if let Some(identity) = &found {
            check(identity, &options)?;
        }
        let is_alone = options.peers.iter().all(|peer| *peer == options.name);
        let retired = volume::retired(&options.data_dir)?;
        let is_retired = AtomicBool::new(retired.is_some());
        let outcome = match (&found, retired) {
            (_, Some(reason)) => Outcome::NotVoting(reason),
            (Some(identity), _) if is_alone && identity.complete => {
                Outcome::Member(identity.clone())
            }
            (Some(identity), _) if identity.complete || !is_first(identity) => {
                Outcome::Waiting("asking the peers whether this node was replaced".to_owned())
            }
            (Some(_), _) => {
                Outcome::Waiting("the founding of the cluster is not complete".to_owned())
            }
            (None, _) => Outcome::Waiting("the volume is empty; asking the peers".to_owned()),
        };
        Ok(Arc::new(Self {
            options,
            volume: Mutex::new(found),
            is_retired,
            awaits_plan: AtomicBool::new(false),
            outcome: watch::channel(outcome).0,
            token: OnceLock::new(),
            renewal_token: Mutex::default(),
            seats: Mutex::default(),
            departure: CancellationToken::new(),
        }))
    }

    /// This node's name.
    pub fn name(&self) -> &str {
        &self.options.name
    }

    /// This node's failure domain.
    pub fn rack(&self) -> &str {
        &self.options.rack
    }

    /// Whether the volume belongs to a cluster whose founding is complete.
    pub fn is_member(&self) -> bool {
        self.volume.lock().as_ref().is_some_and(|identity| identity.complete)
    }

    /// Returns a watch on how far the node is on its way to an identity.
    pub fn outcome(&self) -> watch::Receiver<Outcome> {
        self.outcome.subscribe()
    }

    /// Answers a peer's message, and never panics on one. A request to join is told to come back later: only a member with the
    /// catalog can grant it, and such a member picks it out first with [`applicant_in`].
    pub fn answer(&self, payload: &[u8]) -> Bytes {
        let answer = match decode::<Ask>(payload) {
            Ok(Ask::Report) => Answer::Report(self.report()),
            Ok(Ask::Found(plan)) => self.answer_plan(plan, FormatLevel::FIRST),
            Ok(Ask::Level) => Answer::Level(self.options.founding_level),
            Ok(Ask::FoundAt(level, plan)) => self.answer_plan(plan, level),
            Ok(Ask::Standing) => Answer::Standing(self.standing()),
            Ok(Ask::Seat(name)) => self.answer_seat(&name),
            Ok(Ask::Join(_)) => {
                return Admission::Later(format!("{} is starting", self.options.name)).into_bytes();
            }
            Ok(Ask::Renew(_)) => Answer::Refused(format!("{} is starting", self.options.name)),
            Ok(Ask::Address(node)) => self.answer_address(node),
            Ok(Ask::Lineage(_)) => self.answer_lineage(),
            Ok(Ask::Details) => self.answer_details(),
            Ok(Ask::Reseat(order)) => self.answer_reassignment(order),
            Err(problem) => Answer::Refused(problem.to_string()),
        };
        encode(&answer)
    }

    /// Works until the volume has an identity, and returns it.
    ///
    /// For a node that must stay out this does not return, and [`Bootstrap::outcome`] has the reason. A node with an empty volume
    /// keeps asking: it may be allowed to replace its predecessor, or its peers may turn out to be empty, too.
    ///
    /// # Errors
    /// [`BootstrapError`] when the volume cannot be written.
    ///
    /// # Cancel safety
    /// Every step is durable and may be repeated.
    #[boxed]
    pub async fn run(
        &self,
        transport: &dyn Transport,
        random: &dyn RandomSource,
    ) -> Result<VolumeIdentity, BootstrapError> {
        loop {
            let held = self.volume.lock().clone();
            match held {
                Some(identity) if identity.complete || !is_first(&identity) => {
                    if self.is_retired.load(Ordering::Relaxed)
                        || self.has_lost_its_place(transport).await?
                    {
                        // Only another volume changes that, and so a new start.
                        return std::future::pending().await;
                    }
                    self.outcome.send_replace(Outcome::Member(identity.clone()));
                    return Ok(identity);
                }
                Some(identity) => self.hand_out(identity, transport).await?,
                None => self.look_around(transport, random).await?,
            }
            if !matches!(&*self.volume.lock(), Some(identity) if identity.complete) {
                sleep(ASK_EVERY).await;
            }
        }
    }

    /// Asks the peers whether this node was replaced or has left, and retires the volume if so.
    /// Returns `false` if no peer answers in time: the node then starts, and asks again while it runs.
    async fn has_lost_its_place(&self, transport: &dyn Transport) -> Result<bool, BootstrapError> {
        let Ok(Tenure::Over(Retirement { reason, .. })) =
            timeout(TENURE_WITHIN, self.tenure(transport)).await
        else {
            return Ok(false);
        };
        self.retire(&reason)?;
        self.set_outcome(Outcome::NotVoting(reason));
        Ok(true)
    }

    /// Marks the volume, so that its node stays out of the cluster at every later start and gives `reason`.
    ///
    /// # Errors
    /// [`BootstrapError`] when the volume cannot be written.
    pub fn retire(&self, reason: &str) -> Result<(), BootstrapError> {
        Ok(volume::retire(&self.options.data_dir, reason)?)
    }

    /// Returns a token that is cancelled when this process learns that its node was removed from the cluster on request.
    pub fn departure(&self) -> &CancellationToken {
        &self.departure
    }

    /// Records on the volume that the founding of the cluster is complete.
    ///
    /// # Errors
    /// [`BootstrapError`] when the volume cannot be written.
    pub fn record_complete(&self) -> Result<(), BootstrapError> {
        self.change_identity(|identity| identity.complete = true)
    }

    /// Makes the volume refuse programs that do not know `level`, for ever. Durable when it returns.
    ///
    /// # Errors
    /// [`BootstrapError`] when the volume cannot be written.
    pub fn record_level(&self, level: FormatLevel) -> Result<(), BootstrapError> {
        self.change_identity(|identity| identity.level = identity.level.max(level))
    }

    /// Writes the node's name to the volume, if the flags have renamed it. Only a node that is alone can be renamed.
    ///
    /// # Errors
    /// [`BootstrapError`] when the volume cannot be written.
    pub fn record_name(&self) -> Result<(), BootstrapError> {
        let BootstrapOptions { data_dir, newest_level, .. } = &self.options;
        let held = self.volume.lock();
        if let Some(identity) = &*held
            && volume::read(data_dir, *newest_level)?.as_ref() != Some(identity)
        {
            volume::write(data_dir, identity)?;
        }
        Ok(())
    }

    /// Applies `change` to the identity, first on the volume and then in memory. Does nothing while the volume is empty.
    fn change_identity(
        &self,
        change: impl FnOnce(&mut VolumeIdentity),
    ) -> Result<(), BootstrapError> {
        let mut held = self.volume.lock();
        if let Some(identity) = held.as_mut() {
            let mut changed = identity.clone();
            change(&mut changed);
            if changed != *identity {
                volume::write(&self.options.data_dir, &changed)?;
                *identity = changed;
            }
        }
        Ok(())
    }

    /// Returns the other peers in name order, each with the id under which the address book has it.
    fn others(&self) -> Vec<(NodeId, &str)> {
        let peers = self.options.peers.iter().enumerate();
        let peers = peers.map(|(at, peer)| (contact_at(at), peer.as_str()));
        peers.filter(|(_, peer)| *peer != self.options.name).collect()
    }

    /// Publishes and logs an outcome, unless it is the current one.
    fn set_outcome(&self, outcome: Outcome) {
        self.outcome.send_if_modified(|held| {
            let changed = *held != outcome;
            if changed {
                match &outcome {
                    Outcome::Waiting(reason) => tracing::info!(reason, "waiting to join a cluster"),
                    Outcome::NotVoting(reason) => {
                        tracing::error!(reason, "this node does not vote")
                    }
                    Outcome::Member(_) => {}
                }
                *held = outcome;
            }
            changed
        });
    }
}

/// Formats a cluster id for people, as a UUID.
pub fn hex_id(cluster_id: u128) -> String {
    uuid::Uuid::from_u128(cluster_id).to_string()
}

/// Whether this is the node that mints the founding plan.
fn is_first(identity: &VolumeIdentity) -> bool {
    identity.node_id == node_id_at(0)
}

/// Refuses flags that name another node, Region or account than the volume's identity.
/// Until the founding is complete, `--peers` must also name exactly the founders. Later it may name any nodes.
fn check(identity: &VolumeIdentity, options: &BootstrapOptions) -> Result<(), IdentityError> {
    let Founding { nodes, region, account_id, .. } = &identity.founding;
    let founders: Vec<&str> = nodes.iter().map(|node| node.name.as_str()).collect();
    let is_new = !identity.complete && founders.len() > 1;
    let of = |names: String| if is_new { format!(" of {names}") } else { String::new() };
    let (named, configured) = (of(founders.join(",")), of(options.peers.join(",")));
    let found = format!("node {}{named} in region {region} account {account_id}", identity.name);
    let configured = format!(
        "node {}{configured} in region {} account {}",
        options.name, options.region, options.account_id
    );
    if found == configured { Ok(()) } else { Err(IdentityError::Mismatch { found, configured }) }
}

#[cfg(test)]
mod tests;
