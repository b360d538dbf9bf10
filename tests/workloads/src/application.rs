//! A running workload: its tables, its clients, and the checks at its end.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use rand::SeedableRng as _;
use rand::rngs::StdRng;

use crate::applications::Share;
use crate::applications::counter::Counter;
use crate::applications::documents::Documents;
use crate::applications::jobs::Jobs;
use crate::applications::loader::Loader;
use crate::applications::orders::Orders;
use crate::applications::replay::Replay;
use crate::applications::series::Series;
use crate::applications::sessions::{Sessions, enable_ttl};
use crate::applications::single_table::SingleTable;
use crate::applications::transfers::Bank;
use crate::caller::{BATCH_WRITES, Caller, Scan, Totals};
use crate::endpoint::{Deadline, Endpoint, Failure, require};
use crate::item::{Item, Key};
use crate::mapper::Mapper;
use crate::request::{INDEX, OVERLOADED_INDEXES, Operation, Source, Write};
use crate::stream::StreamReader;

/// A kind of application.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Workload {
    /// A session store with TTL.
    Sessions,
    /// Job queues, each under one partition key.
    Jobs,
    /// Orders with a global index on their status, and a stream.
    Orders,
    /// One item that all clients increment.
    Counter,
    /// Transactions between shared accounts.
    Transfers,
    /// Large documents that are updated with `ALL_NEW`.
    Documents,
    /// Time series whose old tables are dropped.
    Series,
    /// A bulk load in full batches.
    Loader,
    /// Consumers that read a stream from its beginning again and again.
    Replay,
    /// A single-table design with five global indexes.
    SingleTable,
}

impl Workload {
    /// Every workload.
    pub const ALL: [Self; 10] = {
        let [a, b, c, d, e, f, g] = Self::EVERYDAY;
        [a, b, c, d, e, f, g, Self::Loader, Self::Replay, Self::SingleTable]
    };

    /// The workloads of everyday applications. The others make one request cost as much as possible, and a replay needs a stream
    /// that is never trimmed.
    pub const EVERYDAY: [Self; 7] = [
        Self::Sessions,
        Self::Jobs,
        Self::Orders,
        Self::Counter,
        Self::Transfers,
        Self::Documents,
        Self::Series,
    ];

    /// Returns the name that the workload has in reports and in the names of its tables.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Sessions => "sessions",
            Self::Jobs => "jobs",
            Self::Orders => "orders",
            Self::Counter => "counter",
            Self::Transfers => "transfers",
            Self::Documents => "documents",
            Self::Series => "series",
            Self::Loader => "loader",
            Self::Replay => "replay",
            Self::SingleTable => "single-table",
        }
    }

    /// Returns the names of its table's global indexes. Each has all items.
    pub(crate) fn indexes(self) -> &'static [&'static str] {
        match self {
            Self::Orders => &[INDEX],
            Self::SingleTable => &OVERLOADED_INDEXES,
            _ => &[],
        }
    }

    pub(crate) fn has_stream(self) -> bool {
        matches!(self, Self::Orders | Self::Replay)
    }

    pub(crate) fn mapper(self) -> Mapper {
        match self {
            Self::Sessions | Self::Documents | Self::Series | Self::Loader => Mapper::PynamoDb,
            Self::Jobs | Self::Orders | Self::Replay | Self::SingleTable => Mapper::Dynamoose,
            Self::Counter | Self::Transfers => Mapper::JavaEnhanced,
        }
    }
}

/// The size of an application.
#[derive(Clone, Debug)]
pub struct Settings {
    /// The kind of application.
    pub workload: Workload,
    /// Chooses the requests. It is also part of the table names, so applications with different seeds can share a database.
    pub seed: u64,
    /// The number of clients. The orders have one more, which reads the stream.
    pub clients: usize,
    /// The number of items that all clients together keep. The counter has one, and the transfers have 2 to 100.
    pub items: usize,
    /// The mean size of an item. The counter and the accounts are always small.
    pub item_bytes: usize,
    /// The longest time for which a session is extended.
    pub ttl_seconds: i64,
}

impl Settings {
    /// Returns a small application with two clients.
    #[must_use]
    pub fn new(workload: Workload, seed: u64) -> Self {
        let (items, item_bytes) = match workload {
            Workload::Transfers => (4, 0),
            Workload::Documents => (10, 100_000),
            Workload::Series => (500, 200),
            Workload::Loader => (100, 4_000),
            Workload::SingleTable => (40, 300),
            _ => (40, 1_000),
        };
        Self { workload, seed, clients: 2, items, item_bytes, ttl_seconds: 30 }
    }
}

/// A workload with its tables.
pub struct Application {
    /// The clients, which may run side by side. All must be here, in this order, for the other methods.
    pub clients: Vec<Client>,
    workload: Workload,
    table: String,
    /// Sends the requests that belong to no client.
    caller: Caller,
}

/// One user of an application, with one request in flight.
pub struct Client {
    caller: Caller,
    role: Role,
}

enum Role {
    Sessions(Sessions),
    Jobs(Jobs),
    Orders(Orders),
    StreamReader(StreamReader),
    Counter(Arc<Counter>),
    Transfers(Arc<Bank>),
    Documents(Documents),
    Series(Series),
    Loader(Loader),
    Replay(Replay),
    SingleTable(SingleTable),
}

impl Client {
    /// Takes one action of the application, which has up to three requests on items. It does not retry those.
    ///
    /// # Errors
    /// If an answer is wrong.
    ///
    /// # Cancel safety
    /// Dropping the future hides a write from the oracle. For a timeout, let the endpoint report an unknown outcome.
    pub async fn step(&mut self, endpoint: &dyn Endpoint) -> Result<(), Failure> {
        let caller = &mut self.caller;
        match &mut self.role {
            Role::Sessions(role) => role.step(caller, endpoint).await,
            Role::Jobs(role) => role.step(caller, endpoint).await,
            Role::Orders(role) => role.step(caller, endpoint).await,
            Role::StreamReader(role) => role.step(caller, endpoint).await,
            Role::Counter(role) => role.step(caller, endpoint).await,
            Role::Transfers(role) => role.step(caller, endpoint).await,
            Role::Documents(role) => role.step(caller, endpoint).await,
            Role::Series(role) => role.step(caller, endpoint).await,
            Role::Loader(role) => role.step(caller, endpoint).await,
            Role::Replay(role) => role.step(caller, endpoint).await,
            Role::SingleTable(role) => role.step(caller, endpoint).await,
        }
    }

    /// Returns what the client has done so far.
    #[must_use]
    pub fn totals(&self) -> Totals {
        self.caller.totals()
    }
}

impl Application {
    /// Creates the tables and the clients.
    ///
    /// # Errors
    /// If the database does not create a table.
    pub async fn create(settings: &Settings, endpoint: &dyn Endpoint) -> Result<Self, Failure> {
        let Settings { workload, seed, clients, items, item_bytes, ttl_seconds } = *settings;
        let table = format!("{}-{seed}", workload.name());
        let mut random = StdRng::seed_from_u64(seed ^ ((workload as u64) << 56));
        let mut new_caller = |number| Caller::new(workload, number, StdRng::from_rng(&mut random));
        let mut caller = new_caller(clients);
        let share = Share { table: table.clone(), items: (items / clients).max(1), item_bytes };
        let (counter, bank) = (Arc::new(Counter::new(&table)), Arc::new(Bank::new(&table, items)));
        let mut reader = None;
        // The clients of a time series create their own tables.
        if workload != Workload::Series {
            let description = caller.create_table(endpoint, &table).await?;
            reader = workload
                .has_stream()
                .then(|| StreamReader::new(&table, &description))
                .transpose()?;
        }
        let new_reader = || reader.clone().expect("the table has a stream");
        let role = |_| match workload {
            Workload::Sessions => Role::Sessions(Sessions::new(share.clone(), ttl_seconds)),
            Workload::Jobs => Role::Jobs(Jobs::new(share.clone())),
            Workload::Orders => Role::Orders(Orders::new(share.clone())),
            Workload::Counter => Role::Counter(Arc::clone(&counter)),
            Workload::Transfers => Role::Transfers(Arc::clone(&bank)),
            Workload::Documents => Role::Documents(Documents::new(share.clone())),
            Workload::Series => Role::Series(Series::new(share.clone())),
            Workload::Loader => Role::Loader(Loader::new(share.clone())),
            Workload::Replay => Role::Replay(Replay::new(share.clone(), new_reader())),
            Workload::SingleTable => Role::SingleTable(SingleTable(share.clone())),
        };
        let mut roles: Vec<_> = (0..clients).map(role).collect();
        match workload {
            Workload::Sessions => enable_ttl(&mut caller, endpoint, &table).await?,
            Workload::Transfers => bank.open_accounts(&mut caller, endpoint).await?,
            Workload::Orders => roles.push(Role::StreamReader(new_reader())),
            _ => {}
        }
        let client = |(number, role)| Client { caller: new_caller(number), role };
        let clients = roles.into_iter().enumerate().map(client).collect();
        Ok(Self { clients, workload, table, caller })
    }

    /// Returns the kind of application.
    #[must_use]
    pub fn workload(&self) -> Workload {
        self.workload
    }

    /// Returns what all clients have done so far.
    #[must_use]
    pub fn totals(&self) -> Totals {
        let mut sum = Totals::default();
        self.clients.iter().for_each(|client| sum += client.totals());
        sum
    }

    /// Compares all stored items with the oracle. Waits until expired items are gone, and the index and the stream equal the table.
    ///
    /// # Errors
    /// If an item is wrong, or a wait does not end.
    pub async fn verify(&mut self, endpoint: &dyn Endpoint) -> Result<(), Failure> {
        match &self.clients[0].role {
            Role::Counter(counter) => return counter.verify(&mut self.caller, endpoint).await,
            Role::Transfers(bank) => return bank.verify(&mut self.caller, endpoint).await,
            _ => {}
        }
        let (began_seconds, deadline) = (endpoint.now_seconds(), Deadline::begin(endpoint));
        for table in self.tables() {
            while let Some(key) = self.compare(endpoint, &table, began_seconds).await? {
                deadline.pause(endpoint, &format!("{key:?} does not expire")).await?;
            }
        }
        let deadline = Deadline::begin(endpoint);
        while let Some(problem) = self.lagging_copy(endpoint).await? {
            deadline.pause(endpoint, &problem).await?;
        }
        Ok(())
    }

    /// Deletes every item, and leaves the tables.
    ///
    /// # Errors
    /// If a table does not become empty.
    pub async fn delete_items(mut self, endpoint: &dyn Endpoint) -> Result<(), Failure> {
        for table in self.tables() {
            self.delete_pass(endpoint, &table).await?;
            // Batches can leave items unprocessed.
            let deadline = Deadline::begin(endpoint);
            while self.delete_pass(endpoint, &table).await? > 0 {
                deadline.pause(endpoint, &format!("{table} does not become empty")).await?;
            }
        }
        Ok(())
    }

    /// Deletes the tables, and waits until they are gone.
    ///
    /// # Errors
    /// If a table stays.
    pub async fn delete_tables(mut self, endpoint: &dyn Endpoint) -> Result<(), Failure> {
        for table in self.tables() {
            self.caller.delete_table(endpoint, &table).await?;
        }
        Ok(())
    }

    /// Sends a deletion for each item of a table, and returns their number.
    async fn delete_pass(
        &mut self,
        endpoint: &dyn Endpoint,
        table: &str,
    ) -> Result<usize, Failure> {
        let keys: Vec<_> =
            self.read_all(endpoint, table, Source::Keys).await?.into_keys().collect();
        for batch in keys.chunks(BATCH_WRITES) {
            let deletions = batch.iter().map(Write::delete).collect();
            self.caller.answer(endpoint, Operation::BatchWrite(deletions)).await?;
        }
        Ok(keys.len())
    }

    fn tables(&self) -> Vec<String> {
        let of_client = |client: &Client| match &client.role {
            Role::Series(series) => series.tables(&client.caller),
            _ => vec![self.table.clone()],
        };
        self.clients.iter().flat_map(of_client).collect::<BTreeSet<_>>().into_iter().collect()
    }

    /// Compares a table with the ledgers of its clients. Returns the key of an item that was expired at `seconds`.
    async fn compare(
        &mut self,
        endpoint: &dyn Endpoint,
        table: &str,
        seconds: i64,
    ) -> Result<Option<Key>, Failure> {
        let (mut scan, mut found, mut expired) =
            (Scan::new(table, Source::Items), BTreeSet::new(), None);
        while let Some(page) = self.caller.next_page(endpoint, &mut scan).await? {
            for item in page {
                let key = item.key(table)?;
                let owner = Caller::owner(&key).and_then(|owner| self.clients.get_mut(owner));
                let owner =
                    owner.ok_or_else(|| Failure::WrongAnswer(format!("nobody wrote {item:?}")))?;
                owner.caller.ledger.read(&key, Some(&item), endpoint.now_seconds())?;
                if item.is_expired(seconds) {
                    expired = Some(key.clone());
                }
                require(found.insert(key), || format!("a scan repeats {item:?}"))?;
            }
        }
        for ledger in self.clients.iter_mut().map(|client| &mut client.caller.ledger) {
            let absent = ledger.keys(..).filter(|key| key.table == table && !found.contains(*key));
            for key in absent.cloned().collect::<Vec<_>>() {
                ledger.read(&key, None, endpoint.now_seconds())?;
            }
        }
        Ok(expired)
    }

    /// Returns how the stream or the index differs from the table, if the application has them.
    async fn lagging_copy(&mut self, endpoint: &dyn Endpoint) -> Result<Option<String>, Failure> {
        let (workload, table) = (self.workload, self.table.clone());
        if workload.indexes().is_empty() && !workload.has_stream() {
            return Ok(None);
        }
        let items = self.read_all(endpoint, &table, Source::Items).await?;
        let mut copies = Vec::new();
        for name in workload.indexes() {
            let entries = self.read_all(endpoint, &table, Source::Index(name)).await?;
            copies.push((format!("index {name}"), entries));
        }
        for Client { caller, role } in &mut self.clients {
            if let Role::StreamReader(reader) | Role::Replay(Replay { reader, .. }) = role {
                reader.read_shards(caller, endpoint).await?;
                copies.push(("stream".to_owned(), reader.copy.clone()));
            }
        }
        let difference = |(name, copy): &(String, BTreeMap<Key, Item>)| {
            let key =
                items.keys().chain(copy.keys()).find(|key| items.get(*key) != copy.get(*key))?;
            Some(format!("the {name} has {:?} for {:?}", copy.get(key), items.get(key)))
        };
        Ok(copies.iter().find_map(difference))
    }

    async fn read_all(
        &mut self,
        endpoint: &dyn Endpoint,
        table: &str,
        source: Source,
    ) -> Result<BTreeMap<Key, Item>, Failure> {
        let (mut scan, mut items) = (Scan::new(table, source), BTreeMap::new());
        while let Some(page) = self.caller.next_page(endpoint, &mut scan).await? {
            for item in page {
                let mut key = item.key(table)?;
                // An index can have an item under two statuses. The second entry gets a key that the table lacks.
                if items.contains_key(&key) {
                    key.partition.push_str(" again");
                }
                items.insert(key, item);
            }
        }
        Ok(items)
    }
}
