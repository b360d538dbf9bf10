//! `GET /v1/tables/{name}/versions`. Old values are data, so the caller needs `ReadHistory` and the right to read the items now.

use std::sync::Arc;

use axum::Json;
use axum::extract::rejection::QueryRejection;
use axum::extract::{Path, Query};
use axum::response::{IntoResponse as _, Response};
use http::StatusCode;
use serde_json::{Value, json};
use stator_access::{Authorizer, Facts, NeedsPermission};
use stator_admin_api::VersionsRequest;
use stator_catalog::Table;
use stator_model::error::ApiError;
use stator_model::json::{item_to_json, parse_item};
use stator_model::operations::{GetItemRequest, ScanRequest};
use stator_model::value::Item;

use super::figures::{newest, parsed, refused};
use super::permission::{Permission, TableCaller};
use super::plain;

pub(super) async fn versions(
    caller: TableCaller,
    Path(name): Path<String>,
    request: Result<Query<VersionsRequest>, QueryRejection>,
) -> Response {
    let answer = async { page_of(&caller, &name, parsed(request)?).await };
    Box::pin(answer).await.unwrap_or_else(|error| refused(&error))
}

async fn page_of(
    caller: &TableCaller,
    name: &str,
    request: VersionsRequest,
) -> Result<Response, ApiError> {
    let VersionsRequest { from, to, key, after } = request;
    let key = key.map(|json| parse_item(json.as_bytes())).transpose()?;
    let database = newest(caller).await?;
    let table = database.cluster.catalog().table(name).filter(|table| !table.row.is_hidden());
    authorize(&caller.authorizer(&database), name, table.as_deref(), key.as_ref())?;
    let Some(table) = table else {
        return Ok(plain(StatusCode::NOT_FOUND, &format!("there is no table {name}")));
    };
    let key = key.map(|key| table.key_schema.key_from_map(&key)).transpose()?;
    let page =
        Arc::clone(&database.backups).versions(table, (from, to), key, after.as_deref()).await?;
    Ok(Json(page).into_response())
}

/// Checks `ReadHistory`, and the permission of a GetItem of the whole item, or without a key that of a Scan of whole items.
fn authorize(
    authorizer: &Authorizer<'_>,
    name: &str,
    table: Option<&Table>,
    key: Option<&Item>,
) -> Result<(), ApiError> {
    let rules = table.map(Table::rules);
    let action = Permission::ReadHistory.action();
    let history =
        stator_access::Permission { action, table: name, index: None, facts: Facts::default() };
    authorizer.on_table(&history, rules)?;
    let Some(key) = key else {
        let scan = ScanRequest::parse(json!({"TableName": name}).to_string().as_bytes())?;
        return scan.permissions().try_for_each(|needed| authorizer.on_table(&needed, rules));
    };
    let key: Value = serde_json::from_slice(&item_to_json(key))
        .map_err(|error| ApiError::validation(error.to_string()))?;
    let get = GetItemRequest::parse(json!({"TableName": name, "Key": key}).to_string().as_bytes())?;
    get.permissions().try_for_each(|needed| authorizer.on_table(&needed, rules))
}
