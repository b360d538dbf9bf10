//! How a process with an empty volume becomes a node of a cluster that exists.
//!
//! It tells a member who it is, and the member asks the catalog (`rooms/membership/src/joining.rs`). If the name is new, the process
//! gets an id that nobody had. If the name has a node, that one has lost its volume, and only a request by a person gives the process
//! its place. Either way the id is for this process alone ([`Seat::token`]), and it asks until it has one.

use std::time::Duration;

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use stator_formats::FormatLevel;
use stator_formats::message::{decode, encode};
use stator_kit::rng::RandomSource;
use stator_replication::rpc::{NodeId, Transport};
use tokio::time::Instant;

use super::peers::{Answer, Ask, ask_until};
use super::seats::Seat;
use super::{Bootstrap, BootstrapError, Outcome, check, hex_id, volume};
use crate::identity::volume::{Founding, VolumeIdentity};

/// How long a member may take to ask the catalog. It answers a little earlier.
const JOIN_TIMEOUT: Duration = Duration::from_secs(6);

/// A process with an empty volume that wants to be a node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Applicant {
    /// The node name that the process asks for.
    pub name: String,
    /// Its failure domain.
    pub rack: String,
    /// Where other nodes reach it, `host:port`.
    pub address: String,
    /// The random number that identifies the process ([`Seat::token`]).
    pub token: u128,
    /// The Region in its flags, which must be the cluster's.
    pub region: String,
    /// The account id in its flags, which must be the cluster's.
    pub account_id: String,
    /// The newest level of formats that its program knows.
    pub newest_level: FormatLevel,
}

/// What a member answers to an [`Applicant`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Admission {
    /// It is a node of the cluster.
    Granted {
        /// The node id and incarnation that the applicant gets.
        seat: Seat,
        /// The level of formats that its volume has to demand of its program.
        level: FormatLevel,
        /// The cluster's founding plan, which the applicant stores on its volume.
        founding: Founding,
    },
    /// Not now, for this reason.
    Later(String),
    /// Not before a person has changed something, for this reason.
    Refused(String),
}

impl Admission {
    /// The message to the applicant.
    pub fn into_bytes(self) -> Bytes {
        encode(&match self {
            Self::Granted { seat, level, founding } => Answer::Seat { seat, level, founding },
            Self::Later(reason) => Answer::NotAdmitted { is_final: false, reason },
            Self::Refused(reason) => Answer::NotAdmitted { is_final: true, reason },
        })
    }
}

/// The applicant, if `payload` is a request to join. Only a member that has the catalog can answer that.
pub fn applicant_in(payload: &[u8]) -> Option<Applicant> {
    match decode(payload) {
        Ok(Ask::Join(applicant)) => Some(applicant),
        _ => None,
    }
}

/// Returns the message for a process that does not vote, because its volume is empty and the cluster knows its name.
pub fn lost_volume(name: &str, cluster_id: u128) -> String {
    format!(
        "the volume of {name} is empty, but cluster {} already exists and knows this name; \
         without its old data and votes, it does not vote. If the data still exists, check --data-dir and the mount. \
         Otherwise, to make it a new member and rebuild \
         its replicas, run `stator replace-node {name}`; if a majority of the volumes is lost, follow `stator status`. \
         If another process runs under this name, give this one another name",
        hex_id(cluster_id)
    )
}

/// What has come of a request to join.
pub(super) enum Request {
    /// The volume has its identity.
    Granted,
    Open(Outcome),
    /// The members are of a release that does not know the request, or none answered.
    NotUnderstood,
}

impl Bootstrap {
    /// Asks the `members` of a cluster in turn to take this process in, and makes the volume that of a new node when one does. The
    /// volume is empty.
    pub(super) async fn request_to_join(
        &self,
        members: &[NodeId],
        transport: &dyn Transport,
        random: &dyn RandomSource,
    ) -> Result<Request, BootstrapError> {
        let options = &self.options;
        let Some(address) = options.address.clone() else {
            let reason = "this node cannot be reached by others, so it cannot join them";
            return Ok(Request::Open(Outcome::NotVoting(reason.to_owned())));
        };
        let token = *self.token.get_or_init(|| random.next_u128());
        let question = Ask::Join(Applicant {
            name: options.name.clone(),
            rack: options.rack.clone(),
            address,
            token,
            region: options.region.clone(),
            account_id: options.account_id.clone(),
            newest_level: options.newest_level,
        });
        let mut request = Request::NotUnderstood;
        for member in members {
            let deadline = Instant::now() + JOIN_TIMEOUT;
            match ask_until(transport, *member, &question, deadline).await {
                Some(Answer::Seat { seat, level, founding }) if seat.token == Some(token) => {
                    return self.take_seat(&seat, level, founding);
                }
                // A member that lags behind may refuse what the next one grants.
                Some(Answer::NotAdmitted { is_final: true, reason }) => {
                    request = Request::Open(Outcome::NotVoting(reason));
                }
                Some(Answer::NotAdmitted { reason, .. }) => {
                    if matches!(request, Request::NotUnderstood) {
                        request = Request::Open(Outcome::Waiting(reason));
                    }
                }
                _ => {}
            }
        }
        Ok(request)
    }

    /// Makes the volume that of the node on the seat, durably.
    pub(super) fn take_seat(
        &self,
        seat: &Seat,
        level: FormatLevel,
        founding: Founding,
    ) -> Result<Request, BootstrapError> {
        let mut held = self.volume.lock();
        if held.is_some() {
            return Ok(Request::Granted);
        }
        let impossible = |reason| Ok(Request::Open(Outcome::NotVoting(reason)));
        let known = self.options.newest_level;
        if level > known {
            return impossible(format!(
                "the cluster writes formats of level {level}, and this program knows levels up to {known}: run a newer \
                 storage-node"
            ));
        }
        let identity = VolumeIdentity {
            name: self.options.name.clone(),
            node_id: seat.node_id,
            incarnation: seat.incarnation,
            founding,
            complete: true,
            level,
        };
        if let Err(problem) = check(&identity, &self.options) {
            return impossible(problem.to_string());
        }
        volume::write(&self.options.data_dir, &identity)?;
        tracing::info!(
            cluster_id = %hex_id(identity.founding.cluster_id),
            node_id = identity.node_id.0,
            incarnation = identity.incarnation,
            "this node is a new member of the cluster"
        );
        *held = Some(identity);
        Ok(Request::Granted)
    }
}
