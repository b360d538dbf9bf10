//! Requests that may change any item of a table: table operations, and PartiQL writes whose keys are unclear.

use std::collections::BTreeSet;
use std::sync::Arc;

use stator_dax_cache::TableId;
use stator_dax_cache::lifetimes::LATE_WRITES_WITHIN;
use stator_dax_cluster::CacheChange;
use stator_dax_codec::wire::Members;
use stator_dax_upstream::answer::{Answer, CacheOutcome, Refusal};
use stator_dax_upstream::{AnswerMemory, UpstreamAnswer};
use stator_model::Operation;
use stator_model::operations::TransactWriteItemsRequest;
use tokio::time::Instant;

use super::handling::Handling;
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
    /// The tables that a write names.
    pub(super) fn of_call(call: &Call) -> Self {
        match tables_named(call) {
            Some(names) if !names.is_empty() => Self::Named(names.into_iter().collect()),
            _ => Self::Any,
        }
    }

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

/// Whether an operation succeeds only if its table does not exist. It then changes no item of a table that does.
fn creates_table(operation: Operation) -> bool {
    use Operation as O;
    matches!(
        operation,
        O::CreateTable | O::ImportTable | O::RestoreTableFromBackup | O::RestoreTableToPointInTime
    )
}

/// The tables that a request's names stand for.
#[derive(Default)]
struct Resolved {
    ids: BTreeSet<TableId>,
    /// The names that the upstream has not resolved.
    unresolved: Vec<String>,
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
        let mut before = self.resolve(&written).await;
        let (proxy, sent) = (Arc::clone(self), call.clone());
        self.run_to_end("request on tables", call, async move {
            let Call { sender, operation, body, memory, invocation, .. } = &sent;
            let memory = AnswerMemory::Write(memory);
            let answered = proxy
                .upstream
                .call_named(sender, *operation, body.clone(), *invocation, memory)
                .await;
            // A batch succeeds even if its statements are refused. Those must not evict the tables of other tenants.
            if let Ok(answered) = &answered
                && *operation == Operation::BatchExecuteStatement
                && sender.has_issued_key()
            {
                let Some(executed) = statements::tables_executed(&sent, answered) else {
                    return Answer::passed(answered.clone(), CacheOutcome::Bypass);
                };
                if executed != written {
                    before = proxy.resolve(&executed).await;
                    written = executed;
                }
            }
            // If the upstream says that a table is missing, and one of several was missing before, this says nothing about
            // the others.
            if let (Ok(answered), TablesWritten::Named(names)) = (&answered, &written)
                && before.ids.len() == names.len()
            {
                names.iter().for_each(|name| proxy.note_error(name, answered));
            }
            let (is_done, is_refused) =
                (answered.as_ref().is_ok_and(UpstreamAnswer::is_success), is_refused(&answered));
            let answer = answered.map_or_else(Answer::from, |answered| {
                Answer::passed(answered, CacheOutcome::Bypass)
            });
            if is_refused {
                return answer;
            }
            if !is_done && creates_table(*operation) {
                before.ids.iter().for_each(|id| proxy.tables.describe_again(*id));
                return answer;
            }
            let dropped = match is_done {
                true => proxy.dropped_by_success(*operation, &written, before).await,
                false => proxy.dropped_by_doubt(&written, before),
            };
            let tenure = proxy.tenure();
            let changes = proxy.drop_held(dropped);
            if let (true, TablesWritten::Named(names)) = (alters, &written) {
                names.iter().for_each(|name| proxy.tables.forget(name));
            }
            proxy.settled(tenure, &changes, answer).await
        })
        .await
    }

    /// What other nodes must drop if nobody knows whether such a request was executed.
    pub(super) async fn changes_of_tables(
        &self,
        operation: Operation,
        written: &TablesWritten,
    ) -> Vec<CacheChange> {
        match creates_table(operation) {
            true => Vec::new(),
            false => changes(&self.dropped_by_doubt(written, self.resolve(written).await)),
        }
    }

    /// What an acknowledged request has changed. By now a name may stand for a table that was created meanwhile.
    async fn dropped_by_success(
        &self,
        operation: Operation,
        written: &TablesWritten,
        mut before: Resolved,
    ) -> Dropped {
        let after = self.resolve(written).await;
        // A deleted table cannot be resolved afterwards.
        let unresolved = match operation {
            Operation::DeleteTable => before.unresolved,
            _ => after.unresolved,
        };
        // Another node may hold a table that this one has never heard of, and invariant 6 covers this request.
        let may_be_elsewhere =
            self.mode.cluster().is_some() && !unresolved.is_empty() && !creates_table(operation);
        if *written == TablesWritten::Any || may_be_elsewhere {
            return Dropped::All;
        }
        before.ids.extend(after.ids);
        before.ids.extend(unresolved.iter().flat_map(|name| self.tables.candidates(name)));
        Dropped::Tables(before.ids)
    }

    /// What a request of unknown outcome may have changed, or may still change. The upstream is failing, so it is not asked again.
    fn dropped_by_doubt(
        &self,
        written: &TablesWritten,
        Resolved { mut ids, unresolved }: Resolved,
    ) -> Dropped {
        let TablesWritten::Named(names) = written else { return Dropped::All };
        let view = self.policies.view();
        for name in &unresolved {
            match view.as_ref().and_then(|view| view.table_id(name)) {
                Some(id) => ids.extend([id]),
                None => ids.extend(self.tables.candidates(name)),
            }
        }
        ids.extend(names.iter().filter_map(|name| self.tables.id_of(name)));
        for id in &ids {
            self.tables.make_handle(*id).doubt(None, LATE_WRITES_WITHIN, Instant::now());
        }
        Dropped::Tables(ids)
    }

    async fn resolve(&self, written: &TablesWritten) -> Resolved {
        let mut resolved = Resolved::default();
        let TablesWritten::Named(names) = written else { return resolved };
        for name in names {
            match self.tables.get(name, Instant::now()).await {
                Ok(table) => resolved.ids.extend([table.handle.id()]),
                Err(error) if error.says_there_is_none() => {}
                Err(_) => resolved.unresolved.push(name.clone()),
            }
        }
        resolved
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

/// The tables that a write names; `None` if they are unclear. The proxy sends no write whose body it cannot parse.
pub(super) fn tables_named(call: &Call) -> Option<Vec<String>> {
    let members = || Members::parse(&call.body).ok();
    let names = match Handling::of(call.operation) {
        Handling::Statements => match statements::tables_of(call) {
            Some(TablesWritten::Any) => return None,
            Some(TablesWritten::Named(names)) => Some(names.into_iter().collect()),
            None => None,
        },
        Handling::TransactWriteItems => {
            TransactWriteItemsRequest::parse(&call.body).ok().map(|request| {
                request.transact_items.into_iter().map(|action| action.table_name).collect()
            })
        }
        Handling::BatchWriteItem => members()
            .and_then(|members| Members::parse(members.get("RequestItems")?.as_bytes()).ok())
            .map(|by_table| by_table.iter().map(|(name, _)| name.to_owned()).collect()),
        _ => members()
            .and_then(|members| table_of_operation(call.operation, &members))
            .map(|name| vec![name]),
    };
    Some(names.unwrap_or_default())
}
