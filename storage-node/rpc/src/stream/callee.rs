//! The end of a stream that answers calls.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use stator_kit::trace::Trace;
use tokio::io::AsyncReadExt as _;
use tokio::sync::{Semaphore, oneshot};

use super::CALLS_MAX;
use super::frame::{Header, PAYLOAD_BYTES_MAX, PREFACE, Status};
use super::pipe::Pipe;
use crate::server::{HANDSHAKE_TIMEOUT, Meter, Server};
use crate::{NodeId, RpcError, Service, Socket};

const PARKED_FOR: Duration = Duration::from_secs(10);
/// Even a congested stream takes a payload of this size, such as an acknowledgement.
const TINY_BYTES_MAX: usize = 512;

struct Callee {
    server: Arc<Server>,
    /// The cluster id that the caller has sent.
    cluster: u128,
    pipe: Pipe,
    permits: Arc<Semaphore>,
    /// Removing an entry cancels its call.
    running: Mutex<BTreeMap<u64, oneshot::Sender<Infallible>>>,
}

/// During a shutdown, running calls finish and new ones are refused.
pub(crate) async fn answer_calls(mut socket: Socket, server: Arc<Server>) -> io::Result<()> {
    let cluster = tokio::time::timeout(HANDSHAKE_TIMEOUT, read_preface(&mut socket)).await??;
    let shutdown = server.owner.token();
    let permits = Arc::new(Semaphore::new(CALLS_MAX.into()));
    let callee = Arc::new(Callee {
        server,
        cluster,
        pipe: Pipe::default(),
        permits,
        running: Mutex::default(),
    });
    let drain = async {
        shutdown.cancelled().await;
        let _all = callee.permits.acquire_many(CALLS_MAX.into()).await;
        callee.pipe.close();
        std::future::pending::<Infallible>().await
    };
    let receive = |header, payload| callee.receive(header, payload);
    let is_busy = || !callee.running.lock().is_empty();
    let ended = tokio::select! {
        biased;
        never = drain => match never {},
        ended = callee.pipe.run(socket, &receive, &is_busy) => ended,
    };
    callee.running.lock().clear();
    ended
}

/// Returns the caller's cluster.
async fn read_preface(socket: &mut Socket) -> io::Result<u128> {
    if socket.read_u64().await?.to_be_bytes() != PREFACE {
        return Err(io::Error::other("an unknown protocol"));
    }
    socket.read_u128().await
}

impl Callee {
    fn receive(self: &Arc<Self>, header: Header, payload: Bytes) -> io::Result<()> {
        match header {
            Header::Ping => {}
            Header::Call { id, to, service, trace } => {
                let trace = Trace::resume_id(trace.as_deref());
                if let Err(error) = self.start(id, to, service, &trace, payload) {
                    self.fail(id, error);
                }
            }
            Header::Cancel { id } => drop(self.running.lock().remove(&id)),
            Header::Answer { .. } => return Err(io::Error::other("the caller sent an answer")),
        }
        Ok(())
    }

    /// Each call gets a task, because a handler may block on the disk.
    fn start(
        self: &Arc<Self>,
        id: u64,
        to: NodeId,
        service: Service,
        trace: &Trace,
        payload: Bytes,
    ) -> Result<(), RpcError> {
        let Ok(permit) = Arc::clone(&self.permits).try_acquire_owned() else {
            return Err(RpcError::Refused(
                "the node is stopping, or has too many calls".to_owned(),
            ));
        };
        self.server.check_cluster(service, self.cluster)?;
        let meter = Meter::new(self.server.memory.reservation(), Some(service));
        meter.admit_call(payload.len())?;
        let (cancel, cancelled) = oneshot::channel();
        self.running.lock().insert(id, cancel);
        let callee = Arc::clone(self);
        let task = async move {
            let call = async {
                let answer = callee.server.handler.handle(Some(to), service, payload).await?;
                callee.answer(id, answer, meter).await
            };
            tokio::select! {
                biased;
                _ = cancelled => {}
                outcome = call => outcome.unwrap_or_else(|error| callee.fail(id, error)),
            }
            callee.running.lock().remove(&id);
            drop(permit);
        };
        self.server.owner.spawn("rpc call", trace.scope(task));
        Ok(())
    }

    async fn answer(&self, id: u64, answer: Bytes, meter: Meter) -> Result<(), RpcError> {
        if answer.len() <= TINY_BYTES_MAX
            || (answer.len() <= PAYLOAD_BYTES_MAX && !self.pipe.is_congested())
        {
            self.pipe.send(&Header::Answer { id, status: Status::Ok }, &answer);
            return Ok(());
        }
        meter.admit_answer(&answer)?;
        let ticket = self.server.parked.park(answer);
        self.pipe.send(&Header::Answer { id, status: Status::Parked }, &ticket.id);
        // The caller cancels the call when it has the answer.
        tokio::time::sleep(PARKED_FOR).await;
        Ok(())
    }

    fn fail(&self, id: u64, error: RpcError) {
        let (status, mut reason) = match error {
            RpcError::Refused(reason) => (Status::Refused, reason.into_bytes()),
            RpcError::Failed(reason) => (Status::Failed, reason.into_bytes()),
        };
        reason.truncate(TINY_BYTES_MAX);
        self.pipe.send(&Header::Answer { id, status }, &reason);
    }
}
