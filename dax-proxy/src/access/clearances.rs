//! What one connection remembers of its caller's rights, so that a hit takes no shared lock for them (ADR 0094).

use std::sync::{Arc, Weak};
use std::time::Duration;

use stator_dax_upstream::Table;
use stator_model::Operation;
use tokio::time::Instant;

use super::Policies;

/// How long a connection relies on what it remembers. The credentials file and the age of a snapshot have no version.
const VALID_FOR: Duration = Duration::from_millis(500);
/// The kinds of reads that one connection remembers. Further ones are decided by the snapshot's shared grants.
const CLEARANCES_MAX: usize = 16;

/// Says until when something that was learnt from the policies holds.
#[derive(Clone, Copy)]
pub(crate) struct Validity {
    version: u64,
    until: Instant,
}

/// The reads that one caller may make whatever their keys are, with their tables.
#[derive(Default)]
pub(crate) struct Clearances {
    validity: Option<Validity>,
    known: Vec<Clearance>,
}

struct Clearance {
    operation: Operation,
    /// The name or ARN, as requests give it.
    name: String,
    index: Option<String>,
    /// Weak, because a replaced table must end with its last request: see [`Table::may_store`].
    table: Weak<Table>,
}

impl Validity {
    /// Callers take it before they ask the policies, so that a change in between ends it.
    pub(crate) fn begin(policies: &Policies, now: Instant) -> Self {
        Self { version: policies.version(), until: now + VALID_FOR }
    }

    pub(crate) fn holds(self, policies: &Policies, now: Instant) -> bool {
        now < self.until && self.version == policies.version()
    }
}

impl Clearances {
    /// Forgets everything if it is no longer valid. Every request calls this first.
    pub(crate) fn renew(&mut self, policies: &Policies, now: Instant) {
        if !self.validity.is_some_and(|validity| validity.holds(policies, now)) {
            self.known.clear();
            self.validity = Some(Validity::begin(policies, now));
        }
    }

    /// Returns the table of that name, if the caller may read it in this way.
    pub(crate) fn table(
        &self,
        operation: Operation,
        name: &str,
        index: Option<&str>,
    ) -> Option<Arc<Table>> {
        let is_asked = |known: &&Clearance| {
            (known.operation, &*known.name, known.index.as_deref()) == (operation, name, index)
        };
        self.known.iter().find(is_asked)?.table.upgrade().filter(|table| table.is_current())
    }

    pub(crate) fn remember(
        &mut self,
        operation: Operation,
        name: &str,
        index: Option<&str>,
        table: &Arc<Table>,
    ) {
        if self.validity.is_some() && self.known.len() < CLEARANCES_MAX {
            let (name, index) = (name.to_owned(), index.map(str::to_owned));
            self.known.push(Clearance { operation, name, index, table: Arc::downgrade(table) });
        }
    }
}
