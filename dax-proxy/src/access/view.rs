//! One snapshot, and the decisions that follow from it. No I/O and no clock.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::SystemTime;

use stator_access::{
    Authorizer, Facts, Identity, Items, KeyDirectory, NeedsPermission as _, Permission, Requester,
    Route, Snapshot, TableRules,
};
use stator_dax_cache::TableId;
use stator_dax_codec::read::{CapacityMode, Few, ReadRequest, TableItems};
use stator_dax_codec::wire::has_distinct_members;
use stator_model::operations::{
    BatchGetItemRequest, GetItemRequest, ItemProjection, QueryRequest, ReturnConsumedCapacity,
    ScanRequest, Select,
};
use stator_model::{ApiError, KeySchema, Operation, PrimaryKey};
use stator_policy::KeyKind;
use tokio::time::Instant;
use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

use super::grants::{Grant, Grants, Subject};
use crate::sidecar::Scope;

/// Any of these on a table or index entitles a caller to the table's key schema.
const SCHEMA_ACTIONS: [&str; 10] = [
    "dynamodb:DescribeTable",
    "dynamodb:GetItem",
    "dynamodb:Query",
    "dynamodb:PutItem",
    "dynamodb:UpdateItem",
    "dynamodb:DeleteItem",
    "dynamodb:BatchGetItem",
    "dynamodb:BatchWriteItem",
    "dynamodb:Scan",
    "dynamodb:ConditionCheckItem",
];
/// Their values can differ between two equal reads with one key.
const VOLATILE_KEYS: [KeyKind; 3] = [KeyKind::CurrentTime, KeyKind::EpochTime, KeyKind::UserAgent];
/// Their values come from the body of a read.
const REQUEST_KEYS: [KeyKind; 7] = [
    KeyKind::LeadingKeys,
    KeyKind::SecondPartitionKeyValues,
    KeyKind::ThirdPartitionKeyValues,
    KeyKind::FourthPartitionKeyValues,
    KeyKind::Attributes,
    KeyKind::Select,
    KeyKind::ReturnConsumedCapacity,
];

pub(crate) struct View {
    pub(crate) digest: String,
    /// When this view arrived. Its rules apply only to tables confirmed since then: see [`stator_dax_upstream::Tables::confirm`].
    pub(crate) received: Instant,
    /// Whether any table is closed or has a resource policy.
    pub(crate) limits_administrators: bool,
    pub(crate) is_encrypted: bool,
    pub(super) keys: KeyDirectory,
    closed_tables: BTreeSet<String>,
    pub(super) arn_prefix: String,
    tables: BTreeMap<String, TableRules>,
    /// Empty in front of release 0.5.
    table_ids: BTreeMap<String, TableId>,
    region: String,
    /// Covers the closed tables, and the rules of tables with a resource policy.
    policies_hash: u64,
    /// Also covers the tags of other tables.
    tags_hash: u64,
    grants: Grants,
}

/// One operation on one table or index.
#[derive(Clone, Copy)]
pub(crate) struct Access<'a> {
    pub(crate) operation: Operation,
    /// The name or ARN, as the request gives it.
    pub(crate) table: &'a str,
    pub(crate) table_id: TableId,
    pub(crate) index: Option<&'a str>,
}

/// A requester whose policies come from the same snapshot as those of the tables.
pub(crate) struct Decider {
    pub(crate) view: Arc<View>,
    requester: Requester,
    now: SystemTime,
}

impl View {
    pub(super) fn parse(json: &[u8], region: &str, received: Instant) -> Option<Self> {
        let snapshot: Snapshot = serde_json::from_slice(json).ok()?;
        let keys = KeyDirectory::new(snapshot.directory()?);
        let Snapshot { account_id, tables, table_ids, closed_tables, is_encrypted, .. } = snapshot;
        let hash = |with_tags: bool| {
            let rules = tables.iter().map(|(name, table)| (name, &table.own));
            let rules: Vec<_> = rules
                .filter(|(_, own)| own.policy.is_some() || (with_tags && !own.tags.is_empty()))
                .collect();
            serde_json::to_vec(&(rules, &closed_tables)).ok().map(|json| xxh3_64(&json))
        };
        Some(Self {
            digest: Snapshot::digest(json),
            limits_administrators: !closed_tables.is_empty()
                || tables.values().any(|table| table.own.policy.is_some()),
            arn_prefix: format!("arn:aws:dynamodb:{region}:{account_id}:table/"),
            region: region.to_owned(),
            policies_hash: hash(false)?,
            tags_hash: hash(true)?,
            grants: Grants::default(),
            table_ids: table_ids
                .into_iter()
                .map(|(name, id)| (name, TableId::from_text(&id)))
                .collect(),
            received,
            is_encrypted,
            keys,
            closed_tables,
            tables,
        })
    }

    pub(super) fn has_policies(&self) -> bool {
        self.limits_administrators || self.keys.directory.rows().next().is_some()
    }

    /// Returns the tables whose entries must be dropped when this view replaces `before`: those newly closed, deleted or recreated.
    ///
    /// A table that has lost its resource policy counts too: it may have been recreated, and administrators now read it unchecked.
    pub(super) fn outdated_tables<'v>(&'v self, before: Option<&'v Self>) -> Vec<&'v String> {
        let Some(before) = before else { return self.closed_tables.iter().collect() };
        let gone = before.tables.iter().filter(|(name, old)| {
            let (new, ids) =
                (self.tables.get(*name), before.table_id(name).zip(self.table_id(name)));
            ids.is_some_and(|(old, new)| old != new)
                || new.is_none_or(|new| old.own.policy.is_some() && new.own.policy.is_none())
        });
        let closed = self.closed_tables.difference(&before.closed_tables);
        closed.chain(gone.map(|(name, _)| name)).collect()
    }

    /// `given` is a table's name or ARN.
    pub(crate) fn table(&self, given: &str) -> Option<&TableRules> {
        self.tables.get(self.name(given))
    }

    /// Returns the id of the table to which the rules of that name belong.
    pub(crate) fn table_id(&self, given: &str) -> Option<TableId> {
        self.table_ids.get(self.name(given)).copied()
    }

    pub(super) fn open_table(&self, given: &str) -> Option<&TableRules> {
        self.table(given).filter(|_| !self.closed_tables.contains(self.name(given)))
    }

    /// Returns what this view has remembered of such an access.
    pub(super) fn grant(&self, requester: &Requester, access: Access<'_>) -> Option<Grant> {
        self.grants.get(&self.subject(requester, access)?)
    }

    /// Whether this view has allowed the requester exactly this page.
    pub(super) fn has_allowed_page(
        &self,
        requester: &Requester,
        access: Access<'_>,
        request: &ReadRequest<'_>,
    ) -> bool {
        self.subject(requester, access)
            .is_some_and(|subject| self.grants.has_page(subject, request))
    }

    fn subject(&self, requester: &Requester, access: Access<'_>) -> Option<Subject> {
        let index = match access.index {
            Some(index) => {
                Some(self.table(access.table)?.indexes.keys().position(|it| it == index)?)
            }
            None => None,
        };
        Subject::new(requester, access.operation, access.table_id, index)
    }

    fn name<'n>(&self, given: &'n str) -> &'n str {
        given.strip_prefix(&self.arn_prefix).unwrap_or(given)
    }
}

impl Decider {
    pub(super) fn new(view: Arc<View>, mut requester: Requester, now: SystemTime) -> Option<Self> {
        requester.refresh(&view.keys, now).ok()?;
        if requester.route == Route::Direct && !requester.identity.is_cache() {
            // That is how the upstream would see the request.
            requester.route = Route::Forwarded;
        }
        Some(Self { view, requester, now })
    }

    pub(crate) fn allows_read(&self, operation: Operation, body: &[u8]) -> bool {
        all_permissions(operation, body, &mut |permission| self.allows(permission))
    }

    /// Remembers a read that this decider has allowed, and whose table id the upstream has confirmed since the view arrived.
    /// `requester` is the one that the decider was made for.
    pub(crate) fn remember(
        &self,
        requester: &Requester,
        access: Access<'_>,
        request: &ReadRequest<'_>,
    ) {
        let varies = |kinds: &[KeyKind]| self.may_depend_on(access.table, kinds);
        let grant = match varies(&REQUEST_KEYS) || varies(&VOLATILE_KEYS) {
            true => Grant::PerRequest,
            false => Grant::Always,
        };
        let Some(subject) = self.view.subject(requester, access) else { return };
        if self.view.grants.get(&subject).is_none() {
            self.view.grants.insert(subject, requester, grant);
        }
        if grant == Grant::PerRequest && !varies(&VOLATILE_KEYS) {
            self.view.grants.insert_page(subject, requester, request);
        }
    }

    /// For a read of one whole item, without options.
    pub(crate) fn allows_item(&self, operation: Operation, table: &str, key: &PrimaryKey) -> bool {
        let facts = Facts::read(std::slice::from_ref(key), None, ReturnConsumedCapacity::None);
        self.allows(Permission { action: operation.action(), table, index: None, facts })
    }

    /// For the `part` of one table in a GetItem or BatchGetItem, as the cache has parsed it.
    pub(super) fn allows_part(
        &self,
        request: &ReadRequest<'_>,
        part: &TableItems<'_>,
        schema: &KeySchema,
    ) -> bool {
        let Some(mut keys) =
            part.keys.iter().map(|key| key.decode(schema)).collect::<Option<Few<_>>>()
        else {
            return false;
        };
        // A policy sees only the set of partition keys, and a batch often has few.
        keys.dedup_by(|first, second| first.partition_key() == second.partition_key());
        let capacity = match request.capacity {
            CapacityMode::None => ReturnConsumedCapacity::None,
            CapacityMode::Total => ReturnConsumedCapacity::Total,
            CapacityMode::Indexes => ReturnConsumedCapacity::Indexes,
        };
        let facts = Facts::read(&keys, part.projection.as_deref(), capacity);
        self.allows(Permission {
            action: request.operation.action(),
            table: &part.table,
            index: None,
            facts,
        })
    }

    /// What a sidecar may conclude from this read. It caches whole items, so the requester must be allowed those too.
    pub(crate) fn permit(&self, operation: Operation, body: &[u8]) -> Option<Scope> {
        let (mut scope, unprojected) = (Scope::Tables, ItemProjection::default());
        let is_allowed = all_permissions(operation, body, &mut |permission| {
            if self.may_depend_on(permission.table, &REQUEST_KEYS) {
                scope = Scope::Request;
            }
            let may_fill = match permission.facts.items {
                Items::Get(keys, _) => self.allows(Permission {
                    facts: whole(Items::Get(keys, &unprojected)),
                    ..permission
                }),
                _ => true,
            };
            may_fill
                && self.allows(permission)
                && !self.may_depend_on(permission.table, &VOLATILE_KEYS)
        });
        is_allowed.then_some(scope)
    }

    pub(crate) fn may_depend_on(&self, table: &str, kinds: &[KeyKind]) -> bool {
        let Some(rules) = self.view.table(table) else { return true };
        kinds.iter().any(|kind| {
            matches!(&self.requester.identity, Identity::Issued(key) if key.caller.uses(*kind))
                || rules.own.policy().is_some_and(|policy| policy.uses(*kind))
        })
    }

    pub(crate) fn check_bulk_put(&self, table: &str) -> Result<(), ApiError> {
        self.check(Permission {
            action: Operation::PutItem.action(),
            table,
            index: None,
            facts: Facts::whole_table(),
        })
    }

    /// Whether the requester may use the action on at least some items. A check without items passes an Allow that is limited
    /// to some. A check of the whole table passes a Deny that is limited to some.
    fn check_action(
        &self,
        action: &'static str,
        table: &str,
        index: Option<&str>,
    ) -> Result<(), ApiError> {
        let facts = Facts { select: Some(Select::SpecificAttributes), ..Facts::default() };
        let check = |facts| self.check(Permission { action, table, index, facts });
        check(facts).or_else(|_| check(Facts::whole_table()))
    }

    /// The refusal names `operation`.
    pub(crate) fn check_schema(&self, operation: Operation, table: &str) -> Result<(), ApiError> {
        let Err(refusal) = self.check_action(operation.action(), table, None) else {
            return Ok(());
        };
        let mut indexes = self.view.table(table).into_iter().flat_map(|rules| rules.indexes.keys());
        let has_any = |index| {
            SCHEMA_ACTIONS.iter().any(|action| self.check_action(action, table, index).is_ok())
        };
        if has_any(None) || indexes.any(|index| has_any(Some(index.as_str()))) {
            Ok(())
        } else {
            Err(refusal)
        }
    }

    pub(crate) fn table_names(&self) -> impl Iterator<Item = &String> {
        self.view.tables.keys()
    }

    /// Changes whenever the items that the requester may read can change, except through [`VOLATILE_KEYS`].
    pub(crate) fn rights_hash(&self) -> u64 {
        let Identity::Issued(key) = &self.requester.identity else {
            return self.view.policies_hash;
        };
        let tables = if key.caller.uses(KeyKind::ResourceTag) {
            self.view.tags_hash
        } else {
            self.view.policies_hash
        };
        xxh3_64_with_seed(
            format!("{:?}{}", self.requester.peer, key.caller.to_json()).as_bytes(),
            tables,
        )
    }

    fn allows(&self, permission: Permission<'_>) -> bool {
        let Some(rules) = self.view.open_table(permission.table) else { return false };
        // The upstream takes an unverified caller for the owner of the cache's key, whom only the upstream can name.
        let is_unclear =
            matches!(self.requester.identity, Identity::Unverified) && rules.own.policy.is_some();
        !is_unclear && self.check(permission).is_ok()
    }

    fn check(&self, permission: Permission<'_>) -> Result<(), ApiError> {
        let Self { view, requester, now } = self;
        let authorizer = Authorizer {
            requester,
            region: &view.region,
            account_id: view.keys.directory.account(),
            now: *now,
        };
        authorizer.on_table(
            &Permission { table: view.name(permission.table), ..permission },
            view.table(permission.table),
        )
    }
}

fn whole(items: Items<'_>) -> Facts<'_> {
    Facts { items, return_capacity: Some(ReturnConsumedCapacity::None), ..Facts::whole_table() }
}

/// Parses a read as the upstream does. The cache's own parsers could differ only about a duplicate member, so that yields `false`.
fn all_permissions(
    operation: Operation,
    body: &[u8],
    holds: &mut dyn FnMut(Permission<'_>) -> bool,
) -> bool {
    has_distinct_members(body)
        && match operation {
            Operation::GetItem => {
                GetItemRequest::parse(body).is_ok_and(|read| read.permissions().all(holds))
            }
            Operation::Query => {
                QueryRequest::parse(body).is_ok_and(|read| read.permissions().all(holds))
            }
            Operation::Scan => {
                ScanRequest::parse(body).is_ok_and(|read| read.permissions().all(holds))
            }
            Operation::BatchGetItem => BatchGetItemRequest::parse(body).is_ok_and(|read| {
                let batch = Facts {
                    return_capacity: Some(read.return_consumed_capacity),
                    ..Facts::default()
                };
                read.into_tables().all(|table| {
                    table
                        .permissions()
                        .all(|part| holds(Permission { facts: part.facts.within(&batch), ..part }))
                })
            }),
            _ => false,
        }
}
