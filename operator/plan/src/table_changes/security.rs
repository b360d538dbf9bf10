//! Compares the resource policies and the key of a table with its manifest.

use super::{ServiceTable, TableChange};
use crate::{crd::TableSpec, diff::is_same_json};

pub(super) fn next_change(spec: &TableSpec, table: &ServiceTable) -> Option<TableChange> {
    next_policy(spec, table).or_else(|| key_change(spec, table))
}

/// Possible while the table is busy: a revocation must not wait for a backfill.
pub fn next_policy(spec: &TableSpec, table: &ServiceTable) -> Option<TableChange> {
    policy_change(spec.resource_policy.as_deref(), Some(&table.arn), table.policy.as_deref())
        .or_else(|| {
            policy_change(
                spec.stream_policy(),
                table.latest_stream_arn.as_ref(),
                table.stream_policy.as_deref(),
            )
        })
}

fn policy_change(
    wanted: Option<&str>,
    arn: Option<&String>,
    live: Option<&str>,
) -> Option<TableChange> {
    let (wanted, arn) = (wanted?.trim(), arn?.clone());
    (!is_same_json(wanted, live?)).then(|| TableChange::Policy { arn, policy: wanted.to_owned() })
}

/// DescribeTable shows only the ARN of a key. [`renamed_key`] covers its other names.
fn key_change(spec: &TableSpec, table: &ServiceTable) -> Option<TableChange> {
    spec.sse_specification.as_ref()?.enabled?;
    let differs = match (spec.key_name(), &table.key_arn) {
        // Only ids are compared: the ARN of a Vault key always shows the cluster's Region and account.
        (Some(name), Some(arn)) => name.split_once(":key/").is_some_and(|(_, id)| !has_id(arn, id)),
        (name, arn) => name.is_some() != arn.is_some(),
    };
    differs.then(|| TableChange::Key(spec.key_name().map(str::to_owned)))
}

/// The change for a manifest that names another key than the one that the operator has `applied`.
/// A restored or adopted table has none, and may be under any key.
pub fn renamed_key(
    spec: &TableSpec,
    table: &ServiceTable,
    applied: Option<&str>,
) -> Option<TableChange> {
    let (name, arn) = (spec.key_name()?, table.key_arn.as_deref()?);
    let is_same = Some(name) == applied || name == arn || has_id(arn, name);
    (!is_same).then(|| TableChange::Key(Some(name.to_owned())))
}

fn has_id(arn: &str, id: &str) -> bool {
    arn.ends_with(&format!(":key/{id}"))
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, from_value, json};

    use super::*;

    const ARN: &str = "arn:aws:kms:r:0:key/one";

    #[test]
    fn a_policy_is_compared_as_json_and_deleted_by_an_empty_one() {
        let change = |wanted: Option<&str>, live: &str| {
            let spec =
                TableSpec { resource_policy: wanted.map(str::to_owned), ..TableSpec::default() };
            next_change(
                &spec,
                &ServiceTable { policy: Some(live.to_owned()), ..ServiceTable::default() },
            )
        };
        let set = |policy: &str| {
            Some(TableChange::Policy { arn: String::new(), policy: policy.to_owned() })
        };
        assert_eq!(change(Some("{ }\n"), "{}"), None);
        assert_eq!(change(None, "{}"), None);
        assert_eq!(change(Some(" "), ""), None);
        assert_eq!(change(Some("{}"), ""), set("{}"));
        assert_eq!(change(Some(""), "{}"), set(""));
    }

    #[test]
    fn an_alias_converges_and_another_alias_is_applied() {
        let change = |sse: Value, live: Option<&str>| {
            let spec =
                TableSpec { sse_specification: from_value(sse).unwrap(), ..TableSpec::default() };
            let table =
                ServiceTable { key_arn: live.map(str::to_owned), ..ServiceTable::default() };
            next_change(&spec, &table).or_else(|| renamed_key(&spec, &table, Some("alias/a")))
        };
        let named = |name: &str| json!({"enabled": true, "kmsMasterKeyID": name});
        let set = |name: &str| Some(TableChange::Key(Some(name.to_owned())));
        for same in [named("alias/a"), named(ARN), named("one"), Value::Null] {
            assert_eq!(change(same, Some(ARN)), None);
        }
        assert_eq!(change(named("alias/b"), Some(ARN)), set("alias/b"));
        assert_eq!(change(json!({"enabled": true}), None), set("alias/aws/dynamodb"));
        assert_eq!(change(json!({"enabled": false}), Some(ARN)), Some(TableChange::Key(None)));
    }
}
