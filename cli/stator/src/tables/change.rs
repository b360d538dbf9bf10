//! `stator create-table`, `update-table` and `delete-table`.

use std::process::ExitCode;

use anyhow::Result;
use serde_json::{Value, json};
use stator_client::Client;
use stator_kit::task::TaskOwner;
use stator_model::ErrorCode;

use super::requests::{self, Step};
use crate::config::{CreateTableOptions, DeleteTableOptions, UpdateTableOptions};
use crate::output::say;
use crate::table::{Description, describe, describe_or_explain};
use crate::{confirm, wait};

pub(crate) async fn create(client: &Client, options: CreateTableOptions) -> Result<ExitCode> {
    run_steps(client, &options.table, requests::create(&options)?).await
}

pub(crate) async fn update(client: &Client, options: UpdateTableOptions) -> Result<ExitCode> {
    let table = &options.table;
    let described = describe_or_explain(client, table).await?;
    let ttl = match options.settings.ttl {
        Some(_) => client.read("DescribeTimeToLive", &json!({"TableName": table})).await?,
        None => Value::Null,
    };
    let ttl = ttl.pointer("/TimeToLiveDescription/AttributeName").and_then(Value::as_str);
    let steps = requests::update(&options, &described, ttl)?;
    if steps.is_empty() {
        say(&format!("table {table} already has these settings"));
    }
    run_steps(client, table, steps).await
}

pub(crate) async fn delete(
    client: &Client,
    options: DeleteTableOptions,
    tasks: &TaskOwner,
) -> Result<ExitCode> {
    let DeleteTableOptions { table, yes } = options;
    let before = describe_or_explain(client, &table).await?;
    if !yes {
        confirm::deletion(&format!("the table {table} with all its items"), client, tasks).await?;
    }
    client.change("DeleteTable", &json!({"TableName": table})).await?;
    let is_gone = async || match describe(client, &table).await {
        Err(error) if error.has_code(ErrorCode::ResourceNotFoundException) => Ok(true),
        // The operator creates the table again if it has a manifest.
        now => Ok(now?.get("TableId") != before.get("TableId")),
    };
    wait::until(&format!("table {table} is deleted"), is_gone).await?;
    say(&format!("table {table} deleted"));
    Ok(ExitCode::SUCCESS)
}

/// Also waits for the table's global indexes.
pub(crate) async fn wait_until_active(client: &Client, table: &str) -> Result<()> {
    let is_active = async || {
        let table = Description::read(&describe_or_explain(client, table).await?)?;
        table.check_accessible()?;
        let indexes = table.indexes().filter_map(|index| index.index_status.as_ref());
        Ok(indexes.chain([&table.table_status]).all(|status| status == "ACTIVE"))
    };
    wait::until(&format!("table {table} is active"), is_active).await
}

async fn run_steps(client: &Client, table: &str, steps: Vec<Step>) -> Result<ExitCode> {
    for Step { operation, request, done } in steps {
        client.change(operation, &request).await?;
        wait_until_active(client, table).await?;
        say(&done);
    }
    Ok(ExitCode::SUCCESS)
}
