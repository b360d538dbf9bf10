//! `stator sql`: PartiQL statements.

use std::process::ExitCode;

use anyhow::{Result, anyhow, ensure};
use serde_json::{Value, json};
use stator_client::Client;
use stator_exchange::parse_plain_value;
use stator_model::json::{parse_item, write_value};
use stator_model::partiql::{Select, Statement};
use stator_model::{AttributeValue, Item, KeyAttribute};

use super::change::is_failed_condition;
use super::listing::Listing;
use super::no_item;
use crate::config::SqlOptions;
use crate::exit_code::NO;
use crate::output::{counted, say};
use crate::table::Table;

pub(crate) async fn sql(client: &Client, options: SqlOptions) -> Result<ExitCode> {
    match execute(client, options).await {
        Err(error) if is_failed_condition(&error) => {
            say("no item meets the statement's condition");
            Ok(ExitCode::from(NO))
        }
        outcome => outcome.map(|()| ExitCode::SUCCESS),
    }
}

async fn execute(client: &Client, options: SqlOptions) -> Result<()> {
    let SqlOptions { statements, parameters, limit, consistent, output } = options;
    let mut listing = Listing::new(output, limit);
    let [statement] = statements.as_slice() else {
        ensure!(parameters.is_empty(), "--parameter needs a single statement");
        return transact(client, &statements, listing).await;
    };
    let values = parameters.iter().map(|text| parameter(text)).collect::<Result<Vec<_>>>()?;
    let parameters = values.iter().map(wire_value).collect::<Result<Vec<_>>>()?;
    let request = |token: Option<&Value>| {
        json!({
            "Statement": statement,
            "Parameters": (!parameters.is_empty()).then_some(&parameters),
            "ConsistentRead": consistent.then_some(true),
            "NextToken": token,
        })
    };
    // The service judges the statement. One that is not known to be a read is never executed twice.
    let select = match Statement::parse(statement, &values) {
        Ok(Statement::Select(select)) => Some(select),
        _ => None,
    };
    let (mut token, mut has_items) = (None, false);
    while listing.wanted() > 0 {
        let request = request(token.as_ref());
        let page = match select {
            Some(_) => client.read("ExecuteStatement", &request).await?,
            None => client.change("ExecuteStatement", &request).await?,
        };
        let items = items(elements(&page, "Items"))?;
        has_items |= !items.is_empty();
        listing.add(items).await?;
        token = page.get("NextToken").filter(|token| token.is_string()).cloned();
        if token.is_none() {
            break;
        }
    }
    match select {
        // The items are worth showing to a caller who may not describe the table.
        Some(select) => listing.finish(&keys(client, select).await.unwrap_or_default()).await?,
        None if has_items => listing.finish(&[]).await?,
        None => say("1 statement executed"),
    }
    Ok(())
}

async fn transact(client: &Client, statements: &[String], mut listing: Listing) -> Result<()> {
    ensure!(
        statements.iter().all(|text| text.contains(char::is_whitespace)),
        "each statement is one argument: put it in quotes"
    );
    let slots: Value = statements.iter().map(|text| json!({"Statement": text})).collect();
    let answer = client.change("ExecuteTransaction", &json!({"TransactStatements": slots})).await?;
    say(&format!("{} executed", counted(statements.len(), "statement")));
    let items = items(elements(&answer, "Responses").filter_map(|slot| slot.get("Item")))?;
    if items.is_empty() {
        return Ok(());
    }
    listing.add(items).await?;
    listing.finish(&[]).await
}

async fn keys(client: &Client, select: Select) -> Result<Vec<KeyAttribute>> {
    let table = Table::describe(client, select.table).await?;
    Ok([table.key(select.index.as_deref())?.attributes, table.key(None)?.attributes].concat())
}

fn parameter(text: &str) -> Result<AttributeValue> {
    parse_plain_value(text)
        .map_err(|fault| anyhow!(r#"--parameter: {fault}; write a string as '"text"'"#))
}

fn wire_value(value: &AttributeValue) -> Result<Value> {
    let mut json = Vec::new();
    write_value(value, &mut json);
    Ok(serde_json::from_slice(&json)?)
}

fn elements<'v>(answer: &'v Value, member: &str) -> impl Iterator<Item = &'v Value> {
    answer.get(member).and_then(Value::as_array).into_iter().flatten()
}

fn items<'v>(items: impl Iterator<Item = &'v Value>) -> Result<Vec<Item>> {
    items.map(|item| parse_item(item.to_string().as_bytes()).map_err(no_item)).collect()
}
