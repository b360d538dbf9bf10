//! All decisions of the operator, as pure functions. This crate has no Kubernetes client.
//!
//! A function `plan` turns an observation into the next steps. The controller takes them, and never changes the plan. Where a step
//! can fail, a function `conclude` turns the plan and the step's outcome into a [`Report`].

pub mod absence;
pub mod access;
pub mod adoption;
pub mod autoscaling;
pub mod backup;
pub mod blank;
pub mod budget;
pub mod certificate;
pub mod dax_cluster;
pub mod deletion;
pub mod dependent;
pub mod encryption;
pub mod fence;
pub mod figures;
pub mod founding;
pub mod global_table;
pub mod grace;
pub mod guests;
pub mod hibernation;
pub mod kube_nodes;
pub mod lineage;
pub mod live_set;
pub mod memory;
pub mod placement;
pub mod progress;
pub mod pruning;
pub mod refusal;
pub mod replacement;
pub mod replication;
pub mod resize;
pub mod restore;
pub mod retention;
pub mod rollout;
pub mod scheduled_backup;
pub mod schemas;
pub mod service_error;
pub mod shared_settings;
pub mod spread;
pub mod storage_cluster;
pub mod table;
pub mod table_changes;
pub mod table_rules;
pub mod table_scaling;
#[cfg(any(test, feature = "testing"))]
pub mod testing;
pub mod timetable;
pub mod tls;
pub mod typos;
pub mod volume_growth;
pub mod volumes;
pub mod worker;

use std::time::Duration;

use jiff::Timestamp;
use kube::core::ObjectMeta;

#[cfg(any(test, feature = "testing"))]
use stator_operator_resources::json;
use stator_operator_resources::{crd, diff, names, size};

use crate::crd::{
    Meaning, Reason,
    condition::{self, Condition, Truth},
};

/// An Event to publish about an object.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EventDraft {
    /// Whether it is a `Warning`.
    pub warning: bool,
    /// One word, for programs.
    pub reason: String,
    /// A sentence for people.
    pub note: String,
}

impl EventDraft {
    /// For something that went well.
    pub fn normal(reason: &str, note: impl Into<String>) -> Self {
        Self { warning: false, reason: reason.to_owned(), note: note.into() }
    }

    /// For something that a person should look at.
    pub fn warning(reason: &str, note: impl Into<String>) -> Self {
        Self { warning: true, reason: reason.to_owned(), note: note.into() }
    }
}

/// What a reconcile reports about an object, once the steps of its plan have had their outcomes.
#[derive(Clone, Debug, PartialEq)]
pub struct Report<S> {
    /// The status, without the conditions that follow from `health`.
    pub status: S,
    /// The state from which the conditions follow.
    pub health: Health,
    /// Events besides the one about a change of the health.
    pub events: Vec<EventDraft>,
    /// When to check the object again. Absent: after the usual time.
    pub again: Option<Duration>,
}

/// The state of an object. Its conditions and Events follow from this.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Health {
    /// It matches its spec.
    Synced,
    /// It is being created or changed.
    Progressing {
        /// Whether it serves requests meanwhile.
        available: bool,
        /// The reason of the conditions.
        reason: Reason,
        /// What is under way, in words for the user.
        message: String,
    },
    /// Retries do not help: a person must change this object or another one. It sets `ACK.Terminal`.
    Terminal {
        /// Whether it serves requests nonetheless.
        available: bool,
        /// The reason of the conditions.
        reason: Reason,
        /// What has to change, in words for the user.
        message: String,
    },
    /// Something is wrong that may pass. The operator tries again.
    Recoverable {
        /// Whether it serves requests nonetheless.
        available: bool,
        /// The reason of the conditions.
        reason: Reason,
        /// What is wrong, in words for the user.
        message: String,
    },
    /// Its storage cluster has no pods, on purpose. Nothing is served, and nobody has to look.
    Hibernated {
        /// The message of the conditions.
        message: String,
    },
}

impl Health {
    /// Whether the object serves requests in this state.
    pub fn is_available(&self) -> bool {
        match self {
            Self::Synced => true,
            Self::Progressing { available, .. }
            | Self::Terminal { available, .. }
            | Self::Recoverable { available, .. } => *available,
            Self::Hibernated { .. } => false,
        }
    }

    /// Whether somebody has to look at the object.
    pub fn is_degraded(&self) -> bool {
        matches!(self, Self::Terminal { .. } | Self::Recoverable { .. })
    }

    /// Whether the operator may change the replicas of a table in this state.
    pub fn allows_replication(&self) -> bool {
        self.is_available() && !matches!(self, Self::Terminal { .. })
    }

    /// The one that needs more attention, or `self` if they are level.
    #[must_use]
    pub fn worse(self, other: Self) -> Self {
        let rank = |health: &Self| match health {
            Self::Synced => 0,
            Self::Progressing { available: true, .. } => 1,
            Self::Progressing { .. } | Self::Hibernated { .. } => 2,
            Self::Recoverable { .. } => 3,
            Self::Terminal { .. } => 4,
        };
        if rank(&other) > rank(&self) { other } else { self }
    }

    /// Appends to the message, unless all is well.
    pub fn append(&mut self, words: &str) {
        match self {
            Self::Synced => (),
            Self::Progressing { message, .. }
            | Self::Terminal { message, .. }
            | Self::Recoverable { message, .. }
            | Self::Hibernated { message } => message.push_str(words),
        }
    }

    /// Our conditions and ACK's.
    ///
    /// `Ready` follows ACK's rule: it is false when terminal or recoverable, otherwise a copy of `ACK.ResourceSynced`.
    /// It has the message. Of the others, only those that raise an alarm repeat it, because tools show their message alone.
    pub fn conditions(&self) -> Vec<Condition> {
        use condition::{
            ACK_RECOVERABLE, ACK_RESOURCE_SYNCED, ACK_TERMINAL, AVAILABLE, DEGRADED, PROGRESSING,
            READY,
        };
        let (reason, message) = self.words();
        let (available, progressing, terminal, recoverable) = match self {
            Self::Synced => (true, false, false, false),
            Self::Progressing { available, .. } => (*available, true, false, false),
            Self::Terminal { available, .. } => (*available, false, true, false),
            Self::Recoverable { available, .. } => (*available, false, false, true),
            Self::Hibernated { .. } => (false, false, false, false),
        };
        let synced = if recoverable { Truth::Unknown } else { (*self == Self::Synced).into() };
        let is = |kind: &str, truth: Truth| Condition {
            message: None,
            ..Condition::new(kind, truth, reason, "")
        };
        let alarm = |kind: &str, holds: bool| match holds {
            true => Condition::new(kind, true, reason, message),
            false => is(kind, Truth::False),
        };
        let mut conditions = vec![
            is(AVAILABLE, available.into()),
            is(PROGRESSING, progressing.into()),
            alarm(DEGRADED, terminal || recoverable),
            Condition::new(READY, *self == Self::Synced, reason, message),
            is(ACK_RESOURCE_SYNCED, synced),
            alarm(ACK_TERMINAL, terminal),
            alarm(ACK_RECOVERABLE, recoverable),
        ];
        if self.reason().meaning() == Meaning::Refused {
            conditions.push(alarm(condition::STALLED, true));
        }
        if let Self::Hibernated { .. } = self {
            conditions.push(is(condition::HIBERNATED, Truth::True));
        }
        conditions
    }

    /// The reason of the conditions.
    pub fn reason(&self) -> Reason {
        match self {
            Self::Synced => Reason::Synced,
            Self::Progressing { reason, .. }
            | Self::Terminal { reason, .. }
            | Self::Recoverable { reason, .. } => *reason,
            Self::Hibernated { .. } => Reason::Hibernated,
        }
    }

    /// The reason and the message, as the conditions have them.
    pub fn words(&self) -> (&'static str, &str) {
        let message = match self {
            Self::Synced => "the service matches the spec",
            Self::Progressing { message, .. }
            | Self::Terminal { message, .. }
            | Self::Recoverable { message, .. }
            | Self::Hibernated { message } => message,
        };
        (self.reason().as_str(), message)
    }

    /// The Event for a change: there is one when the status or the reason of `Ready` differs from `before`, or `Degraded` begins.
    pub fn transition(&self, before: &[Condition]) -> Option<EventDraft> {
        let (reason, message) = self.words();
        let ready = condition::find(before, condition::READY);
        let same = ready.is_some_and(|ready| {
            ready.is_true() == (*self == Self::Synced) && ready.reason.as_deref() == Some(reason)
        });
        let was_degraded = condition::find(before, condition::DEGRADED);
        if same && (was_degraded.is_some_and(Condition::is_true) || !self.is_degraded()) {
            return None;
        }
        Some(match self {
            Self::Synced => EventDraft::normal("Ready", message),
            Self::Progressing { .. } | Self::Hibernated { .. } => {
                EventDraft::normal(reason, message)
            }
            Self::Terminal { .. } | Self::Recoverable { .. } => {
                EventDraft::warning(reason, message)
            }
        })
    }
}

/// Sorts older objects first. Within a second the uid decides.
pub fn creation_order(object: &ObjectMeta) -> (Option<Timestamp>, Option<String>) {
    (object.creation_timestamp.as_ref().map(|time| time.0), object.uid.clone())
}

/// The conditions of a paused object: the last ones, with a note that they may be outdated.
pub fn paused(before: &[Condition]) -> Vec<Condition> {
    use condition::{AVAILABLE, DEGRADED, PROGRESSING, READY};
    let said = |kind: &str| {
        let status = condition::find(before, kind).is_some_and(Condition::is_true);
        let message = "stator.dev/paused is true: the operator neither checks nor changes anything";
        Condition::new(kind, status, PAUSED, message)
    };
    let kept = |kind: &str| condition::find(before, kind).cloned();
    let mut conditions = vec![
        kept(AVAILABLE).unwrap_or_else(|| said(AVAILABLE)),
        kept(DEGRADED).unwrap_or_else(|| said(DEGRADED)),
        Condition::new(PROGRESSING, false, PAUSED, "stator.dev/paused is true"),
        said(READY),
    ];
    conditions.extend(kept(condition::HIBERNATED));
    conditions.extend(kept(condition::STALLED));
    conditions.extend(kept(condition::DATA_LOST));
    conditions.extend(kept(condition::FIELDS_PRUNED));
    conditions.extend(kept(condition::ENCRYPTED));
    conditions.extend(kept(condition::SPREAD_RELAXED));
    conditions
}

const PAUSED: &str = Reason::Paused.as_str();

/// The Event for an object that is paused now and was not `before`.
pub fn pause_event(before: &[Condition]) -> Option<EventDraft> {
    let ready = condition::find(before, condition::READY);
    let was_paused = ready.is_some_and(|ready| ready.has_reason(Reason::Paused));
    (!was_paused).then(|| EventDraft::normal(PAUSED, "stator.dev/paused is true"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::crd::condition::{ACK_RESOURCE_SYNCED, READY, find};

    #[test]
    fn ready_mirrors_synced() {
        let conditions = Health::Synced.conditions();
        assert!(find(&conditions, READY).unwrap().is_true());
        assert!(find(&conditions, ACK_RESOURCE_SYNCED).unwrap().is_true());
    }

    #[test]
    fn a_passing_trouble_leaves_synced_unknown() {
        let health = Health::Recoverable {
            available: true,
            reason: Reason::Refused,
            message: "x".to_owned(),
        };
        let conditions = health.conditions();
        assert_eq!(find(&conditions, ACK_RESOURCE_SYNCED).unwrap().status, "Unknown");
        assert_eq!(find(&conditions, READY).unwrap().status, "False");
    }

    #[test]
    fn an_object_is_stalled_only_if_its_own_manifest_must_change() {
        let is_stalled = |reason| {
            let health = Health::Terminal { available: true, reason, message: String::new() };
            find(&health.conditions(), "Stalled").is_some()
        };
        assert!(is_stalled(Reason::InvalidSpec) && is_stalled(Reason::ValueRefused));
        assert!(!is_stalled(Reason::TableNameConflict) && !is_stalled(Reason::Refused));
    }

    #[test]
    fn only_ready_and_alarms_have_the_message() {
        let with_message = |health: Health| {
            let conditions = health.conditions().into_iter().filter(|it| it.message.is_some());
            Vec::from_iter(conditions.map(|it| it.condition_type))
        };
        assert_eq!(with_message(Health::Synced), [READY]);
        let trouble = Health::Recoverable {
            available: false,
            reason: Reason::NoLeader,
            message: "x".to_owned(),
        };
        assert_eq!(with_message(trouble), ["Degraded", READY, "ACK.Recoverable"]);
    }

    #[test]
    fn an_event_is_for_a_transition_only() {
        let before = Health::Synced.conditions();
        assert_eq!(Health::Synced.transition(&before), None);
        assert_eq!(Health::Synced.transition(&[]).unwrap().reason, "Ready");
        let trouble = Health::Recoverable {
            available: true,
            reason: Reason::Refused,
            message: "x".to_owned(),
        };
        assert!(trouble.transition(&before).unwrap().warning);
        assert_eq!(trouble.transition(&trouble.conditions()), None);
    }
}
