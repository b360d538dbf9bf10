//! `stator update` and `stator delete`.

use std::process::ExitCode;

use anyhow::{Context as _, Result, ensure};
use serde_json::{Value, json};
use stator_client::{CallError, Client};
use stator_model::{ErrorCode, Item, KeyAttribute, ScalarType};

use super::expression::Placeholders;
use super::file::Input;
use super::{Request, print_item, typed, whole_key, wire};
use crate::config::{DeleteOptions, UpdateOptions};
use crate::display::plain;
use crate::exit_code::NO;
use crate::output::say;
use crate::table::Table;

/// A conditional write of one item.
struct Write<'a> {
    table: &'a Table,
    key: Item,
    condition: Option<&'a str>,
    must_exist: bool,
    placeholders: Placeholders,
}

pub(crate) async fn update(client: &Client, options: UpdateOptions) -> Result<ExitCode> {
    let table = Table::describe(client, options.table.clone()).await?;
    let mut write = Write::new(&table, &options.key, options.condition.as_deref())?;
    write.must_exist = !options.upsert;
    let expression = update_expression(&options, &table, &mut write.placeholders)?;
    let request = Request::from_iter([
        ("UpdateExpression".to_owned(), json!(expression)),
        ("ReturnValues".to_owned(), json!("ALL_NEW")),
    ]);
    let Some(answer) = write.send(client, "UpdateItem", request).await? else {
        return Ok(ExitCode::from(NO));
    };
    match answer.get("Attributes") {
        Some(item) => print_item(&item.to_string(), &table, options.output).await,
        None => Ok(ExitCode::SUCCESS),
    }
}

pub(crate) async fn delete(client: &Client, options: DeleteOptions) -> Result<ExitCode> {
    let table = Table::describe(client, options.table).await?;
    let write = Write::new(&table, &options.key, options.condition.as_deref())?;
    if write.send(client, "DeleteItem", Request::new()).await?.is_none() {
        return Ok(ExitCode::from(NO));
    }
    say("1 item deleted");
    Ok(ExitCode::SUCCESS)
}

impl<'a> Write<'a> {
    fn new(table: &'a Table, words: &[String], condition: Option<&'a str>) -> Result<Self> {
        let key = whole_key(Input::of_words(words), words, table)?;
        Ok(Self { table, key, condition, must_exist: true, placeholders: Placeholders::default() })
    }

    /// If there is no item that meets the condition, it says so and returns `None`.
    async fn send(
        self,
        client: &Client,
        operation: &str,
        mut request: Request,
    ) -> Result<Option<Value>> {
        let Self { table, key, condition, must_exist, mut placeholders } = self;
        let given = condition.map(|text| placeholders.condition(text)).transpose()?;
        let partition_key = &table.keys.key_schema.partition_key.name;
        let exists =
            must_exist.then(|| format!("attribute_exists({})", placeholders.name(partition_key)));
        let expression = match (exists, given) {
            // The service refuses doubled parentheses, and `given` may have a pair around it.
            (Some(exists), Some(given)) => Some(format!("{exists} AND ({exists} AND {given})")),
            (exists, given) => exists.or(given),
        };
        request.extend(expression.map(|text| ("ConditionExpression".to_owned(), json!(text))));
        request.insert("TableName".to_owned(), json!(table.name));
        request.insert("Key".to_owned(), wire(&key)?);
        placeholders.add_to(&mut request)?;
        match client.change(operation, &Value::Object(request)).await {
            Err(error) if is_failed_condition(&error) => {
                let which = if condition.is_some() { " that meets the condition" } else { "" };
                say(&format!("{} has no item {}{which}", table.name, plain(&key)));
                Ok(None)
            }
            answer => answer.map(Some),
        }
    }
}

pub(super) fn is_failed_condition(error: &anyhow::Error) -> bool {
    error
        .downcast_ref::<CallError>()
        .is_some_and(|call| call.has_code(ErrorCode::ConditionalCheckFailedException))
}

pub(super) fn update_expression(
    options: &UpdateOptions,
    table: &Table,
    placeholders: &mut Placeholders,
) -> Result<String> {
    let (mut set, mut add) = (Vec::new(), Vec::new());
    ensure!(
        options.set.iter().all(|word| word.contains('=')),
        "--set takes NAME=TEXT or NAME:=JSON"
    );
    for (name, value) in typed::item(&options.set, &table.keys)? {
        set.push(format!("{} = {}", placeholders.name(&name), placeholders.value(value)));
    }
    for word in &options.add {
        let (name, number) = word.rsplit_once('=').context("--add takes NAME=NUMBER")?;
        let name = name.strip_suffix(':').unwrap_or(name);
        let attribute = KeyAttribute { name: name.to_owned(), scalar_type: ScalarType::N };
        let number = typed::scalar(number, &attribute)?;
        add.push(format!("{} {}", placeholders.name(name), placeholders.value(number)));
    }
    let remove = options.remove.iter().map(|name| placeholders.name(name)).collect();
    let clauses: Vec<String> = [("SET", set), ("ADD", add), ("REMOVE", remove)]
        .into_iter()
        .filter(|(_, actions)| !actions.is_empty())
        .map(|(keyword, actions)| format!("{keyword} {}", actions.join(", ")))
        .collect();
    Ok(clauses.join(" "))
}
