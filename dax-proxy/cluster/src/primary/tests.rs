//! Which replicas a write waits for, and for how long. Time stands still until every task waits.

use bytes::Bytes;
use futures::FutureExt as _;
use futures::future::BoxFuture;
use stator_dax_codec::message::{decode, encode};

use super::*;
use crate::forward::{Forward, ForwardError, Forwarded};
use crate::message::{Applied, Apply};
use crate::transport::PeerError;

/// A replica that carries out all changes, or never answers.
struct Replica {
    answers: bool,
}

impl Transport for Replica {
    fn post(
        &self,
        _: &Peer,
        _: &'static str,
        body: Bytes,
        deadline: Instant,
    ) -> BoxFuture<'static, Result<Bytes, PeerError>> {
        if !self.answers {
            return Box::pin(async move {
                tokio::time::sleep_until(deadline).await;
                Err(PeerError::Silent)
            });
        }
        let told: Apply = decode(&body).unwrap();
        let last = told.first + told.changes.len() as u64 - 1;
        Box::pin(async move { Ok(encode(&Applied::UpTo(last)).into()) })
    }

    fn forward(
        &self,
        _: &Peer,
        _: Forward,
        _: Instant,
    ) -> BoxFuture<'static, Result<Forwarded, ForwardError>> {
        Box::pin(async { Err(ForwardError::NotPrimary) })
    }
}

fn join(session: u64) -> Join {
    Join {
        session,
        member: Member {
            name: "replica".to_owned(),
            node_id: 1,
            address: "127.0.0.1:8111".parse().unwrap(),
            tls_port: None,
            leader: false,
        },
        listed: true,
    }
}

fn drop_of(key: u8) -> CacheChange {
    CacheChange::Drop { key: vec![key] }
}

/// A primary with one replica, whose list is written. The future is the task of the session.
fn primary(answers: bool) -> (Arc<ReplicaSessions>, u64, BoxFuture<'static, ()>) {
    let sessions = Arc::new(ReplicaSessions::default());
    let now = Instant::now();
    sessions.hold(None, now, |_| ());
    let tenure = sessions.tenure(now).unwrap();
    let (session, _) = sessions.join(join(7), Holdings::OlderRelease, now).unwrap();
    write_list(&sessions);
    let peer = Peer { name: "replica".to_owned(), address: "replica:8112".to_owned() };
    let run = Arc::clone(&sessions).run(session, peer, Arc::new(Replica { answers }));
    (sessions, tenure, Box::pin(run))
}

/// Writes the list, as the election does in each of its rounds.
fn write_list(sessions: &ReplicaSessions) -> Vec<String> {
    let (names, removals) = sessions.in_sync();
    sessions.listed(removals);
    names
}

#[tokio::test(start_paused = true)]
async fn a_write_is_settled_when_the_replica_has_carried_it_out() {
    let (sessions, tenure, mut run) = primary(true);
    sessions.publish(&drop_of(1), Instant::now());
    let mut settled = Box::pin(sessions.settled(tenure));
    assert!(settled.as_mut().now_or_never().is_none(), "it has not been told");
    tokio::select! {
        biased;
        () = &mut run => panic!("the session has ended"),
        settled = settled => assert!(settled),
    }
    assert_eq!(write_list(&sessions), ["replica"]);
}

/// When the primary goes on without a replica, it acknowledges neither the waiting write nor a later one before the
/// lease is written without that replica, which could take over with old entries.
#[tokio::test(start_paused = true)]
async fn nothing_is_settled_before_the_list_is_written_without_a_silent_replica() {
    let (sessions, tenure, run) = primary(false);
    sessions.publish(&drop_of(1), Instant::now());
    let started = Instant::now();
    let mut waited = Box::pin(sessions.settled(tenure));
    tokio::select! {
        biased;
        settled = &mut waited => panic!("settled without a list: {settled}"),
        () = run => assert!(started.elapsed() >= LEASE),
        () = tokio::time::sleep(LEASE * 5) => {}
    }
    assert_eq!(sessions.count(), 0, "it is not waited for any more");
    sessions.publish(&drop_of(2), Instant::now());
    let mut later = Box::pin(sessions.settled(tenure));
    assert!(waited.as_mut().now_or_never().is_none());
    assert!(later.as_mut().now_or_never().is_none(), "a later write");
    assert!(write_list(&sessions).is_empty());
    assert_eq!(waited.now_or_never(), Some(true));
    assert_eq!(later.now_or_never(), Some(true));
}

/// After an interrupted time as the primary, the list still names the replicas of that time.
#[tokio::test(start_paused = true)]
async fn nothing_is_settled_before_a_new_tenure_has_written_its_list() {
    let sessions = Arc::new(ReplicaSessions::default());
    sessions.hold(Some(Instant::now() + LEASE), Instant::now(), |_| ());
    sessions.join(join(7), Holdings::OlderRelease, Instant::now()).unwrap();
    assert_eq!(write_list(&sessions), ["replica"]);
    tokio::time::advance(LEASE).await;
    sessions.hold(None, Instant::now(), |_| ());
    let tenure = sessions.tenure(Instant::now()).unwrap();
    let mut settled = Box::pin(sessions.settled(tenure));
    assert!(settled.as_mut().now_or_never().is_none());
    assert!(write_list(&sessions).is_empty());
    assert_eq!(settled.now_or_never(), Some(true));
}

#[tokio::test(start_paused = true)]
async fn who_is_not_the_primary_any_more_settles_nothing() {
    let (sessions, tenure, _run) = primary(true);
    sessions.publish(&drop_of(1), Instant::now());
    let mut settled = Box::pin(sessions.settled(tenure));
    assert!(settled.as_mut().now_or_never().is_none());
    sessions.give_up();
    assert_eq!(settled.now_or_never(), Some(false));
}

/// A join may arrive late, so it does not end the session that is in force.
#[tokio::test(start_paused = true)]
async fn a_second_join_ends_no_session_by_itself() {
    let (sessions, tenure, _run) = primary(true);
    sessions.publish(&drop_of(1), Instant::now());
    let mut settled = Box::pin(sessions.settled(tenure));
    sessions.join(join(8), Holdings::OlderRelease, Instant::now()).unwrap();
    assert!(settled.as_mut().now_or_never().is_none());
    let renew = |session| Renew { session, listed: true };
    let now = Instant::now();
    assert_eq!(sessions.renew(renew(7), None, now), Renewal::Ended);
    assert!(matches!(sessions.renew(renew(8), None, now), Renewal::Granted { .. }));
}

/// `give_up` and `hold` write the listing while they hold the state.
#[test]
fn a_write_does_not_hold_the_listing_while_it_waits_for_the_state() {
    let sessions = ReplicaSessions::default();
    sessions.hold(None, Instant::now(), |_| ());
    let mut settled = Box::pin(sessions.settled(1));
    let mut poll =
        || settled.as_mut().poll(&mut std::task::Context::from_waker(std::task::Waker::noop()));
    assert!(poll().is_pending());
    sessions.listed(1);
    let (listed, has_listed) = std::sync::mpsc::sync_channel(1);
    std::thread::scope(|scope| {
        let _state = sessions.state.lock();
        scope.spawn(poll);
        std::thread::sleep(Duration::from_millis(200));
        scope.spawn(|| {
            sessions.listed(1);
            listed.send(()).unwrap();
        });
        assert!(has_listed.recv_timeout(Duration::from_secs(10)).is_ok(), "deadlock");
    });
}

#[tokio::test(start_paused = true)]
async fn a_copy_of_a_join_opens_no_second_session_also_after_the_first_has_ended() {
    let (sessions, _, _run) = primary(true);
    assert!(sessions.join(join(7), Holdings::OlderRelease, Instant::now()).is_none());
    sessions.leave(7);
    assert!(sessions.join(join(7), Holdings::OlderRelease, Instant::now()).is_none());
    assert!(sessions.join(join(8), Holdings::OlderRelease, Instant::now()).is_some());
}
