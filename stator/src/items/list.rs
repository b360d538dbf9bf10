//! `stator query` and `stator scan`: many items, page by page.

use std::process::ExitCode;

use anyhow::{Result, bail};
use serde::Deserialize;
use serde_json::value::RawValue;
use serde_json::{Map, Value, json};
use stator_model::json::parse_items;
use stator_model::{Item, item_size_bytes};

use super::file::Input;
use super::{no_item, shown, typed, wire};
use crate::client::Client;
use crate::config::{ItemOutput, ListOptions, QueryOptions, ScanOptions, SortKeyOptions};
use crate::output::{counted, print, say, terminal_width};
use crate::table::{Key, Table};

const TABLE_ITEMS_DEFAULT: u64 = 100;
/// A table is printed when all its items are known. JSON is printed page by page, and has no such limit.
const TABLE_BYTES_MAX: usize = 64 << 20;
/// `Limit` of the API is an integer of 32 bits, and no page has more items than this.
const PAGE_ITEMS_MAX: u64 = 1 << 20;

type Request = Map<String, Value>;

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Page {
    items: Box<RawValue>,
    last_evaluated_key: Option<Value>,
}

pub(crate) async fn query(client: &Client, options: QueryOptions) -> Result<ExitCode> {
    let QueryOptions { table, key: words, sort_key, descending, list } = options;
    let table = Table::describe(client, table).await?;
    let key = table.key(list.index.as_deref())?;
    let needed = key.partition_attributes;
    let given = match Input::of_words(&words) {
        Some(json) => typed::without_gaps(json.key(&table.keys, &table.name)?, &key, needed)?,
        None => typed::key(&words, &key, needed)?,
    };
    let mut request = key_condition(given, &sort_key, &key)?;
    request.insert("ScanIndexForward".to_owned(), json!(!descending));
    print_pages(client, "Query", request, &table, list).await
}

pub(crate) async fn scan(client: &Client, options: ScanOptions) -> Result<ExitCode> {
    let table = Table::describe(client, options.table).await?;
    print_pages(client, "Scan", Request::new(), &table, options.list).await
}

/// The members of Query that say which items. The range is for the first key attribute without a value.
fn key_condition(mut given: Item, range: &SortKeyOptions, key: &Key) -> Result<Request> {
    let (mut terms, mut names, mut values) = (Vec::new(), Map::new(), Item::new());
    for (at, attribute) in key.attributes.iter().enumerate() {
        let Some(value) = given.remove(&attribute.name) else { break };
        terms.push(format!("#k{at} = :k{at}"));
        names.insert(format!("#k{at}"), json!(attribute.name));
        values.insert(format!(":k{at}"), value);
    }
    let SortKeyOptions { begins_with, from, to } = range;
    let term = match (begins_with, from, to) {
        (Some(_), _, _) => Some("begins_with(#sort, :start)"),
        (None, Some(_), Some(_)) => Some("#sort BETWEEN :from AND :to"),
        (None, Some(_), None) => Some("#sort >= :from"),
        (None, None, Some(_)) => Some("#sort <= :to"),
        (None, None, None) => None,
    };
    if let Some(term) = term {
        let Some(attribute) = key.attributes.get(terms.len()) else {
            bail!(
                "a range needs a sort key that is not given an exact value; the key is {}",
                key.shown()
            );
        };
        terms.push(term.to_owned());
        names.insert("#sort".to_owned(), json!(attribute.name));
        for (name, text) in [(":start", begins_with), (":from", from), (":to", to)] {
            if let Some(text) = text {
                values.insert(name.to_owned(), typed::scalar(text, attribute)?);
            }
        }
    }
    Ok(Request::from_iter([
        ("KeyConditionExpression".to_owned(), json!(terms.join(" AND "))),
        ("ExpressionAttributeNames".to_owned(), Value::Object(names)),
        ("ExpressionAttributeValues".to_owned(), wire(&values)?),
    ]))
}

async fn print_pages(
    client: &Client,
    operation: &str,
    mut request: Request,
    table: &Table,
    options: ListOptions,
) -> Result<ExitCode> {
    let ListOptions { index, limit, consistent, output } = options;
    let mut keys = table.key(index.as_deref())?.attributes;
    keys.extend(table.key(None)?.attributes);
    request.insert("TableName".to_owned(), json!(table.name));
    request.insert("ConsistentRead".to_owned(), json!(consistent));
    request.extend(index.map(|index| ("IndexName".to_owned(), json!(index))));
    let is_table = output == ItemOutput::Table;
    let mut left = limit.unwrap_or(if is_table { TABLE_ITEMS_DEFAULT } else { u64::MAX });
    let (mut kept, mut kept_bytes) = (Vec::new(), 0);
    let has_more = loop {
        // One item more than is wanted tells whether there are more.
        request.insert("Limit".to_owned(), json!(left.min(PAGE_ITEMS_MAX) + 1));
        let page: Page = client.read(operation, &Value::Object(request.clone())).await?;
        let mut items = parse_items(page.items.get().as_bytes()).map_err(no_item)?;
        let has_more = items.len() as u64 > left;
        items.truncate(usize::try_from(left).unwrap_or(usize::MAX));
        left -= items.len() as u64;
        if is_table {
            kept_bytes += items.iter().map(item_size_bytes).sum::<usize>();
            if kept_bytes > TABLE_BYTES_MAX {
                bail!("these items are too large for table output: lower --limit, or use -o json");
            }
            kept.append(&mut items);
        } else {
            print(&items.iter().map(|item| shown::line(item, output)).collect::<String>()).await?;
        }
        match page.last_evaluated_key {
            Some(key) if !has_more => request.insert("ExclusiveStartKey".to_owned(), key),
            _ => break has_more,
        };
    };
    if is_table {
        let (text, hidden) = shown::table(&kept, &keys, terminal_width());
        print(&text).await?;
        let mut summary = counted(kept.len(), "item");
        if has_more {
            summary.push_str(", and there are more: raise --limit, or use -o json");
        }
        if hidden > 0 {
            summary += &format!("; -o json shows {}", counted(hidden, "more attribute"));
        }
        say(&summary);
    }
    Ok(ExitCode::SUCCESS)
}

#[cfg(test)]
mod tests {
    use super::super::typed::tests::table_key;
    use super::*;

    #[test]
    fn a_range_is_for_the_first_attribute_without_a_value() {
        let given = |words: &[String]| typed::key(words, &table_key(), 1).unwrap();
        let range = SortKeyOptions { from: Some("-1".to_owned()), ..SortKeyOptions::default() };
        let request = key_condition(given(&["a".to_owned()]), &range, &table_key()).unwrap();
        assert_eq!(
            Value::Object(request),
            json!({
                "KeyConditionExpression": "#k0 = :k0 AND #sort >= :from",
                "ExpressionAttributeNames": {"#k0": "id", "#sort": "n"},
                "ExpressionAttributeValues": {":k0": {"S": "a"}, ":from": {"N": "-1"}},
            })
        );
        let whole = ["a".to_owned(), "1".to_owned()];
        assert!(key_condition(given(&whole), &range, &table_key()).is_err());
    }
}
