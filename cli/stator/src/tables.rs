//! `stator tables`: all tables in a list, or one with its indexes. The commands that change tables are in [`change`].

mod change;
mod requests;
mod skipped;

use std::process::ExitCode;

use anyhow::Result;
use serde_json::{Value, json};
use stator_client::Client;
use stator_model::table::{SearchSchemaElementType, VectorIndexDescription};

pub(crate) use self::change::{create, delete, update};
use crate::config::{Capacity, Output, TablesOptions};
use crate::display::time;
use crate::output::{grid, print, print_json, say, size};
use crate::table::{self, Description, Index};

pub(crate) async fn run(client: &Client, options: TablesOptions) -> Result<ExitCode> {
    let TablesOptions { table, output } = options;
    if let Some(name) = table {
        let described = table::describe_or_explain(client, &name).await?;
        if output == Output::Json {
            print_json(&described).await?;
        } else {
            // The rest is worth showing to a caller who may not ask for this.
            let expiry = client.read("DescribeTimeToLive", &json!({"TableName": name})).await;
            let backups =
                client.read("DescribeContinuousBackups", &json!({"TableName": name})).await;
            print(&details(&described, expiry.ok().as_ref(), backups.ok().as_ref())?).await?;
        }
        return Ok(ExitCode::SUCCESS);
    }
    let tables = table::describe_all(client).await?;
    match output {
        Output::Json => print_json(&tables).await?,
        Output::Table if tables.is_empty() => {
            say(&format!("there are no tables in the Region {}", client.region))
        }
        Output::Table => {
            let rows = tables.iter().map(row).collect::<Result<Vec<_>>>()?;
            let heading = ["NAME", "STATUS", "KEY", "INDEXES", "ITEMS", "SIZE", "CAPACITY"];
            print(&grid(&heading, rows)).await?;
        }
    }
    Ok(ExitCode::SUCCESS)
}

fn row(described: &Value) -> Result<Vec<String>> {
    let table = Description::read(described)?;
    if table.table_status.is_empty() {
        return Ok(vec![table.table_name, "no access".to_owned()]);
    }
    Ok(vec![
        table.table_name.clone(),
        table.table_status.clone(),
        table.key(&table.key_schema).shown(),
        (table.indexes().count() + table.vector_indexes.len()).to_string(),
        table.item_count.to_string(),
        size(table.table_size_bytes),
        capacity(described),
    ])
}

fn details(described: &Value, expiry: Option<&Value>, backups: Option<&Value>) -> Result<String> {
    let table = Description::read(described)?;
    let text = |pointer| described.pointer(pointer).and_then(Value::as_str);
    let is_on = |pointer| described.pointer(pointer) == Some(&Value::Bool(true));
    let stream = text("/StreamSpecification/StreamViewType");
    let stream = stream.filter(|_| is_on("/StreamSpecification/StreamEnabled"));
    let expiry = expiry.map_or("unknown", |expiry| {
        let attribute = expiry.pointer("/TimeToLiveDescription/AttributeName");
        attribute.and_then(Value::as_str).unwrap_or("off")
    });
    let protection = if is_on("/DeletionProtectionEnabled") { "on" } else { "off" };
    let created = described.get("CreationDateTime").and_then(Value::as_f64);
    let key = text("/SSEDescription/KMSMasterKeyArn");
    let key = key.unwrap_or("the master key, if the cluster has one");
    let class = text("/TableClassSummary/TableClass").unwrap_or("STANDARD");
    let facts = [
        ("Name", table.table_name.clone()),
        ("Status", table.table_status.clone()),
        ("Key", table.key(&table.key_schema).shown()),
        ("Items", table.item_count.to_string()),
        ("Size", size(table.table_size_bytes)),
        ("Capacity", capacity(described)),
        ("Stream", stream.unwrap_or("off").to_owned()),
        ("Time to live", expiry.to_owned()),
        (
            "Point-in-time recovery",
            backups.and_then(recovery).unwrap_or_else(|| "unknown".to_owned()),
        ),
        ("Deletion protection", protection.to_owned()),
        ("Table class", class.to_owned()),
        ("Encryption key", key.to_owned()),
        ("Created", created.map(time).unwrap_or_default()),
        ("ARN", text("/TableArn").unwrap_or_default().to_owned()),
    ];
    let facts = grid(&[], facts.map(|(name, value)| [format!("{name}:"), value]));
    let index_row = |index: &Index, kind: &str| {
        let projection = index.projection.get("ProjectionType").and_then(Value::as_str);
        [
            index.index_name.clone(),
            kind.to_owned(),
            index.index_status.as_ref().unwrap_or(&table.table_status).clone(),
            table.key(&index.key_schema).shown(),
            projection.unwrap_or_default().to_owned(),
            index.item_count.to_string(),
        ]
    };
    let global = table.global_secondary_indexes.iter().map(|index| index_row(index, "global"));
    let local = table.local_secondary_indexes.iter().map(|index| index_row(index, "local"));
    let indexes: Vec<_> =
        global.chain(local).chain(table.vector_indexes.iter().map(vector_row)).collect();
    if indexes.is_empty() {
        return Ok(facts);
    }
    let heading = ["INDEX", "KIND", "STATUS", "KEY", "PROJECTION", "ITEMS"];
    Ok(format!("{facts}\n{}", grid(&heading, indexes)))
}

fn vector_row(
    VectorIndexDescription { index, index_status, item_count, .. }: &VectorIndexDescription,
) -> [String; 6] {
    let word = |value: &Value| {
        value.get("ProjectionType").unwrap_or(value).as_str().unwrap_or_default().to_owned()
    };
    let mut key = format!(
        "{} ({}, {})",
        index.vector_attribute.attribute_name,
        index.dimensions,
        word(&json!(index.distance_function))
    );
    for element in &index.search_schema {
        let is_hash = element.search_schema_element_type == SearchSchemaElementType::Hash;
        key +=
            &format!(", {} ({})", element.attribute_name, if is_hash { "hash" } else { "filter" });
    }
    [
        index.index_name.clone(),
        "vector".to_owned(),
        word(&json!(index_status)),
        key,
        word(&json!(index.projection)),
        item_count.to_string(),
    ]
}

fn recovery(backups: &Value) -> Option<String> {
    let recovery =
        backups.pointer("/ContinuousBackupsDescription/PointInTimeRecoveryDescription")?;
    let at = |name| recovery.get(name).and_then(Value::as_f64).map(time);
    Some(match (at("EarliestRestorableDateTime"), at("LatestRestorableDateTime")) {
        _ if recovery.get("PointInTimeRecoveryStatus")? != "ENABLED" => "off".to_owned(),
        (Some(earliest), Some(latest)) => format!("from {earliest} to {latest}"),
        _ => "on, but not restorable yet".to_owned(),
    })
}

fn capacity(described: &Value) -> String {
    match requests::capacity_of(described) {
        Capacity::OnDemand => {
            let most = |kind: &str, unit: &str| {
                let pointer = format!("/OnDemandThroughput/Max{kind}RequestUnits");
                Some(format!(", at most {} {unit}", described.pointer(&pointer)?.as_u64()?))
            };
            let limits = [most("Read", "RCU"), most("Write", "WCU")];
            limits.into_iter().flatten().fold("on demand".to_owned(), |text, limit| text + &limit)
        }
        Capacity::Provisioned { read, write } => format!("{read} RCU, {write} WCU"),
    }
}
