//! What the other nodes ask of this one, beside the cluster's own calls.

use std::sync::Arc;

use futures::future::BoxFuture;
use stator_access::{Identity, Requester, Route, not_verified};
use stator_dax_cluster::{Forward, MarkList, PeerHandler, Purpose, TableIdentity};
use stator_dax_codec::native::AttributeList;
use stator_dax_upstream::answer::{Answer, throttled};
use stator_dax_upstream::{Sender, TableError};
use stator_kit::http::Peer;
use stator_kit::memory::Reservation;
use stator_model::KeyAttribute;
use tokio::sync::Semaphore;
use tokio::time::Instant;

use crate::attribute_lists::ListRegistry;
use crate::operations::{Call, Proxy};

pub(crate) struct PeerRequests {
    pub(crate) proxy: Arc<Proxy>,
    pub(crate) lists: Arc<ListRegistry>,
    /// Forwarded writes in flight. The node that forwards them has counted them against the same bound.
    pub(crate) permits: Arc<Semaphore>,
}

impl PeerHandler for PeerRequests {
    fn forwarded(
        &self,
        request: Forward,
        memory: Reservation,
    ) -> BoxFuture<'static, Option<Answer>> {
        let (proxy, permits) = (Arc::clone(&self.proxy), Arc::clone(&self.permits));
        let received = Instant::now();
        Box::pin(async move {
            if !proxy.is_holder() {
                return None;
            }
            let is_write = request.purpose == Purpose::Write;
            let Ok(_permit) = is_write.then(|| permits.try_acquire()).transpose() else {
                proxy.metrics.throttled.inc();
                return Some(throttled().into());
            };
            if is_write && !proxy.mode.cluster()?.takes_forwarded().await {
                return None;
            }
            let identity = request.principal.map_or(Identity::Unverified, |principal| {
                Identity::Administrator(Arc::new(principal))
            });
            let node = Requester {
                identity,
                peer: Peer::default(),
                user_agent: None,
                route: Route::Forwarded,
                signer: None,
            };
            let verified = proxy.policies.verify(|keys| match &request.caller {
                // The other node has signed nothing: it is known by its certificate.
                Some(caller) => {
                    node.clone().named_in(caller.as_bytes(), keys, proxy.policies.now())
                }
                None => Ok(node.clone()),
            });
            let sender = match verified.await {
                Ok(requester) => Sender::Client(requester),
                Err(error) => return Some(not_verified(&error).into()),
            };
            let call = Call {
                sender,
                operation: request.operation,
                body: request.body,
                memory,
                received,
                invocation: request.invocation,
            };
            match request.purpose {
                Purpose::Write => Some(proxy.call_here(call).await),
                Purpose::Fill => proxy.fill_for_replica(call).await,
            }
        })
    }

    fn keep_lists(&self, lists: Vec<Vec<String>>) -> BoxFuture<'static, bool> {
        let registry = Arc::clone(&self.lists);
        Box::pin(async move {
            let lists = lists.into_iter().map(AttributeList::new).collect();
            registry.keep(lists).await.is_ok()
        })
    }

    fn find_list(&self, id: i64) -> BoxFuture<'static, Option<Vec<String>>> {
        let registry = Arc::clone(&self.lists);
        Box::pin(async move { registry.find(id).await.map(|names| names.to_vec()) })
    }

    fn lists_after(&self, id: i64) -> Vec<Vec<String>> {
        self.lists.after(id)
    }

    fn marks(&self, with_position: bool) -> Option<MarkList> {
        let coherence = self.proxy.coherence.as_ref().filter(|_| self.proxy.is_holder())?;
        Some(coherence.marks(with_position))
    }

    fn identify(&self, name: String) -> BoxFuture<'static, TableIdentity> {
        let proxy = Arc::clone(&self.proxy);
        Box::pin(async move {
            if !proxy.is_holder() {
                return TableIdentity::Unknown;
            }
            if let Some(view) = proxy.policies.view() {
                // Confirm first, so that a replica that has noticed a recreated table is not sent the old table again.
                proxy.confirm_table(&view, &name).await;
            }
            match proxy.tables.get(&name, Instant::now()).await {
                Ok(table) => {
                    if let Some(coherence) = &proxy.coherence {
                        coherence.await_first_mark(&table).await;
                    }
                    let schema = &table.key_schema;
                    let attribute = |key: &KeyAttribute| {
                        (key.name.clone(), key.scalar_type.as_str().to_owned())
                    };
                    TableIdentity::Known {
                        id: *table.handle.id().as_bytes(),
                        key: std::iter::once(&schema.partition_key)
                            .chain(&schema.sort_key)
                            .map(attribute)
                            .collect(),
                        stream_arn: table.stream_arn.clone(),
                    }
                }
                Err(TableError::Refused(answer)) => TableIdentity::Refused {
                    status: answer.status.as_u16(),
                    body: answer.body.into(),
                },
                Err(TableError::Unreachable(_)) => TableIdentity::Unknown,
            }
        })
    }
}
