//! Passes calls of Application Auto Scaling on. Like those of IAM, they never get the rights of the cache's key.

use bytes::Bytes;
use http::Response;
use http::request::Parts;
use http_body_util::Full;
use stator_access::{Service, not_verified};
use stator_audit::Source;
use stator_dax_upstream::AnswerMemory;
use stator_front::OtherProtocol;
use stator_kit::memory::Reservation;

use super::Clients;

impl Clients {
    pub(super) async fn answer_auto_scaling(
        &self,
        name: &str,
        parts: &Parts,
        body: Bytes,
        memory: Reservation,
    ) -> Response<Full<Bytes>> {
        let Self { proxy, front, gate, .. } = self;
        let mut delegated = None;
        if gate.pod.is_none() {
            match gate.requester(Service::AutoScaling, parts, &body).await {
                Ok(requester) if requester.identity.is_administrator() => {}
                Ok(requester) => delegated = Some(requester),
                Err(error) => {
                    let error = not_verified(&error);
                    proxy.auditor.refuse_request(parts, Source::AutoScaling, name, &error);
                    return front.refuse_other(OtherProtocol::Json, &error);
                }
            }
        }
        let room = AnswerMemory::Write(&memory);
        let answered = match delegated {
            Some(requester) => {
                proxy.upstream.call_auto_scaling(&requester, &parts.headers, body, room).await
            }
            None => proxy.upstream.pass_as_signed(parts, body, room).await,
        };
        match answered {
            Ok(answer) => front.json(answer.status, memory.attach(answer.body), answer.request_id),
            Err(error) => front.refuse_other(OtherProtocol::Json, &error.into()),
        }
    }
}
