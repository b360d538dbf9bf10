//! Distributes the grants of one service account over the policies of its role.
//!
//! The role's two inline policies hold the first grants, and attached *overflow policies* hold the rest. Two rules keep the
//! grants of different tables independent:
//!
//! - A grant stays in the policy that has it. So a new grant never displaces one that is in use.
//! - While a policy allows more than the manifests do, the plan only takes away. So no quota can refuse a revocation.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Value, json};

use super::{Entities, Entity, Settings};
use crate::{crd::StorageClusterSpec, diff::is_same_json};

/// A transaction needs the actions of its parts.
pub(super) const READ: [&str; 12] = [
    "GetItem",
    "BatchGetItem",
    "Query",
    "Scan",
    "ConditionCheckItem",
    "PartiQLSelect",
    "DescribeTable",
    "DescribeTimeToLive",
    "ListTagsOfResource",
    "DescribeStream",
    "GetShardIterator",
    "GetRecords",
];
pub(super) const WRITE: [&str; 7] = [
    "PutItem",
    "UpdateItem",
    "DeleteItem",
    "BatchWriteItem",
    "PartiQLInsert",
    "PartiQLUpdate",
    "PartiQLDelete",
];
/// The action of `stator history` and `stator undo`.
const READ_HISTORY: &str = "stator-admin:ReadHistory";

/// IAM's quota of policies that are attached to one role. Storage nodes of release 0.4 refuse more than 20.
const OVERFLOW_POLICIES_MAX: usize = 320;
/// IAM's quota for the characters of a managed policy.
const MANAGED_SIZE_MAX: usize = 6_144;
/// The characters of the statements of all levels without their resources, rounded up.
const STATEMENTS_SIZE: usize = 1_450;
/// The start of a table's ARN in an overflow policy. It is short, because a cluster has only one Region and account.
const SHORT_ARN: &str = "arn:aws:dynamodb:*:*:table/";

/// What a grant allows. Each level includes those before it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Level {
    /// Reads of items, indexes and the stream.
    Read,
    /// Also writes of items.
    Write,
    /// Also reads of the earlier versions of items.
    Undo,
}

impl Level {
    /// Returns the level of a manifest. One that this release does not know allows the least.
    pub fn named(name: &str) -> Self {
        match name {
            "undo" => Self::Undo,
            "write" => Self::Write,
            _ => Self::Read,
        }
    }
}

/// The level of each granted table, by the table's name.
pub type Grants = BTreeMap<String, Level>;

/// The policies that the role of a service account is to have next, and what its live policies allow.
#[derive(Debug, Default)]
pub struct Layout {
    /// The documents of the inline policies, by name.
    pub inline: BTreeMap<String, String>,
    /// The documents of the overflow policies.
    pub overflow: BTreeMap<Entity, String>,
    /// The ARNs of the overflow policies that can be attached already.
    pub attached: BTreeSet<String>,
    /// The grants that are in force, in policies that nobody else has edited.
    pub held: Grants,
    /// The tables on which the role still has more rights than it should.
    pub excess: BTreeSet<String>,
    /// The tables for which the role has no space.
    pub unplaced: BTreeSet<String>,
}

/// The policy or policies that hold a part of the grants, under one size quota.
struct Part {
    /// `None` for the inline policies.
    policy: Option<Entity>,
    /// The start of each ARN, up to the name of the table.
    arn_start: String,
    grants: Grants,
    /// An upper bound of the size, whatever the levels are.
    size: usize,
}

/// Plans the next state of `role`, which is to have the grants `wanted`.
pub fn layout(
    role: &Entity,
    wanted: &Grants,
    live: &Entities,
    cluster: &StorageClusterSpec,
) -> Layout {
    let absent = Settings::default();
    let live_role = live.get(role).unwrap_or(&absent);
    let is_attached =
        |policy: &Entity| live_role.attached.contains(&policy.arn(&cluster.account_id));
    let full_arn = format!("arn:aws:dynamodb:{}:{}:table/", cluster.region, cluster.account_id);
    let mut parts = vec![Part::new(None, full_arn)];
    // A role without overflow policies needs at most one for each grant. Listing all possible ones would delay every revocation,
    // because each waits for the layouts of all roles.
    let policies = match live_role.attached.is_empty() {
        true => wanted.len().min(OVERFLOW_POLICIES_MAX),
        false => OVERFLOW_POLICIES_MAX,
    };
    parts.extend(
        (1..=policies)
            .map(|number| Part::new(Some(role.overflow_policy(number)), SHORT_ARN.to_owned())),
    );
    let mut layout = Layout::default();
    for part in &mut parts {
        let documents: Vec<&String> = match &part.policy {
            None => ["read", "write"].iter().filter_map(|it| live_role.inline.get(*it)).collect(),
            Some(policy) if is_attached(policy) => {
                live.get(policy).and_then(|live| live.document.as_ref()).into_iter().collect()
            }
            Some(_) => continue,
        };
        layout.retain(part, &documents, wanted);
    }
    if layout.excess.is_empty() {
        layout.place(&mut parts, wanted);
    }
    for part in parts.iter().filter(|part| !part.grants.is_empty()) {
        let Some(policy) = &part.policy else {
            layout.inline = part.documents();
            continue;
        };
        let document: String = part.documents().into_values().collect();
        // A detached policy may still have grants that were revoked since.
        let live_document = live.get(policy).and_then(|live| live.document.as_ref());
        if is_attached(policy) || live_document.is_some_and(|live| is_same_json(live, &document)) {
            layout.attached.insert(policy.arn(&cluster.account_id));
        }
        layout.overflow.insert(policy.clone(), document);
    }
    layout
}

impl Layout {
    /// Fills `part` with those grants of its live `documents` that are still wanted.
    fn retain(&mut self, part: &mut Part, documents: &[&String], wanted: &Grants) {
        part.grants = parse(documents);
        let rendered = part.documents();
        let is_unedited = rendered.len() == documents.len()
            && rendered.values().zip(documents).all(|(ours, live)| is_same_json(ours, live));
        for (table, level) in std::mem::take(&mut part.grants) {
            let kept = wanted.get(&table).map(|wanted| level.min(*wanted));
            if kept != Some(level) {
                self.excess.insert(table.clone());
            }
            let Some(kept) = kept else { continue };
            part.insert(&table, kept);
            if is_unedited {
                raise(&mut self.held, table, kept);
            }
        }
    }

    /// Adds each missing grant to the first part with space for it.
    fn place(&mut self, parts: &mut [Part], wanted: &Grants) {
        for (table, level) in wanted {
            if parts.iter().any(|part| part.grants.get(table) == Some(level)) {
                continue;
            }
            let own = parts.iter().position(|it| it.grants.contains_key(table) && it.fits(table));
            let index = own.or_else(|| parts.iter().position(|part| part.fits(table)));
            match index.and_then(|index| parts.get_mut(index)) {
                Some(part) => part.insert(table, *level),
                None => drop(self.unplaced.insert(table.clone())),
            }
        }
    }
}

impl Part {
    fn new(policy: Option<Entity>, arn_start: String) -> Self {
        Self { policy, arn_start, grants: Grants::new(), size: STATEMENTS_SIZE }
    }

    /// The characters that a grant of `table` adds at most. Each ARN has two quotes and a comma, and one ends with `/*`.
    fn growth(&self, table: &str) -> usize {
        let arns = if self.policy.is_some() { 2 } else { 3 };
        let size = arns * (self.arn_start.len() + table.len() + 3) + 2;
        if self.grants.contains_key(table) { 0 } else { size }
    }

    fn fits(&self, table: &str) -> bool {
        let size_max =
            if self.policy.is_some() { MANAGED_SIZE_MAX } else { super::ROLE_INLINE_SIZE_MAX };
        self.size + self.growth(table) <= size_max
    }

    fn insert(&mut self, table: &str, level: Level) {
        self.size += self.growth(table);
        self.grants.insert(table.to_owned(), level);
    }

    /// The documents by the names of their policies. An overflow policy has one.
    fn documents(&self) -> BTreeMap<String, String> {
        let arns = |levels: &[Level], ends: &[&str]| -> BTreeSet<String> {
            let tables = self.grants.iter().filter(|(_, level)| levels.contains(level));
            let start = &self.arn_start;
            tables
                .flat_map(|(table, _)| ends.iter().map(move |end| format!("{start}{table}{end}")))
                .collect()
        };
        let document = |statements: Vec<Option<Value>>| {
            let statements: Vec<Value> = statements.into_iter().flatten().collect();
            (!statements.is_empty())
                .then(|| json!({"Version": "2012-10-17", "Statement": statements}).to_string())
        };
        let with_children = ["", "/*"];
        let allow_at = |level: Level, actions: &[&str], ends: &[&str]| {
            allow(actions, level == Level::Undo, &arns(&[level], ends))
        };
        let all = match &self.policy {
            None => {
                let readable = arns(&[Level::Read, Level::Write, Level::Undo], &with_children);
                let writes = [Level::Write, Level::Undo].map(|it| allow_at(it, &WRITE, &[""]));
                vec![
                    ("read", document(vec![allow(&READ, false, &readable)])),
                    ("write", document(writes.into())),
                ]
            }
            Some(policy) => {
                let both = [READ.as_slice(), &WRITE].concat();
                let statements = vec![
                    allow_at(Level::Read, &READ, &with_children),
                    allow_at(Level::Write, &both, &with_children),
                    allow_at(Level::Undo, &both, &with_children),
                ];
                vec![(policy.name.as_str(), document(statements))]
            }
        };
        all.into_iter().filter_map(|(name, text)| Some((name.to_owned(), text?))).collect()
    }
}

/// Returns a statement for these actions of DynamoDB, or `None` without resources.
pub(super) fn allow(
    actions: &[&str],
    reads_history: bool,
    resources: &BTreeSet<String>,
) -> Option<Value> {
    let mut actions = Vec::from_iter(actions.iter().map(|action| format!("dynamodb:{action}")));
    actions.extend(reads_history.then(|| READ_HISTORY.to_owned()));
    (!resources.is_empty())
        .then(|| json!({"Effect": "Allow", "Action": actions, "Resource": resources}))
}

/// The grants in documents that [`Part::documents`] has written.
fn parse(documents: &[&String]) -> Grants {
    fn list<'a>(value: &'a Value, member: &str) -> impl Iterator<Item = &'a Value> + use<'a> {
        value.get(member).and_then(Value::as_array).into_iter().flatten()
    }
    let mut grants = Grants::new();
    for text in documents {
        // The plan replaces a document that somebody has made unreadable.
        let Ok(document) = serde_json::from_str::<Value>(text) else { continue };
        for statement in list(&document, "Statement") {
            let levels = list(statement, "Action").map(|action| match action.as_str() {
                Some(READ_HISTORY) => Level::Undo,
                Some("dynamodb:PutItem") => Level::Write,
                _ => Level::Read,
            });
            let level = levels.max().unwrap_or(Level::Read);
            let tables =
                list(statement, "Resource").filter_map(|arn| arn.as_str()?.split('/').nth(1));
            tables.for_each(|table| raise(&mut grants, table.to_owned(), level));
        }
    }
    grants
}

fn raise(grants: &mut Grants, table: String, level: Level) {
    let known = grants.entry(table).or_insert(level);
    *known = level.max(*known);
}
