//! Every refusal, every answer and every change, case by case: what the leader is asked, and what is then told, logged and
//! charged.

use std::cell::RefCell;
use std::sync::Arc;

use stator_catalog::table::example::orders;
use stator_model::expression::{
    ConditionExpression, ExpressionContext, ExpressionKind, UpdateExpression,
};
use stator_model::number::Number;
use stator_model::value::{AttributeValue, Item};
use stator_replication::ChangeKind;
use stator_table::{ReturnValues, WriteAction};

use super::*;

const NOW: i64 = 1_800_000_000;
const ATTEMPT: Attempt = Attempt { record: 1, term: 2, number: 3 };
const ACTION: Asker<'_> = Asker::Transaction { attempt: (ATTEMPT, GroupId(1)), check_only: false };
const CHECK: Asker<'_> = Asker::Transaction { attempt: (ATTEMPT, GroupId(1)), check_only: true };
const EXPIRY: Asker<'_> = Asker::Expiry { attribute: "until", now_seconds: NOW };

/// A leader with these answers, which notes the questions.
struct Leader {
    locked_by: Option<(Attempt, GroupId)>,
    item: Option<Item>,
    /// The question that gets a refusal.
    refuses: &'static str,
    asked: RefCell<Vec<&'static str>>,
}

impl Leader {
    fn with(item: Option<Item>) -> Self {
        Self { locked_by: None, item, refuses: "", asked: RefCell::default() }
    }

    fn refusing(question: &'static str) -> Self {
        Self { refuses: question, ..Self::with(None) }
    }

    fn locked_by(attempt: Attempt) -> Self {
        Self { locked_by: Some((attempt, GroupId(1))), ..Self::with(None) }
    }

    fn ask(&self, question: &'static str) -> Result<(), ApiError> {
        self.asked.borrow_mut().push(question);
        let refused = || ApiError::new(ErrorCode::ThrottlingException, question);
        if self.refuses == question { Err(refused()) } else { Ok(()) }
    }
}

impl Knowledge for Leader {
    fn key_access(&self) -> Result<(), ApiError> {
        Ok(())
    }

    fn lock_holder(&self) -> Result<Option<(Attempt, GroupId)>, Refusal> {
        self.ask("lock").unwrap();
        Ok(self.locked_by)
    }

    fn partition(&self) -> Result<LedPartition, Refusal> {
        Ok(LedPartition::assumed(Arc::new(orders(1)), false))
    }

    fn capacity(&self, _: &LedPartition) -> Result<(), ApiError> {
        self.ask("capacity")
    }

    fn backlog(&self, _: &LedPartition) -> Result<(), ApiError> {
        self.ask("backlog")
    }

    fn item(&self, _: &LedPartition) -> Result<Option<StoredItem>, Refusal> {
        self.ask("item").unwrap();
        let stored = |item| StoredItem::open(StoredItem::encode(item, Hlc(5))).unwrap();
        Ok(self.item.as_ref().map(stored))
    }

    fn quota(&self) -> Result<(), ApiError> {
        Ok(())
    }

    fn is_space_limited(&self) -> bool {
        true
    }

    fn space(&self, _: &LedPartition, _: Footprint) -> Result<SpaceGrant, ApiError> {
        self.ask("space").map(|()| SpaceGrant::unchecked())
    }

    fn tombstone(
        &self,
        _: &LedPartition,
        _: Option<&StoredItem>,
    ) -> Result<Option<Version>, Refusal> {
        Ok(None)
    }

    fn next_hlc(&self) -> Hlc {
        Hlc(9)
    }

    fn index_capacity(
        &self,
        _: &LedPartition,
        units: &[IndexUnits],
        _: Images<'_>,
    ) -> Result<(), ApiError> {
        if units.is_empty() { Ok(()) } else { self.ask("index") }
    }
}

fn item(pairs: &[(&str, &str)]) -> Item {
    let text = |value: &str| AttributeValue::S(value.to_owned());
    pairs.iter().map(|(name, value)| ((*name).to_owned(), text(value))).collect()
}

/// An item with an entry in the index.
fn indexed() -> Item {
    item(&[("pk", "a"), ("g", "1")])
}

fn expired() -> Item {
    let mut item = indexed();
    item.insert("until".to_owned(), AttributeValue::N(Number::from(NOW - 1)));
    item
}

fn operation(action: WriteAction, condition: Option<&str>) -> WriteOperation {
    let context = ExpressionContext::new(None, None);
    let parse = |text| ConditionExpression::parse(ExpressionKind::Condition, text, &context);
    WriteOperation {
        action,
        condition: condition.map(|text| parse(text).unwrap()),
        return_values: ReturnValues::None,
        return_item_on_failure: false,
    }
}

fn put() -> WriteOperation {
    operation(WriteAction::Put(indexed()), None)
}

fn delete() -> WriteOperation {
    operation(WriteAction::Delete, None)
}

fn update(text: &str) -> WriteOperation {
    let context = ExpressionContext::new(None, None);
    let expression = Some(UpdateExpression::parse(text, &context).unwrap());
    operation(WriteAction::Update { key: item(&[("pk", "a")]), expression }, None)
}

/// What becomes of a write, in words. Units are those of the table, then those of its indexes.
fn outcome(asker: Asker<'_>, operation: &WriteOperation, leader: &Leader) -> String {
    let key = Bytes::from_static(b"key");
    match decide(asker, operation, &key, leader).unwrap() {
        Verdict::Refused(Refused { why, error, units }) => {
            format!("{why:?}: {}, {units} units", error.peek().code.as_str())
        }
        Verdict::Allowed(allowed) => {
            let change = match (&allowed.entry, &allowed.mutation) {
                (Some(entry), _) => format!("log {:?} by {:?}", entry.change, entry.cause),
                (None, Mutation::Nothing) => "answer".to_owned(),
                (None, _) => "lock".to_owned(),
            };
            let units = allowed.index_units.iter().map(|index| index.units);
            let of_indexes = units.fold(0.0, |sum, units| sum + units);
            format!("{change}, {} + {of_indexes} units", allowed.units)
        }
    }
}

fn check(
    asker: Asker<'_>,
    operation: &WriteOperation,
    leader: Leader,
    asked: &[&str],
    expected: &str,
) {
    let found = outcome(asker, operation, &leader);
    assert_eq!(found, expected, "{asker:?}, {operation:?}");
    assert_eq!(*leader.asked.borrow(), asked, "{expected}");
}

#[test]
fn a_write_is_refused_at_the_first_obstacle() {
    let all = ["lock", "capacity", "backlog", "item", "index", "space"];
    let throttled = "Throttled: ThrottlingException, 0 units";
    let other = Attempt { record: 9, ..ATTEMPT };
    let conflict = "Locked: TransactionConflictException, 0 units";
    check(Asker::Client, &put(), Leader::locked_by(other), &all[..1], conflict);
    check(Asker::Client, &put(), Leader::refusing("capacity"), &all[..2], throttled);
    check(Asker::Client, &put(), Leader::refusing("backlog"), &all[..3], throttled);
    let disk_space_error = "NoRoom: ThrottlingException, 0 units";
    check(Asker::Client, &put(), Leader::refusing("space"), &all, disk_space_error);
    check(Asker::Client, &put(), Leader::refusing("index"), &all[..5], throttled);
    check(Asker::Client, &put(), Leader::with(None), &all, "log Insert by Client, 1 + 1 units");
}

#[test]
fn a_failed_condition_costs_as_much_as_a_write() {
    let asked = ["lock", "capacity", "backlog", "item"];
    let put = operation(WriteAction::Put(indexed()), Some("attribute_not_exists(pk)"));
    let large = item(&[("pk", "a"), ("x", &"x".repeat(2_000))]);
    let failed = "Item: ConditionalCheckFailedException, 2 units";
    check(Asker::Client, &put, Leader::with(Some(large)), &asked, failed);
}

#[test]
fn a_write_that_changes_nothing_is_answered_and_paid() {
    let asked = ["lock", "capacity", "backlog", "item"];
    let unchanged = "answer, 1 + 0 units";
    check(Asker::Client, &put(), Leader::with(Some(indexed())), &asked, unchanged);
    check(Asker::Client, &delete(), Leader::with(None), &asked, unchanged);
}

#[test]
fn a_deletion_asks_for_space_too() {
    let asked = ["lock", "capacity", "backlog", "item", "index", "space"];
    let removed = "log Remove by Client, 1 + 1 units";
    check(Asker::Client, &delete(), Leader::with(Some(indexed())), &asked, removed);
    let full = || Leader { refuses: "space", ..Leader::with(Some(expired())) };
    let refused = "NoRoom: ThrottlingException, 0 units";
    check(Asker::Client, &delete(), full(), &asked, refused);
    check(EXPIRY, &delete(), full(), &["lock", "backlog", "item", "space"], refused);
}

#[test]
fn the_footprint_has_all_that_a_write_appends() {
    // In thousands of bytes. The index projects the whole item.
    let footprint = |asker, operation: WriteOperation| {
        let old = item(&[("pk", "a"), ("x", &"x".repeat(30_000))]);
        let key = Bytes::from_static(b"key");
        let verdict = decide(asker, &operation, &key, &Leader::with(Some(old))).unwrap();
        let Verdict::Allowed(Allowed { footprint, .. }) = verdict else { panic!("refused") };
        (footprint.appended_bytes / 1_000, footprint.adds_data)
    };
    let text = "x".repeat(20_000);
    let smaller = || operation(WriteAction::Put(item(&[("pk", "a"), ("x", &text)])), None);
    let smaller_and_indexed = item(&[("pk", "a"), ("x", &text), ("g", "1")]);
    let smaller_and_indexed = operation(WriteAction::Put(smaller_and_indexed), None);
    let returning = WriteOperation { return_values: ReturnValues::AllOld, ..delete() };
    assert_eq!(footprint(Asker::Client, smaller()), (20, false));
    assert_eq!(footprint(Asker::Client, smaller_and_indexed), (40, true));
    assert_eq!(footprint(Asker::Client, delete()), (0, false));
    assert_eq!(footprint(Asker::Client, returning), (30, false));
    assert_eq!(footprint(ACTION, smaller()), (40, false), "the lock has the item too");
}

#[test]
fn an_action_of_a_transaction_locks_and_logs_nothing_yet() {
    let all = ["lock", "capacity", "backlog", "item", "index"];
    check(ACTION, &put(), Leader::with(None), &all, "lock, 1 + 1 units");
    let older = Attempt { term: 1, ..ATTEMPT };
    check(ACTION, &put(), Leader::locked_by(older), &all, "lock, 1 + 1 units");
    let other = Attempt { record: 9, ..ATTEMPT };
    let conflict = "Locked: TransactionConflictException, 0 units";
    check(ACTION, &put(), Leader::locked_by(other), &all[..1], conflict);
    // A check owes the index nothing, however far behind that is.
    let checked = ["lock", "capacity", "item"];
    check(CHECK, &delete(), Leader::with(Some(indexed())), &checked, "answer, 1 + 0 units");
}

/// The value comes from the item, so the request could not be refused before it reached the leader.
#[test]
fn an_empty_index_key_from_the_item_is_no_reason_to_cancel_but_invalid() {
    let asked = ["lock", "capacity", "backlog", "item"];
    for text in ["SET g = e", "SET g = if_not_exists(e, pk)"] {
        let old = || Leader::with(Some(item(&[("pk", "a"), ("e", "")])));
        let invalid = "Invalid: ValidationException, 0 units";
        check(ACTION, &update(text), old(), &asked, invalid);
        check(Asker::Client, &update(text), old(), &asked, invalid);
    }
}

#[test]
fn expiry_deletes_only_an_expired_item_and_the_table_does_not_pay() {
    let asked = ["lock", "backlog", "item"];
    let removed = "log Remove by Ttl, 0 + 0 units";
    let logged = ["lock", "backlog", "item", "space"];
    check(EXPIRY, &delete(), Leader::with(Some(expired())), &logged, removed);
    let stays = "Item: ConditionalCheckFailedException, 0 units";
    check(EXPIRY, &delete(), Leader::with(Some(indexed())), &asked, stays);
    check(EXPIRY, &delete(), Leader::with(None), &asked, stays);
    check(EXPIRY, &delete(), Leader::refusing("backlog"), &asked[..2], {
        "Throttled: ThrottlingException, 0 units"
    });
}

#[test]
fn a_change_names_the_item_before_and_its_own_time() {
    let leader = Leader::with(Some(indexed()));
    let key = Bytes::from_static(b"key");
    let update = update("SET x = pk");
    let Verdict::Allowed(allowed) = decide(Asker::Client, &update, &key, &leader).unwrap() else {
        panic!("nothing is in the way");
    };
    let entry = allowed.entry.unwrap();
    assert_eq!((entry.hlc, entry.previous_hlc), (Some(Hlc(9)), Some(Hlc(5))));
    assert_eq!(entry.change, ChangeKind::Modify);
}
