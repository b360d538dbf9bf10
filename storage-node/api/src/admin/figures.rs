//! `GET /v1/tables/{name}/hot-keys`, `GET /v1/tables/{name}/advice` and `GET /v1/usage`. They need rights on tables, and no action of the admin API.

use std::slice;
use std::sync::Arc;
use std::time::Duration;

use axum::Json;
use axum::extract::rejection::QueryRejection;
use axum::extract::{Path, Query};
use axum::response::{IntoResponse as _, Response};
use http::StatusCode;
use jiff::Timestamp;
use serde::Deserialize;
use serde_json::{Value, json};
use stator_access::{Authorizer, Facts, Items, Permission};
use stator_catalog::Table;
use stator_database::Database;
use stator_model::error::{ApiError, ErrorCode};
use stator_model::json::item_to_json;
use stator_model::operations::{ContributorInsightsMode, ItemProjection, Operation, Select};
use stator_model::value::Item;
use stator_throughput::hot_keys::{HotKey, HotKeysReport, MINUTES_MAX};
use stator_usage::{DAYS_MAX, DayOfTable};
use tokio::time::Instant;

use super::permission::TableCaller;
use super::{plain, refuse};

const KEYS_MAX: u64 = 100;
/// How long a request waits for the newest catalog. Hot keys matter most when the cluster is in trouble.
const NEWEST_WITHIN: Duration = Duration::from_secs(2);

/// The query string of a request for hot keys.
#[derive(Deserialize)]
pub(super) struct HotKeysQuestion {
    index: Option<String>,
    minutes: Option<u64>,
    limit: Option<u64>,
}

/// The query string of a request for usage.
#[derive(Deserialize)]
pub(super) struct UsageQuestion {
    table: Option<String>,
    days: Option<u64>,
}

/// The caller's rights on one table or index.
struct Rights<'a> {
    authorizer: Authorizer<'a>,
    name: &'a str,
    index: Option<&'a str>,
    table: Option<Arc<Table>>,
}

pub(super) async fn hot_keys(
    caller: TableCaller,
    Path(name): Path<String>,
    question: Result<Query<HotKeysQuestion>, QueryRejection>,
) -> Response {
    let answer = async { hot_keys_of(&caller, &name, parsed(question)?).await };
    answer.await.unwrap_or_else(|error| refused(&error))
}

pub(super) async fn advice(caller: TableCaller, Path(name): Path<String>) -> Response {
    Box::pin(advice_of(&caller, &name)).await.unwrap_or_else(|error| refused(&error))
}

pub(super) async fn usage(
    caller: TableCaller,
    question: Result<Query<UsageQuestion>, QueryRejection>,
) -> Response {
    let answer = async { usage_of(&caller, parsed(question)?).await };
    answer.await.unwrap_or_else(|error| refused(&error))
}

/// Answers with the hot keys of a table or global index. The status is 409 if contributor insights are off.
async fn hot_keys_of(
    caller: &TableCaller,
    name: &str,
    question: HotKeysQuestion,
) -> Result<Response, ApiError> {
    let database = newest(caller).await?;
    let rights = Rights::new(caller, &database, name, question.index.as_deref());
    rights.check(Operation::DescribeContributorInsights, Facts::default())?;
    let Some(table) = &rights.table else {
        return Ok(plain(StatusCode::NOT_FOUND, &format!("there is no table {name}")));
    };
    let index = rights.index.and_then(|name| table.index(name)).filter(|index| !index.is_local);
    if let (Some(index), None) = (rights.index, index) {
        let message = format!("table {name} has no global index {index}");
        return Ok(plain(StatusCode::NOT_FOUND, &message));
    }
    rights.check_reading(&[])?;
    let minutes = within("minutes", question.minutes.unwrap_or(5), MINUTES_MAX)?;
    let limit = within("limit", question.limit.unwrap_or(10), KEYS_MAX)?;
    let Some(report) = database.throughput.hot_keys.report(table, index, minutes).await? else {
        let of_index = rights.index.map(|index| format!("index {index} of ")).unwrap_or_default();
        let message = format!("contributor insights are off for {of_index}table {name}");
        return Ok(plain(StatusCode::CONFLICT, &message));
    };
    Ok(Json(visible(report, &rights, usize::try_from(limit).unwrap_or(0))).into_response())
}

/// Returns `report` as JSON, with at most `limit` keys for each rule.
/// It omits the keys that the caller may not read, because a key is part of an item's data.
fn visible(report: HotKeysReport, rights: &Rights<'_>, limit: usize) -> Value {
    let HotKeysReport { throttled_keys_only, from_millis, to_millis, rules, missing_nodes } =
        report;
    let rules = rules.iter().map(|(kind, name, keys)| {
        let keys =
            keys.iter().filter(|one| rights.check_reading(slice::from_ref(&one.key)).is_ok());
        let keys = keys.take(limit).map(|HotKey { key, sum, error }| {
            let key: Value = serde_json::from_slice(&item_to_json(key)).unwrap_or_default();
            json!({"key": key, "sum": sum, "error": error})
        });
        json!({"name": name, "kind": kind.as_str(), "keys": keys.collect::<Vec<_>>()})
    });
    let mode = match throttled_keys_only {
        true => ContributorInsightsMode::ThrottledKeys,
        false => ContributorInsightsMode::AccessedAndThrottledKeys,
    };
    let mut answer = json!({
        "table": rights.name,
        "mode": mode,
        "from": from_millis,
        "to": to_millis,
        "rules": rules.collect::<Vec<_>>(),
        "missingNodes": missing_nodes,
    });
    if let Some((members, index)) = answer.as_object_mut().zip(rights.index) {
        members.insert("index".to_owned(), json!(index));
    }
    answer
}

/// Answers with the advice for a table. It names a hot key only to a caller who may see it in the hot keys.
async fn advice_of(caller: &TableCaller, name: &str) -> Result<Response, ApiError> {
    let database = newest(caller).await?;
    let rights = Rights::new(caller, &database, name, None);
    rights.check(Operation::DescribeTable, Facts::default())?;
    let Some(table) = &rights.table else {
        return Ok(plain(StatusCode::NOT_FOUND, &format!("there is no table {name}")));
    };
    let may_show = |key: &Item| {
        rights.check(Operation::DescribeContributorInsights, Facts::default()).is_ok()
            && rights.check_reading(slice::from_ref(key)).is_ok()
    };
    Ok(Json(database.throughput.advise(table, may_show).await?).into_response())
}

/// Answers with the daily usage of the tables that the caller may describe, or of the one table in `question`.
async fn usage_of(caller: &TableCaller, question: UsageQuestion) -> Result<Response, ApiError> {
    let database = newest(caller).await?;
    let may_describe = |name: &str| {
        Rights::new(caller, &database, name, None).check(Operation::DescribeTable, Facts::default())
    };
    match &question.table {
        Some(name) => may_describe(name)?,
        None => {
            let action = Operation::ListTables.action();
            caller.authorizer(&database).on_resource(action, "*", Facts::default(), None)?;
        }
    }
    let days = within("days", question.days.unwrap_or(7), DAYS_MAX)?;
    let report = database.usage.report(days).await?;
    let is_shown = |name: &str| {
        question.table.as_deref().is_none_or(|asked| asked == name) && may_describe(name).is_ok()
    };
    let tables = report.days.chunk_by(|one, other| one.table == other.table);
    let shown = tables.filter(|days| days.first().is_some_and(|first| is_shown(&first.table)));
    let days: Vec<_> = shown.flatten().map(day_json).collect();
    if let Some(name) = &question.table
        && days.is_empty()
        && database.cluster.catalog().table(name).is_none()
    {
        return Ok(plain(StatusCode::NOT_FOUND, &format!("there is no table {name}")));
    }
    Ok(Json(json!({"days": days, "missingNodes": report.missing_nodes})).into_response())
}

fn day_json(DayOfTable { table, day, read_units, write_units, bytes }: &DayOfTable) -> Value {
    let seconds = i64::try_from(day * 86_400).unwrap_or(0);
    let day = Timestamp::from_second(seconds).unwrap_or_default().strftime("%Y-%m-%d").to_string();
    json!({"table": table, "day": day, "readUnits": read_units, "writeUnits": write_units, "bytes": bytes})
}

impl<'a> Rights<'a> {
    fn new(
        caller: &'a TableCaller,
        database: &'a Database,
        name: &'a str,
        index: Option<&'a str>,
    ) -> Self {
        let table = database.cluster.catalog().table(name).filter(|table| !table.row.is_hidden());
        Self { authorizer: caller.authorizer(database), name, index, table }
    }

    /// Checks that the caller may run `operation` on the table or index.
    fn check(&self, operation: Operation, facts: Facts<'_>) -> Result<(), ApiError> {
        let permission =
            Permission { action: operation.action(), table: self.name, index: self.index, facts };
        self.authorizer.on_table(&permission, self.table.as_deref().map(Table::rules))
    }

    /// Whether any operation lets the caller read the key attributes of these items.
    fn check_reading(&self, keys: &[Item]) -> Result<(), ApiError> {
        let projection = ItemProjection::default();
        let facts = Facts {
            items: Items::Get(keys, &projection),
            select: Some(Select::SpecificAttributes),
            ..Facts::default()
        };
        let may = |operation| self.check(operation, facts).is_ok();
        if may(Operation::Scan) || (self.index.is_none() && may(Operation::GetItem)) {
            return Ok(());
        }
        self.check(Operation::Query, facts)
    }
}

/// The caller's database, with the newest catalog if a leader answers.
pub(super) async fn newest(caller: &TableCaller) -> Result<Arc<Database>, ApiError> {
    let database = caller.database().await?;
    match database.cluster.barrier(Instant::now() + NEWEST_WITHIN).await {
        Err(error) if database.cluster.catalog().current().version == 0 => Err(error),
        _ => Ok(database),
    }
}

pub(super) fn parsed<T>(question: Result<Query<T>, QueryRejection>) -> Result<T, ApiError> {
    question.map(|Query(question)| question).map_err(|why| ApiError::validation(why.body_text()))
}

/// Returns `value` if it is in `1..=most`, or else a validation error for the parameter `name`.
fn within(name: &str, value: u64, most: u64) -> Result<u64, ApiError> {
    if (1..=most).contains(&value) {
        return Ok(value);
    }
    Err(ApiError::validation(format!("{name} must be between 1 and {most}")))
}

/// Returns `error` as a JSON response. A denied access gets status 403 in place of DynamoDB's status.
pub(super) fn refused(error: &ApiError) -> Response {
    let mut response = refuse(error);
    if error.code == ErrorCode::AccessDeniedException {
        *response.status_mut() = StatusCode::FORBIDDEN;
    }
    response
}
