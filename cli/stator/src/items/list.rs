//! `stator query` and `stator scan`: many items, page by page.

use std::process::ExitCode;

use anyhow::{Result, bail};
use serde::Deserialize;
use serde_json::value::RawValue;
use serde_json::{Value, json};
use stator_client::Client;
use stator_model::json::parse_items;
use stator_model::{Item, KeyAttribute};

use super::expression::Placeholders;
use super::file::Input;
use super::listing::Listing;
use super::{Request, no_item, typed};
use crate::config::{ListOptions, QueryOptions, ScanOptions, SortKeyOptions};
use crate::output::print;
use crate::table::{Key, Table};

/// `Limit` of the API is an integer of 32 bits, and no page has more items than this.
const PAGE_ITEMS_MAX: u64 = 1 << 20;

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Page {
    items: Option<Box<RawValue>>,
    count: u64,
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
    let mut placeholders = Placeholders::default();
    let condition = key_condition(given, &sort_key, &key, &mut placeholders)?;
    let mut request = request(&table.name, &list, placeholders)?;
    request.insert("KeyConditionExpression".to_owned(), json!(condition));
    request.insert("ScanIndexForward".to_owned(), json!(!descending));
    print_pages(client, "Query", request, Some(&table), list).await
}

pub(crate) async fn scan(client: &Client, options: ScanOptions) -> Result<ExitCode> {
    let table = Table::describe_if_allowed(client, &options.table).await?;
    let request = request(&options.table, &options.list, Placeholders::default())?;
    print_pages(client, "Scan", request, table.as_ref(), options.list).await
}

/// The range is for the first key attribute without a value.
fn key_condition(
    mut given: Item,
    range: &SortKeyOptions,
    key: &Key,
    placeholders: &mut Placeholders,
) -> Result<String> {
    let mut terms = Vec::new();
    for KeyAttribute { name, .. } in &key.attributes {
        let Some(value) = given.remove(name) else { break };
        terms.push(format!("{} = {}", placeholders.name(name), placeholders.value(value)));
    }
    let SortKeyOptions { begins_with, from, to } = range;
    if let Some(first) = begins_with.as_ref().or(from.as_ref()).or(to.as_ref()) {
        let Some(attribute) = key.attributes.get(terms.len()) else {
            bail!(
                "a range needs a sort key that is not given an exact value; the key is {}",
                key.shown()
            );
        };
        let name = placeholders.name(&attribute.name);
        let mut value =
            |text| typed::scalar(text, attribute).map(|value| placeholders.value(value));
        let first = value(first)?;
        terms.push(match (from, to) {
            (None, None) => format!("begins_with({name}, {first})"),
            (Some(_), Some(to)) => format!("{name} BETWEEN {first} AND {}", value(to)?),
            (Some(_), None) => format!("{name} >= {first}"),
            (None, Some(_)) => format!("{name} <= {first}"),
        });
    }
    Ok(terms.join(" AND "))
}

/// The members that Query and Scan share.
fn request(table: &str, options: &ListOptions, mut placeholders: Placeholders) -> Result<Request> {
    let ListOptions { index, filter, attributes, count, consistent, .. } = options;
    let filter = filter.as_ref().map(|text| placeholders.condition(text)).transpose()?;
    let names: Vec<String> = attributes.iter().map(|name| placeholders.name(name.trim())).collect();
    let members = [
        ("TableName", json!(table)),
        ("IndexName", json!(index)),
        ("ConsistentRead", json!(consistent)),
        ("FilterExpression", json!(filter)),
        ("ProjectionExpression", json!((!names.is_empty()).then(|| names.join(", ")))),
        ("Select", json!(count.then_some("COUNT"))),
    ];
    let present = members.into_iter().filter(|(_, value)| !value.is_null());
    let mut request = present.map(|(name, value)| (name.to_owned(), value)).collect();
    placeholders.add_to(&mut request)?;
    Ok(request)
}

async fn print_pages(
    client: &Client,
    operation: &str,
    mut request: Request,
    table: Option<&Table>,
    options: ListOptions,
) -> Result<ExitCode> {
    let ListOptions { index, filter, count, limit, output, .. } = options;
    let keys = match table {
        Some(table) => {
            [table.key(index.as_deref())?.attributes, table.key(None)?.attributes].concat()
        }
        None => Vec::new(),
    };
    let (mut listing, mut total) = (Listing::new(output, limit), 0);
    while listing.wanted() > 0 {
        // `Limit` counts items before the filter, so a small one would take many requests.
        if filter.is_none() && !count {
            request.insert("Limit".to_owned(), json!(listing.wanted().min(PAGE_ITEMS_MAX)));
        }
        let page: Page = client.read(operation, &Value::Object(request.clone())).await?;
        total += page.count;
        if let Some(items) = page.items {
            listing.add(parse_items(items.get().as_bytes()).map_err(no_item)?).await?;
        }
        let Some(key) = page.last_evaluated_key else { break };
        request.insert("ExclusiveStartKey".to_owned(), key);
    }
    if count {
        print(&format!("{total}\n")).await?;
    } else {
        listing.finish(&keys).await?;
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
        let condition = |words: &[String]| {
            key_condition(given(words), &range, &table_key(), &mut Placeholders::default())
        };
        assert_eq!(condition(&["a".to_owned()]).unwrap(), "#id = :v0 AND #n >= :v1");
        assert!(condition(&["a".to_owned(), "1".to_owned()]).is_err());
    }
}
