//! The archive over three nodes: while clients write, leaders are cut off and the store goes away.

mod contents;
mod history;
mod lifecycle;

use std::sync::Arc;

use stator_catalog::Table;
use stator_items::write::{ItemWrite, WriteTexts};
use stator_model::value::{AttributeValue, Item};
use stator_table::{ReturnValues, WriteAction, WriteOperation};

/// Puts an item with some texts, or deletes it.
fn write(table: &Arc<Table>, pk: &str, texts: Option<&[(&str, &str)]>) -> ItemWrite {
    let text = |name: &str, value: &str| (name.to_owned(), AttributeValue::S(value.to_owned()));
    let mut item: Item = [text("pk", pk)].into();
    let key = table.key_schema.key_of_item(&item).unwrap();
    let action = match texts {
        None => WriteAction::Delete,
        Some(texts) => {
            item.extend(texts.iter().map(|(name, value)| text(name, value)));
            WriteAction::Put(item)
        }
    };
    let operation = WriteOperation {
        action,
        condition: None,
        return_values: ReturnValues::None,
        return_item_on_failure: false,
    };
    ItemWrite { table: Arc::clone(table), key, operation, texts: WriteTexts::default() }
}
