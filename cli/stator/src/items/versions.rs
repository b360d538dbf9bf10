//! Reads the versions of items from the admin API, page by page.

use anyhow::{Result, ensure};
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::value::RawValue;
use stator_admin_api::{ItemVersion, VersionsPage, VersionsRequest};
use stator_client::{Client, Retries, RetryPolicy};
use stator_model::Item;
use stator_model::json::parse_item;

use super::no_item;
use crate::name::segment;

/// A list of versions in progress.
pub(super) struct Versions<'a> {
    admin: &'a Client,
    table: &'a str,
    /// The id of the table that the caller means.
    table_id: &'a str,
    /// The request for the next page. After the first page it has the whole period.
    pub(super) request: VersionsRequest,
    has_answered: bool,
    is_done: bool,
}

impl<'a> Versions<'a> {
    pub(super) fn new(
        admin: &'a Client,
        table: &'a str,
        table_id: &'a str,
        request: VersionsRequest,
    ) -> Self {
        Self { admin, table, table_id, request, has_answered: false, is_done: false }
    }

    /// Returns the next versions, perhaps none while the node reads the archive. `None` after the last ones.
    pub(super) async fn next(&mut self) -> Result<Option<Vec<ItemVersion>>> {
        if self.is_done {
            return Ok(None);
        }
        let VersionsPage { table_id, from, to, versions, is_last } = self.page().await?;
        ensure!(table_id == self.table_id, "{} was deleted and created again", self.table);
        self.request.from = Some(from);
        self.request.to = Some(to);
        if let Some(last) = versions.last() {
            self.request.after = Some(last.position.clone());
        }
        self.has_answered = true;
        self.is_done = is_last;
        Ok(Some(versions))
    }

    async fn page(&self) -> Result<VersionsPage> {
        let path = format!("/v1/tables/{}/versions?{}", segment(self.table)?, self.query());
        // Any node can continue the list. But an endpoint that has never answered is probably the wrong one.
        let policy = if self.has_answered { self.admin.retry_policy } else { RetryPolicy::Short };
        let mut retries = Retries::new(policy);
        loop {
            match self.admin.get(&path).await {
                Err(error) if retries.wait_after(&error).await => {}
                outcome => return Ok(outcome?),
            }
        }
    }

    fn query(&self) -> String {
        let VersionsRequest { from, to, key, after } = self.request.clone();
        let text = |millis: u64| millis.to_string();
        let members =
            [("from", from.map(text)), ("to", to.map(text)), ("key", key), ("after", after)];
        let given = members.into_iter().filter_map(|(name, value)| {
            let encoded = utf8_percent_encode(&value?, NON_ALPHANUMERIC).to_string();
            Some(format!("{name}={encoded}"))
        });
        Vec::from_iter(given).join("&")
    }
}

/// Parses DynamoDB JSON from the service.
pub(super) fn item_of(json: &RawValue) -> Result<Item> {
    parse_item(json.get().as_bytes()).map_err(no_item)
}
