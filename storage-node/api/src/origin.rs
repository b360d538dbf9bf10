//! Refuses a part of a flood before its requests are verified and parsed (ADR 0066).

use http::request::Parts;
use stator_access::audit_class;
use stator_database::Database;
use stator_kit::sigv4::claimed_key_id;
use stator_model::error::ApiError;
use stator_model::operations::Operation;
use stator_throughput::admission::{Kind, Origin};

use super::guard::Guard;

/// Returns the origin of a request while the node is flooded, and `None` otherwise.
///
/// # Errors
/// ThrottlingException, if requests of this origin are refused.
pub(super) async fn screen(
    guard: &Guard,
    operation: Operation,
    parts: &Parts,
    body: &[u8],
) -> Result<Option<Origin>, ApiError> {
    let is_flooded = |database: &&Database| database.throughput.admission.is_flooded();
    let Some(database) = guard.database().ok().map(AsRef::as_ref).filter(is_flooded) else {
        return Ok(None);
    };
    let (category, read_only) = audit_class(operation);
    // An audit event names the verified caller.
    let name =
        named_table(operation, body).filter(|_| !guard.audit.wants(category, read_only, false));
    let table =
        name.and_then(|name| database.cluster.catalog().current().tables.get(name).cloned());
    let Some(table) = table else { return Ok(None) };
    let origin = Origin::of(claimed_key_id(parts).as_deref(), operation.as_str(), &table);
    let kind = if read_only { Kind::Read } else { Kind::Write };
    database.throughput.admission.screen(&table, kind, origin).await?;
    Ok(Some(origin))
}

/// Returns the first table that a request names, without parsing it. Inside a JSON string, quotes are escaped and so never match.
fn named_table(operation: Operation, body: &[u8]) -> Option<&str> {
    let is_batch = matches!(operation, Operation::BatchGetItem | Operation::BatchWriteItem);
    let (member, punctuation) =
        if is_batch { ("\"RequestItems\"", ":{\"") } else { ("\"TableName\"", ":\"") };
    let body = str::from_utf8(body).ok()?;
    body.match_indices(member).find_map(|(at, _)| {
        let rest = body.get(at + member.len()..)?;
        let name =
            punctuation.chars().try_fold(rest, |rest, it| rest.trim_start().strip_prefix(it))?;
        Some(name.split_once('"')?.0)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_table_is_found_behind_attributes_and_text_that_look_like_its_member() {
        for (operation, body, expected) in [
            (Operation::GetItem, r#"{"TableName":"a","Key":{}}"#, Some("a")),
            (
                Operation::PutItem,
                r#"{"Item": {"TableName": {"S": "b"}}, "TableName": "a"}"#,
                Some("a"),
            ),
            (
                Operation::PutItem,
                r#"{"Item":{"x":{"S":"\"TableName\":\"b\""}},"TableName":"a"}"#,
                Some("a"),
            ),
            (
                Operation::TransactWriteItems,
                r#"{"TransactItems":[{"Put":{"TableName":"a"}}]}"#,
                Some("a"),
            ),
            (Operation::BatchWriteItem, r#"{"RequestItems": {"a": [], "b": []}}"#, Some("a")),
            (Operation::ExecuteStatement, r#"{"Statement":"SELECT * FROM a"}"#, None),
            (Operation::GetItem, r#"{"TableName":"a"#, None),
        ] {
            assert_eq!(named_table(operation, body.as_bytes()), expected, "{body}");
        }
    }
}
