//! The events that the upstream cannot record: reads from the caches, and the cache's own refusals.

use bytes::Bytes;
use http::HeaderValue;
use http::request::Parts;
use stator_access::{audit_class, audit_failure, unauthenticated_event};
use stator_audit::{AuditLog, Body, CacheRole, Category, Event, Identity, Source};
use stator_dax_codec::wire::Members;
use stator_dax_upstream::Sender;
use stator_dax_upstream::answer::{CacheOutcome, Refusal};
use stator_kit::http::{Peer, RequestId};
use stator_kit::rng::SharedRandom;
use stator_model::{ApiError, Operation};

pub(crate) struct Auditor {
    pub(crate) log: AuditLog,
    pub(crate) region: String,
    pub(crate) account_id: String,
    pub(crate) random: SharedRandom,
}

impl Auditor {
    #[cfg(test)]
    pub(crate) fn off() -> Self {
        let random = std::sync::Arc::new(stator_kit::rng::SeededRandom::new(0));
        Self { log: AuditLog::default(), region: String::new(), account_id: String::new(), random }
    }

    pub(crate) fn wants_reads(&self) -> bool {
        self.log.wants(Category::Data, true, false)
    }

    /// A miss counts too: it may have joined another caller's fill, or be a hit in part.
    pub(crate) fn read(
        &self,
        sender: &Sender,
        operation: Operation,
        body: &Bytes,
        outcome: CacheOutcome,
        request_id: &mut Option<HeaderValue>,
    ) {
        let role = match outcome {
            _ if !self.wants_reads() => return,
            CacheOutcome::Bypass => return,
            CacheOutcome::Hit => CacheRole::Hit,
            CacheOutcome::Miss => CacheRole::Forwarded,
        };
        let event = self.of_sender(sender, operation.as_str());
        let prefix = format!("arn:aws:dynamodb:{}:{}:table/", self.region, event.account);
        let arn =
            |name: String| if name.starts_with("arn:") { name } else { format!("{prefix}{name}") };
        let resources = tables_read(operation, body).into_iter().flatten().map(arn).collect();
        self.record(
            Event { resources, request: Body::Json(body.clone()), cache: Some(role), ..event },
            request_id,
        );
    }

    pub(crate) fn refuse(&self, sender: &Sender, name: &str, error: &ApiError) -> Refusal {
        self.refusal(self.of_sender(sender, name), error)
    }

    pub(crate) fn refuse_request(
        &self,
        parts: &Parts,
        source: Source,
        name: &str,
        error: &ApiError,
    ) -> Refusal {
        self.refusal(
            Event {
                source,
                name: name.to_owned(),
                ..unauthenticated_event(parts, &self.region, &self.account_id)
            },
            error,
        )
    }

    pub(crate) fn refuse_connection(&self, key_id: &str, error: &ApiError) {
        let identity = Identity::Unknown { claimed_access_key_id: Some(key_id.to_owned()) };
        self.refusal(Event { identity, ..self.of_connection("AuthorizeConnection") }, error);
    }

    fn refusal(&self, event: Event, error: &ApiError) -> Refusal {
        let mut answer = Refusal::from(error);
        if self.log.is_on() {
            self.record(
                Event { error: Some(audit_failure(error, false)), ..event },
                answer.request_id_mut(),
            );
        }
        answer
    }

    fn record(&self, mut event: Event, request_id: &mut Option<HeaderValue>) {
        if let Some(operation) =
            Operation::from_target(&format!("DynamoDB_20120810.{}", event.name))
        {
            (event.category, event.read_only) = audit_class(operation);
        }
        let id = request_id
            .get_or_insert_with(|| RequestId::generate(self.random.as_ref()).header_value());
        self.log.record(Event { request_id: id.to_str().unwrap_or_default().to_owned(), ..event });
    }

    fn of_sender(&self, sender: &Sender, name: &str) -> Event {
        match sender {
            Sender::Client(requester) => {
                Event { name: name.to_owned(), ..requester.event(&self.region, &self.account_id) }
            }
            Sender::Pod { key, user_agent } => Event {
                identity: key.identity(),
                account: key.account_id().unwrap_or(&self.account_id).to_owned(),
                user_agent: user_agent
                    .as_ref()
                    .and_then(|text| text.to_str().ok())
                    .map(str::to_owned),
                ..self.of_connection(name)
            },
            Sender::Itself => self.of_connection(name),
        }
    }

    fn of_connection(&self, name: &str) -> Event {
        let Peer { address, is_tls } = Peer::current();
        Event {
            name: name.to_owned(),
            region: self.region.clone(),
            account: self.account_id.clone(),
            source_ip: address,
            tls: is_tls,
            ..Event::default()
        }
    }
}

fn tables_read(operation: Operation, body: &[u8]) -> Option<Vec<String>> {
    let members = Members::parse(body).ok()?;
    if operation != Operation::BatchGetItem {
        return Some(vec![members.text("TableName").ok()??.into_owned()]);
    }
    let tables = Members::parse(members.get("RequestItems")?.as_bytes()).ok()?;
    Some(tables.iter().map(|(name, _)| name.to_owned()).collect())
}
