//! How a cluster begins, how a node joins one, and how a node that lost its volume finds out.
//!
//! [`Bootstrap`] is the state machine of one node. [`Bootstrap::answer`] answers its peers at any time;
//! [`Bootstrap::run`] works until the volume has an identity.
//!
//! Invariant: a node accepts a founding plan only on an empty volume, or on one that holds that very plan. The founder
//! hands the plan out only until every peer has stored it. So at most one cluster ever comes out of a set of volumes, and a
//! wiped volume never gets the vote that its name had before. It can only become another node ([`joining`], [`seats`]).
//!
//! The plan comes with the format level at which the cluster begins. It is in the identity file from the first byte on, so no
//! program that does not know the level ever opens the volume.

mod founding;
mod joining;
mod lineage;
mod peers;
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

pub use self::joining::{Admission, Applicant, applicant_in, lost_volume};
pub use self::lineage::{LineageAnswer, ask_lineage, lineage_question_in};
use self::peers::{Answer, Ask};
pub use self::renewal::{Renewal, renewal_in};
pub use self::seats::{
    Retirement, Seat, Seats, Standing, Tenure, standing_of, standing_or_problem,
};
use super::plan::{contact_at, node_id_at};
use super::volume;
use super::volume::{Founding, IdentityError, VolumeIdentity};

/// The pause between two rounds of questions to the peers. A cluster is made once, so this is soon enough.
const ASK_EVERY: Duration = Duration::from_millis(250);

/// How long a start waits for a peer that knows whether this node still has its place. Peers that are there answer at once.
const TENURE_WITHIN: Duration = Duration::from_secs(1);

/// What a node needs to know to begin.
#[derive(Clone)]
pub struct BootstrapOptions {
    pub data_dir: PathBuf,
    /// This node's name.
    pub name: String,
    /// This node's failure domain.
    pub rack: String,
    /// Where other nodes reach this one; `None` if none can.
    pub address: Option<String>,
    /// The names in `--peers`, in name order. Together they found a cluster, if this node is one of them and there is none yet.
    /// Otherwise they are whom to ask.
    pub peers: Vec<String>,
    pub region: String,
    pub account_id: String,
    /// The number of data groups.
    pub groups: u32,
    /// The newest level of formats that this program knows.
    pub newest_level: FormatLevel,
    /// The level with which a new cluster begins, if all founders know it; `newest_level` at most.
    pub founding_level: FormatLevel,
    /// Where this node reaches others. It begins with the peers ([`contact_at`]).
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
    /// The node takes no part, for this reason, and only a person can change that. Mostly the cluster knows the node's name, but the
    /// volume is empty, or that of a node that was replaced or has left.
    NotVoting(String),
    /// The node has an identity.
    Member(VolumeIdentity),
}

/// The state machine of one node.
pub struct Bootstrap {
    options: BootstrapOptions,
    volume: Mutex<Option<VolumeIdentity>>,
    /// Whether the volume's node takes no part any more.
    is_retired: AtomicBool,
    outcome: watch::Sender<Outcome>,
    /// Made while the volume is empty in a cluster that exists. It lives and dies with this process.
    token: OnceLock<u128>,
    /// `None` until this node has the catalog.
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
            outcome: watch::channel(outcome).0,
            token: OnceLock::new(),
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

    pub fn outcome(&self) -> watch::Receiver<Outcome> {
        self.outcome.subscribe()
    }

    /// Answers a peer. Never panics, whatever the peer sends. [`applicant_in`] says which message only a member can answer, once it
    /// has the catalog.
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
            Err(problem) => Answer::Refused(problem.to_string()),
        };
        encode(&answer)
    }

    /// Works until the volume has an identity, and returns it.
    ///
    /// A node that takes no part stays here, with its reason in [`Bootstrap::outcome`]. With an empty volume it goes on when it
    /// may replace the node that it was, or when its peers turn out to be empty, too.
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

    /// Whether the cluster goes on without the node of this volume. Without an answer in time the node starts, and asks again then.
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

    /// Notes on the volume that its node takes no part any more, for this reason. No later start does.
    ///
    /// # Errors
    /// [`BootstrapError`] when the volume cannot be written.
    pub fn retire(&self, reason: &str) -> Result<(), BootstrapError> {
        Ok(volume::retire(&self.options.data_dir, reason)?)
    }

    /// Cancelled when this process learns that its node has left the cluster, as it was asked to.
    pub fn departure(&self) -> &CancellationToken {
        &self.departure
    }

    /// Records that the cluster has begun, and this node's part in that is done.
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

    /// Records the name that a node which is alone has got by its flags.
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

    /// The peers but for this node, in name order, each with the id by which `addresses` has it.
    fn others(&self) -> Vec<(NodeId, &str)> {
        let peers = self.options.peers.iter().enumerate();
        let peers = peers.map(|(at, peer)| (contact_at(at), peer.as_str()));
        peers.filter(|(_, peer)| *peer != self.options.name).collect()
    }

    /// Logs an outcome and makes it visible, if it is another than before.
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

/// A cluster id as people see it.
pub fn hex_id(cluster_id: u128) -> String {
    uuid::Uuid::from_u128(cluster_id).to_string()
}

/// Whether this is the node that mints the founding plan.
fn is_first(identity: &VolumeIdentity) -> bool {
    identity.node_id == node_id_at(0)
}

/// A volume belongs to one node of one cluster. Flags that say otherwise are refused. Until the cluster is founded, `--peers` has to
/// name its founders. Later it may name any nodes.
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
