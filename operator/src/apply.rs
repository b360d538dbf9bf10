//! All writes to Kubernetes. An object is written only when it differs, so a converged cluster causes no writes.

mod claims;
mod pods;

use std::{collections::BTreeMap, fmt::Debug};

use k8s_openapi::{
    ByteString,
    api::{
        apps::v1::StatefulSet,
        core::v1::{ObjectReference, PersistentVolumeClaim, Secret},
    },
    apimachinery::pkg::apis::meta::v1::ObjectMeta,
};
use kube::{
    Api, Client, Resource,
    api::{
        ApiResource, DeleteParams, DynamicObject, GroupVersionKind, ListParams, Patch, PatchParams,
        PostParams, Preconditions, PropagationPolicy,
    },
    core::DeserializeGuard,
    runtime::events::{Event, EventType, Recorder, Reporter},
};
use serde::{Serialize, de::DeserializeOwned};
use serde_json::{Value, json};
use thiserror::Error;

use crate::{
    children::{self, Child},
    crd::{Backup, Table, TableSpec},
    diff,
    names::FIELD_MANAGER,
    plan::{EventDraft, backup, deletion::POLICY_ANNOTATION},
};

pub use self::pods::Eviction;

/// Longest note of an Event, in bytes. The API refuses longer ones.
const NOTE_BYTES_MAX: usize = 1_000;

/// Longest action of an Event, in bytes.
const ACTION_BYTES_MAX: usize = 128;

/// Whether an object had to be written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Written {
    /// It was as wanted already.
    Unchanged,
    /// It was created or changed.
    Changed,
}

/// Why a child could not be brought to its wanted state.
#[derive(Debug, Error)]
#[non_exhaustive]
pub enum ConvergeError {
    /// A call to the API server has failed.
    #[error(transparent)]
    Kubernetes(#[from] kube::Error),
    /// Somebody else has created an object of that name.
    #[error(
        "{kind} {name} is not managed by the operator, which leaves it unchanged; rename it or this cluster"
    )]
    NotOurs {
        /// The kind of the object, such as `Service`.
        kind: &'static str,
        /// The name that the operator needs.
        name: String,
    },
}

/// Objects as the API server has them, each with its kind.
pub struct LiveObjects(Vec<(&'static str, Value)>);

impl LiveObjects {
    /// The objects of one kind, in the order of the children.
    ///
    /// # Errors
    ///
    /// [`kube::Error::SerdeError`] for an object that does not have the shape of its kind.
    pub fn of_kind<K: DeserializeOwned>(&self, kind: &str) -> kube::Result<Vec<K>> {
        let objects = self.0.iter().filter(|(found, _)| *found == kind);
        let typed = objects.map(|(_, object)| serde_json::from_value(object.clone()));
        typed.collect::<Result<_, _>>().map_err(kube::Error::SerdeError)
    }
}

/// Writes to the API server, and reads for that.
#[derive(Clone)]
pub struct Kubernetes {
    client: Client,
    recorder: Recorder,
}

impl Kubernetes {
    /// `instance` is the name of the operator's pod. Events show it.
    pub fn new(client: Client, instance: Option<String>) -> Self {
        let reporter = Reporter { controller: FIELD_MANAGER.to_owned(), instance };
        Self { recorder: Recorder::new(client.clone(), reporter), client }
    }

    /// Returns a clone of the client of the API server.
    pub fn client(&self) -> Client {
        self.client.clone()
    }

    /// Returns the API for the objects of kind `K` in `namespace`.
    pub fn namespaced<K>(&self, namespace: &str) -> Api<K>
    where
        K: Resource<DynamicType = (), Scope = k8s_openapi::NamespaceResourceScope>,
    {
        Api::namespaced(self.client.clone(), namespace)
    }

    /// The objects of a namespace that can be read, all of them or those with these labels.
    ///
    /// # Errors
    ///
    /// Those of the API server.
    pub async fn list<K>(&self, namespace: &str, labels: Option<&str>) -> kube::Result<Vec<K>>
    where
        K: Resource<DynamicType = (), Scope = k8s_openapi::NamespaceResourceScope>
            + Clone
            + Debug
            + DeserializeOwned,
    {
        let api: Api<DeserializeGuard<K>> = self.namespaced(namespace);
        let parameters =
            ListParams { label_selector: labels.map(str::to_owned), ..ListParams::default() };
        let list = api.list(&parameters).await?;
        Ok(list.items.into_iter().filter_map(|object| object.0.ok()).collect())
    }

    /// Applies a child if the live object differs from it. Returns the live object.
    ///
    /// A terminating StatefulSet stays unchanged: it manages no pods, and the child may differ from it in immutable fields.
    ///
    /// # Errors
    ///
    /// Those of the API server, and [`ConvergeError::NotOurs`].
    pub async fn converge(&self, child: &Child) -> Result<(Value, Written), ConvergeError> {
        let (api, live) = self.live(child).await?;
        let is_terminating_set = |live: &Value| {
            child.kind == "StatefulSet" && live.pointer("/metadata/deletionTimestamp").is_some()
        };
        if let Some(live) = live
            && (is_terminating_set(&live) || diff::covers(&live, &child.body))
        {
            return Ok((live, Written::Unchanged));
        }
        let written = api.patch(&child.name, &forced(), &Patch::Apply(&child.body)).await?;
        let written = serde_json::to_value(written).map_err(kube::Error::SerdeError)?;
        Ok((written, Written::Changed))
    }

    /// Asks whether the API server would accept a write of `child`, and writes nothing.
    ///
    /// # Errors
    ///
    /// The refusal of the API server, and [`ConvergeError::NotOurs`].
    pub async fn dry_run(&self, child: &Child) -> Result<(), ConvergeError> {
        let (api, _) = self.live(child).await?;
        api.patch(&child.name, &forced().dry_run(), &Patch::Apply(&child.body)).await?;
        Ok(())
    }

    /// Deletes a child that is no longer wanted, if it exists and the operator has created it.
    ///
    /// # Errors
    ///
    /// Those of the API server.
    pub async fn remove(&self, child: &Child) -> Result<(), ConvergeError> {
        let (api, live) = match self.live(child).await {
            Ok(found) => found,
            // Somebody else's object stays.
            Err(ConvergeError::NotOurs { .. }) => return Ok(()),
            Err(error) => return Err(error),
        };
        let uid = live.as_ref().and_then(|live| live.pointer("/metadata/uid"));
        let Some(uid) = uid.and_then(Value::as_str) else {
            return Ok(());
        };
        match api.delete(&child.name, &only(uid)).await {
            Err(kube::Error::Api(status)) if matches!(status.code, 404 | 409) => Ok(()),
            result => Ok(result.map(drop)?),
        }
    }

    /// Applies children in their order, and deletes those that are no longer wanted. Returns the live objects.
    ///
    /// # Errors
    ///
    /// Those of the API server, and [`ConvergeError::NotOurs`]. The children after the one that failed are not written.
    pub async fn converge_all(&self, children: &[Child]) -> Result<LiveObjects, ConvergeError> {
        let mut live = Vec::new();
        for child in children {
            if child.is_wanted {
                live.push((child.kind, self.converge(child).await?.0));
            } else {
                self.remove(child).await?;
            }
        }
        Ok(LiveObjects(live))
    }

    /// Checks that the name of a child is free, or taken by that very child.
    ///
    /// # Errors
    ///
    /// Those of the API server, and [`ConvergeError::NotOurs`].
    pub async fn check_name(&self, child: &Child) -> Result<(), ConvergeError> {
        self.live(child).await.map(drop)
    }

    /// The live object of a child, if it exists.
    ///
    /// # Errors
    ///
    /// Those of the API server, and [`ConvergeError::NotOurs`].
    pub async fn read(&self, child: &Child) -> Result<Option<Value>, ConvergeError> {
        Ok(self.live(child).await?.1)
    }

    async fn live(
        &self,
        child: &Child,
    ) -> Result<(Api<DynamicObject>, Option<Value>), ConvergeError> {
        let resource = api_resource(child);
        let api: Api<DynamicObject> =
            Api::namespaced_with(self.client.clone(), &child.namespace, &resource);
        let Some(live) = api.get_opt(&child.name).await? else {
            return Ok((api, None));
        };
        let live = serde_json::to_value(live).map_err(kube::Error::SerdeError)?;
        if !children::is_ours(&live) {
            return Err(ConvergeError::NotOurs { kind: child.kind, name: child.name.clone() });
        }
        Ok((api, Some(live)))
    }

    /// Creates a Secret. One that exists already stays as it is. Returns the live Secret.
    ///
    /// # Errors
    ///
    /// Those of the API server.
    pub async fn create_secret_once(&self, secret: Secret) -> kube::Result<Secret> {
        let name = secret.metadata.name.clone().unwrap_or_default();
        let api: Api<Secret> =
            self.namespaced(secret.metadata.namespace.as_deref().unwrap_or_default());
        match api.create(&created_by_us(), &secret).await {
            Err(kube::Error::Api(status)) if status.code == 409 => api.get(&name).await,
            result => result,
        }
    }

    /// Replaces members of a Secret and sets an annotation, unless the Secret has changed since `live` was read. Returns the
    /// new Secret.
    ///
    /// # Errors
    ///
    /// Those of the API server; a conflict when somebody else has changed it.
    pub async fn change_secret(
        &self,
        live: &Secret,
        members: Vec<(&str, String)>,
        annotation: Option<(&str, String)>,
    ) -> kube::Result<Secret> {
        let (api, name) = self.of(live);
        let data: BTreeMap<&str, ByteString> = members
            .into_iter()
            .map(|(name, value)| (name, ByteString(value.into_bytes())))
            .collect();
        let annotations: BTreeMap<&str, String> = annotation.into_iter().collect();
        let version = &live.metadata.resource_version;
        let body = json!({
            "metadata": {"resourceVersion": version, "annotations": annotations},
            "data": data,
        });
        api.patch(&name, &as_ourselves(), &Patch::Merge(&body)).await
    }

    /// Sets an annotation of a Secret, also when the Secret has changed meanwhile.
    ///
    /// # Errors
    ///
    /// Those of the API server.
    pub async fn annotate_secret(
        &self,
        namespace: &str,
        name: &str,
        (annotation, value): (&str, &str),
    ) -> kube::Result<()> {
        let api: Api<Secret> = self.namespaced(namespace);
        let body = json!({"metadata": {"annotations": {annotation: value}}});
        api.patch(name, &as_ourselves(), &Patch::Merge(&body)).await.map(drop)
    }

    /// Creates an object unless there is one of that name. It gets no owner: from then on it is the user's to edit.
    ///
    /// # Errors
    ///
    /// Those of the API server.
    pub async fn create_if_missing<K>(&self, object: &K) -> kube::Result<Written>
    where
        K: Resource<DynamicType = (), Scope = k8s_openapi::NamespaceResourceScope>
            + Clone
            + Debug
            + Serialize
            + DeserializeOwned,
    {
        // Server-side apply would add our fields to an object that a user has created in between.
        let (api, _) = self.of(object);
        match api.create(&created_by_us(), object).await {
            Err(kube::Error::Api(status)) if status.code == 409 => Ok(Written::Unchanged),
            result => result.map(|_| Written::Changed),
        }
    }

    /// Writes a status when it differs from the live one.
    ///
    /// # Errors
    ///
    /// Those of the API server.
    pub async fn report<K, S>(
        &self,
        object: &K,
        live: Option<&S>,
        wanted: &S,
    ) -> kube::Result<Written>
    where
        K: Resource<DynamicType = (), Scope = k8s_openapi::NamespaceResourceScope>
            + Clone
            + Debug
            + DeserializeOwned,
        S: Serialize + PartialEq,
    {
        if live == Some(wanted) {
            return Ok(Written::Unchanged);
        }
        let (_, name) = self.of(object);
        let namespace = object.meta().namespace.as_deref().unwrap_or_default();
        // The answer is read as a dynamic object: a Table without a spec does not fit the type.
        let resource = ApiResource::erase::<K>(&());
        let api: Api<DynamicObject> =
            Api::namespaced_with(self.client.clone(), namespace, &resource);
        let body = json!({
            "apiVersion": K::api_version(&()),
            "kind": K::kind(&()),
            // With the uid the API server refuses the write if the object was deleted and created again.
            "metadata": {"name": name, "uid": object.meta().uid},
            "status": wanted,
        });
        api.patch_status(&name, &forced(), &Patch::Apply(&body)).await?;
        Ok(Written::Changed)
    }

    /// Writes the spec of a Table that has none.
    ///
    /// # Errors
    ///
    /// Those of the API server; a conflict when somebody else has changed the object.
    pub async fn write_spec(&self, table: &Table, spec: &TableSpec) -> kube::Result<()> {
        let (api, name) = self.of(table);
        let version = &table.metadata.resource_version;
        let body = json!({"metadata": {"resourceVersion": version}, "spec": spec});
        api.patch(&name, &as_ourselves(), &Patch::Merge(&body)).await.map(drop)
    }

    /// Puts a finalizer on an object.
    ///
    /// # Errors
    ///
    /// Those of the API server.
    pub async fn add_finalizer<K>(&self, object: &K, finalizer: &str) -> kube::Result<()>
    where
        K: Resource<DynamicType = (), Scope = k8s_openapi::NamespaceResourceScope>
            + Clone
            + Debug
            + DeserializeOwned,
    {
        let mut finalizers = object.meta().finalizers.clone().unwrap_or_default();
        finalizers.push(finalizer.to_owned());
        self.set_finalizers(object, &finalizers).await
    }

    /// Takes a finalizer off an object.
    ///
    /// # Errors
    ///
    /// Those of the API server.
    pub async fn remove_finalizer<K>(&self, object: &K, finalizer: &str) -> kube::Result<()>
    where
        K: Resource<DynamicType = (), Scope = k8s_openapi::NamespaceResourceScope>
            + Clone
            + Debug
            + DeserializeOwned,
    {
        let others: Vec<String> = object
            .meta()
            .finalizers
            .iter()
            .flatten()
            .filter(|other| *other != finalizer)
            .cloned()
            .collect();
        self.set_finalizers(object, &others).await
    }

    /// Sets an annotation of one of our objects, or removes it. An object that is gone needs none.
    ///
    /// # Errors
    ///
    /// Those of the API server.
    pub async fn annotate<K>(
        &self,
        object: &K,
        (annotation, value): (&str, Option<&str>),
    ) -> kube::Result<()>
    where
        K: Resource<DynamicType = (), Scope = k8s_openapi::NamespaceResourceScope>
            + Clone
            + Debug
            + DeserializeOwned,
    {
        let (api, name) = self.of(object);
        let body = json!({"metadata": {"annotations": {annotation: value}}});
        match api.patch(&name, &as_ourselves(), &Patch::Merge(&body)).await {
            Err(kube::Error::Api(status)) if status.code == 404 => Ok(()),
            patched => patched.map(drop),
        }
    }

    /// A merge patch replaces the whole list. With the version that was read, no finalizer that another program has added
    /// meanwhile gets lost.
    async fn set_finalizers<K>(&self, object: &K, finalizers: &[String]) -> kube::Result<()>
    where
        K: Resource<DynamicType = (), Scope = k8s_openapi::NamespaceResourceScope>
            + Clone
            + Debug
            + DeserializeOwned,
    {
        let (api, name) = self.of(object);
        let body = json!({"metadata": {"resourceVersion": object.meta().resource_version, "finalizers": finalizers}});
        api.patch(&name, &as_ourselves(), &Patch::Merge(&body)).await?;
        Ok(())
    }

    /// Deletes a `Backup` with its files: the finalizer holds the object until the operator has deleted these.
    ///
    /// # Errors
    ///
    /// Those of the API server. It is no error when the object is gone.
    pub async fn discard_backup(&self, object: &Backup) -> kube::Result<()> {
        let (api, name) = self.of(object);
        let mut finalizers = object.metadata.finalizers.clone().unwrap_or_default();
        if !finalizers.iter().any(|finalizer| finalizer == backup::FINALIZER) {
            finalizers.push(backup::FINALIZER.to_owned());
        }
        let body = json!({"metadata": {
            "resourceVersion": object.metadata.resource_version,
            "annotations": {POLICY_ANNOTATION: "delete"},
            "finalizers": finalizers,
        }});
        let marked = api.patch(&name, &as_ourselves(), &Patch::Merge(&body)).await;
        let uid = object.metadata.uid.as_deref().unwrap_or_default();
        let deleted = match marked {
            Ok(_) => api.delete(&name, &only(uid)).await.map(drop),
            Err(error) => Err(error),
        };
        match deleted {
            Err(kube::Error::Api(status)) if status.code == 404 => Ok(()),
            result => result,
        }
    }

    /// Deletes a PersistentVolumeClaim, with its data. Kubernetes keeps it until its pod has ended.
    ///
    /// # Errors
    ///
    /// Those of the API server. It is no error when the claim is gone.
    pub async fn delete_claim(&self, namespace: &str, name: &str) -> kube::Result<()> {
        let api: Api<PersistentVolumeClaim> = self.namespaced(namespace);
        let Some(uid) = api.get_opt(name).await?.and_then(|claim| claim.metadata.uid) else {
            return Ok(());
        };
        match api.delete(name, &only(&uid)).await {
            Err(kube::Error::Api(status)) if matches!(status.code, 404 | 409) => Ok(()),
            result => result.map(drop),
        }
    }

    /// Has a PersistentVolumeClaim ask for a larger volume.
    ///
    /// # Errors
    ///
    /// Those of the API server.
    pub async fn grow_claim(&self, namespace: &str, name: &str, size: &str) -> kube::Result<()> {
        let api: Api<PersistentVolumeClaim> = self.namespaced(namespace);
        let body = json!({"spec": {"resources": {"requests": {"storage": size}}}});
        api.patch(name, &as_ourselves(), &Patch::Merge(&body)).await.map(drop)
    }

    /// Deletes a StatefulSet and leaves its pods as they are. The next one of its name takes them over.
    ///
    /// # Errors
    ///
    /// Those of the API server. It is no error when the StatefulSet is gone.
    pub async fn delete_set_around_pods(&self, namespace: &str, name: &str) -> kube::Result<()> {
        let api: Api<StatefulSet> = self.namespaced(namespace);
        let orphan = DeleteParams {
            propagation_policy: Some(PropagationPolicy::Orphan),
            ..DeleteParams::default()
        };
        match api.delete(name, &orphan).await {
            Err(kube::Error::Api(status)) if status.code == 404 => Ok(()),
            result => result.map(drop),
        }
    }

    /// Writes an Event. A failure is only logged, since nothing depends on Events.
    pub async fn publish(&self, about: &ObjectReference, event: &EventDraft) {
        let note = shortened(&event.note, NOTE_BYTES_MAX);
        let event = Event {
            type_: if event.warning { EventType::Warning } else { EventType::Normal },
            reason: event.reason.clone(),
            note: Some(note),
            // The recorder merges Events of the same reason and action, and shows the first note for all of them. With the
            // note as the action, Events about two pods, or two fields, stay apart.
            action: shortened(&event.note, ACTION_BYTES_MAX),
            secondary: None,
        };
        if let Err(error) = self.recorder.publish(&event, about).await {
            tracing::warn!(%error, reason = event.reason, "cannot write event");
        }
    }

    fn of<K>(&self, object: &K) -> (Api<K>, String)
    where
        K: Resource<DynamicType = (), Scope = k8s_openapi::NamespaceResourceScope>,
    {
        let ObjectMeta { name, namespace, .. } = object.meta();
        (
            self.namespaced(namespace.as_deref().unwrap_or_default()),
            name.clone().unwrap_or_default(),
        )
    }
}

/// Deletes the object with this uid, and no later one of its name.
fn only(uid: &str) -> DeleteParams {
    DeleteParams::default()
        .preconditions(Preconditions { uid: Some(uid.to_owned()), resource_version: None })
}

/// Cuts `text` to at most `bytes_max` bytes, at the end of a character.
fn shortened(text: &str, bytes_max: usize) -> String {
    let mut text = text.to_owned();
    while text.len() > bytes_max {
        text.pop();
    }
    text
}

/// Parameters of a patch that changes only the fields it names.
pub(crate) fn as_ourselves() -> PatchParams {
    PatchParams { field_manager: Some(FIELD_MANAGER.to_owned()), ..PatchParams::default() }
}

fn created_by_us() -> PostParams {
    PostParams { field_manager: Some(FIELD_MANAGER.to_owned()), ..PostParams::default() }
}

/// Server-side apply that takes over fields which others have set.
fn forced() -> PatchParams {
    PatchParams::apply(FIELD_MANAGER).force()
}

fn api_resource(child: &Child) -> ApiResource {
    let (group, version) = child.api_version.split_once('/').unwrap_or(("", child.api_version));
    ApiResource::from_gvk_with_plural(
        &GroupVersionKind::gvk(group, version, child.kind),
        child.plural,
    )
}
