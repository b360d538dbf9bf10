//! Pagination. A marker is the sort key of the next item, so it survives changes between two calls.

use std::collections::BTreeMap;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use serde_json::{Value, json};

use super::Run;
use crate::entity::Entity;
use crate::error::{Result, error};

pub(super) struct Page<T> {
    pub(super) items: Vec<T>,
    marker: Option<String>,
}

impl<'a> Run<'a> {
    pub(super) fn page<T>(&self, mut items: BTreeMap<String, T>) -> Result<Page<T>> {
        let start = URL_SAFE_NO_PAD.decode(self.form.get("Marker").unwrap_or_default()).ok();
        let start = start
            .and_then(|bytes| String::from_utf8(bytes).ok())
            .ok_or_else(|| error!(InvalidInput, "Invalid Marker."))?;
        let mut rest = items.split_off(&start).into_iter();
        let count = self.form.number("MaxItems").unwrap_or(100);
        let items = (0..count).zip(&mut rest).map(|(_, (_, item))| item).collect();
        Ok(Page { items, marker: rest.next().map(|(key, _)| URL_SAFE_NO_PAD.encode(key)) })
    }

    pub(super) fn list(&self, name: &str, items: BTreeMap<String, Value>) -> Result<Value> {
        Ok(self.page(items)?.list(name, Value::clone))
    }

    /// Applies `PathPrefix`.
    pub(super) fn entities(&self, entities: Vec<&'a Entity>) -> Result<Page<&'a Entity>> {
        let prefix = self.form.get("PathPrefix").unwrap_or_default();
        let entities = entities.into_iter().filter(|entity| entity.path.starts_with(prefix));
        // A stored policy may have the name of a built-in one.
        self.page(
            entities
                .map(|entity| (format!("{} {}", entity.row_key(), entity.id), entity))
                .collect(),
        )
    }
}

impl<T> Page<T> {
    pub(super) fn answer(&self, members: Value) -> Value {
        super::shapes::merged(
            members,
            json!({"IsTruncated": self.marker.is_some(), "Marker": self.marker}),
        )
    }

    pub(super) fn list(&self, name: &str, shape: impl Fn(&T) -> Value) -> Value {
        self.answer(json!({name: self.items.iter().map(shape).collect::<Value>()}))
    }
}
