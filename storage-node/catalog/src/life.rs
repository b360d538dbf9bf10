//! The life of one Region's replica of a global table: its states, what each allows, and what changes them (ADR 0052). Pure.
//!
//! ```text
//!  created, or joined empty                                      restored from a backup
//!            │                                                            │
//!            ▼      copied              cut off, merging                  ▼
//!         Copying ─────────► Active ◄────────────────► Behind ───────► Outdated ◄── proved outdated,
//!                             │  ▲                       │                │          from any state
//!        delete, disassociate │  └───── Rejoining ◄──────┼────────────────┘          but Detached
//!                             ▼   compared               │      rejoin, from any state
//!                          Leaving ◄─────────────────────┘
//!                             │ drained, or forced
//!                             ▼
//!                  table deleted, or Detached ◄── detach, from any state
//! ```
//!
//! | state | clients may | its writes leave the Region | `TableStatus` |
//! |---|---|---|---|
//! | `Copying` | do nothing with items | it has none | CREATING |
//! | `Active` | do everything | yes | ACTIVE |
//! | `Behind` | do everything | as far as the links work | ACTIVE, or UPDATING during a merge |
//! | `Outdated`, `Rejoining` | read, and put or delete without a condition | after the rejoin | UPDATING |
//! | `Leaving` for a deletion | read | yes | DELETING |
//! | `Leaving` for a disassociation | do everything | those from before the request | UPDATING |
//! | `Detached` | do everything | no | ACTIVE |

use stator_model::error::{ApiError, ErrorCode};

use crate::Table;
use crate::rows::global::{Departure, DutyRow, GlobalRow, LinkRow, PhaseRow, ProgressRow};

/// The state of a replica. It follows from its [`GlobalRow`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Life {
    /// It began empty, and has not yet copied all items of another Region.
    Copying,
    /// It has the items of all Regions, apart from the changes that are on their way.
    Active,
    /// It has been active, but a link delivers nothing, or has not completed its first comparison.
    Behind,
    /// It was restored or rolled back, or has been away for so long that it could revive deleted items.
    Outdated,
    /// It compares its items with those of the other Regions, and removes the ones that they have deleted.
    Rejoining,
    /// It waits until other Regions have its writes, and then goes.
    Leaving(Departure),
    /// It is an ordinary table that was global.
    Detached,
}

/// What changes the state of a replica.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Event<'a> {
    /// The replica lacks the items that it has just found in this Region.
    CopyBegins(&'a str),
    /// The link to this Region has completed a comparison of all items.
    Compared(&'a str),
    /// A restore, or the state or cursor of another Region, shows that the replica could revive deleted items.
    ProvedOutdated,
    /// An administrator has begun a new incarnation that must compare its items before it sends any.
    Rejoin,
    /// A client deletes or disassociates the replica.
    Leave(Departure),
    /// Other Regions have the writes of the leaving replica, or an administrator gives them up.
    Drained,
    /// Replication ends at this time, in milliseconds since 1970.
    Detach(u64),
}

/// A kind of request for items. Each needs more of a replica than the one before.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Need {
    /// A read.
    Read,
    /// A put or a deletion without a condition.
    BlindWrite,
    /// An update, a write with a condition, or an expiry. Its result would carry outdated attributes into other Regions.
    DependentWrite,
}

impl Need {
    /// Returns the need of a write.
    #[must_use]
    pub fn of_write(operation: &stator_table::WriteOperation) -> Self {
        if operation.is_blind() { Self::BlindWrite } else { Self::DependentWrite }
    }
}

impl Life {
    /// Whether the replica serves a request with this need.
    #[must_use]
    pub fn serves(self, need: Need) -> bool {
        match self {
            Self::Copying => false,
            Self::Leaving(Departure::Deletion) => need == Need::Read,
            Self::Outdated | Self::Rejoining => need < Need::DependentWrite,
            Self::Active
            | Self::Behind
            | Self::Leaving(Departure::Disassociation)
            | Self::Detached => true,
        }
    }

    /// Whether other Regions may fetch the replica's items.
    #[must_use]
    pub fn sends_items(self) -> bool {
        matches!(self, Self::Copying | Self::Active | Self::Behind | Self::Leaving(_))
    }

    /// Whether the replica is an established member that stays one.
    #[must_use]
    pub fn is_settled(self) -> bool {
        matches!(self, Self::Active | Self::Behind)
    }
}

impl GlobalRow {
    /// Returns the state of this Region's replica.
    #[must_use]
    pub fn life(&self) -> Life {
        let is_behind = |(region, _): (&String, _)| {
            let link = self.link(region);
            link.problem.is_some() || link.is_unsynced()
        };
        match self.phase {
            // A removed Region counts too: the copy from it has stayed incomplete.
            PhaseRow::Replicating if self.links.values().any(LinkRow::is_copying) => Life::Copying,
            PhaseRow::Replicating if self.replicas().any(is_behind) => Life::Behind,
            PhaseRow::Replicating => Life::Active,
            PhaseRow::Outdated => Life::Outdated,
            PhaseRow::Rejoining => Life::Rejoining,
            PhaseRow::Draining(departure) | PhaseRow::Drained(departure) => {
                Life::Leaving(departure)
            }
            PhaseRow::Detached { .. } => Life::Detached,
        }
    }

    /// Applies `event`. Returns false, and changes nothing, if the event means nothing in the present state.
    pub fn advance(&mut self, event: Event<'_>) -> bool {
        match (self.life(), event) {
            (Life::Copying | Life::Active | Life::Behind, Event::CopyBegins(region))
                if self.link(region).duty.is_none() =>
            {
                let link = self.link_mut(region);
                link.duty = Some(DutyRow::Copy);
                link.progress = ProgressRow {
                    incarnation: link.progress.incarnation,
                    ..ProgressRow::default()
                };
            }
            // One complete copy is enough. The other links then only repair.
            (Life::Copying | Life::Active | Life::Behind, Event::Compared(region))
                if self.link(region).duty == Some(DutyRow::Copy) =>
            {
                for link in self.links.values_mut() {
                    link.duty.take_if(|duty| *duty == DutyRow::Copy);
                }
            }
            (Life::Rejoining, Event::Compared(_)) if self.has_compared_with_all() => {
                self.phase = PhaseRow::Replicating
            }
            (Life::Detached, Event::Detach(_) | Event::ProvedOutdated) => return false,
            (_, Event::Detach(since_millis)) => self.phase = PhaseRow::Detached { since_millis },
            (_, Event::ProvedOutdated) => self.phase = PhaseRow::Outdated,
            (_, Event::Rejoin) => self.phase = PhaseRow::Rejoining,
            (Life::Active | Life::Behind, Event::Leave(departure)) => {
                self.phase = PhaseRow::Draining(departure)
            }
            (Life::Leaving(departure), Event::Drained) => self.phase = PhaseRow::Drained(departure),
            _ => return false,
        }
        true
    }

    /// Whether this replica has compared its items with every admitted member that is not returning itself.
    ///
    /// One comparison is not enough, because that Region may be new, or restored without knowing it yet.
    fn has_compared_with_all(&self) -> bool {
        let admitted = self.replicas().filter(|(_, member)| member.incarnation > 0);
        let links = admitted.map(|(region, _)| self.link(region)).filter(|link| !link.is_returning);
        links.map(|link| link.progress.synced_millis).min() > Some(0)
    }
}

impl LinkRow {
    /// Whether this replica's first copy of the items comes over this link, and is incomplete.
    #[must_use]
    pub fn is_copying(&self) -> bool {
        self.duty == Some(DutyRow::Copy) && self.progress.synced_millis == 0
    }

    /// Whether the other Region is admitted and sends items, but this one has not yet compared them all.
    #[must_use]
    pub fn is_unsynced(&self) -> bool {
        self.progress.incarnation > 0 && self.progress.synced_millis == 0 && !self.is_returning
    }
}

impl Table {
    /// Checks that the table's state as a replica allows a request. A table that was never global allows all.
    ///
    /// # Errors
    /// The error for the client.
    pub fn check_serves(&self, need: Need) -> Result<(), ApiError> {
        let Some(life) = self.row.global().map(GlobalRow::life).filter(|life| !life.serves(need))
        else {
            return Ok(());
        };
        let name = &self.row.name;
        let not_found = |why| {
            let message =
                format!("Requested resource not found: the replica of {name} in this Region {why}");
            ApiError::new(ErrorCode::ResourceNotFoundException, message)
        };
        Err(match life {
            Life::Copying => not_found("is still copying its items"),
            Life::Leaving(_) => not_found("is being deleted"),
            _ => ApiError::validation(format!(
                "The replica of {name} in this Region may have outdated items, so it refuses updates and conditional writes until it \
                 has rejoined the other Regions or is detached. See `stator replica status {name}`"
            )),
        })
    }
}
