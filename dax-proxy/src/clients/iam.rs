//! Passes IAM and STS calls on, never with the rights of the cache's key.
//!
//! Only a call with an issued key is signed again, so that its policies see the client's connection. The others keep their
//! signature: a key that is only in the cache's credentials file must not administer the upstream's identities.

use bytes::Bytes;
use http::request::Parts;
use http::{Response, StatusCode};
use http_body_util::Full;
use stator_access::{Identity, Requester, Service, not_verified};
use stator_audit::Source;
use stator_dax_upstream::AnswerMemory;
use stator_front::{OtherProtocol, query_refusal};
use stator_iam::Call;
use stator_kit::access::Principal;
use stator_kit::memory::Reservation;

use super::Clients;

impl Clients {
    pub(super) async fn answer_iam(
        &self,
        parts: &Parts,
        form: Bytes,
        memory: Reservation,
    ) -> Response<Full<Bytes>> {
        let Self { proxy, front, gate, .. } = self;
        let mut delegated = None;
        if let Some(call) =
            Call::parse(&form).ok().filter(|call| gate.pod.is_none() && !call.is_unsigned())
        {
            let (service, source) = match call.service() {
                stator_iam::Service::Iam => (Service::Iam, Source::Iam),
                stator_iam::Service::Sts => (Service::Sts, Source::Sts),
            };
            match gate.requester(service, parts, &form).await {
                Ok(Requester { identity: Identity::Administrator(principal), .. })
                    if call.action() == "GetCallerIdentity" =>
                {
                    return self.caller_identity(&principal);
                }
                Ok(requester) if requester.identity.is_administrator() => {}
                Ok(requester) => delegated = Some((requester, service)),
                Err(error) => {
                    proxy.auditor.refuse_request(
                        parts,
                        source,
                        call.action(),
                        &not_verified(&error),
                    );
                    let (status, code) = query_refusal(&error);
                    return front.error(OtherProtocol::Query, status, code, error.message());
                }
            }
        }
        // A new secret is answered only once, so the answer must not be dropped.
        let room = AnswerMemory::Write(&memory);
        let answered = match delegated {
            Some((requester, service)) => {
                proxy.upstream.call_iam(&requester, service, form.clone(), room).await
            }
            None => proxy.upstream.pass_as_signed(parts, form.clone(), room).await,
        };
        if let (Some(pod), Ok(answer)) = (&gate.pod, &answered) {
            pod.observe(&form, &answer.body);
        }
        match answered {
            Ok(answer) => front.xml(answer.status, memory.attach(answer.body), answer.request_id),
            Err(error) => front.refuse_other(OtherProtocol::Query, &error.into()),
        }
    }

    /// The upstream may know neither STS nor this key.
    fn caller_identity(&self, principal: &Principal) -> Response<Full<Bytes>> {
        let (account, id) = (&self.proxy.auditor.account_id, self.front.request_id());
        let [arn, user] = [&principal.arn(account), principal.name()].map(|text| {
            text.replace(char::is_control, " ")
                .replace('&', "&amp;")
                .replace('<', "&lt;")
                .replace('>', "&gt;")
        });
        let xml = format!(
            "<GetCallerIdentityResponse xmlns=\"https://sts.amazonaws.com/doc/2011-06-15/\"><GetCallerIdentityResult>\
             <Arn>{arn}</Arn><UserId>{user}</UserId><Account>{account}</Account></GetCallerIdentityResult>\
             <ResponseMetadata><RequestId>{}</RequestId></ResponseMetadata></GetCallerIdentityResponse>",
            id.as_str()
        );
        self.front.xml(StatusCode::OK, xml.into(), Some(id.header_value()))
    }
}
