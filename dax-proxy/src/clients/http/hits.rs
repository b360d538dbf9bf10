//! Answers hits over HTTP in the loop that reads their connection (ADR 0094).
//!
//! It takes the same steps as the handler, but never waits. Whatever it cannot answer at once, it leaves untouched, and the
//! handler gets it: a miss, a write, a refusal, or a request that must be audited or traced.

use std::sync::Arc;
use std::time::SystemTime;

use http::HeaderValue;
use stator_dax_codec::wire::parse_read;
use stator_dax_upstream::Sender;
use stator_front::plain_operation;
use stator_kit::http::{Head, Reply, Shortcut};
use stator_kit::sigv4::Precedent;
use tokio::time::Instant;

use crate::access::{Clearances, Validity};
use crate::clients::Clients;
use crate::operations::handling::Handling;
use crate::operations::json_reads::write_answer;

const HIT_HEADER: &[u8] = b"x-stator-cache: hit\r\n";

/// The shortcut of one connection.
pub(crate) struct HttpHits {
    clients: Arc<Clients>,
    /// Who has signed the last read.
    caller: Option<Caller>,
}

struct Caller {
    sender: Sender,
    /// `None` in `dev`, which verifies no signature.
    precedent: Option<Precedent>,
    validity: Validity,
    clearances: Clearances,
}

impl HttpHits {
    pub(crate) fn new(clients: Arc<Clients>) -> Self {
        Self { clients, caller: None }
    }

    fn try_answer(&mut self, head: Head<'_>, body: &[u8], reply: &mut Reply) -> Option<()> {
        let Self { clients, caller } = self;
        let proxy = &clients.proxy;
        let operation =
            plain_operation(head).filter(|operation| Handling::of(*operation) == Handling::Read)?;
        if proxy.records_hits()
            || clients.check_transport().is_err()
            || clients.lame_duck.has_begun()
        {
            return None;
        }
        let (now, time) = (Instant::now(), proxy.policies.now());
        if !caller
            .as_ref()
            .is_some_and(|caller| caller.has_signed(clients, head, body, (now, time)))
        {
            *caller = Caller::verify(clients, head, body, now);
        }
        let Caller { sender, clearances, .. } = caller.as_mut()?;
        follow_user_agent(sender, head)?;
        let request = parse_read(operation, body, &proxy.projections).ok()??;
        clearances.renew(&proxy.policies, now);
        let mut content = proxy.hit(sender, clearances, &request, now)?.content;
        reply.try_reserve(content.cost_bytes()).then_some(())?;
        proxy.add_json(&request, &mut content);
        let crc32 = write_answer(body, &request, &content, reply.begin()).ok()?;
        clients.front.finish_reply(reply, crc32, HIT_HEADER, time);
        proxy.metrics.count_request(operation);
        proxy.count_hit(operation, &content);
        Some(())
    }
}

impl Shortcut for HttpHits {
    fn answer(&mut self, head: Head<'_>, body: &[u8], reply: &mut Reply) -> bool {
        self.try_answer(head, body, reply).is_some()
    }
}

impl Caller {
    fn verify(clients: &Clients, head: Head<'_>, body: &[u8], now: Instant) -> Option<Self> {
        let validity = Validity::begin(&clients.proxy.policies, now);
        let (sender, precedent) = clients.gate.http_at_once(&head.to_parts()?, body)?;
        Some(Self { sender, precedent, validity, clearances: Clearances::default() })
    }

    fn has_signed(
        &self,
        clients: &Clients,
        head: Head<'_>,
        body: &[u8],
        (now, time): (Instant, SystemTime),
    ) -> bool {
        self.validity.holds(&clients.proxy.policies, now)
            && self.precedent.as_ref().is_some_and(|precedent| precedent.covers(head, body, time))
    }
}

/// Gives the sender the `User-Agent` of this request, which a policy may test.
fn follow_user_agent(sender: &mut Sender, head: Head<'_>) -> Option<()> {
    let sent = head.get("user-agent");
    if let Sender::Client(requester) = sender
        && requester.user_agent.as_ref().map(HeaderValue::as_bytes) != sent
    {
        requester.user_agent = sent.map(HeaderValue::from_bytes).transpose().ok()?;
    }
    Some(())
}
