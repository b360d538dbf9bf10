//! Requests that may change any item of a table: table operations, and PartiQL writes whose keys are unclear.

use std::collections::BTreeSet;
use std::sync::Arc;

use stator_dax_cache::TableId;
use stator_dax_cluster::CacheChange;
use stator_dax_codec::wire::Members;
use stator_dax_upstream::AnswerMemory;
use stator_dax_upstream::answer::{Answer, CacheOutcome, Refusal};
use stator_model::Operation;
use tokio::time::Instant;

use super::keyed_writes::Target;
use super::write::is_refused;
use super::{Call, Proxy, record_table, statements};

/// The members of an UpdateTable that change neither items nor pages.
const SETTINGS: [&str; 9] = [
    "TableName",
    "AttributeDefinitions",
    "BillingMode",
    "DeletionProtectionEnabled",
    "OnDemandThroughput",
    "ProvisionedThroughput",
    "SSESpecification",
    "TableClass",
    "WarmThroughput",
];

/// The members of an UpdateTable that change no item, but the indexes or the stream.
const DESCRIPTIONS: [&str; 2] = ["GlobalSecondaryIndexUpdates", "StreamSpecification"];

/// The tables that such a request may change.
#[derive(PartialEq)]
pub(super) enum TablesWritten {
    /// These, by name or ARN.
    Named(BTreeSet<String>),
    /// Any table: the request cannot be read, or names none.
    Any,
}

impl TablesWritten {
    pub(super) fn of_operation(operation: Operation, members: &Members<'_>) -> Self {
        match table_of_operation(operation, members) {
            Some(name) => Self::Named(BTreeSet::from([name])),
            None => Self::Any,
        }
    }
}

/// The table that an operation creates, changes or deletes.
pub(super) fn table_of_operation(operation: Operation, members: &Members<'_>) -> Option<String> {
    let text = |members: &Members<'_>, name| Some(members.text(name).ok()??.into_owned());
    match operation {
        Operation::RestoreTableFromBackup | Operation::RestoreTableToPointInTime => {
            text(members, "TargetTableName")
        }
        Operation::CreateGlobalTable | Operation::UpdateGlobalTable => {
            text(members, "GlobalTableName")
        }
        Operation::ImportTable => {
            let parameters = members.get("TableCreationParameters")?;
            text(&Members::parse(parameters.as_bytes()).ok()?, "TableName")
        }
        _ => text(members, "TableName"),
    }
}

/// What a table's name stands for.
enum Named {
    Table(TableId),
    Nothing,
    /// The upstream does not say.
    Unknown,
}

/// What the caches drop.
enum Dropped {
    Tables(BTreeSet<TableId>),
    All,
}

impl Proxy {
    pub(super) async fn table_operation(self: &Arc<Self>, call: &Call) -> Result<Answer, Refusal> {
        let members = Members::parse(&call.body)?;
        record_table(&members);
        match self.targets_of_update(call.operation, &members).await {
            Some(targets) => self.write_targets(call, targets).await,
            None => {
                self.pass_and_drop(
                    call,
                    TablesWritten::of_operation(call.operation, &members),
                    true,
                )
                .await
            }
        }
    }

    /// What an UpdateTable changes, if it surely changes no item.
    pub(super) async fn targets_of_update(
        &self,
        operation: Operation,
        members: &Members<'_>,
    ) -> Option<Vec<Target>> {
        if operation != Operation::UpdateTable
            || !members.are_among(&[&SETTINGS[..], &DESCRIPTIONS].concat())
        {
            return None;
        }
        if members.are_among(&SETTINGS) {
            return Some(Vec::new());
        }
        let table_name = members.text("TableName").ok()??.into_owned();
        let table = self.tables.get(&table_name, Instant::now()).await.ok()?;
        Some(vec![Target { table_name, table, item: None, position: 0, only_checks: false }])
    }

    /// Sends such a request, and drops its tables before the client is answered. If the upstream has surely refused it,
    /// nothing is dropped. With `alters` a name may stand for another table afterwards, so the proxy asks the upstream for
    /// it again.
    pub(super) async fn pass_and_drop(
        self: &Arc<Self>,
        call: &Call,
        mut written: TablesWritten,
        alters: bool,
    ) -> Result<Answer, Refusal> {
        // This comes before the request is sent. A table that it deletes may be known only under another spelling of
        // its name.
        let mut before = self.held_of(&written).await;
        let (proxy, sent) = (Arc::clone(self), call.clone());
        self.run_to_end("request on tables", call, async move {
            let call = sent;
            let memory = AnswerMemory::Write(&call.memory);
            let answered = proxy
                .upstream
                .call_named(
                    &call.sender,
                    call.operation,
                    call.body.clone(),
                    call.invocation,
                    memory,
                )
                .await;
            // A batch succeeds even if its statements are refused. Those must not evict the tables of other tenants.
            if let Ok(answered) = &answered
                && call.operation == Operation::BatchExecuteStatement
                && call.sender.has_issued_key()
            {
                let Some(executed) = statements::tables_executed(&call, answered) else {
                    return Answer::passed(answered.clone(), CacheOutcome::Bypass);
                };
                if executed != written {
                    before = proxy.held_of(&executed).await;
                    written = executed;
                }
            }
            let names = match &written {
                TablesWritten::Named(names) => Some(names),
                TablesWritten::Any => None,
            };
            let refused = is_refused(&answered);
            // If the upstream says that a table is missing, and one of several was missing before, this says nothing about
            // the others.
            let all_were_there = matches!(
                (&before, names),
                (Dropped::Tables(ids), Some(names)) if ids.len() == names.len()
            );
            if let Ok(answered) = &answered
                && all_were_there
            {
                for name in names.into_iter().flatten() {
                    proxy.note_error(name, answered);
                }
            }
            let answer = match answered {
                Ok(answered) => Answer::passed(answered, CacheOutcome::Bypass),
                Err(error) => error.into(),
            };
            if refused {
                return answer;
            }
            // By now a name may stand for a table that was created meanwhile.
            let dropped = match (before, proxy.held_of(&written).await) {
                (Dropped::Tables(mut before), Dropped::Tables(after)) => {
                    before.extend(after);
                    Dropped::Tables(before)
                }
                // Before, the upstream did not say which table it is. Now it does, and the request cannot have replaced
                // it.
                (Dropped::All, Dropped::Tables(after)) if names.is_some() && !alters => {
                    Dropped::Tables(after)
                }
                _ => Dropped::All,
            };
            let tenure = proxy.tenure();
            let changes = proxy.drop_held(dropped);
            if alters {
                for name in names.into_iter().flatten() {
                    proxy.tables.forget(name);
                }
            }
            proxy.settled(tenure, &changes, answer).await
        })
        .await
    }

    /// What other nodes must drop if nobody knows whether such a request was executed.
    pub(super) async fn changes_of_tables(&self, written: &TablesWritten) -> Vec<CacheChange> {
        changes(&self.held_of(written).await)
    }

    /// The tables of which the caches may hold something.
    async fn held_of(&self, written: &TablesWritten) -> Dropped {
        let TablesWritten::Named(names) = written else {
            return Dropped::All;
        };
        let mut ids = BTreeSet::new();
        for name in names {
            match self.named(name).await {
                Named::Table(id) => {
                    ids.insert(id);
                }
                Named::Nothing => {}
                Named::Unknown => return Dropped::All,
            }
        }
        Dropped::Tables(ids)
    }

    async fn named(&self, name: &str) -> Named {
        match self.tables.get(name, Instant::now()).await {
            Ok(table) => Named::Table(table.handle.id()),
            Err(error) if error.says_there_is_none() => Named::Nothing,
            Err(_) => Named::Unknown,
        }
    }

    fn drop_held(&self, dropped: Dropped) -> Vec<CacheChange> {
        match &dropped {
            Dropped::Tables(ids) => ids.iter().for_each(|id| self.tables.drop_id(*id)),
            Dropped::All => self.tables.forget_all(),
        }
        changes(&dropped)
    }
}

fn changes(dropped: &Dropped) -> Vec<CacheChange> {
    match dropped {
        Dropped::Tables(ids) => ids.iter().copied().map(CacheChange::of_table).collect(),
        Dropped::All => vec![CacheChange::DropAll],
    }
}
