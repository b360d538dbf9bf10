//! DynamoDB JSON over HTTP.
//!
//! [`stator_front`] reads and answers requests. This file adds what only the cache has: the header that tells hits from misses, and requests that the cache passes on as their caller has signed them.

mod hits;

use std::sync::Arc;

use bytes::Bytes;
use http::header::{CONNECTION, HOST, ORIGIN};
use http::request::Parts;
use http::{HeaderMap, HeaderName, HeaderValue, Method, Request, Response, StatusCode};
use http_body_util::Full;
use hyper::body::Incoming;
use stator_access::not_verified;
use stator_admission::Outcome;
use stator_audit::Source;
use stator_dax_upstream::Question;
use stator_dax_upstream::answer::Answer;
use stator_front::{
    ApiAnswer, ApiCall, Invocation, OtherCall, OtherProtocol, REPEATED, REPEATED_HEADER, Received,
    decompressed, operation, read_request, share_with_any_origin,
};
use stator_kit::http::AMZ_JSON;
use stator_kit::memory::Reservation;
use stator_kit::trace::Trace;
use stator_model::operations::DescribeEndpointsResponse;
use stator_model::{ApiError, Operation};
use tokio::time::Instant;

pub(crate) use self::hits::HttpHits;
use super::sidecars::answer_question;
use super::{Clients, SidecarService};
use crate::operations::Call;
use crate::operations::handling::Handling;
use crate::sidecar::FEED_PATH;

const CACHE: HeaderName = HeaderName::from_static("x-stator-cache");

/// Answers HTTP requests on the ports for clients.
pub(crate) struct HttpService {
    pub(crate) clients: Arc<Clients>,
    pub(crate) sidecars: SidecarService,
}

impl HttpService {
    pub(crate) async fn handle(&self, request: Request<Incoming>) -> Response<Full<Bytes>> {
        let (parts, body) = request.into_parts();
        let front = &self.clients.front;
        if parts.method == Method::POST
            && let Err(refusal) = self.clients.check_transport()
        {
            return Box::pin(self.refuse(&parts, refusal)).await;
        }
        let has_origin = parts.headers.contains_key(ORIGIN);
        let mut response = match (&parts.method, parts.uri.path()) {
            (&Method::POST, "/") => match OtherProtocol::of(&parts.headers) {
                None => self.post(&parts, body).await,
                Some(protocol) => Box::pin(self.other_service(protocol, &parts, body)).await,
            },
            (&Method::POST, FEED_PATH) => {
                return Box::pin(self.sidecars.answer(&self.clients, &parts, body)).await;
            }
            (&Method::GET, "/") => {
                // The upstream names the host that was asked. Sidecars read the Region from this answer.
                let region = &self.clients.region;
                let text = format!("healthy: dynamodb.{region}.amazonaws.com ");
                front.text(StatusCode::OK, text)
            }
            (&Method::OPTIONS, _) if has_origin => return front.preflight(&parts.headers),
            _ => front.not_found(),
        };
        if has_origin {
            share_with_any_origin(response.headers_mut());
        }
        if self.clients.lame_duck.has_begun() {
            response.headers_mut().insert(CONNECTION, HeaderValue::from_static("close"));
        }
        response
    }

    async fn refuse(&self, parts: &Parts, refusal: ApiError) -> Response<Full<Bytes>> {
        let Clients { proxy, front, memory, .. } = &*self.clients;
        let operation = operation(&parts.headers);
        let name = operation.map_or("Unknown", |operation| operation.as_str());
        let answer = proxy.auditor.refuse_request(parts, Source::DynamoDb, name, &refusal);
        match OtherProtocol::of(&parts.headers) {
            Some(protocol) => front.refuse_other(protocol, &refusal),
            None => {
                self.respond(
                    AMZ_JSON,
                    answer.into(),
                    memory.reservation(),
                    &front.trace(&parts.headers, operation),
                )
                .await
            }
        }
    }

    async fn other_service(
        &self,
        protocol: OtherProtocol,
        parts: &Parts,
        body: Incoming,
    ) -> Response<Full<Bytes>> {
        let Clients { front, memory, .. } = &*self.clients;
        let permit = match self.clients.proxy.permit_for_any("other services").await {
            Ok(permit) => permit,
            Err(refusal) => return front.refuse_other(protocol, &refusal),
        };
        let memory = memory.reservation();
        let response = match front.read_other_call(protocol, &parts.headers, body, &memory).await {
            OtherCall::Query(form) => self.clients.answer_iam(parts, form, memory).await,
            OtherCall::AutoScaling(name, body) => {
                self.clients.answer_auto_scaling(&name, parts, body, memory).await
            }
            OtherCall::Refused(response) => response,
        };
        permit.end(Outcome::Answered);
        response
    }

    async fn post(&self, parts: &Parts, body: Incoming) -> Response<Full<Bytes>> {
        let operation = operation(&parts.headers);
        let trace = self.clients.front.trace(&parts.headers, operation);
        let memory = self.clients.memory.reservation();
        if let Some(operation) = operation {
            self.clients.proxy.metrics.count_request(operation);
        }
        let began = Instant::now();
        let received = read_request(&parts.headers, operation, body, &memory).await;
        let Some(Received { content_type, call }) = received else {
            return self.clients.front.not_found();
        };
        let answer = match call {
            Ok(call) => trace.scope(self.run(call, parts, &memory, began)).await,
            Err(refusal) => refusal.into(),
        };
        let answer = match operation {
            Some(Operation::DescribeEndpoints) => with_own_endpoint(answer, parts),
            _ => answer,
        };
        self.respond(content_type, answer, memory, &trace).await
    }

    async fn run(
        &self,
        call: ApiCall,
        parts: &Parts,
        memory: &Reservation,
        received: Instant,
    ) -> Answer {
        let ApiCall { operation, body } = call;
        let Clients { proxy, gate, .. } = &*self.clients;
        let sender = match gate.http(parts, &body).await {
            Ok(Some(sender)) => sender,
            Ok(None) => {
                return proxy.pass_as_signed(operation, parts, body, memory, received).await;
            }
            Err(error) => {
                return proxy
                    .auditor
                    .refuse_request(
                        parts,
                        Source::DynamoDb,
                        operation.as_str(),
                        &not_verified(&error),
                    )
                    .into();
            }
        };
        let body = match decompressed(&parts.headers, body, memory).await {
            Ok(body) => body,
            Err(refusal) => return refusal.into(),
        };
        let invocation = match Handling::of(operation).only_reads() {
            true => None,
            false => Invocation::of(&parts.headers, operation, &body),
        };
        let call = Call { sender, operation, body, memory: memory.clone(), received, invocation };
        match Question::of(&parts.headers) {
            None => proxy.call(call).await,
            Some(question) => {
                Box::pin(answer_question(proxy, question, call)).await.unwrap_or_else(Answer::from)
            }
        }
    }

    /// Never compresses. That would cost many times what a hit costs, and HTTP clients that decompress by themselves break the
    /// checksum of some SDKs.
    async fn respond(
        &self,
        content_type: HeaderValue,
        answer: Answer,
        memory: Reservation,
        trace: &Trace,
    ) -> Response<Full<Bytes>> {
        let Answer { status, body, crc32, outcome, mut request_id, is_repeated } = answer;
        trace.record_answer(status, &mut request_id);
        self.clients.proxy.metrics.count_outcome(status);
        let answer = ApiAnswer { status, body, crc32, request_id };
        let mut response =
            self.clients.front.respond(HeaderMap::new(), content_type, answer, memory).await;
        response.headers_mut().insert(CACHE, HeaderValue::from_static(outcome.as_str()));
        if is_repeated {
            response.headers_mut().insert(REPEATED_HEADER, REPEATED);
        }
        response
    }
}

/// Replaces the address in the upstream's answer to DescribeEndpoints by the one that the client has used. A client that
/// discovers endpoints would otherwise write past the cache.
fn with_own_endpoint(answer: Answer, parts: &Parts) -> Answer {
    match parts.headers.get(HOST).and_then(|host| host.to_str().ok()) {
        Some(host) if answer.status.is_success() => {
            let body = DescribeEndpointsResponse { address: host.to_owned() }.to_json().into();
            Answer { body, crc32: None, ..answer }
        }
        _ => answer,
    }
}
