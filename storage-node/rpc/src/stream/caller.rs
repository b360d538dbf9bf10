//! The end of a stream that makes calls.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;
use stator_kit::task::TaskOwner;
use stator_kit::trace;
use tokio::io::AsyncWriteExt as _;
use tokio::sync::oneshot;

use super::CALLS_MAX;
use super::frame::{Header, PREFACE, Status};
use super::pipe::Pipe;
use crate::{NodeId, RpcError, Service, Socket};

#[derive(Default)]
pub(crate) struct Caller {
    pipe: Pipe,
    calls: Mutex<Calls>,
}

#[derive(Default)]
struct Calls {
    next_id: u64,
    waiting: BTreeMap<u64, oneshot::Sender<(Status, Bytes)>>,
    is_closed: bool,
}

/// Dropping it cancels the call, or frees its parked answer.
pub(crate) struct Call<'a> {
    caller: &'a Caller,
    id: u64,
    answer: oneshot::Receiver<(Status, Bytes)>,
    is_settled: bool,
}

pub(crate) enum Reply {
    Answer(Bytes),
    Parked { ticket: Bytes },
}

/// Fails the waiting calls when the stream's task ends, also by an abort.
struct CloseOnDrop(Arc<Caller>);

impl Caller {
    pub(crate) async fn start(
        mut socket: Socket,
        cluster: u128,
        owner: &TaskOwner,
    ) -> io::Result<Arc<Self>> {
        socket.write_all(&[PREFACE.as_slice(), &cluster.to_be_bytes()].concat()).await?;
        let caller = Arc::new(Self::default());
        let running = CloseOnDrop(Arc::clone(&caller));
        owner.spawn_background("rpc connection", async move {
            let caller = &running.0;
            let receive = |header, payload| caller.receive(header, payload);
            let is_busy = || caller.calls.lock().waiting.len() > 1;
            if let Err(error) = caller.pipe.run(socket, &receive, &is_busy).await {
                tracing::debug!(%error, "a stream to another node ended");
            }
        });
        Ok(caller)
    }

    pub(crate) fn is_closed(&self) -> bool {
        self.calls.lock().is_closed
    }

    /// Returns `None`, and sends nothing, if the stream is congested or closed.
    pub(crate) fn try_call(
        &self,
        to: NodeId,
        service: Service,
        payload: &[u8],
    ) -> Option<Call<'_>> {
        if self.pipe.is_congested() {
            return None;
        }
        let (sender, answer) = oneshot::channel();
        let mut calls = self.calls.lock();
        // The callee also counts parked and cancelled calls.
        if calls.is_closed || calls.waiting.len() >= usize::from(CALLS_MAX / 2) {
            return None;
        }
        let id = calls.next_id;
        calls.next_id += 1;
        calls.waiting.insert(id, sender);
        drop(calls);
        self.pipe.send(&Header::Call { id, to, service, trace: trace::current_id() }, payload);
        Some(Call { caller: self, id, answer, is_settled: false })
    }

    fn receive(&self, header: Header, payload: Bytes) -> io::Result<()> {
        match header {
            Header::Ping => {}
            Header::Answer { id, status } => {
                let waiting = self.calls.lock().waiting.remove(&id);
                if let Some(waiting) = waiting {
                    drop(waiting.send((status, payload)));
                }
            }
            Header::Call { .. } | Header::Cancel { .. } => {
                return Err(io::Error::other("the callee sent a caller's frame"));
            }
        }
        Ok(())
    }
}

impl Call<'_> {
    pub(crate) async fn reply(&mut self) -> Result<Reply, RpcError> {
        let Ok((status, payload)) = (&mut self.answer).await else {
            return Err(RpcError::Failed("the connection closed".to_owned()));
        };
        self.is_settled = status != Status::Parked;
        let reason = || String::from_utf8_lossy(&payload).into_owned();
        match status {
            Status::Refused => Err(RpcError::Refused(reason())),
            Status::Failed => Err(RpcError::Failed(reason())),
            Status::Ok => Ok(Reply::Answer(payload)),
            Status::Parked => Ok(Reply::Parked { ticket: payload }),
        }
    }
}

impl Drop for Call<'_> {
    fn drop(&mut self) {
        if !self.is_settled {
            self.caller.calls.lock().waiting.remove(&self.id);
            self.caller.pipe.send(&Header::Cancel { id: self.id }, &[]);
        }
    }
}

impl Drop for CloseOnDrop {
    fn drop(&mut self) {
        let mut calls = self.0.calls.lock();
        calls.is_closed = true;
        calls.waiting.clear();
    }
}
