//! Builds requests whose expressions have only placeholders, so that a caller's text never becomes syntax.

use stator_model::json::Object;
use stator_model::{AttributeValue, Item};

#[derive(Default)]
pub(crate) struct Placeholders {
    names: Vec<String>,
    values: Item,
}

impl Placeholders {
    pub(crate) fn name(&mut self, name: &str) -> String {
        self.names.push(name.to_owned());
        format!("#{}", self.names.len())
    }

    pub(crate) fn value(&mut self, value: AttributeValue) -> String {
        let placeholder = format!(":{}", self.values.len());
        self.values.insert(placeholder.clone(), value);
        placeholder
    }

    /// Returns the condition that the attribute `name` has this value, or is absent.
    pub(crate) fn equals(&mut self, name: &str, value: Option<&AttributeValue>) -> String {
        match value {
            Some(value) => format!("{}={}", self.name(name), self.value(value.clone())),
            None => format!("attribute_not_exists({})", self.name(name)),
        }
    }

    pub(crate) fn projection<'a>(&mut self, names: impl Iterator<Item = &'a str>) -> String {
        Vec::from_iter(names.map(|name| self.name(name))).join(",")
    }

    /// Returns the body of a request on `table`, with the members that `members` writes.
    pub(crate) fn request(&self, table: &str, members: impl FnOnce(&mut Object<'_>)) -> Vec<u8> {
        let mut body = Vec::new();
        let mut request = Object::begin(&mut body);
        request.text("TableName", table);
        members(&mut request);
        if !self.names.is_empty() {
            let mut names = Object::begin(request.member("ExpressionAttributeNames"));
            (1..)
                .zip(&self.names)
                .for_each(|(number, name)| names.text(&format!("#{number}"), name));
            names.end();
        }
        request.optional_item(
            "ExpressionAttributeValues",
            Some(&self.values).filter(|values| !values.is_empty()),
        );
        request.end();
        body
    }
}
