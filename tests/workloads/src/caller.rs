//! Sends the requests of one client, counts their outcomes, and has the ledger check the answers.

use std::ops::AddAssign;

use rand::rngs::StdRng;
use serde_json::Value;

use crate::application::Workload;
use crate::endpoint::{Deadline, Endpoint, Failure, Outcome, require};
use crate::item::{Item, Key};
use crate::ledger::Ledger;
use crate::request::{Action, Operation, Query, Request, Source, Write};

/// The errors after which a correct application tries again.
const RETRYABLE: [&str; 7] = [
    "ServiceUnavailable",
    "ThrottlingException",
    "ProvisionedThroughputExceededException",
    "RequestLimitExceeded",
    "LimitExceededException",
    "TransactionConflictException",
    "TransactionCanceledException",
];
/// The most writes in a BatchWriteItem.
pub(crate) const BATCH_WRITES: usize = 25;
const CONDITION_FAILED: &str = "ConditionalCheckFailedException";

/// What clients have done so far.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Totals {
    /// The requests that succeeded.
    pub successes: u64,
    /// The requests that had no effect, also because of a condition or a conflict.
    pub refusals: u64,
    /// The requests whose outcome is unknown.
    pub unknowns: u64,
    /// The acknowledged puts, updates and deletions of items.
    pub writes: u64,
    /// The size of the items after those writes. An update counts with the whole item, because the database stores it whole.
    pub written_bytes: u64,
    /// The size of the items that exist now, without the counter and the accounts.
    pub live_bytes: u64,
}

impl AddAssign for Totals {
    fn add_assign(&mut self, other: Self) {
        self.successes += other.successes;
        self.refusals += other.refusals;
        self.unknowns += other.unknowns;
        self.writes += other.writes;
        self.written_bytes += other.written_bytes;
        self.live_bytes += other.live_bytes;
    }
}

/// The outcome of a request, without the errors that end a workload.
pub(crate) enum Reply {
    Ok(Value),
    /// The error that the caller has expected.
    Expected,
    /// A retryable error.
    NoEffect,
    Unknown,
}

/// The state that the clients of all workloads have.
pub(crate) struct Caller {
    workload: Workload,
    /// The position among the clients of the application.
    pub(crate) number: usize,
    pub(crate) random: StdRng,
    pub(crate) ledger: Ledger,
    totals: Totals,
}

impl Caller {
    pub(crate) fn new(workload: Workload, number: usize, random: StdRng) -> Self {
        let ledger = Ledger::new(matches!(workload, Workload::Sessions | Workload::Orders));
        Self { workload, number, random, ledger, totals: Totals::default() }
    }

    pub(crate) fn totals(&self) -> Totals {
        Totals { live_bytes: self.ledger.live_bytes() as u64, ..self.totals }
    }

    /// Returns a key that no other client uses.
    pub(crate) fn key(&self, table: &str, id: u64, sort: Option<i64>) -> Key {
        Key::new(table, format!("{}#{id}", self.number), sort)
    }

    /// Returns the number of the client that has made `key`.
    pub(crate) fn owner(key: &Key) -> Option<usize> {
        key.partition.split_once('#')?.0.parse().ok()
    }

    pub(crate) fn count_write(&mut self, size_bytes: usize) {
        self.totals.writes += 1;
        self.totals.written_bytes += size_bytes as u64;
    }

    /// Sends a request once. `expected` is the code of an error that is an answer to this request.
    pub(crate) async fn send(
        &mut self,
        endpoint: &dyn Endpoint,
        operation: Operation,
        expected: Option<&str>,
    ) -> Result<Reply, Failure> {
        let request = Request { mapper: self.workload.mapper(), operation };
        match endpoint.call(&request).await {
            Outcome::Ok(body) => {
                self.totals.successes += 1;
                Ok(Reply::Ok(body))
            }
            Outcome::Refused { code, message } => {
                self.totals.refusals += 1;
                if expected == Some(code.as_str()) {
                    Ok(Reply::Expected)
                } else if RETRYABLE.contains(&code.as_str()) {
                    Ok(Reply::NoEffect)
                } else {
                    Err(Failure::Refused { operation: request.operation(), code, message })
                }
            }
            Outcome::Unknown => {
                self.totals.unknowns += 1;
                Ok(Reply::Unknown)
            }
        }
    }

    /// Sends a read once. Returns its answer, if there is one.
    pub(crate) async fn read(
        &mut self,
        endpoint: &dyn Endpoint,
        operation: Operation,
    ) -> Result<Option<Value>, Failure> {
        match self.send(endpoint, operation, None).await? {
            Reply::Ok(body) => Ok(Some(body)),
            Reply::Expected | Reply::NoEffect | Reply::Unknown => Ok(None),
        }
    }

    /// Retries a request until it succeeds. Returns `None` for the `expected` error.
    pub(crate) async fn retry(
        &mut self,
        endpoint: &dyn Endpoint,
        operation: Operation,
        expected: Option<&str>,
    ) -> Result<Option<Value>, Failure> {
        let deadline = Deadline::begin(endpoint);
        loop {
            match self.send(endpoint, operation.clone(), expected).await? {
                Reply::Ok(body) => return Ok(Some(body)),
                Reply::Expected => return Ok(None),
                Reply::NoEffect | Reply::Unknown => {
                    deadline.pause(endpoint, &format!("{operation:?} does not succeed")).await?;
                }
            }
        }
    }

    /// Retries a request until it succeeds, and returns its answer.
    pub(crate) async fn answer(
        &mut self,
        endpoint: &dyn Endpoint,
        operation: Operation,
    ) -> Result<Value, Failure> {
        Ok(self.retry(endpoint, operation, None).await?.expect("no error is expected"))
    }

    /// Retries a conditional write of a shared item until it succeeds or its condition fails.
    pub(crate) async fn write_shared(
        &mut self,
        endpoint: &dyn Endpoint,
        write: Write,
    ) -> Result<(), Failure> {
        self.retry(endpoint, Operation::Write(write), Some(CONDITION_FAILED)).await.map(drop)
    }

    /// Writes an item of this client. Returns whether the write was acknowledged.
    pub(crate) async fn write(
        &mut self,
        endpoint: &dyn Endpoint,
        write: Write,
    ) -> Result<bool, Failure> {
        let operation = Operation::Write(write.clone());
        match self.send(endpoint, operation, Some(CONDITION_FAILED)).await? {
            Reply::Ok(body) => {
                let is_update = matches!(write.action, Action::Update { .. });
                let new = is_update.then(|| Item::from_json(&body["Attributes"])).transpose()?;
                self.applied(&write, new.as_ref(), endpoint.now_seconds())?;
                return Ok(true);
            }
            Reply::Expected => self.ledger.rejected(&write, endpoint.now_seconds())?,
            Reply::NoEffect => {}
            Reply::Unknown => self.ledger.unknown(write),
        }
        Ok(false)
    }

    /// Puts items of this client into one table.
    ///
    /// A batch is not atomic, so an error can follow some of its writes. A write that timed out is among the unprocessed ones.
    pub(crate) async fn put_batch(
        &mut self,
        endpoint: &dyn Endpoint,
        writes: Vec<Write>,
    ) -> Result<(), Failure> {
        let Reply::Ok(body) =
            self.send(endpoint, Operation::BatchWrite(writes.clone()), None).await?
        else {
            writes.into_iter().for_each(|write| self.ledger.unknown(write));
            return Ok(());
        };
        let table = &writes[0].key.table;
        let mut unprocessed = Vec::new();
        for put in body["UnprocessedItems"][table].as_array().into_iter().flatten() {
            let item = Item::from_json(&put["PutRequest"]["Item"])?;
            unprocessed.push(item.unwrap_or_default().key(table)?);
        }
        for write in writes {
            if unprocessed.contains(&write.key) {
                self.ledger.unknown(write);
            } else {
                self.applied(&write, None, endpoint.now_seconds())?;
            }
        }
        Ok(())
    }

    fn applied(
        &mut self,
        write: &Write,
        new: Option<&Option<Item>>,
        now_seconds: i64,
    ) -> Result<(), Failure> {
        self.ledger.applied(write, new, now_seconds)?;
        self.count_write(self.ledger.latest(&write.key).map_or(0, Item::size_bytes));
        Ok(())
    }

    /// Reads an item of this client.
    pub(crate) async fn get(
        &mut self,
        endpoint: &dyn Endpoint,
        key: &Key,
        is_consistent: bool,
    ) -> Result<(), Failure> {
        let get = Operation::Get { key: key.clone(), is_consistent };
        let Some(body) = self.read(endpoint, get).await? else { return Ok(()) };
        match (Item::from_json(&body["Item"])?, is_consistent) {
            (found, true) => self.ledger.read(key, found.as_ref(), endpoint.now_seconds()),
            (Some(found), false) => {
                self.ledger.read_eventually(key, &found, endpoint.now_seconds())
            }
            (None, false) => Ok(()),
        }
    }

    /// Reads a page of this client's items, and returns their keys.
    pub(crate) async fn query(
        &mut self,
        endpoint: &dyn Endpoint,
        query: Query,
    ) -> Result<Vec<Key>, Failure> {
        let Some(page) = self.read(endpoint, Operation::Query(query.clone())).await? else {
            return Ok(Vec::new());
        };
        let now_seconds = endpoint.now_seconds();
        let (mut first, mut last) = query.bounds();
        let mut found = Vec::new();
        for item in Item::from_page(&page)? {
            let key = item.key(&query.table)?;
            self.ledger.read(&key, Some(&item), now_seconds)?;
            found.push(key);
        }
        let is_in_order =
            found.is_sorted_by(|one, next| one != next && (one < next) == query.is_forward);
        let is_in_range = found.iter().all(|key| (&first..=&last).contains(&key));
        require(is_in_order && is_in_range && found.len() <= query.limit, || {
            format!("{query:?} gave {found:?}")
        })?;
        if let Some(end) = Item::from_json(&page["LastEvaluatedKey"])? {
            let end = end.key(&query.table)?;
            require((&first..=&last).contains(&&end), || format!("{query:?} ended at {end:?}"))?;
            *if query.is_forward { &mut last } else { &mut first } = end;
        }
        let skipped = self.ledger.keys(first..=last).filter(|key| !found.contains(key));
        for key in skipped.cloned().collect::<Vec<_>>() {
            self.ledger.read(&key, None, now_seconds)?;
        }
        Ok(found)
    }

    /// Returns the next page of a scan, or `None` after the last.
    pub(crate) async fn next_page(
        &mut self,
        endpoint: &dyn Endpoint,
        scan: &mut Scan<'_>,
    ) -> Result<Option<Vec<Item>>, Failure> {
        let Some(after) = scan.after.take() else { return Ok(None) };
        let operation =
            Operation::Scan { table: scan.table.to_owned(), source: scan.source, after };
        let page = self.answer(endpoint, operation).await?;
        scan.after = page.get("LastEvaluatedKey").cloned();
        Item::from_page(&page).map(Some)
    }

    /// Creates a table of the workload, waits until it is active, and returns its description.
    pub(crate) async fn create_table(
        &mut self,
        endpoint: &dyn Endpoint,
        table: &str,
    ) -> Result<Value, Failure> {
        let create = Operation::CreateTable(table.to_owned(), self.workload);
        self.retry(endpoint, create, Some("ResourceInUseException")).await?;
        let deadline = Deadline::begin(endpoint);
        loop {
            let mut body =
                self.answer(endpoint, Operation::DescribeTable(table.to_owned())).await?;
            if body["Table"]["TableStatus"] == "ACTIVE" {
                return Ok(body["Table"].take());
            }
            deadline.pause(endpoint, &format!("{table} does not become active")).await?;
        }
    }

    /// Deletes a table, and waits until it is gone.
    pub(crate) async fn delete_table(
        &mut self,
        endpoint: &dyn Endpoint,
        table: &str,
    ) -> Result<(), Failure> {
        self.ledger.forget_table(table);
        let deadline = Deadline::begin(endpoint);
        let describe = Operation::DescribeTable(table.to_owned());
        while let Some(body) =
            self.retry(endpoint, describe.clone(), Some("ResourceNotFoundException")).await?
        {
            if body["Table"]["TableStatus"] == "ACTIVE" {
                let delete = Operation::DeleteTable(table.to_owned());
                match self.send(endpoint, delete, Some("ResourceNotFoundException")).await {
                    // An earlier attempt is under way.
                    Err(Failure::Refused { code, .. }) if code == "ResourceInUseException" => {}
                    other => drop(other?),
                }
            }
            deadline.pause(endpoint, &format!("{table} is not deleted")).await?;
        }
        Ok(())
    }
}

/// The position of a scan.
pub(crate) struct Scan<'a> {
    table: &'a str,
    source: Source,
    /// Null before the first page, and `None` after the last.
    after: Option<Value>,
}

impl<'a> Scan<'a> {
    pub(crate) fn new(table: &'a str, source: Source) -> Self {
        Self { table, source, after: Some(Value::Null) }
    }
}
