//! Operations on items. A hit is answered at once. Everything else is translated to DynamoDB JSON, which the upstream speaks.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http::{HeaderMap, StatusCode};
use parking_lot::Mutex;
use stator_dax_codec::native::{
    AttributeLists, DataRequest, Encoded, ListId, Maps, Method, Shape, Translated, encode_answer,
    encode_failure, joined, next_part,
};
use stator_dax_upstream::answer::{Answer, Refusal};
use stator_dax_upstream::{Sender, TableError};
use stator_front::reserve_for_json;
use stator_kit::memory::Reservation;
use stator_kit::trace::Trace;
use stator_model::{ApiError, ErrorCode, KeySchema, Operation};
use tokio::time::Instant;

use super::NativeService;
use super::reads::NativeRead;
use crate::access::Clearances;
use crate::attribute_lists::ListRegistry;
use crate::operations::Call;
use crate::operations::reads::Read;

/// Pauses before the node sends again what a BatchWriteItem has left unprocessed: a second and a half in all.
const PAUSES: [Duration; 5] = [
    Duration::from_millis(50),
    Duration::from_millis(100),
    Duration::from_millis(200),
    Duration::from_millis(400),
    Duration::from_millis(800),
];

impl NativeService {
    pub(super) async fn data(
        &self,
        (sender, now): (Sender, Instant),
        method: Method,
        request: &DataRequest<'_>,
        maps: Maps,
        memory: &Reservation,
    ) -> Bytes {
        let trace = self.clients.front.trace(&HeaderMap::new(), method.operation());
        match trace.scope(self.try_data((sender, now), method, request, maps, memory)).await {
            Ok(bytes) => bytes,
            Err(mut refusal) => {
                trace.record_answer(refusal.answer().status, refusal.request_id_mut());
                self.refusal(&refusal)
            }
        }
    }

    async fn try_data(
        &self,
        (sender, now): (Sender, Instant),
        method: Method,
        request: &DataRequest<'_>,
        maps: Maps,
        memory: &Reservation,
    ) -> Result<Bytes, Refusal> {
        let unknown = || ApiError::without_message(ErrorCode::UnknownOperationException);
        let operation = method.operation().ok_or_else(unknown)?;
        self.clients.proxy.metrics.count_request(operation);
        let read = request.as_read(&self.projections);
        let read = read.map(|read| NativeRead {
            sender: &sender,
            data: request,
            request: read,
            maps,
            memory,
        });
        let proxy = &self.clients.proxy;
        // An audit event needs the translated request.
        if let Some(read) = read.as_ref().filter(|_| !proxy.auditor.wants_reads())
            && let Some(found) = proxy.hit(&sender, &mut Clearances::default(), &read.request, now)
        {
            proxy.count_hit(operation, &found.content);
            request.tables.iter().for_each(|name| stator_kit::trace::record_table(name));
            let bytes = self.answer_read(read, found.content).await?;
            Trace::current().record_answer(StatusCode::OK, &mut None);
            return Ok(bytes);
        }
        // Boxed, so that a hit does not copy the large future of a call to the upstream.
        Box::pin(async {
            let (call, shape) = self.call_of((&sender, now), operation, request, memory).await?;
            let answer = match (&read, operation) {
                (Some(read), _) => return self.read(&call, read, &shape).await,
                (None, Operation::BatchWriteItem) => self.write_whole_batch(call).await?,
                (None, _) => proxy.call(call).await,
            };
            Ok(self.encode(&sender, &shape, maps, answer).await)
        })
        .await
    }

    /// Returns the request in DynamoDB JSON, and the form of its answer.
    async fn call_of(
        &self,
        (sender, received): (&Sender, Instant),
        operation: Operation,
        request: &DataRequest<'_>,
        memory: &Reservation,
    ) -> Result<(Call, Shape), Refusal> {
        let mut schemas = BTreeMap::new();
        for table in &request.tables {
            let schema = self.key_schema(sender, operation, table).await?;
            schemas.insert(table.to_string(), schema);
        }
        let Translated { body, shape } = self.translated(request, &schemas).await?;
        reserve_for_json(&body, memory).await?;
        let (sender, memory) = (sender.clone(), memory.clone());
        Ok((Call { sender, operation, body, memory, received, invocation: None }, shape))
    }

    /// Answers a read that must be authorised or fetched.
    async fn read(
        &self,
        call: &Call,
        read: &NativeRead<'_, '_>,
        shape: &Shape,
    ) -> Result<Bytes, Refusal> {
        let proxy = &self.clients.proxy;
        let audit = |outcome, request_id: &mut _| {
            proxy.auditor.read(&call.sender, call.operation, &call.body, outcome, request_id);
        };
        match proxy.read(call, &read.request).await {
            Ok(Read::Found(found)) => {
                let (bytes, mut request_id) = (self.answer_read(read, found.content).await?, None);
                audit(found.outcome, &mut request_id);
                Trace::current().record_answer(StatusCode::OK, &mut request_id);
                Ok(bytes)
            }
            Ok(Read::Passed(mut answer)) => {
                audit(answer.outcome, &mut answer.request_id);
                Ok(self.encode(read.sender, shape, read.maps, answer).await)
            }
            Err(refusal) => Ok(self.encode(read.sender, shape, read.maps, refusal.into()).await),
        }
    }

    /// Sends a BatchWriteItem again until the upstream has left nothing unprocessed, because some clients cannot do that.
    async fn write_whole_batch(&self, call: Call) -> Result<Answer, Refusal> {
        let mut pauses = PAUSES.into_iter();
        let mut answer = self.clients.proxy.call(call.clone()).await;
        while let Some(left) = next_part(&call.body, &answer.body) {
            let Some(pause) = pauses.next() else {
                return Err(ApiError::new(
                    ErrorCode::ProvisionedThroughputExceededException,
                    "The level of configured provisioned throughput for one or more tables was exceeded. \
                     A part of the batch was not written.",
                )
                .into());
            };
            tokio::time::sleep(pause).await;
            let earlier = answer.body;
            answer = self.clients.proxy.call(Call { body: left.into(), ..call.clone() }).await;
            if answer.status.is_success()
                && let Some(body) = joined(&earlier, &answer.body)
            {
                answer.crc32 = None;
                answer.body = body.into();
            }
        }
        Ok(answer)
    }

    /// The request in DynamoDB JSON. If this node does not know an attribute list, it asks the other nodes.
    pub(super) async fn translated(
        &self,
        request: &DataRequest<'_>,
        schemas: &BTreeMap<String, KeySchema>,
    ) -> Result<Translated, Refusal> {
        // Each round finds at least one more list.
        loop {
            let lists = Asked { lists: self.lists.as_ref(), missing: Mutex::default() };
            let refusal = match request.translate(schemas, &lists) {
                Ok(translated) => return Ok(translated),
                Err(refusal) => refusal,
            };
            let missing = lists.missing.into_inner();
            if missing.is_empty() {
                return Err(refusal.into());
            }
            for id in missing {
                if self.find_list(id).await?.is_none() {
                    return Err(refusal.into());
                }
            }
        }
    }

    /// The answer in the native form. The lists that it refers to are on disk before this returns.
    async fn encode(
        &self,
        sender: &Sender,
        shape: &Shape,
        maps: Maps,
        mut answer: Answer,
    ) -> Bytes {
        Trace::current().record_answer(answer.status, &mut answer.request_id);
        self.clients.proxy.metrics.count_outcome(answer.status);
        match self.try_encode(sender, shape, maps, &answer).await {
            Ok(bytes) => bytes,
            Err(error) => self.refusal(&error.into()),
        }
    }

    pub(super) async fn try_encode(
        &self,
        sender: &Sender,
        shape: &Shape,
        maps: Maps,
        answer: &Answer,
    ) -> Result<Bytes, ApiError> {
        let Encoded { bytes, new_lists } = encode_answer(
            shape,
            answer.status,
            &answer.body,
            request_id(answer),
            maps,
            self.lists.as_ref(),
        );
        self.keep_lists(sender, new_lists).await?;
        Ok(bytes.into())
    }

    /// Encodes the answer to a request that was refused before it was translated.
    pub(super) fn refusal(&self, refusal: &Refusal) -> Bytes {
        let answer = refusal.answer();
        self.clients.proxy.metrics.count_outcome(answer.status);
        encode_failure(answer.status, &answer.body, request_id(answer), self.lists.as_ref()).into()
    }

    /// The key schema of a table, if the caller has any right on it.
    pub(super) async fn key_schema(
        &self,
        sender: &Sender,
        operation: Operation,
        table: &str,
    ) -> Result<KeySchema, Refusal> {
        let proxy = &self.clients.proxy;
        stator_kit::trace::record_table(table);
        proxy.authorize_schema(sender, operation, table).await?;
        match proxy.known_table(table, Instant::now()).await {
            Ok(table) => Ok(table.key_schema.clone()),
            // In the words of the operation, which differ from those of DescribeTable.
            Err(TableError::Refused(answer))
                if answer.is_error(ErrorCode::ResourceNotFoundException) =>
            {
                Err(ApiError::not_found().into())
            }
            Err(error) => Err(error.into()),
        }
    }
}

/// The attribute lists, which notes the ids that it does not know.
struct Asked<'a> {
    lists: &'a ListRegistry,
    missing: Mutex<Vec<ListId>>,
}

impl AttributeLists for Asked<'_> {
    fn names(&self, id: ListId) -> Option<Arc<[String]>> {
        let names = self.lists.names(id);
        if names.is_none() {
            self.missing.lock().push(id);
        }
        names
    }
}

fn request_id(answer: &Answer) -> Option<&str> {
    answer.request_id.as_ref()?.to_str().ok()
}
