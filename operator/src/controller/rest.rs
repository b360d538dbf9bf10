//! The cache of reads at rest: what the last whole reconcile has read, so that a resync can be a short check (ADR 0076, ADR 0079).
//!
//! A short check asks only what no watch reports: the storage nodes, and the Secrets with keys. It decides nothing. If anything
//! differs, a whole reconcile follows. So every write follows fresh reads.

use std::{collections::BTreeMap, sync::Arc};

use futures::StreamExt as _;
use jiff::Timestamp;
use k8s_openapi::api::core::v1::Service;
use kube::{
    Api,
    api::ObjectMeta,
    runtime::{WatchStreamExt as _, watcher},
};
use parking_lot::Mutex;
use stator_kit::task::TaskOwner;

use super::{CHILDREN, Context, access, dax_cluster, storage_cluster, surroundings::Surroundings};
use crate::client::watch_config;

/// After this many resync periods a reconcile is whole again. That repairs the children that no watch covers.
const RESYNCS_MAX: u32 = 10;

/// The cached reads of all kinds.
#[derive(Default)]
pub(super) struct Rests {
    pub(super) storage: Rest<storage_cluster::Seen, RESYNCS_MAX>,
    pub(super) caches: Rest<dax_cluster::Seen, RESYNCS_MAX>,
    pub(super) access: Rest<access::Seen, RESYNCS_MAX>,
    /// Shared by the Tables of a namespace that name the same storage cluster. No watch covers it all, so it lasts one period.
    pub(super) surroundings: Rest<Surroundings, 1>,
}

impl Rests {
    /// Drops the cached reads of clusters and of access, so that their next reconciles read everything. `None` means all namespaces.
    pub(super) fn wake(&self, namespace: Option<&str>) {
        self.storage.wake(namespace);
        self.caches.wake(namespace);
        self.access.wake(namespace);
    }
}

/// The cached reads of one kind, by namespace and name. Each is valid for `RESYNCS` resync periods.
pub(super) struct Rest<T, const RESYNCS: u32>(Mutex<State<T>>);

type Key = (Option<String>, Option<String>);

/// Orders the readings of one kind by their start.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct ReadingNumber(u64);

struct State<T> {
    entries: BTreeMap<Key, Entry<T>>,
    last_id: u64,
}

/// A change removes the entry. A reading that overlaps the change then finds no entry with its id, and caches nothing.
struct Entry<T> {
    id: u64,
    cached: Option<Cached<T>>,
}

struct Cached<T> {
    /// The `resourceVersion` of the object.
    version: Option<String>,
    /// When the reading began.
    start: Timestamp,
    number: ReadingNumber,
    /// Whether a caller was told to read again.
    is_renewing: bool,
    seen: Arc<T>,
}

impl<T> Cached<T> {
    fn is_within(&self, resyncs: u32, context: &Context) -> bool {
        context.now().duration_since(self.start).unsigned_abs() < context.resync * resyncs
    }
}

impl<T, const RESYNCS: u32> Default for Rest<T, RESYNCS> {
    fn default() -> Self {
        Self(Mutex::new(State { entries: BTreeMap::new(), last_id: 0 }))
    }
}

impl<T, const RESYNCS: u32> Rest<T, RESYNCS> {
    /// Notes that a whole reconcile begins to read.
    pub(super) fn begin(&self, object: &ObjectMeta, context: &Context) -> Reading<'_, T> {
        let mut state = self.0.lock();
        // Nobody asks again for what a deleted object has left.
        state.entries.retain(|_, entry| {
            entry.cached.as_ref().is_none_or(|cached| cached.is_within(RESYNCS + 1, context))
        });
        state.last_id += 1;
        let new = Entry { id: state.last_id, cached: None };
        let id = state.entries.entry(key(object)).or_insert(new).id;
        let number = ReadingNumber(state.last_id);
        Reading { state: &self.0, key: key(object), id, number, start: context.now(), cached: None }
    }

    /// Returns the number of the reading that has begun last.
    pub(super) fn last_reading(&self) -> ReadingNumber {
        ReadingNumber(self.0.lock().last_id)
    }

    /// Returns the result of a reading that began after `earlier`, unless a change has arrived since.
    pub(super) fn read_after(&self, object: &ObjectMeta, earlier: ReadingNumber) -> Option<Arc<T>> {
        let state = self.0.lock();
        let cached = state.entries.get(&key(object))?.cached.as_ref()?;
        (cached.number > earlier).then(|| Arc::clone(&cached.seen))
    }

    /// Returns what was read for this version of the object, unless a whole reconcile is due.
    ///
    /// Only one caller gets `None` for an expired entry, and reads again. The others use it meanwhile, for one more period at most.
    pub(super) fn seen(&self, object: &ObjectMeta, context: &Context) -> Option<Arc<T>> {
        let mut state = self.0.lock();
        let cached = state.entries.get_mut(&key(object))?.cached.as_mut()?;
        let is_fresh = cached.is_within(RESYNCS + u32::from(cached.is_renewing), context);
        cached.is_renewing |= !is_fresh;
        (is_fresh && cached.version == object.resource_version).then(|| Arc::clone(&cached.seen))
    }

    /// Drops the entries of `namespace`, or all.
    pub(super) fn wake(&self, namespace: Option<&str>) {
        self.wake_if(|own, _| namespace.is_none_or(|namespace| namespace == own));
    }

    /// Drops the entries for whose namespace and name `is_changed` holds.
    pub(super) fn wake_if(&self, is_changed: impl Fn(&str, &str) -> bool) {
        self.0.lock().entries.retain(|(namespace, name), _| {
            !is_changed(namespace.as_deref().unwrap_or(""), name.as_deref().unwrap_or(""))
        });
    }
}

/// The reads of one whole reconcile. Without [`Reading::keep`], as after an error, its end drops the entry.
pub(super) struct Reading<'a, T> {
    state: &'a Mutex<State<T>>,
    key: Key,
    id: u64,
    number: ReadingNumber,
    start: Timestamp,
    cached: Option<Cached<T>>,
}

impl<T> Reading<'_, T> {
    /// Caches what was read for this version of the object, unless a change has arrived since the reading began.
    pub(super) fn keep(mut self, object: &ObjectMeta, seen: impl Into<Arc<T>>) {
        self.cached = Some(Cached {
            version: object.resource_version.clone(),
            start: self.start,
            number: self.number,
            is_renewing: false,
            seen: seen.into(),
        });
    }
}

impl<T> Drop for Reading<'_, T> {
    fn drop(&mut self) {
        let entries = &mut self.state.lock().entries;
        let Some(entry) = entries.get_mut(&self.key).filter(|entry| entry.id == self.id) else {
            return;
        };
        entry.cached = self.cached.take();
        if entry.cached.is_none() {
            entries.remove(&self.key);
        }
    }
}

fn key(object: &ObjectMeta) -> Key {
    (object.namespace.clone(), object.name.clone())
}

/// Wakes a namespace when one of the operator's Services changes, because clients need that repaired within one resync.
pub(super) fn follow_services(api: Api<Service>, context: &Arc<Context>, tasks: &TaskOwner) {
    let changes = watcher(api, watch_config().labels(CHILDREN)).default_backoff().touched_objects();
    let changes = changes.take_until(tasks.token().cancelled_owned());
    let context = Arc::clone(context);
    tasks.spawn("changes of Services", async move {
        let mut changes = std::pin::pin!(changes);
        while let Some(change) = changes.next().await {
            // A watch that fails may miss a change anywhere.
            let namespace = change.ok().and_then(|service| service.metadata.namespace);
            context.rests.wake(namespace.as_deref());
        }
    });
}
