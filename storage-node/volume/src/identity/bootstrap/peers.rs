//! What nodes say to each other before there is a cluster, and what an empty volume concludes from it.

use std::time::Duration;

use serde::{Deserialize, Serialize};
use stator_formats::FormatLevel;
use stator_formats::message::{decode, encode};
use stator_replication::rpc::{NodeId, Service, Transport, TransportError};
use tokio::time::Instant;

use super::super::volume::Founding;
use super::hex_id;
use super::joining::Applicant;
use super::reassignment::Reassignment;
use super::renewal::Renewal;
use super::seats::{Seat, Standing};

/// The timeout of one request to a peer. It allows for the four round trips of a new TLS connection.
const ASK_TIMEOUT: Duration = Duration::from_secs(4);

/// A question to a peer. Release 008d308 knows the first two; it answers [`Answer::Refused`] to the others, and does nothing.
#[derive(Debug, Serialize, Deserialize)]
pub(super) enum Ask {
    Report,
    /// Store the plan of a cluster that begins with [`FormatLevel::FIRST`].
    Found(Founding),
    /// Tell with which level a new cluster may begin.
    Level,
    /// Store the plan of a cluster that begins with this level.
    FoundAt(FormatLevel, Founding),
    /// Tell how you stand in the cluster.
    Standing,
    /// Tell which node has this name now.
    Seat(String),
    /// Take me into your cluster, or tell why you don't.
    Join(Applicant),
    /// Tell where you reach the node with this id.
    Address(NodeId),
    /// Let me give up my damaged data and become a new node, or tell why not. Answered like `Join`.
    Renew(Renewal),
    /// A question about the versions of volumes, in JSON.
    Lineage(String),
    /// Report the details of your volume. Since release 0.4.
    Details,
    /// Take the id of a node whose volume is lost. Since release 0.4.
    Reseat(Reassignment),
}

/// A peer's answer to an [`Ask`].
#[derive(Debug, Serialize, Deserialize)]
pub(super) enum Answer {
    Report(Report),
    Stored,
    Refused(String),
    Level(FormatLevel),
    Standing(Standing),
    Seat {
        seat: Seat,
        /// The level of formats that a new volume has to demand of its program.
        level: FormatLevel,
        founding: Founding,
    },
    /// To `Join`.
    NotAdmitted {
        /// Whether a person has to change something first.
        is_final: bool,
        reason: String,
    },
    /// To `Address`: `host:port`.
    Address(String),
    /// The answer to `Lineage`, in JSON.
    Lineage(String),
    /// The answer to `Details`, in JSON.
    Details(String),
}

/// What a node tells its peers about itself, before it is part of a cluster and afterwards.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Report {
    pub(super) name: String,
    pub(super) rack: String,
    pub(super) peers: Vec<String>,
    pub(super) region: String,
    pub(super) account_id: String,
    pub(super) groups: u32,
    /// The cluster id and whether its founding is complete; `None` while the volume is empty.
    pub(super) member_of: Option<(u128, bool)>,
}

impl Report {
    fn is_configured_as(&self, other: &Self) -> bool {
        self.peers == other.peers
            && self.region == other.region
            && self.account_id == other.account_id
            && self.groups == other.groups
    }

    /// Whether the node belongs to a cluster that has begun.
    pub(super) fn is_member(&self) -> bool {
        self.member_of.is_some_and(|(_, complete)| complete)
    }

    fn first_peer(&self) -> &str {
        self.peers.first().map_or("", String::as_str)
    }
}

/// What a node with an empty volume does next.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Step {
    /// Mint the plan of a new cluster.
    Found,
    /// Ask to join this cluster, which exists.
    Join {
        cluster_id: u128,
        /// Whether one of its nodes has this name in its `--peers`.
        is_listed: bool,
    },
    /// Ask again later; the reason is for people.
    Wait(String),
    /// Take no part, for this reason.
    DoNotVote(String),
}

/// Decides the next step of the node that reports `mine` and whose volume is empty.
///
/// `reports` has one report for each peer that answered, `mine` included, in name order; `silent` names the others.
pub(super) fn next_step(mine: &Report, reports: &[Report], silent: &[String]) -> Step {
    let name = &mine.name;
    let mut members = reports.iter().filter(|report| report.is_member());
    if let Some(first) = members.next() {
        let (cluster_id, _) = first.member_of.unwrap_or_default();
        let is_other = |report: &&Report| report.member_of != first.member_of;
        if let Some(other) = members.find(is_other) {
            return Step::DoNotVote(format!(
                "--peers names nodes of two clusters: {} is in cluster {}, and {} in another one",
                first.name,
                hex_id(cluster_id),
                other.name
            ));
        }
        let is_listed = reports.iter().any(|r| r.is_member() && r.peers.contains(name));
        return Step::Join { cluster_id, is_listed };
    }
    if !silent.is_empty() {
        return Step::Wait(format!("no answer yet from {}", silent.join(", ")));
    }
    if !mine.peers.contains(name) {
        return Step::Wait(format!(
            "{} is in no cluster yet, and --peers does not name {name}, so {name} does not create one",
            mine.first_peer()
        ));
    }
    if let Some(other) = reports.iter().find(|report| !report.is_configured_as(mine)) {
        return Step::Wait(format!(
            "{} is configured with other peers, region, account or groups than {name}",
            other.name
        ));
    }
    // Two nodes have no majority when one fails.
    if mine.peers.len() == 2 {
        return Step::DoNotVote(
            "--peers names 2 nodes, and none is in a cluster yet. A new cluster begins with one node, or with three or more; \
             others join it later"
                .to_owned(),
        );
    }
    let first = mine.first_peer();
    if name != first {
        return Step::Wait(format!("waiting for {first} to found the cluster"));
    }
    if let Some(member) = reports.iter().find(|report| report.member_of.is_some()) {
        return Step::DoNotVote(format!(
            "the volume of {name} is empty, but {} holds the plan of an earlier founding; \
             if no data was ever served, wipe all volumes to begin again",
            member.name
        ));
    }
    Step::Found
}

/// The level with which a new cluster begins: the newest that all founders know. `mine` is that of the first, who asks the
/// `others`. If one does not answer, its name is the error.
pub(super) async fn common_level(
    transport: &dyn Transport,
    mine: FormatLevel,
    others: &[(NodeId, &str)],
) -> Result<FormatLevel, String> {
    let mut level = mine;
    for (id, name) in others {
        let known = match ask(transport, *id, &Ask::Level).await {
            Some(Answer::Level(known)) => known,
            // Release 008d308 cannot read the question.
            Some(_) => FormatLevel::FIRST,
            None => return Err((*name).to_owned()),
        };
        level = level.min(known);
    }
    Ok(level)
}

/// Asks a peer; `None` when no answer came that can be read.
pub(super) async fn ask(transport: &dyn Transport, to: NodeId, question: &Ask) -> Option<Answer> {
    ask_until(transport, to, question, Instant::now() + ASK_TIMEOUT).await
}

/// Asks a peer; `None` when no readable answer came before `deadline`.
pub(super) async fn ask_until(
    transport: &dyn Transport,
    to: NodeId,
    question: &Ask,
    deadline: Instant,
) -> Option<Answer> {
    try_ask(transport, to, question, deadline).await.ok()
}

/// Asks a peer. Without an answer, the error says what is wrong with TLS, if that is the cause.
pub(super) async fn ask_or_problem(
    transport: &dyn Transport,
    to: NodeId,
    question: &Ask,
) -> Result<Answer, Option<String>> {
    try_ask(transport, to, question, Instant::now() + ASK_TIMEOUT).await
}

pub(super) async fn try_ask(
    transport: &dyn Transport,
    to: NodeId,
    question: &Ask,
    deadline: Instant,
) -> Result<Answer, Option<String>> {
    let answer = transport.call(to, Service::Bootstrap, encode(question), deadline).await;
    let answer = answer.map_err(|problem: TransportError| {
        tracing::debug!(%problem, "peer not reached");
        let TransportError::Tls { reason, .. } = problem else { return None };
        Some(reason)
    })?;
    decode(&answer).map_err(|_| None)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// What `name` reports whose flags list these peers.
    fn report(name: &str, peers: &[&str], member_of: Option<u128>) -> Report {
        Report {
            name: name.to_owned(),
            rack: String::new(),
            peers: peers.iter().map(ToString::to_string).collect(),
            region: String::new(),
            account_id: String::new(),
            groups: 4,
            member_of: member_of.map(|cluster| (cluster, true)),
        }
    }

    #[test]
    fn a_node_joins_the_cluster_of_its_peers_and_begins_none_by_mistake() {
        let new = |peers: &[&str]| report("d", peers, None);
        let mine = new(&["a", "d"]);
        let check = |mine: &Report, a: Report, expected: &str| {
            let step = format!("{:?}", next_step(mine, &[a, mine.clone()], &[]));
            assert!(step.contains(expected), "{step}");
        };
        check(&mine, report("a", &["a"], Some(7)), "Join { cluster_id: 7, is_listed: false }");
        check(&mine, report("a", &["a", "d"], Some(7)), "is_listed: true");
        check(&mine, report("a", &["a"], None), "Wait(\"a is configured with other peers");
        check(&mine, report("a", &["a", "d"], None), "DoNotVote(\"--peers names 2 nodes");
        check(&new(&["a"]), report("a", &["a"], None), "d does not create one");
        let two = [report("a", &["a"], Some(7)), report("b", &["b"], Some(8))];
        let step = next_step(&new(&["a", "b", "d"]), &two, &[]);
        assert!(matches!(&step, Step::DoNotVote(why) if why.contains("two clusters")), "{step:?}");
    }

    #[test]
    fn messages_are_those_of_every_release() {
        stator_frozen::hold_message::<Ask>("bootstrap request");
        stator_frozen::hold_message::<Answer>("bootstrap answer");
    }
}
