//! Tests of how volumes found a cluster, join one, or stay out.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use futures::future::BoxFuture;
use stator_kit::rng::SeededRandom;
use stator_replication::rpc::{NodeId, Service, TransportError};
use tempfile::TempDir;
use tokio::time::Instant;

use super::peers::Report;
use super::*;

/// Nodes in one process. A node that is not in the map does not answer.
#[derive(Clone, Default)]
struct Loopback {
    nodes: Arc<Mutex<BTreeMap<NodeId, Arc<Bootstrap>>>>,
    /// Nodes that can read only the messages of release 008d308.
    old: Arc<Mutex<BTreeSet<NodeId>>>,
    /// The one process that the cluster takes in, and its node.
    admitted: Arc<Mutex<Option<(Seat, Founding)>>>,
}

impl Loopback {
    /// What the catalog says to an applicant, in place of `rooms/membership/src/joining.rs`.
    fn admission(&self, applicant: &Applicant) -> Option<Admission> {
        let (seat, founding) = self.admitted.lock().clone()?;
        Some(if seat.token == Some(applicant.token) {
            Admission::Granted { seat, level: FormatLevel::NEWEST, founding }
        } else {
            Admission::Refused(lost_volume(&applicant.name, founding.cluster_id))
        })
    }
}

impl Transport for Loopback {
    fn call(
        &self,
        to: NodeId,
        _service: Service,
        payload: Bytes,
        _deadline: Instant,
    ) -> BoxFuture<'static, Result<Bytes, TransportError>> {
        let node = self.nodes.lock().get(&to).cloned();
        let is_new = matches!(decode(&payload), Ok(Ask::Level | Ask::FoundAt(..) | Ask::Join(_)));
        let admission = applicant_in(&payload).and_then(|applicant| self.admission(&applicant));
        let cannot_read = is_new && self.old.lock().contains(&to);
        Box::pin(async move {
            match node {
                Some(_) if cannot_read => {
                    Ok(encode(&Answer::Refused("message is corrupt".to_owned())))
                }
                Some(_) if admission.is_some() => Ok(admission.unwrap().into_bytes()),
                Some(node) => Ok(node.answer(&payload)),
                None => Err(TransportError::NotSent { to, reason: "down".to_owned() }),
            }
        })
    }
}

/// The options of a node on this volume.
fn options(data_dir: &Path, name: &str, peers: &[&str]) -> BootstrapOptions {
    BootstrapOptions {
        data_dir: data_dir.to_owned(),
        name: name.to_owned(),
        rack: String::new(),
        address: Some(format!("{name}:7000")),
        peers: peers.iter().map(ToString::to_string).collect(),
        region: "us-east-1".to_owned(),
        account_id: "000000000000".to_owned(),
        groups: Some(1),
        newest_level: FormatLevel::NEWEST,
        founding_level: FormatLevel::NEWEST,
        addresses: AddressBook::new(),
    }
}

struct Fixture {
    net: Loopback,
    dirs: Vec<TempDir>,
}

const NAMES: [&str; 3] = ["a", "b", "c"];

impl Fixture {
    fn new() -> Self {
        let dirs = NAMES.iter().map(|_| tempfile::tempdir().unwrap()).collect();
        Self { net: Loopback::default(), dirs }
    }

    fn start(&self, at: usize) -> Arc<Bootstrap> {
        self.start_at(at, FormatLevel::NEWEST)
    }

    /// A node whose program knows format levels up to `newest`.
    fn start_at(&self, at: usize, newest: FormatLevel) -> Arc<Bootstrap> {
        let options = BootstrapOptions {
            rack: format!("rack-{at}"),
            groups: Some(3),
            newest_level: newest,
            founding_level: newest,
            ..options(self.dirs[at].path(), NAMES[at], &NAMES)
        };
        let node = Bootstrap::open(options).unwrap();
        self.net.nodes.lock().insert(contact_at(at), Arc::clone(&node));
        node
    }

    async fn step(&self, node: &Arc<Bootstrap>) {
        node.look_around(&self.net, &SeededRandom::new(1)).await.unwrap();
    }

    async fn step_all(&self, nodes: &[Arc<Bootstrap>]) {
        for node in nodes {
            self.step(node).await;
        }
    }

    /// The format level of each volume, as its file says.
    fn levels(&self) -> Vec<Option<FormatLevel>> {
        let read = |dir: &TempDir| volume::read(dir.path(), FormatLevel::NEWEST).unwrap();
        self.dirs.iter().map(|dir| read(dir).map(|identity| identity.level)).collect()
    }
}

#[tokio::test(start_paused = true)]
async fn three_empty_volumes_become_one_cluster() {
    let fixture = Fixture::new();
    let nodes = [fixture.start(0), fixture.start(1), fixture.start(2)];
    let random = SeededRandom::new(7);
    let (a, b, c) = tokio::join!(
        nodes[0].run(&fixture.net, &random),
        nodes[1].run(&fixture.net, &random),
        nodes[2].run(&fixture.net, &random),
    );
    let (a, b, c) = (a.unwrap(), b.unwrap(), c.unwrap());
    assert_eq!(a.founding, b.founding);
    assert_eq!(a.founding, c.founding);
    assert_eq!([a.node_id, b.node_id, c.node_id], [1, 2, 3].map(NodeId));
    assert!(a.complete);
    assert_eq!(a.founding.groups.len(), 4);
    // Data groups prefer different leaders.
    assert_eq!(a.founding.groups[1][0], NodeId(1));
    assert_eq!(a.founding.groups[2][0], NodeId(2));
    assert_eq!(fixture.levels(), [Some(FormatLevel::NEWEST); 3]);
}

#[tokio::test(start_paused = true)]
async fn founders_of_several_releases_begin_with_the_newest_level_that_all_know() {
    let level = |number| FormatLevel::of(number).unwrap();
    // 0 stands for release 008d308, which does not know the question.
    for (known, expected) in [([2, 0, 2], 1), ([2, 2, 1], 1), ([1, 2, 2], 1), ([2, 2, 2], 2)] {
        let fixture = Fixture::new();
        let nodes = [0, 1, 2].map(|at| {
            if known[at] == 0 {
                fixture.net.old.lock().insert(contact_at(at));
            }
            fixture.start_at(at, level(known[at].max(1)))
        });
        let random = SeededRandom::new(7);
        let (a, b, c) = tokio::join!(
            nodes[0].run(&fixture.net, &random),
            nodes[1].run(&fixture.net, &random),
            nodes[2].run(&fixture.net, &random),
        );
        let found = [a, b, c].map(|identity| identity.unwrap().level);
        assert_eq!(found, [level(expected); 3], "{known:?}");
        assert_eq!(fixture.levels(), [Some(level(expected)); 3], "{known:?}");
    }
}

#[tokio::test]
async fn a_node_that_goes_back_to_an_older_program_in_the_middle_gets_no_plan_of_a_newer_level() {
    let fixture = Fixture::new();
    let nodes = [fixture.start(0), fixture.start(1), fixture.start(2)];
    fixture.step_all(&nodes).await;
    fixture.net.old.lock().insert(contact_at(2));
    let held = nodes[0].volume.lock().clone().unwrap();
    nodes[0].hand_out(held.clone(), &fixture.net).await.unwrap();
    assert_eq!(fixture.levels(), [Some(FormatLevel::NEWEST), Some(FormatLevel::NEWEST), None]);
    let outcome = nodes[0].outcome().borrow().clone();
    let why = format!(
        "c refuses the founding plan: message is corrupt; the cluster begins with format level {}",
        held.level
    );
    assert!(matches!(&outcome, Outcome::Waiting(reason) if reason.contains(&why)), "{outcome:?}");
    // A program that can read the message, and does not know the level.
    fixture.net.old.lock().clear();
    fixture.step(&fixture.start_at(2, FormatLevel::FIRST)).await;
    nodes[0].hand_out(held.clone(), &fixture.net).await.unwrap();
    assert_eq!(fixture.levels()[2], None);
    // The newer program is back.
    fixture.step(&fixture.start(2)).await;
    nodes[0].hand_out(held, &fixture.net).await.unwrap();
    assert_eq!(fixture.levels(), [Some(FormatLevel::NEWEST); 3]);
}

#[tokio::test]
async fn nothing_begins_while_a_listed_peer_is_silent() {
    let fixture = Fixture::new();
    let a = fixture.start(0);
    let _b = fixture.start(1);
    fixture.step(&a).await;
    assert!(a.volume.lock().is_none());
    assert_eq!(*a.outcome().borrow(), Outcome::Waiting("no answer yet from c".to_owned()));
}

#[tokio::test(start_paused = true)]
async fn a_wiped_volume_does_not_vote_and_says_why() {
    let mut fixture = Fixture::new();
    let nodes = [fixture.start(0), fixture.start(1), fixture.start(2)];
    let random = SeededRandom::new(7);
    let (a, b, _) = tokio::join!(
        nodes[0].run(&fixture.net, &random),
        nodes[1].run(&fixture.net, &random),
        nodes[2].run(&fixture.net, &random),
    );
    a.unwrap();
    b.unwrap();
    nodes[1].record_complete().unwrap();
    // Members of that release cannot be asked, and know the name.
    fixture.net.old.lock().extend([0, 1, 2].map(contact_at));
    for wiped in [0, 2] {
        fixture.dirs[wiped] = tempfile::tempdir().unwrap();
        let node = fixture.start(wiped);
        fixture.step(&node).await;
        fixture.step(&node).await;
        let outcome = node.outcome().borrow().clone();
        assert!(
            matches!(&outcome, Outcome::NotVoting(reason) if reason.contains("is empty, but cluster")),
            "{outcome:?}"
        );
        assert!(node.volume.lock().is_none(), "no identity was made up");
    }
}

/// A cluster of three nodes, and its first member.
async fn cluster() -> (Fixture, Arc<Bootstrap>) {
    let fixture = Fixture::new();
    let nodes = [fixture.start(0), fixture.start(1), fixture.start(2)];
    let random = SeededRandom::new(7);
    let (a, _, _) = tokio::join!(
        nodes[0].run(&fixture.net, &random),
        nodes[1].run(&fixture.net, &random),
        nodes[2].run(&fixture.net, &random),
    );
    a.unwrap();
    let [first, ..] = nodes;
    (fixture, first)
}

#[tokio::test(start_paused = true)]
async fn a_late_founding_plan_gives_a_wiped_volume_no_vote() {
    let (mut fixture, first) = cluster().await;
    let identity = first.volume.lock().clone().unwrap();
    let late = encode(&Ask::FoundAt(identity.level, identity.founding));
    fixture.dirs[2] = tempfile::tempdir().unwrap();
    let wiped = fixture.start(2);
    let is_refused = || matches!(decode(&wiped.answer(&late)), Ok(Answer::Refused(_)));
    assert!(is_refused(), "before it has asked its peers");
    let peers = std::mem::take(&mut *fixture.net.nodes.lock());
    fixture.step(&wiped).await;
    assert!(is_refused(), "while its peers are silent");
    *fixture.net.nodes.lock() = peers;
    fixture.step(&wiped).await;
    assert!(is_refused(), "when it knows of the cluster");
    assert_eq!(fixture.levels()[2], None);
}

impl Fixture {
    /// Lets the cluster take in the process with this token alone.
    fn admit(&self, member: &Bootstrap, token: u128, seat: (u64, u64)) {
        let (node_id, incarnation) = seat;
        let founding = member.volume.lock().as_ref().unwrap().founding.clone();
        let seat = Seat { node_id: NodeId(node_id), incarnation, token: Some(token) };
        *self.net.admitted.lock() = Some((seat, founding));
    }
}

#[tokio::test(start_paused = true)]
async fn an_empty_volume_takes_the_place_that_was_given_to_its_process_and_no_other() {
    let (mut fixture, member) = cluster().await;
    fixture.admit(&member, 1, (4, 2));
    fixture.dirs[2] = tempfile::tempdir().unwrap();
    let process = fixture.start(2);
    fixture.step(&process).await;
    let standing = process.standing();
    assert!(standing.is_out && standing.reason.unwrap().contains("replace-node c"));
    assert!(process.volume.lock().is_none(), "the place was given to another process");

    let token = standing.token.unwrap();
    fixture.admit(&member, token, (4, 2));
    // The process that has told the token ends before it learns of that.
    let next = fixture.start(2);
    next.look_around(&fixture.net, &SeededRandom::new(2)).await.unwrap();
    assert_ne!(next.standing().token, Some(token));
    assert!(next.volume.lock().is_none(), "it may have begun and lost its volume again");

    fixture.step(&process).await;
    let identity = process.run(&fixture.net, &SeededRandom::new(1)).await.unwrap();
    assert_eq!((identity.node_id, identity.incarnation, identity.complete), (NodeId(4), 2, true));
    assert_eq!(fixture.levels(), [Some(FormatLevel::NEWEST); 3]);
    assert_eq!(process.standing().token, None, "its volume is not empty any more");
}

#[tokio::test(start_paused = true)]
async fn a_new_name_joins_and_keeps_its_id_whatever_its_peers_are_later() {
    let (fixture, member) = cluster().await;
    let dir = tempfile::tempdir().unwrap();
    let start = |peers: &[&str]| Bootstrap::open(options(dir.path(), "d", peers)).unwrap();
    let node = start(&["a", "d"]);
    fixture.step(&node).await;
    // The members have no catalog yet.
    let waiting = Outcome::Waiting("a is starting".to_owned());
    assert_eq!(*node.outcome().borrow(), waiting);
    let token = node.standing().token.unwrap();
    fixture.admit(&member, token, (4, 1));
    let random = SeededRandom::new(1);
    let identity = node.run(&fixture.net, &random).await.unwrap();
    assert_eq!((identity.name.as_str(), identity.node_id), ("d", NodeId(4)));
    for peers in [&["a", "b", "d"][..], &["d"], &["a"]] {
        assert_eq!(start(peers).run(&fixture.net, &random).await.unwrap(), identity);
    }
}

#[tokio::test(start_paused = true)]
async fn the_old_volume_of_a_node_that_was_replaced_or_has_left_stays_out_for_ever() {
    for (seat, why) in [
        (
            Seat { node_id: NodeId(4), incarnation: 2, token: Some(1) },
            "which was replaced: c is node 4 now",
        ),
        (Seat::free_after(1), "which has left the cluster"),
    ] {
        let (fixture, member) = cluster().await;
        let random = SeededRandom::new(1);
        // Where no peer knows, the node starts.
        assert_eq!(fixture.start(2).run(&fixture.net, &random).await.unwrap().node_id, NodeId(3));
        let by_name = [("c".to_owned(), seat)].into();
        member.note_seats(Seats { level: FormatLevel::NEWEST, by_name });
        for _ in 0..2 {
            let old = fixture.start(2);
            let waiting = timeout(Duration::from_secs(60), old.run(&fixture.net, &random)).await;
            assert!(waiting.is_err(), "it never becomes a member");
            let outcome = old.outcome().borrow().clone();
            assert!(
                matches!(&outcome, Outcome::NotVoting(reason) if reason.contains(why)),
                "{outcome:?}"
            );
            assert_eq!(old.standing().token, None);
            // It knows by itself now.
            *member.seats.lock() = None;
        }
    }
}

#[tokio::test]
async fn members_tell_where_they_reach_others_and_not_themselves() {
    let (fixture, member) = cluster().await;
    let book = &member.options.addresses;
    book.set(NodeId(1), "localhost:7000");
    book.set(NodeId(2), "b:7000");
    let dir = tempfile::tempdir().unwrap();
    let node = Bootstrap::open(options(dir.path(), "d", &["a", "d"])).unwrap();
    let address_of = |id| node.address_of(&fixture.net, NodeId(id));
    assert_eq!(address_of(2).await.as_deref(), Some("b:7000"));
    assert_eq!(address_of(1).await, None);
}

#[tokio::test]
async fn a_founder_that_crashed_between_peers_goes_on_with_the_same_plan() {
    let fixture = Fixture::new();
    let nodes = [fixture.start(0), fixture.start(1), fixture.start(2)];
    fixture.step_all(&nodes).await;
    // The third node is gone while the founder hands out its plan.
    let third = fixture.net.nodes.lock().remove(&contact_at(2)).unwrap();
    let held = nodes[0].volume.lock().clone().unwrap();
    nodes[0].hand_out(held.clone(), &fixture.net).await.unwrap();
    assert!(!nodes[0].volume.lock().as_ref().unwrap().complete);
    assert!(nodes[1].volume.lock().is_some());
    // The founder restarts from its volume, the third comes back.
    let again = fixture.start(0);
    fixture.net.nodes.lock().insert(contact_at(2), Arc::clone(&third));
    let identity = again.run(&fixture.net, &SeededRandom::new(99)).await.unwrap();
    assert_eq!(identity.founding, held.founding);
    assert_eq!(third.volume.lock().as_ref().unwrap().founding, held.founding);
    assert_eq!(fixture.levels(), [Some(FormatLevel::NEWEST); 3]);
}

#[test]
fn flags_that_contradict_the_volume_are_refused() {
    let dir = tempfile::tempdir().unwrap();
    let founders = options(dir.path(), "a", &["a", "b", "c"]);
    let node = Bootstrap::open(founders.clone()).unwrap();
    let reports = ["a", "b", "c"].map(|name| Report { name: name.to_owned(), ..node.report() });
    let plan = node.mint(&reports, &SeededRandom::new(1));
    node.accept(plan, FormatLevel::NEWEST).unwrap();
    let refused = |options: &BootstrapOptions, parts: [&str; 2]| {
        let refused = Bootstrap::open(options.clone()).err().unwrap().to_string();
        assert!(parts.iter().all(|part| refused.contains(part)), "{refused}");
    };
    assert!(Bootstrap::open(founders.clone()).is_ok());
    let more = BootstrapOptions { peers: vec!["a".to_owned()], ..founders.clone() };
    refused(&more, ["node a of a,b,c", "node a of a in"]);
    node.record_complete().unwrap();
    assert!(Bootstrap::open(more).is_ok(), "the list matters only until the cluster is founded");
    let moved = BootstrapOptions { region: "eu-west-1".to_owned(), ..founders.clone() };
    refused(&moved, ["region us-east-1", "region eu-west-1"]);
    refused(&BootstrapOptions { name: "b".to_owned(), ..founders }, ["node a", "node b"]);
}

#[tokio::test]
async fn a_node_that_was_founded_alone_can_get_another_name() {
    let dir = tempfile::tempdir().unwrap();
    let random = SeededRandom::new(1);
    let start = async |name: &str| {
        let node = Bootstrap::open(options(dir.path(), name, &[name])).unwrap();
        let identity = node.run(&Loopback::default(), &random).await.unwrap();
        (node, identity)
    };
    let (_, first) = start("dev").await;
    let recorded = || volume::read(dir.path(), FormatLevel::NEWEST).unwrap().unwrap();
    let (node, renamed) = start("x").await;
    assert_eq!((renamed.name.as_str(), renamed.node_id), ("x", NodeId(1)));
    // Not before the catalog has it.
    assert_eq!(recorded(), first);
    node.record_name().unwrap();
    assert_eq!(recorded(), renamed);
}

#[test]
fn what_peers_send_never_panics() {
    let fixture = Fixture::new();
    let node = fixture.start(0);
    for bytes in [&[][..], &[1], &[9, 9, 9], &[1, 1, 0xff, 0xff, 0xff]] {
        let answer: Answer = decode(&node.answer(bytes)).unwrap();
        assert!(matches!(answer, Answer::Refused(_)));
    }
}
