//! `stator get`, `put`, `update`, `delete`, `query`, `scan`, `sql`, `history` and `undo`.

mod bulk;
mod change;
mod expression;
mod file;
mod history;
mod list;
mod listing;
mod search;
mod shown;
mod sql;
mod typed;
mod versions;
mod when;

use std::path::Path;
use std::process::ExitCode;

use anyhow::{Context as _, Result, anyhow};
use serde::Deserialize;
use serde_json::value::RawValue;
use serde_json::{Map, Value, json};
use stator_client::{CallError, Client, RetryPolicy};
use stator_kit::text::Encoding;
use stator_model::json::{item_to_json, parse_item};
use stator_model::{ApiError, ErrorCode, Item};

pub(crate) use self::bulk::{delete_many, undo, update_many};
pub(crate) use self::change::{delete, update};
use self::file::Input;
pub(crate) use self::history::history;
pub(crate) use self::list::{query, scan};
pub(crate) use self::search::search;
pub(crate) use self::sql::sql;
use crate::config::{GetOptions, ItemOutput, PutOptions};
use crate::display::plain;
use crate::exit_code::NO;
use crate::output::{counted, print, say};
use crate::table::Table;
use crate::target::Target;

type Request = Map<String, Value>;

pub(crate) async fn get(target: &Target, options: GetOptions) -> Result<ExitCode> {
    #[derive(Deserialize)]
    #[serde(rename_all = "PascalCase")]
    struct Answer {
        item: Option<Box<RawValue>>,
    }

    let GetOptions { table, key: words, file, consistent, output } = options;
    let input = match file {
        Some(path) => Some(Input::read(path, Encoding::Unicode, &target.tasks).await?),
        None => Input::of_words(&words),
    };
    let link = target.link(RetryPolicy::Short).await?;
    let table = Table::describe(&link.api, table).await?;
    let key = whole_key(input, &words, &table)?;
    let request =
        json!({"TableName": table.name, "Key": wire(&key)?, "ConsistentRead": consistent});
    let Answer { item } = link.api.read("GetItem", &request).await?;
    let Some(item) = item else {
        say(&format!("{} has no item {}", table.name, plain(&key)));
        return Ok(ExitCode::from(NO));
    };
    print_item(item.get(), &table, output).await
}

async fn print_item(json: &str, table: &Table, output: ItemOutput) -> Result<ExitCode> {
    let item = parse_item(json.as_bytes()).map_err(no_item)?;
    match output {
        ItemOutput::Table => print(&shown::attributes(&item, &table.key(None)?.attributes)).await?,
        _ => print(&shown::line(&item, output)).await?,
    }
    Ok(ExitCode::SUCCESS)
}

fn whole_key(input: Option<Input>, words: &[String], table: &Table) -> Result<Item> {
    let schema = table.key(None)?;
    let given = match input {
        Some(input) => input.key(&table.keys, &table.name)?,
        None => typed::key(words, &schema, schema.attributes.len())?,
    };
    key_of(&given, table)
}

/// Checks all items before it writes the first one.
pub(crate) async fn put(target: &Target, options: PutOptions) -> Result<ExitCode> {
    let PutOptions { table, item: words, file, windows_1252, if_absent } = options;
    let encoding = if windows_1252 { Encoding::Windows1252 } else { Encoding::Unicode };
    let is_piped = words.is_empty() || words == ["-"];
    let input = match file.or_else(|| is_piped.then(|| Path::new("-").to_owned())) {
        Some(path) => Some(Input::read(path, encoding, &target.tasks).await?),
        None => Input::of_words(&words),
    };
    let link = target.link(RetryPolicy::Short).await?;
    let table = Table::describe(&link.api, table).await?;
    let items = match input {
        Some(input) => input.items(&table.keys, &table.name)?,
        None => vec![typed::item(&words, &table.keys)?],
    };
    if let [item] = items.as_slice() {
        key_of(item, &table)?;
    }
    let (mut written, mut kept) = (0_u64, 0_u64);
    for item in &items {
        let mut outcome = write(&link.api, &table, item, if_absent).await;
        if items.len() > 1 {
            let at = written + kept + 1;
            outcome = outcome.with_context(|| format!("stopped at item {at} of {}", items.len()));
        }
        if outcome? {
            written += 1;
        } else {
            kept += 1;
            say(&format!("{} already has {}", table.name, plain(&key_of(item, &table)?)));
        }
    }
    say(&format!("{} written", counted(written, "item")));
    Ok(if kept == 0 { ExitCode::SUCCESS } else { ExitCode::from(NO) })
}

/// Returns whether the item was written.
async fn write(client: &Client, table: &Table, item: &Item, if_absent: bool) -> Result<bool> {
    let (name, item) = (&table.name, wire(item)?);
    let outcome = if if_absent {
        let request = json!({
            "TableName": name,
            "Item": item,
            "ConditionExpression": "attribute_not_exists(#key)",
            "ExpressionAttributeNames": {"#key": table.keys.key_schema.partition_key.name},
        });
        // A retry could find the item of the first attempt, and report it as somebody else's.
        client.call_once("PutItem", request.to_string().into()).await
    } else {
        client.call("PutItem", json!({"TableName": name, "Item": item}).to_string().into()).await
    };
    match outcome {
        Ok(_) => Ok(true),
        Err(error) if error.has_code(ErrorCode::ConditionalCheckFailedException) => Ok(false),
        Err(error)
            if matches!(error, CallError::Unreachable { .. })
                || error.has_code(ErrorCode::InternalServerError) =>
        {
            Err(anyhow::Error::new(error).context("it is unknown whether the item was written"))
        }
        Err(error) => Err(error.into()),
    }
}

/// The key attributes of an item that the table would take.
fn key_of(item: &Item, table: &Table) -> Result<Item> {
    let schema = table.key(None)?.shown();
    let key = table.keys.check(item);
    let key = key.map_err(|fault| anyhow!("{fault}; the key of {} is {schema}", table.name))?;
    Ok(key.to_item(&table.keys.key_schema))
}

/// DynamoDB JSON has its numbers in strings, so they keep their digits.
fn wire(item: &Item) -> Result<Value> {
    Ok(serde_json::from_slice(&item_to_json(item))?)
}

fn no_item(error: ApiError) -> anyhow::Error {
    anyhow!("the service sent an invalid item: {}", error.message.unwrap_or_default())
}
