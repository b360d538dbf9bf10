//! The checks of a resource policy's document.
//!
//! Source: developer guide, "DynamoDB API operations supported by resource-based policies", and the policies that the
//! guides of Glue, Redshift and global tables require. Where these leave something open, the policy is accepted.

use serde_json::{Map, Value};

use crate::error::ApiError;
use crate::operations::name::{Operation, Service};

/// The kind of resource that a policy belongs to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum PolicyResource {
    /// A table and its indexes.
    Table,
    /// A stream of a table.
    Stream,
}

/// Operations that are not about one table but about all tables, backups or imports. The operations of DynamoDB
/// Streams are not about a table either.
const NOT_ON_A_TABLE: [Operation; 13] = [
    Operation::CreateTable,
    Operation::DeleteBackup,
    Operation::DescribeBackup,
    Operation::DescribeEndpoints,
    Operation::DescribeImport,
    Operation::DescribeLimits,
    Operation::ImportTable,
    Operation::ListBackups,
    Operation::ListExports,
    Operation::ListGlobalTables,
    Operation::ListImports,
    Operation::ListTables,
    Operation::RestoreTableFromBackup,
];

/// The operations that a policy on a stream can allow.
const ON_A_STREAM: [Operation; 6] = [
    Operation::DescribeStream,
    Operation::GetRecords,
    Operation::GetShardIterator,
    Operation::DeleteResourcePolicy,
    Operation::GetResourcePolicy,
    Operation::PutResourcePolicy,
];

/// Actions that a policy on a table can allow and that are not operations.
const FURTHER_ACTIONS: [&str; 15] = [
    "AssociateTableReplica",
    "ConditionCheckItem",
    "CreateTableReplica",
    "DeleteTableReplica",
    "DisassociateTableReplica",
    "InjectError",
    "PartiQLDelete",
    "PartiQLInsert",
    "PartiQLSelect",
    "PartiQLUpdate",
    "ReadDataForReplication",
    "ReplicateSettings",
    "StartAwsBackupJob",
    "UpdateGlobalTableVersion",
    "WriteDataForReplication",
];

/// The services that a policy can name, without their domain.
const SERVICES: [&str; 3] = ["glue", "redshift", "replication.dynamodb"];

/// U+FEFF, and its bytes in UTF-8 and UTF-16 as a client decodes them with a Windows code page.
const BYTE_ORDER_MARKS: [&str; 4] =
    ["\u{feff}", "\u{ef}\u{bb}\u{bf}", "\u{ff}\u{fe}", "\u{fe}\u{ff}"];

/// Checks a policy: it must have one `Statement` or several, each with all required members, with callers that can
/// exist and are not everybody, and with actions that the resource has.
///
/// # Errors
/// A ValidationException with the service's reason.
pub(super) fn check(policy: &str, resource: PolicyResource) -> Result<(), ApiError> {
    let document = parse(policy).map_err(invalid)?;
    let statements = statements(policy, &document).map_err(invalid)?;
    for statement in statements {
        check_fields(statement).map_err(invalid)?;
    }
    for statement in statements {
        check_principal(statement)?;
    }
    if statements.iter().any(is_public) {
        return Err(invalid(
            "The policy grants public access, which is blocked. Name principals or add a condition"
                .to_owned(),
        ));
    }
    let mut refused: Vec<String> = Vec::new();
    for action in statements.iter().flat_map(|statement| texts(statement.get("Action"))) {
        let quoted = format!("\"{action}\"");
        if !is_action(action, resource) && !refused.contains(&quoted) {
            refused.push(quoted);
        }
    }
    if refused.is_empty() {
        return Ok(());
    }
    let refused = refused.join(", ");
    Err(invalid(format!("The following action names are invalid: {refused}")))
}

fn invalid(why: String) -> ApiError {
    ApiError::invalid_parameter(format!("Invalid policy document: {why}"))
}

fn parse(policy: &str) -> Result<Map<String, Value>, String> {
    match serde_json::from_str(policy) {
        Ok(Value::Object(document)) => Ok(document),
        Ok(Value::Null) => Err("This text appears not to be a policy".into()),
        _ if BYTE_ORDER_MARKS.iter().any(|mark| policy.starts_with(mark)) => {
            Err("The policy begins with a byte-order mark; save it as UTF-8 without one".into())
        }
        _ => Err("This policy contains invalid Json".into()),
    }
}

fn statements<'d>(policy: &str, document: &'d Map<String, Value>) -> Result<&'d [Value], String> {
    match document.get("Statement") {
        Some(Value::Array(statements)) if statements.is_empty() => {
            Err("Could not parse the policy: Statement is empty!".into())
        }
        Some(Value::Array(statements)) => Ok(statements),
        Some(one) => Ok(std::slice::from_ref(one)),
        // The service's parser reports the end of the text.
        None => {
            let line = policy.lines().count();
            let column = policy.lines().last().map_or(0, |last| last.chars().count()) + 1;
            Err(format!("Syntax error at position ({line},{column})"))
        }
    }
}

fn check_fields(statement: &Value) -> Result<(), String> {
    for (field, negation) in [
        ("Effect", "Effect"),
        ("Principal", "NotPrincipal"),
        ("Action", "NotAction"),
        ("Resource", "NotResource"),
    ] {
        let given = statement.get(field).or_else(|| statement.get(negation));
        if given.is_none() {
            return Err(format!("Missing required field {field}"));
        }
    }
    let effect = statement.get("Effect").and_then(Value::as_str);
    if !matches!(effect, Some("Allow" | "Deny")) {
        return Err("Effect must be Allow or Deny".to_owned());
    }
    let is_plain = |sid: &Value| {
        let sid = sid.as_str();
        sid.is_some_and(|sid| sid.bytes().all(|byte| byte.is_ascii_alphanumeric()))
    };
    if !statement.get("Sid").is_none_or(is_plain) {
        return Err("Statement IDs (SID) must be alpha-numeric".to_owned());
    }
    Ok(())
}

/// Whether a statement allows everybody. Conditions are not evaluated: a statement with any condition does not count.
///
/// Source: developer guide, "Blocking public access with resource-based policies in DynamoDB".
fn is_public(statement: &Value) -> bool {
    let principal = statement.get("Principal");
    let by_account = principal.and_then(|given| given.get("AWS"));
    let has_condition = |condition: &Value| condition.as_object().is_some_and(|c| !c.is_empty());
    statement.get("Effect").and_then(Value::as_str) == Some("Allow")
        && texts(principal).chain(texts(by_account)).any(|name| name == "*")
        && !statement.get("Condition").is_some_and(has_condition)
}

/// Checks the callers: `*`, or accounts, users, roles and services by name.
fn check_principal(statement: &Value) -> Result<(), ApiError> {
    let principal = statement.get("Principal");
    let named = |kind: &str| texts(principal.and_then(|given| given.get(kind)));
    if !texts(principal).chain(named("AWS")).all(is_caller) {
        return Err(ApiError::invalid_parameter("Invalid principal in policy document."));
    }
    let is_service = |name: &str| {
        let name = name.strip_suffix(".cn").unwrap_or(name);
        let service = name.strip_suffix(".amazonaws.com");
        service.is_some_and(|service| SERVICES.contains(&service))
    };
    if !named("Service").all(is_service) {
        return Err(invalid("Policy contains invalid service principal".to_owned()));
    }
    Ok(())
}

/// Whether this can be a caller: `*`, the number of an account, an ARN, or the id with which the service replaces an
/// ARN.
fn is_caller(name: &str) -> bool {
    let is_id = |byte: u8| byte.is_ascii_uppercase() || byte.is_ascii_digit();
    name == "*" || name.starts_with("arn:") || (name.len() >= 12 && name.bytes().all(is_id))
}

/// Whether the resource has an action of this name; upper and lower case are the same. Patterns are accepted.
fn is_action(action: &str, resource: PolicyResource) -> bool {
    let is_pattern = |text: &str| text.contains(['*', '?']);
    let Some((service, name)) = action.split_once(':') else {
        return action == "*";
    };
    if is_pattern(service) || !service.eq_ignore_ascii_case("dynamodb") {
        return is_pattern(service);
    }
    let operation =
        Operation::ALL.iter().find(|operation| operation.as_str().eq_ignore_ascii_case(name));
    let is_known = match (resource, operation) {
        (PolicyResource::Table, Some(operation)) => {
            operation.service() == Service::DynamoDb && !NOT_ON_A_TABLE.contains(operation)
        }
        (PolicyResource::Table, None) => {
            FURTHER_ACTIONS.iter().any(|action| action.eq_ignore_ascii_case(name))
        }
        (PolicyResource::Stream, Some(operation)) => ON_A_STREAM.contains(operation),
        (PolicyResource::Stream, None) => false,
    };
    is_known || is_pattern(name)
}

/// The strings of a member that is one string or a list of strings.
fn texts(value: Option<&Value>) -> impl Iterator<Item = &str> {
    let values = match value {
        Some(Value::Array(values)) => values.as_slice(),
        Some(one) => std::slice::from_ref(one),
        None => &[],
    };
    values.iter().filter_map(Value::as_str)
}
