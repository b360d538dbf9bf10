//! `stator backup`, `backups`, `delete-backup` and `restore`.

use std::process::ExitCode;

use anyhow::{Context as _, Result, bail};
use jiff::Timestamp;
use serde::Deserialize;
use serde_json::{Value, json};
use stator_client::Client;
use stator_kit::task::TaskOwner;

use crate::config::{BackupOptions, BackupsOptions, DeleteBackupOptions, Output, RestoreOptions};
use crate::display::time;
use crate::output::{grid, print, print_json, say, size};
use crate::{confirm, wait};

pub(crate) async fn create(client: &Client, options: BackupOptions) -> Result<ExitCode> {
    let BackupOptions { table, name, no_wait } = options;
    let now = Timestamp::try_from(client.clock.now())?.strftime("%Y%m%dT%H%M%SZ").to_string();
    // A name has at most 255 characters.
    let name = name.unwrap_or_else(|| format!("{table:.238}-{now}"));
    let created =
        client.change("CreateBackup", &json!({"TableName": table, "BackupName": name})).await?;
    let arn = created.pointer("/BackupDetails/BackupArn").and_then(Value::as_str);
    let arn = arn.context("CreateBackup returned no ARN")?;
    if !no_wait {
        let is_available = async || {
            let backup: Value = client.read("DescribeBackup", &json!({"BackupArn": arn})).await?;
            match text(&backup, "/BackupDescription/BackupDetails/BackupStatus") {
                "CREATING" => Ok(false),
                "AVAILABLE" => Ok(true),
                status => bail!("its status is {status:?}"),
            }
        };
        let goal = format!("backup {name} is available");
        wait::until(&goal, is_available).await?;
        say(&goal);
    }
    print(&format!("{arn}\n")).await?;
    Ok(ExitCode::SUCCESS)
}

pub(crate) async fn list(client: &Client, options: BackupsOptions) -> Result<ExitCode> {
    let backups = summaries(client, options.table.as_deref()).await?;
    match options.output {
        Output::Json => print_json(&backups).await?,
        Output::Table if backups.is_empty() => {
            let of = options.table.map(|table| format!(" of {table}")).unwrap_or_default();
            say(&format!("there are no backups{of} in the Region {}", client.region));
        }
        Output::Table => print(&shown(&backups)).await?,
    }
    Ok(ExitCode::SUCCESS)
}

pub(crate) async fn delete(
    client: &Client,
    options: DeleteBackupOptions,
    tasks: &TaskOwner,
) -> Result<ExitCode> {
    let DeleteBackupOptions { backup, yes } = options;
    let arn = arn_of(client, &backup).await?;
    if !yes {
        confirm::deletion(&format!("the backup {arn}"), client, tasks).await?;
    }
    client.change("DeleteBackup", &json!({"BackupArn": arn})).await?;
    say(&format!("backup {backup} deleted"));
    Ok(ExitCode::SUCCESS)
}

pub(crate) async fn restore(client: &Client, options: RestoreOptions) -> Result<ExitCode> {
    let RestoreOptions { new_table, backup, from, at, no_wait } = options;
    let answer = if let Some(backup) = backup {
        let arn = arn_of(client, &backup).await?;
        let request = json!({"TargetTableName": new_table, "BackupArn": arn});
        client.change("RestoreTableFromBackup", &request).await?
    } else {
        let request = json!({
            "TargetTableName": new_table,
            "SourceTableName": from,
            "RestoreDateTime": at,
            "UseLatestRestorableTime": at.is_none().then_some(true),
        });
        client.change("RestoreTableToPointInTime", &request).await?
    };
    let at =
        answer.pointer("/TableDescription/RestoreSummary/RestoreDateTime").and_then(Value::as_f64);
    let as_of = at.map(|at| format!(" as of {}", time(at))).unwrap_or_default();
    if no_wait {
        say(&format!("table {new_table} is being restored{as_of}"));
    } else {
        wait::until_active(client, &new_table).await?;
        say(&format!("table {new_table} restored{as_of}"));
    }
    Ok(ExitCode::SUCCESS)
}

async fn arn_of(client: &Client, backup: &str) -> Result<String> {
    if backup.starts_with("arn:") {
        return Ok(backup.to_owned());
    }
    let mut backups = summaries(client, None).await?;
    backups.retain(|summary| text(summary, "/BackupName") == backup);
    match backups.as_slice() {
        [] => bail!(
            "there is no backup {backup:?} in the Region {}; the command `backups` lists them",
            client.region
        ),
        [only] => Ok(text(only, "/BackupArn").to_owned()),
        several => bail!(
            "several backups have this name; give the ARN of one\n{}",
            shown(several).trim_end()
        ),
    }
}

/// Oldest first, with the system backups of deleted tables.
async fn summaries(client: &Client, table: Option<&str>) -> Result<Vec<Value>> {
    #[derive(Deserialize)]
    #[serde(rename_all = "PascalCase")]
    struct Page {
        backup_summaries: Vec<Value>,
        last_evaluated_backup_arn: Option<String>,
    }
    let (mut backups, mut after) = (Vec::new(), None);
    loop {
        let request =
            json!({"TableName": table, "BackupType": "ALL", "ExclusiveStartBackupArn": after});
        let page: Page = client.read("ListBackups", &request).await?;
        backups.extend(page.backup_summaries);
        after = page.last_evaluated_backup_arn;
        if after.is_none() {
            backups.sort_by(|a, b| created(a).total_cmp(&created(b)));
            return Ok(backups);
        }
    }
}

fn shown(backups: &[Value]) -> String {
    let row = |backup: &Value| {
        let cell = |pointer| text(backup, pointer).to_owned();
        let size = backup.get("BackupSizeBytes").and_then(Value::as_u64).map(size);
        [
            cell("/BackupName"),
            cell("/TableName"),
            cell("/BackupStatus"),
            time(created(backup)),
            size.unwrap_or_default(),
            cell("/BackupArn"),
        ]
    };
    grid(&["NAME", "TABLE", "STATUS", "CREATED", "SIZE", "ARN"], backups.iter().map(row))
}

fn created(backup: &Value) -> f64 {
    backup.get("BackupCreationDateTime").and_then(Value::as_f64).unwrap_or_default()
}

fn text<'v>(value: &'v Value, pointer: &str) -> &'v str {
    value.pointer(pointer).and_then(Value::as_str).unwrap_or_default()
}
