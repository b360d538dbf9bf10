//! Transfers between accounts that all clients share. A client reads two accounts, and writes both if their versions still hold.

use std::sync::{Mutex, MutexGuard};

use rand::RngExt as _;
use serde_json::Value;

use crate::caller::{Caller, Reply};
use crate::endpoint::{Endpoint, Failure, require};
use crate::item::{Attribute, Item, Key};
use crate::request::{Condition, Operation, Write};

const BALANCE: &str = "balance";
const VERSION: &str = "version";
const OPENING_BALANCE: i64 = 1_000;
/// An audit reads all accounts in one transaction, which takes at most 100 items.
const ACCOUNTS_MAX: usize = 100;

pub(crate) struct Bank {
    accounts: Vec<Key>,
    books: Mutex<Books>,
}

#[derive(Clone)]
struct Books {
    /// The highest version of each account that an answer has shown or acknowledged.
    versions: Vec<i64>,
    acknowledged: i64,
    /// The transfers that were sent and not refused.
    possible: i64,
}

#[derive(Clone, Copy, Debug)]
struct Account {
    number: usize,
    balance: i64,
    version: i64,
}

impl Bank {
    pub(crate) fn new(table: &str, accounts: usize) -> Self {
        let numbers = 0..accounts.clamp(2, ACCOUNTS_MAX);
        let books = Books { versions: vec![1; numbers.len()], acknowledged: 0, possible: 0 };
        let accounts = numbers.map(|number| Key::new(table, format!("account-{number}"), None));
        Self { accounts: accounts.collect(), books: Mutex::new(books) }
    }

    fn books(&self) -> MutexGuard<'_, Books> {
        self.books.lock().expect("no client has panicked")
    }

    pub(crate) async fn open_accounts(
        &self,
        caller: &mut Caller,
        endpoint: &dyn Endpoint,
    ) -> Result<(), Failure> {
        for key in &self.accounts {
            let account = [(BALANCE, Attribute::N(OPENING_BALANCE)), (VERSION, Attribute::N(1))];
            let open = Write::put(key, account).only_if(Condition::Missing(VERSION));
            caller.write_shared(endpoint, open).await?;
        }
        Ok(())
    }

    pub(crate) async fn step(
        &self,
        caller: &mut Caller,
        endpoint: &dyn Endpoint,
    ) -> Result<(), Failure> {
        let (before, count) = (self.books().clone(), self.accounts.len());
        if caller.random.random_ratio(1, 16) {
            let body = caller.read(endpoint, self.get(0..count)).await?;
            return body.map_or(Ok(()), |body| self.audit(&before, &body));
        }
        let from = caller.random.random_range(0..count);
        let pair = [from, (from + caller.random.random_range(1..count)) % count];
        let Some(body) = caller.read(endpoint, self.get(pair)).await? else { return Ok(()) };
        let accounts = self.observe(&before, pair, &body)?;
        let amount = caller.random.random_range(1..100);
        let write = |(account, change): (&Account, i64)| {
            let set = vec![
                (BALANCE, Attribute::N(account.balance + change)),
                (VERSION, Attribute::N(account.version + 1)),
            ];
            Write::update(&self.accounts[account.number], set, None)
                .only_if(Condition::Equals(VERSION, Attribute::N(account.version)))
        };
        let writes: Vec<_> = accounts.iter().zip([-amount, amount]).map(write).collect();
        let size_bytes = writes[0].apply(None).map_or(0, |item| item.size_bytes());
        let transfer = Operation::TransactWrite { writes, token: caller.random.random() };
        self.books().possible += 1;
        let reply = caller.send(endpoint, transfer, None).await?;
        let mut books = self.books();
        match reply {
            Reply::Ok(_) => {
                books.acknowledged += 1;
                for Account { number, version, .. } in accounts {
                    books.versions[number] = books.versions[number].max(version + 1);
                    caller.count_write(size_bytes);
                }
            }
            Reply::Expected | Reply::NoEffect => books.possible -= 1,
            Reply::Unknown => {}
        }
        Ok(())
    }

    pub(crate) async fn verify(
        &self,
        caller: &mut Caller,
        endpoint: &dyn Endpoint,
    ) -> Result<(), Failure> {
        let before = self.books().clone();
        self.audit(&before, &caller.answer(endpoint, self.get(0..self.accounts.len())).await?)
    }

    fn get(&self, numbers: impl IntoIterator<Item = usize>) -> Operation {
        Operation::TransactGet(numbers.into_iter().map(|it| self.accounts[it].clone()).collect())
    }

    /// Parses the accounts in an answer. None may be older than it was `before` the request.
    fn observe(
        &self,
        before: &Books,
        numbers: impl IntoIterator<Item = usize>,
        body: &Value,
    ) -> Result<Vec<Account>, Failure> {
        let mut books = self.books();
        let account = |(position, number): (usize, usize)| {
            let item = Item::from_json(&body["Responses"][position]["Item"])?.unwrap_or_default();
            let least = before.versions[number];
            match (item.number(BALANCE), item.number(VERSION)) {
                (Some(balance), Some(version)) if version >= least => {
                    books.versions[number] = books.versions[number].max(version);
                    Ok(Account { number, balance, version })
                }
                _ => Err(Failure::WrongAnswer(format!(
                    "account {number} is {item:?}, after version {least}"
                ))),
            }
        };
        numbers.into_iter().enumerate().map(account).collect()
    }

    /// Checks that all accounts together have the opening money, and two versions for each transfer.
    fn audit(&self, before: &Books, body: &Value) -> Result<(), Failure> {
        let accounts = self.observe(before, 0..self.accounts.len(), body)?;
        let gain: i64 = accounts.iter().map(|account| account.balance - OPENING_BALANCE).sum();
        let writes: i64 = accounts.iter().map(|account| account.version - 1).sum();
        let transfers = before.acknowledged..=self.books().possible;
        require(gain == 0 && writes % 2 == 0 && transfers.contains(&(writes / 2)), || {
            format!(
                "{transfers:?} transfers gave {writes} writes and a gain of {gain}: {accounts:?}"
            )
        })
    }
}
