//! Scans one segment of a table, in pages that fit the read rate.

use anyhow::{Context as _, Result};
use serde::Deserialize;
use serde_json::value::RawValue;
use serde_json::{Value, json};
use stator_client::Client;
use stator_model::Item;
use stator_model::json::parse_item;

use super::pace::{Pacer, READ_UNIT_BYTES};

/// The item size assumed for the first page. An overestimate only makes that page short.
const ITEM_BYTES_FIRST: u64 = 16 * 1024;

/// The part of a table that a [`Scan`] reads, and how it reads it.
pub struct Segment<'t> {
    /// The name of the table.
    pub table: &'t str,
    /// The number of this segment, from 0.
    pub number: u16,
    /// How many segments the table has. They share the read rate.
    pub total: u16,
    /// Whether the reads are strongly consistent.
    pub is_consistent: bool,
    /// Limits the read rate.
    pub pacer: Option<&'t Pacer>,
}

/// A scan in progress.
pub struct Scan<'t> {
    segment: Segment<'t>,
    after: Option<Value>,
    item_bytes: u64,
    is_done: bool,
}

/// One answer of Scan.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Page {
    pub(crate) items: Vec<Box<RawValue>>,
    pub(crate) last_evaluated_key: Option<Value>,
    consumed_capacity: Option<Consumed>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Consumed {
    capacity_units: Option<f64>,
}

impl<'t> Scan<'t> {
    /// Returns a scan that begins after the key `after`, or at the start of the segment.
    pub fn new(segment: Segment<'t>, after: Option<Value>) -> Self {
        Self { segment, after, item_bytes: ITEM_BYTES_FIRST, is_done: false }
    }

    /// Returns the next page. `None` after the last one.
    ///
    /// # Errors
    /// The call fails.
    pub async fn next(&mut self, client: &Client) -> Result<Option<Page>> {
        let Some(request) = self.next_request().await else { return Ok(None) };
        Ok(Some(self.advance(client.read("Scan", &request).await?)))
    }

    /// Returns the key after which the next page begins. `None` before the first page and after the last.
    pub fn position(&self) -> Option<&Value> {
        self.after.as_ref()
    }

    /// Waits for the read rate, and returns the request for the next page. [`Self::advance`] takes its answer.
    pub(super) async fn next_request(&self) -> Option<Value> {
        if self.is_done {
            return None;
        }
        let Segment { table, number, total, is_consistent, pacer } = self.segment;
        if let Some(pacer) = pacer {
            pacer.wait().await;
        }
        let mut request = json!({
            "TableName": table,
            "Segment": number,
            "TotalSegments": total,
            "ConsistentRead": is_consistent,
            "ReturnConsumedCapacity": "TOTAL",
            "Limit": pacer.map(|pacer| pacer.page_items(total, self.item_bytes)),
            "ExclusiveStartKey": self.after,
        });
        request.as_object_mut()?.retain(|_, value| !value.is_null());
        Some(request)
    }

    pub(super) fn advance(&mut self, page: Page) -> Page {
        if let Some(pacer) = self.segment.pacer {
            pacer.charge(page.units());
        }
        self.item_bytes =
            page.bytes().checked_div(page.items.len() as u64).unwrap_or(self.item_bytes);
        self.after.clone_from(&page.last_evaluated_key);
        self.is_done = self.after.is_none();
        page
    }
}

impl Page {
    /// Returns the items.
    ///
    /// # Errors
    /// One of them is invalid.
    pub fn parse(&self) -> Result<Vec<Item>> {
        let items = self.items.iter().map(|item| parse_item(item.get().as_bytes()));
        // The parser's message may quote the item.
        items.collect::<Result<_, _>>().ok().context("the service sent an invalid item")
    }

    /// The size of the items as JSON.
    pub(crate) fn bytes(&self) -> u64 {
        bytes(&self.items)
    }

    /// The read units that the page has cost.
    pub(super) fn units(&self) -> f64 {
        let reported = self.consumed_capacity.as_ref().and_then(|it| it.capacity_units);
        reported.unwrap_or_else(|| self.bytes().div_ceil(READ_UNIT_BYTES) as f64)
    }
}

pub(super) fn bytes(items: &[Box<RawValue>]) -> u64 {
    items.iter().map(|item| item.get().len() as u64).sum()
}
