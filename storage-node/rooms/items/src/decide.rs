//! Whether a write of one item may happen, and what it changes. Pure: the leader of the item's partition answers questions
//! ([`Knowledge`]) and carries out the [`Verdict`].
//!
//! Single writes, the actions of transactions and expiry are decided here, in one order of steps. A client learns the
//! decision only after the leader is confirmed: the error of a refusal and the returned attributes are [`Unconfirmed`].

use std::borrow::Cow;

use bytes::Bytes;
use stator_catalog::life::Need;
use stator_catalog::message::Refusal;
use stator_catalog::message::transactions::Attempt;
use stator_group::leader::{Entry, Unconfirmed};
use stator_group::locks::gives_way;
use stator_group::partition::{DecidedChange, ItemWrites, LedPartition};
use stator_group::space::{Footprint, SpaceGrant};
use stator_model::capacity::write_units;
use stator_model::error::{ApiError, ErrorCode};
use stator_model::value::item_size_bytes;
use stator_replication::{Cause, GroupId};
use stator_table::codec::attributes_to_bytes;
use stator_table::evaluate::{
    EvaluateError, Evaluated, Mutation, evaluate, evaluate_in_transaction,
};
use stator_table::expiry::is_expired;
use stator_table::version::Version;
use stator_table::{IndexUnits, StoredItem, WriteAction, WriteOperation};
use stator_throughput::hot_keys::Images;
use stator_types::Hlc;

/// Who asks for the write.
#[derive(Debug, Clone, Copy)]
pub enum Asker<'a> {
    /// A client, for one item.
    Client,
    /// A transaction. The verdict is about locking the item: the change is logged later, or never.
    Transaction {
        /// The attempt that wants the lock, with its coordinator.
        attempt: (Attempt, GroupId),
        /// The operation is a deletion that is not carried out. Only its condition counts.
        check_only: bool,
    },
    /// Time to live, for an item whose `attribute` lies in the past. The table does not pay for it.
    Expiry {
        /// The name of the table's TTL attribute.
        attribute: &'a str,
        /// The time against which the attribute is compared, in seconds since 1970.
        now_seconds: i64,
    },
}

/// What the leader of the item's partition knows. The decision asks in the order of these methods and stops at the first
/// refusal: an item is not read for a write that has no capacity.
pub trait Knowledge {
    /// Whether the table is closed because of its encryption key.
    fn key_access(&self) -> Result<(), ApiError>;

    /// The transaction that has locked the item, with its coordinator.
    fn lock_holder(&self) -> Result<Option<(Attempt, GroupId)>, Refusal>;
    /// Returns the item's partition, with the readers of its changes.
    fn partition(&self) -> Result<LedPartition, Refusal>;
    /// Whether the table has capacity for another write.
    fn capacity(&self, led: &LedPartition) -> Result<(), ApiError>;
    /// Whether the partition may owe its global indexes another change.
    fn backlog(&self, led: &LedPartition) -> Result<(), ApiError>;
    /// Reads the item as it is stored. `None` if there is none.
    fn item(&self, led: &LedPartition) -> Result<Option<StoredItem>, Refusal>;
    /// Whether the table's prefix is below its quota of bytes.
    fn quota(&self) -> Result<(), ApiError>;
    /// Whether any disk may refuse or delay a write.
    fn is_space_limited(&self) -> bool;
    /// Returns the version of the item's deletion in a global table. `None` if `item` exists, or if there is no tombstone.
    fn tombstone(
        &self,
        led: &LedPartition,
        item: Option<&StoredItem>,
    ) -> Result<Option<Version>, Refusal>;
    /// The timestamp of the change.
    fn next_hlc(&self) -> Hlc;
    /// Whether the global indexes have capacity for their part of the write.
    fn index_capacity(
        &self,
        led: &LedPartition,
        units: &[IndexUnits],
        images: Images<'_>,
    ) -> Result<(), ApiError>;
    /// Asks the disks for the space that the write takes.
    fn space(&self, led: &LedPartition, footprint: Footprint) -> Result<SpaceGrant, ApiError>;
}

/// The decision about a write.
#[derive(Debug)]
#[expect(
    clippy::large_enum_variant,
    reason = "most writes are allowed, and a box would cost each an allocation"
)]
pub enum Verdict<'a> {
    /// The write may happen.
    Allowed(Allowed<'a>),
    /// The write does not happen, and the asker gets an error.
    Refused(Refused),
}

/// A write that may happen.
#[derive(Debug)]
pub struct Allowed<'a> {
    /// The item's partition, with its table and the readers of its changes.
    pub led: LedPartition,
    /// The item before the write. `None` if there is none.
    pub old: Option<StoredItem>,
    /// What the write does to the item.
    pub mutation: Mutation<'a>,
    /// What to log. `None` if nothing changes, and for a transaction.
    pub entry: Option<Entry>,
    /// The disk space that the write takes. A transaction asks for that of all its actions at once.
    pub footprint: Footprint,
    /// Write units of the table.
    pub units: f64,
    /// Write units of each index that changes.
    pub index_units: Vec<IndexUnits>,
    /// `Attributes` of the answer.
    pub(crate) attributes: Unconfirmed<Option<Bytes>>,
}

/// A write that does not happen.
#[derive(Debug)]
pub struct Refused {
    /// The kind of refusal, from which a transaction derives its answer.
    pub why: Why,
    /// The client's error, to be returned once the leader is confirmed.
    pub error: Unconfirmed<ApiError>,
    /// Write units that the table pays nevertheless.
    pub(crate) units: f64,
}

/// The reason why a write is refused.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Why {
    /// A transaction has locked the item.
    Locked,
    /// The table or one of its global indexes has no capacity, or an index is too far behind.
    Throttled,
    /// The condition is false, or the item does not allow the update.
    Item,
    /// The update sets a value that no item may have, the table's key is inaccessible, or its quota of bytes is used up. It refuses
    /// a transaction as a whole.
    Invalid,
    /// A disk has no space for the write, or the table writes faster than a disk frees space.
    NoRoom,
}

/// Decides a write of the item with the engine key `key`.
///
/// # Errors
/// A refusal that says nothing about the item: this leader cannot decide now.
pub fn decide<'a>(
    asker: Asker<'_>,
    operation: &'a WriteOperation,
    key: &Bytes,
    leader: &impl Knowledge,
) -> Result<Verdict<'a>, Refusal> {
    if let Err(error) = leader.key_access() {
        return refuse(Why::Invalid, error);
    }
    if leader.lock_holder()?.is_some_and(|holder| !asker.may_take(holder)) {
        return refuse(Why::Locked, ApiError::transaction_conflict());
    }
    let led = leader.partition()?;
    if led.table.check_serves(asker.need(operation)).is_err() {
        // The router has checked that too, so one of the two catalogs is stale.
        return Err(Refusal::StaleRoute);
    }
    if asker.pays()
        && let Err(error) = leader.capacity(&led)
    {
        return refuse(Why::Throttled, error);
    }
    if !asker.only_checks()
        && !led.readers.indexes.is_empty()
        && let Err(error) = leader.backlog(&led)
    {
        return refuse(Why::Throttled, error);
    }
    let old = leader.item(&led)?;
    if !asker.allows(old.as_ref())? {
        return refuse(Why::Item, ApiError::conditional_check_failed(None));
    }
    let rules = led.table.item_rules();
    let evaluated = match asker {
        Asker::Transaction { .. } => evaluate_in_transaction(operation, rules, old.as_ref()),
        Asker::Client | Asker::Expiry { .. } => evaluate(operation, rules, old.as_ref()),
    };
    let mut evaluated = match evaluated {
        Ok(evaluated) => evaluated,
        Err(EvaluateError::Api(error)) => {
            return Ok(refuse_by_item(
                error,
                led.table.item_rules().metered_stored_bytes(old.as_ref()),
            ));
        }
        Err(EvaluateError::Invalid(error)) => return refuse(Why::Invalid, error),
        Err(EvaluateError::Stored(problem)) => return Err(problem.into()),
    };
    if evaluated.mutation.item().is_some()
        && let Err(error) = leader.quota()
    {
        return refuse(Why::Invalid, error);
    }
    if evaluated.mutation == Mutation::Nothing && led.global().is_some() {
        // The write changes nothing here, but it has to beat earlier writes of other Regions.
        evaluated.mutation = match (&old, &operation.action) {
            (Some(old), _) => Mutation::Put(Cow::Owned(old.item()?)),
            (None, WriteAction::Delete) => Mutation::Remove,
            (None, _) => Mutation::Nothing,
        };
    }
    allow(asker, key, leader, led, old, evaluated)
}

/// The second half of [`decide`]: what follows from the new item.
fn allow<'a>(
    asker: Asker<'_>,
    key: &Bytes,
    leader: &impl Knowledge,
    led: LedPartition,
    old: Option<StoredItem>,
    evaluated: Evaluated<'a>,
) -> Result<Verdict<'a>, Refusal> {
    let Evaluated { mutation, change, attributes, units } = evaluated;
    let mutation = if asker.only_checks() { Mutation::Nothing } else { mutation };
    let hlc = if mutation == Mutation::Nothing { Hlc::ZERO } else { leader.next_hlc() };
    let ItemWrites { changes, index_units } = match &mutation {
        Mutation::Nothing => ItemWrites::default(),
        // A transaction only needs to know what its indexes cost, and what a tight disk must store.
        _ if asker.is_transaction()
            && !led.item_readers().have_indexes()
            && !leader.is_space_limited() =>
        {
            led.check_timestamp(old.as_ref(), hlc)?;
            ItemWrites::default()
        }
        Mutation::Put(_) | Mutation::Remove => led.item_writes(&DecidedChange {
            key,
            old: old.as_ref(),
            new: mutation.item(),
            hlc,
            cause: asker.cause(),
            in_transaction: asker.is_transaction(),
            tombstone: leader.tombstone(&led, old.as_ref())?,
            origin: None,
        })?,
    };
    if asker.pays()
        && let Err(error) =
            leader.index_capacity(&led, &index_units, (old.as_ref(), mutation.item()))
    {
        return refuse(Why::Throttled, error);
    }
    let (units, index_units) = if asker.pays() { (units, index_units) } else { (0.0, Vec::new()) };
    let attributes = attributes.as_ref().map(attributes_to_bytes);
    let locked = mutation.item().filter(|_| asker.is_transaction());
    let footprint = changes
        .footprint()
        .with_transient(attributes.as_ref().map_or(0, Bytes::len))
        .with_transient(locked.map_or(0, item_size_bytes));
    let is_logged = mutation != Mutation::Nothing && !asker.is_transaction();
    let grant = match is_logged.then(|| leader.space(&led, footprint)).transpose() {
        Ok(grant) => grant,
        Err(error) => return refuse(Why::NoRoom, error),
    };
    let entry = grant.map(|grant| Entry {
        hlc: Some(hlc),
        previous_hlc: old.as_ref().map(|stored| stored.hlc),
        change,
        cause: asker.cause(),
        ..Entry::new_write(grant, led.place(), changes)
    });
    let attributes = Unconfirmed::new(attributes);
    let allowed = Allowed { led, old, mutation, entry, footprint, units, index_units, attributes };
    Ok(Verdict::Allowed(allowed))
}

impl Asker<'_> {
    /// Whether the asker may write an item that `holder` has locked.
    fn may_take(self, holder: (Attempt, GroupId)) -> bool {
        matches!(self, Asker::Transaction { attempt, .. } if gives_way(holder, attempt))
    }

    /// The write draws on the capacity of the table and its indexes.
    fn pays(self) -> bool {
        !matches!(self, Asker::Expiry { .. })
    }

    /// Returns what the write needs of a global table's replica.
    fn need(self, operation: &WriteOperation) -> Need {
        match self {
            Asker::Expiry { .. } => Need::DependentWrite,
            Asker::Client | Asker::Transaction { .. } => Need::of_write(operation),
        }
    }

    fn is_transaction(self) -> bool {
        matches!(self, Asker::Transaction { .. })
    }

    fn only_checks(self) -> bool {
        matches!(self, Asker::Transaction { check_only: true, .. })
    }

    fn cause(self) -> Cause {
        match self {
            Asker::Expiry { .. } => Cause::Ttl,
            Asker::Client | Asker::Transaction { .. } => Cause::Client,
        }
    }

    /// Whether the asker wants to write the item as it is. Expiry wants only an item that has expired: an update may have
    /// moved its time.
    fn allows(self, old: Option<&StoredItem>) -> Result<bool, Refusal> {
        let Asker::Expiry { attribute, now_seconds } = self else {
            return Ok(true);
        };
        let value = old.map(|stored| stored.attribute(attribute)).transpose()?.flatten();
        Ok(value.is_some_and(|value| is_expired(&value, now_seconds)))
    }
}

fn refuse<'a>(why: Why, error: ApiError) -> Result<Verdict<'a>, Refusal> {
    Ok(Verdict::Refused(Refused { why, error: Unconfirmed::new(error), units: 0.0 }))
}

/// A failed condition costs as much as writing the item that it was evaluated on.
fn refuse_by_item<'a>(error: ApiError, size: usize) -> Verdict<'a> {
    let is_condition = error.code == ErrorCode::ConditionalCheckFailedException;

    let units = if is_condition { write_units(size, 0) } else { 0.0 };
    Verdict::Refused(Refused { why: Why::Item, error: Unconfirmed::new(error), units })
}

#[cfg(test)]
mod tests;
