//! Tells of deleted objects whose data is retained. Without a finalizer they go at once, and only a watch sees them once more.

use std::{fmt::Debug, sync::Arc};

use futures::StreamExt as _;
use k8s_openapi::NamespaceResourceScope;
use kube::{
    Api, Resource,
    core::DeserializeGuard,
    runtime::{WatchStreamExt as _, watcher},
};
use serde::de::DeserializeOwned;
use stator_kit::task::TaskOwner;

use super::Context;
use crate::{client::watch_config, plan::EventDraft};

/// Publishes what `farewell` says about each deleted object, until `tasks` shuts down.
pub(super) fn follow<K>(
    name: &'static str,
    all: Api<DeserializeGuard<K>>,
    farewell: fn(&K) -> Option<EventDraft>,
    context: &Arc<Context>,
    tasks: &TaskOwner,
) where
    K: Resource<DynamicType = (), Scope = NamespaceResourceScope>
        + Clone
        + Debug
        + DeserializeOwned
        + Send
        + 'static,
{
    let deletions = watcher(all, watch_config()).default_backoff();
    let deletions = deletions.take_until(tasks.token().cancelled_owned());
    let context = Arc::clone(context);
    tasks.spawn(name, async move {
        let mut deletions = std::pin::pin!(deletions);
        while let Some(event) = deletions.next().await {
            // The controller's own watch logs errors.
            let Ok(watcher::Event::Delete(DeserializeGuard(Ok(object)))) = event else {
                continue;
            };
            if let Some(event) = farewell(&object) {
                context.kubernetes.publish(&object.object_ref(&()), &event).await;
            }
        }
    });
}
