//! `stator create-table`, `update-table` and `delete-table`.

use std::process::ExitCode;

use anyhow::{Result, bail};
use serde_json::{Value, json};
use stator_client::Client;
use stator_kit::task::TaskOwner;
use stator_model::ErrorCode;

use super::requests::{self, Step};
use super::skipped;
use crate::config::{CreateTableOptions, DeleteTableOptions, UpdateTableOptions};
use crate::output::{harmless, say};
use crate::table::{describe, describe_or_explain, replication_problem};
use crate::target::Link;
use crate::{confirm, global_tables, wait};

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
    let code = run_steps(client, table, steps).await?;
    for new in &options.settings.vector_index {
        match skipped::note(client, table, &new.index).await {
            Ok(note) => note.iter().for_each(|note| say(&format!("note: {note}"))),
            Err(error) => {
                say(&format!("note: cannot count the items that the index skips: {error:#}"))
            }
        }
    }
    Ok(code)
}

pub(crate) async fn delete(
    link: &Link,
    options: DeleteTableOptions,
    tasks: &TaskOwner,
) -> Result<ExitCode> {
    let (DeleteTableOptions { table, yes }, client) = (options, &link.api);
    let before = describe_or_explain(client, &table).await?;
    if !yes {
        confirm::deletion(&format!("the table {table} with all its items"), client, tasks).await?;
    }
    client.change("DeleteTable", &json!({"TableName": table})).await?;
    let is_gone = async || match describe(client, &table).await {
        Err(error) if error.has_code(ErrorCode::ResourceNotFoundException) => Ok(true),
        // The operator creates the table again if it has a manifest.
        Ok(now) if now.get("TableId") != before.get("TableId") => Ok(true),
        Ok(now) => {
            if replication_problem(&now).is_some() {
                check_draining(link, &table, &now).await?;
            }
            Ok(false)
        }
        Err(error) => Err(error.into()),
    };
    wait::until(&format!("table {table} is deleted"), is_gone).await?;
    say(&format!("table {table} deleted"));
    Ok(ExitCode::SUCCESS)
}

/// Fails if a deleted replica cannot hand its writes to the other Regions.
async fn check_draining(link: &Link, table: &str, described: &Value) -> Result<()> {
    let problem = match global_tables::table_status(&link.admin, table).await {
        Ok(status) => status.and_then(|status| status.problem),
        Err(_) => replication_problem(described)
            .map(|problem| format!("{problem}; see `stator replica status {table}`")),
    };
    problem.map_or(Ok(()), |problem| bail!("the table stays DELETING: {}", harmless(&problem)))
}

async fn run_steps(client: &Client, table: &str, steps: Vec<Step>) -> Result<ExitCode> {
    for Step { operation, request, done } in steps {
        client.change(operation, &request).await?;
        wait::until_active(client, table).await?;
        say(&done);
    }
    Ok(ExitCode::SUCCESS)
}
