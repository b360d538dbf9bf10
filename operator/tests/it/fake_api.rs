//! A Kubernetes API server in memory, with the parts that the controllers need: objects by path, server-side apply as a deep merge,
//! generations, resource versions, label selectors and evictions. It remembers every write.

use std::{collections::BTreeMap, convert::Infallible, sync::Arc};

use http::{Method, Request, Response, StatusCode};
use http_body_util::BodyExt as _;
use kube::{Client, client::Body};
use parking_lot::Mutex;
use serde_json::{Map, Value, json};

pub(crate) const BUDGET: &str =
    "/apis/policy/v1/namespaces/shop/poddisruptionbudgets/default-storage";

/// The server. Clones share it.
#[derive(Clone, Default)]
pub(crate) struct FakeApi {
    state: Arc<Mutex<State>>,
}

#[derive(Default)]
struct State {
    /// By path without the query.
    objects: BTreeMap<String, Value>,
    writes: Vec<String>,
    reads: usize,
    events: Vec<Value>,
    version: u64,
    /// Writes to paths that contain the first text are refused with the second.
    refusal: Option<(String, String)>,
    /// Every request for this path fails with this status.
    broken: Option<(String, StatusCode)>,
}

impl FakeApi {
    pub(crate) fn client(&self) -> Client {
        let api = self.clone();
        let service = tower::service_fn(move |request: Request<Body>| {
            let api = api.clone();
            async move { Ok::<_, Infallible>(api.answer(request).await) }
        });
        Client::new(service, "default")
    }

    /// Stores an object in the name of a user. It does not count as a write.
    pub(crate) fn put(&self, path: &str, object: Value) {
        let mut state = self.state.lock();
        let mut stored = object;
        state.stamp(&mut stored, None);
        state.objects.insert(path.to_owned(), stored);
    }

    /// Changes an object in the name of a user. It does not count as a write.
    pub(crate) fn change(&self, path: &str, change: Value) {
        let mut state = self.state.lock();
        let old = state.objects.get(path).cloned().unwrap_or_else(|| panic!("no {path}"));
        let mut new = old.clone();
        merge(&mut new, &change);
        state.stamp(&mut new, Some(&old));
        state.objects.insert(path.to_owned(), new);
    }

    /// Deletes an object in the name of a user.
    pub(crate) fn remove(&self, path: &str) {
        self.state.lock().objects.remove(path);
    }

    /// Evicts a pod as `kubectl drain` does. Returns whether the budget has allowed it.
    pub(crate) fn evict(&self, pod: &str) -> bool {
        let uid = self.get(pod).unwrap()["metadata"]["uid"].clone();
        let eviction = json!({"deleteOptions": {"preconditions": {"uid": uid}}});
        self.state.lock().evict(pod, &eviction).0.is_success()
    }

    /// Drops a field of a spec as a narrower schema does: without a new generation.
    pub(crate) fn prune(&self, path: &str, field: &str) {
        let mut state = self.state.lock();
        state.objects.get_mut(path).unwrap()["spec"].as_object_mut().unwrap().remove(field);
    }

    /// The object at a path.
    pub(crate) fn get(&self, path: &str) -> Option<Value> {
        self.state.lock().objects.get(path).cloned()
    }

    /// The paths that contain `part`.
    pub(crate) fn paths(&self, part: &str) -> Vec<String> {
        self.state.lock().objects.keys().filter(|path| path.contains(part)).cloned().collect()
    }

    /// Refuses writes of paths that contain `part` in these words, as a quota or a policy does; `None` ends that.
    pub(crate) fn refuse(&self, refusal: Option<(&str, &str)>) {
        let refusal = refusal.map(|(part, words)| (part.to_owned(), words.to_owned()));
        self.state.lock().refusal = refusal;
    }

    /// Fails every request for one path, also reads; `None` ends that.
    pub(crate) fn fail(&self, broken: Option<(&str, StatusCode)>) {
        self.state.lock().broken = broken.map(|(path, status)| (path.to_owned(), status));
    }

    /// The writes since the last call, without Events.
    pub(crate) fn take_writes(&self) -> Vec<String> {
        std::mem::take(&mut self.state.lock().writes)
    }

    /// The number of reads since the last call.
    pub(crate) fn take_reads(&self) -> usize {
        std::mem::take(&mut self.state.lock().reads)
    }

    /// The reasons of all Events so far.
    pub(crate) fn event_reasons(&self) -> Vec<String> {
        let state = self.state.lock();
        state
            .events
            .iter()
            .map(|event| event["reason"].as_str().unwrap_or_default().to_owned())
            .collect()
    }

    /// The note of the first Event with this reason.
    pub(crate) fn event_note(&self, reason: &str) -> Option<String> {
        let state = self.state.lock();
        let event = state.events.iter().find(|event| event["reason"] == reason)?;
        event["note"].as_str().map(str::to_owned)
    }

    /// The Warnings so far: the name of the object, the reason and the note.
    pub(crate) fn warnings(&self) -> Vec<[String; 3]> {
        let state = self.state.lock();
        let warnings = state.events.iter().filter(|event| event["type"] == "Warning");
        let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
        warnings
            .map(|it| [&it["regarding"]["name"], &it["reason"], &it["note"]].map(text))
            .collect()
    }

    /// Answers one request.
    pub(crate) async fn answer(&self, request: Request<Body>) -> Response<Body> {
        let (parts, body) = request.into_parts();
        let bytes = body.collect().await.unwrap().to_bytes();
        let body: Value = serde_json::from_slice(&bytes).unwrap_or(Value::Null);
        let path = parts.uri.path().to_owned();
        let query = parts.uri.query().unwrap_or_default().to_owned();
        let broken = self.state.lock().broken.clone().filter(|(broken, _)| *broken == path);
        let (status, answer) = match broken {
            Some((_, status)) => failure(status, status.canonical_reason().unwrap()),
            None if query.contains("dryRun=All") => {
                self.state.lock().refused(&path).unwrap_or((StatusCode::OK, body))
            }
            None => self.state.lock().handle(&parts.method, &path, &query, &body),
        };
        Response::builder()
            .status(status)
            .header("content-type", "application/json")
            .body(Body::from(answer.to_string().into_bytes()))
            .unwrap()
    }
}

impl State {
    /// Returns the answer to a write of `path`, if the test has such writes refused.
    fn refused(&self, path: &str) -> Option<(StatusCode, Value)> {
        let (_, words) = self.refusal.as_ref().filter(|(part, _)| path.contains(part))?;
        Some(failure(StatusCode::FORBIDDEN, words))
    }

    fn handle(
        &mut self,
        method: &Method,
        path: &str,
        query: &str,
        body: &Value,
    ) -> (StatusCode, Value) {
        if path.contains("/events") && *method != Method::GET {
            self.events.push(body.clone());
            return (StatusCode::CREATED, body.clone());
        }
        if *method != Method::GET {
            if let Some(refusal) = self.refused(path) {
                return refusal;
            }
            if let Some(pod) = path.strip_suffix("/eviction") {
                return self.evict(pod, body);
            }
            self.writes.push(format!("{method} {path}"));
        }
        self.reads += usize::from(*method == Method::GET);
        match method.as_str() {
            "GET" => match self.objects.get(path) {
                Some(object) => (StatusCode::OK, object.clone()),
                None if is_collection(path) => (StatusCode::OK, self.list(path, query)),
                None => failure(StatusCode::NOT_FOUND, "NotFound"),
            },
            "POST" => {
                let path = format!("{path}/{}", body["metadata"]["name"].as_str().unwrap());
                if self.objects.contains_key(&path) {
                    return failure(StatusCode::CONFLICT, "AlreadyExists");
                }
                (StatusCode::CREATED, self.store(&path, body.clone(), None))
            }
            "PATCH" => match path.strip_suffix("/status") {
                Some(path) => {
                    let Some(old) = self.objects.get(path).cloned() else {
                        return failure(StatusCode::NOT_FOUND, "NotFound");
                    };
                    let mut new = old.clone();
                    new["status"] = body["status"].clone();
                    (StatusCode::OK, self.store(path, new, Some(&old)))
                }
                None => {
                    let old = self.objects.get(path).cloned();
                    let version = &body["metadata"]["resourceVersion"];
                    let live = old.as_ref().map(|old| &old["metadata"]["resourceVersion"]);
                    if !version.is_null() && live != Some(version) {
                        return failure(StatusCode::CONFLICT, "Conflict");
                    }
                    let mut new = old.clone().unwrap_or_else(|| json!({}));
                    merge(&mut new, body);
                    let answer = self.store(path, new, old.as_ref());
                    let metadata = &answer["metadata"];
                    if !metadata["deletionTimestamp"].is_null() && !has_finalizer(metadata) {
                        self.objects.remove(path);
                    }
                    (StatusCode::OK, answer)
                }
            },
            "PUT" => {
                let old = self.objects.get(path).cloned();
                let version = &body["metadata"]["resourceVersion"];
                match old {
                    None => failure(StatusCode::NOT_FOUND, "NotFound"),
                    Some(old) if old["metadata"]["resourceVersion"] != *version => {
                        failure(StatusCode::CONFLICT, "Conflict")
                    }
                    Some(old) => (StatusCode::OK, self.store(path, body.clone(), Some(&old))),
                }
            }
            "DELETE" => match self.objects.get(path).cloned() {
                Some(mut object) if has_finalizer(&object["metadata"]) => {
                    let old = object.clone();
                    object["metadata"]["deletionTimestamp"] = json!("2026-01-02T00:00:00Z");
                    (StatusCode::OK, self.store(path, object, Some(&old)))
                }
                Some(object) => {
                    self.objects.remove(path);
                    (StatusCode::OK, object)
                }
                None => failure(StatusCode::NOT_FOUND, "NotFound"),
            },
            other => panic!("{other} {path}"),
        }
    }

    /// Removes a pod if enough others are ready for the budget of the storage cluster. That counts as its deletion.
    fn evict(&mut self, pod: &str, eviction: &Value) -> (StatusCode, Value) {
        let Some(found) = self.objects.get(pod) else {
            return failure(StatusCode::NOT_FOUND, "NotFound");
        };
        if eviction["deleteOptions"]["preconditions"]["uid"] != found["metadata"]["uid"] {
            return failure(StatusCode::CONFLICT, "Conflict");
        }
        let stays = |(path, other): &(&String, &Value)| {
            path.contains("/pods/default-storage-")
                && *path != pod
                && other["status"]["conditions"][0] == json!({"type": "Ready", "status": "True"})
        };
        let staying = u64::try_from(self.objects.iter().filter(stays).count()).unwrap();
        if staying < self.objects[BUDGET]["spec"]["minAvailable"].as_u64().unwrap() {
            return failure(StatusCode::TOO_MANY_REQUESTS, "TooManyRequests");
        }
        self.objects.remove(pod);
        self.writes.push(format!("DELETE {pod}"));
        (StatusCode::CREATED, json!({"kind": "Status", "status": "Success"}))
    }

    fn store(&mut self, path: &str, mut object: Value, old: Option<&Value>) -> Value {
        self.stamp(&mut object, old);
        self.objects.insert(path.to_owned(), object.clone());
        object
    }

    /// Sets the fields that a server sets by itself, and one of its defaults.
    fn stamp(&mut self, object: &mut Value, old: Option<&Value>) {
        self.version += 1;
        if object["kind"] == "StatefulSet" {
            object["spec"]["revisionHistoryLimit"] = json!(10);
        }
        let generation =
            old.map_or(0, |old| old["metadata"]["generation"].as_u64().unwrap_or_default());
        let same_spec = old.is_some_and(|old| old["spec"] == object["spec"]);
        let uid = format!("uid-{}", self.version);
        let metadata = object["metadata"].as_object_mut().unwrap();
        metadata.insert("resourceVersion".to_owned(), json!(self.version.to_string()));
        metadata.insert(
            "generation".to_owned(),
            json!(if same_spec { generation } else { generation + 1 }),
        );
        metadata.entry("uid").or_insert_with(|| json!(uid));
        metadata.entry("creationTimestamp").or_insert_with(|| json!("2026-01-01T00:00:00Z"));
    }

    fn list(&self, path: &str, query: &str) -> Value {
        let selector: Map<String, Value> = query
            .split('&')
            .filter_map(|pair| pair.strip_prefix("labelSelector="))
            .flat_map(|selector| {
                let selector = selector.replace("%3D", "=").replace("%2F", "/").replace("%2C", ",");
                selector.split(',').map(str::to_owned).collect::<Vec<_>>()
            })
            .filter_map(|term| {
                term.split_once('=').map(|(key, value)| (key.to_owned(), json!(value)))
            })
            .collect();
        // There is one namespace.
        let prefix = format!("{path}/").replace("/v1/pods/", "/v1/namespaces/shop/pods/");
        let items: Vec<Value> = self
            .objects
            .iter()
            .filter(|(path, _)| path.starts_with(&prefix))
            .filter(|(_, object)| {
                selector
                    .iter()
                    .all(|(key, value)| object["metadata"]["labels"].get(key) == Some(value))
            })
            .map(|(_, object)| object.clone())
            .collect();
        json!({"apiVersion": "v1", "kind": "List", "metadata": {"resourceVersion": "1"}, "items": items})
    }
}

fn has_finalizer(metadata: &Value) -> bool {
    metadata["finalizers"].as_array().is_some_and(|finalizers| !finalizers.is_empty())
}

/// `.../namespaces/NS/RESOURCE` has no name at its end, nor have these of the whole cluster.
fn is_collection(path: &str) -> bool {
    if ["/api/v1/nodes", "/api/v1/pods", "/apis/storage.k8s.io/v1/storageclasses"].contains(&path) {
        return true;
    }
    let after = path.split("/namespaces/").nth(1).unwrap_or_default();
    after.split('/').count() == 2
}

fn failure(status: StatusCode, reason: &str) -> (StatusCode, Value) {
    let body = json!({
        "apiVersion": "v1", "kind": "Status", "status": "Failure", "reason": reason, "message": reason,
        "code": status.as_u16(),
    });
    (status, body)
}

fn merge(into: &mut Value, from: &Value) {
    match (into, from) {
        (Value::Object(into), Value::Object(from)) => {
            for (key, value) in from {
                if value.is_null() {
                    into.remove(key);
                } else {
                    merge(into.entry(key.clone()).or_insert(Value::Null), value);
                }
            }
        }
        (into, from) => *into = from.clone(),
    }
}
