//! A sidecar's cache of the nodes' decisions about reads. It is cleared when the feed reports another snapshot.
//!
//! A decision applies only to the table ids that the node sent with it, and not to a recreated table of the same name.

use std::collections::BTreeMap;
use std::sync::Arc;

use aws_lc_rs::digest::{Context, SHA256};
use bytes::Bytes;
use parking_lot::RwLock;
use stator_dax_cache::TableId;
use stator_dax_upstream::{Question, Sender, SigningKey, Tables, Upstream};
use stator_model::Operation;

use super::message::{Permit, Scope};

/// About 4 MB. A full map is emptied.
const DECISIONS_MAX: usize = 131_072;

type Fingerprint = [u8; 16];

#[derive(Default)]
pub(crate) struct Permits(RwLock<Decisions>);

#[derive(Default)]
struct Decisions {
    /// `None` if the feed reports no policy that could limit this sidecar.
    snapshot: Option<String>,
    is_allowed: BTreeMap<Fingerprint, bool>,
    /// The ids of the tables in the allowed reads, by name.
    ids: BTreeMap<String, TableId>,
}

impl Decisions {
    /// Returns the cached decision for `fingerprint`; `None` if there is none, or if it allowed the read for other table ids.
    fn get(&self, fingerprint: Fingerprint, read: &Read<'_>, tables: &Tables) -> Option<bool> {
        let is_same =
            |name: &&str| self.ids.get(*name).is_none_or(|id| tables.id_of(name) == Some(*id));
        let is_allowed = *self.is_allowed.get(&fingerprint)?;
        (!is_allowed || read.tables.iter().all(is_same)).then_some(is_allowed)
    }
}

/// What a read addresses, and with which key.
pub(crate) struct Read<'a> {
    pub(crate) key: &'a SigningKey,
    pub(crate) operation: Operation,
    pub(crate) tables: &'a [&'a str],
    pub(crate) index: Option<&'a str>,
}

impl Permits {
    pub(super) fn follow(&self, snapshot: Option<&str>, is_continuous: bool) {
        if !is_continuous || self.0.read().snapshot.as_deref() != snapshot {
            *self.0.write() =
                Decisions { snapshot: snapshot.map(str::to_owned), ..Decisions::default() };
        }
    }

    pub(crate) fn exempt(&self, key: &SigningKey) -> bool {
        !key.is_issued && self.0.read().snapshot.is_none()
    }

    pub(crate) fn cover_tables(&self, read: &Read<'_>, tables: &Tables) -> bool {
        self.0.read().get(read.fingerprint(&[]), read, tables) == Some(true)
    }

    /// Asks a node, unless the decision is known.
    pub(crate) async fn cover(
        &self,
        read: &Read<'_>,
        body: &Bytes,
        sender: &Sender,
        upstream: &Upstream,
        tables: &Arc<Tables>,
    ) -> bool {
        if self.cover_tables(read, tables) {
            return true;
        }
        let request = read.fingerprint(body);
        let snapshot = {
            let decisions = self.0.read();
            match (decisions.get(request, read, tables), &decisions.snapshot) {
                (Some(is_allowed), _) => return is_allowed,
                (None, Some(snapshot)) => snapshot.clone(),
                (None, None) => return false,
            }
        };
        // The feed covers only what the sidecar's own session may read, so that needs a permit too.
        let is_own =
            upstream.key.current().is_some_and(|own| own.access_key.id == read.key.access_key.id);
        let mut senders = vec![sender];
        senders.extend((!is_own).then_some(&Sender::Itself));
        let mut questions = Vec::new();
        for sender in senders {
            questions.push(upstream.ask(sender, Question::Permit, read.operation, body.clone()));
        }
        let (mut scope, mut ids) = (Some(Scope::Tables), BTreeMap::new());
        for answer in futures::future::join_all(questions).await {
            match answer.ok().and_then(|answer| serde_json::from_slice::<Permit>(&answer.body).ok())
            {
                Some(permit) if permit.snapshot == snapshot => {
                    scope = scope.min(permit.scope);
                    let named = permit.tables.into_iter();
                    ids.extend(
                        named.map(|(name, id)| (name, TableId::from_bytes(id.into_bytes()))),
                    );
                }
                _ => return false,
            }
        }
        ids.retain(|name, _| scope.is_some() && read.tables.contains(&name.as_str()));
        for (name, id) in &ids {
            if tables.get_with_id(name, *id).await.is_none() {
                return false;
            }
        }
        let mut decisions = self.0.write();
        if decisions.snapshot != Some(snapshot) {
            return false;
        }
        if decisions.is_allowed.len() >= DECISIONS_MAX {
            decisions.is_allowed.clear();
            decisions.ids.clear();
        }
        decisions.ids.extend(ids);
        let covered = if scope == Some(Scope::Tables) { read.fingerprint(&[]) } else { request };
        decisions.is_allowed.insert(covered, scope.is_some());
        scope.is_some()
    }
}

impl Read<'_> {
    fn fingerprint(&self, body: &[u8]) -> Fingerprint {
        let mut hash = Context::new(&SHA256);
        let names =
            [&self.key.access_key.id, self.operation.as_str(), self.index.unwrap_or_default()];
        for part in names.iter().chain(self.tables).map(|name| name.as_bytes()).chain([body]) {
            hash.update(&part.len().to_le_bytes());
            hash.update(part);
        }
        *hash.finish().as_ref().first_chunk().expect("SHA-256 yields 32 bytes")
    }
}
