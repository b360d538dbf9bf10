//! The rules that apply only to the identities of a guest: its quota, and its permissions boundary.

use std::collections::btree_map::Entry;

use kube::core::ObjectMeta;

use super::Builder;
use crate::{
    Health,
    access::{Entity, Kind, Settings, boundary},
    crd::{
        Reason,
        access::{GUEST_REFUSAL, PermissionsSpec},
        guest::Guest,
    },
    diff::is_same_json,
    guests::{enforcement::is_enforced, guest},
};

impl<'a> Builder<'a> {
    /// Returns the guest to which this object belongs. `None` for an object of the host.
    pub(super) fn guest_of(&self, object: &ObjectMeta) -> Option<&'a Guest> {
        let namespace = object.namespace.as_deref().unwrap_or_default();
        let found = guest(self.cluster, namespace);
        assert!(
            found.is_some() || object.namespace == self.cluster.metadata.namespace,
            "only the host and its guests have objects here"
        );
        found
    }

    /// Counts the identity of an object towards its guest's quota. Returns whether it may exist. One that exists always may.
    pub(super) fn admits(&mut self, object: &ObjectMeta, entity: &Entity) -> bool {
        let quota =
            self.guest_of(object).and_then(|it| Some((&it.namespace, it.max_service_accounts?)));
        let Some((namespace, max)) = quota.filter(|_| !self.live.contains_key(entity)) else {
            return true;
        };
        let used = self.used.entry(namespace.clone()).or_default();
        if usize::try_from(max).is_ok_and(|max| *used < max) {
            *used += 1;
            return true;
        }
        let message =
            format!("this namespace has a quota of {max} identities (maxServiceAccounts)");
        self.hold(
            object,
            Health::Recoverable { available: false, reason: Reason::QuotaExceeded, message },
        );
        false
    }

    /// Locks the users and roles of a guest that is listed but not admitted, as after a typo in its prefix.
    ///
    /// They are not deleted, because their keys and sessions could not come back. The role of a service account loses its grants instead.
    pub(super) fn keep_suspended_keys(&mut self) {
        let Self { cluster, live, wanted, .. } = self;
        let suspended =
            cluster.spec.guests.iter().filter(|it| guest(cluster, &it.namespace).is_none());
        for listed in suspended {
            let is_kept = |entity: &Entity| {
                let is_identity = matches!(entity.kind, Kind::User | Kind::Role);
                (is_identity
                    && !entity.is_of_service_account()
                    && entity.is_of_guest(&listed.namespace))
                    || *entity == boundary::entity(listed)
            };
            for (entity, settings) in live.iter().filter(|(entity, _)| is_kept(entity)) {
                // A refused namespace may share the start of its name with an admitted one.
                let Entry::Vacant(entry) = wanted.entities.entry(entity.clone()) else { continue };
                entry.insert(settings.clone());
                let message = format!("the guest {} is not admitted", listed.namespace);
                let health =
                    Health::Recoverable { available: false, reason: Reason::GuestRefused, message };
                wanted.blocked.insert(entity.clone(), health);
            }
        }
    }

    /// Returns a guest's inline policies within its boundary. Until that boundary is in force, the entity is denied everything.
    pub(super) fn guest_permissions(
        &mut self,
        guest: &Guest,
        entity: &Entity,
        spec: &PermissionsSpec,
    ) -> Settings {
        let document = |manages| boundary::document(guest, &self.cluster.spec, manages);
        let (policy, text) = (boundary::entity(guest), document(is_enforced(self.cluster, guest)));
        // The narrower boundary confines too, so its widening locks nobody out.
        let confines =
            |live: &String| is_same_json(&text, live) || is_same_json(&document(false), live);
        let live = self.live.get(&policy).and_then(|live| live.document.as_ref());
        let inline = spec.inline_policies.clone();
        if *spec
            != (PermissionsSpec { inline_policies: inline.clone(), ..PermissionsSpec::default() })
        {
            let message = format!("spec.{GUEST_REFUSAL}");
            let health = Health::Terminal { available: false, reason: Reason::NotAllowed, message };
            self.wanted.blocked.insert(entity.clone(), health);
        } else if !live.is_some_and(confines) {
            let message = "the permissions boundary of this namespace is being written".to_owned();
            let health =
                Health::Progressing { available: false, reason: Reason::Updating, message };
            self.wanted.blocked.insert(entity.clone(), health);
        }
        let boundary = Some(policy.arn(&self.cluster.spec.account_id));
        self.wanted
            .entities
            .insert(policy, Settings { document: Some(text), ..Settings::default() });
        Settings { inline, boundary, ..Settings::default() }
    }
}
