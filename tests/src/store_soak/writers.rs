//! Writers that overwrite a few items as fast as they can, and know what must be in them at the end.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use serde_json::{Value, json};
use tokio::task::JoinSet;

use crate::client::{Answer, Client};

/// In each item, besides its key and its number.
const PADDING_BYTES: usize = 1000;

/// An item that one writer overwrites with ascending numbers.
#[derive(Debug, Default)]
struct Slot {
    sent: AtomicU64,
    acknowledged: AtomicU64,
}

/// The running writers of one table, with the numbers sent and acknowledged for each item.
pub struct Writers {
    table: String,
    slots: Arc<Vec<Slot>>,
    stop: Arc<AtomicBool>,
    writes: Arc<AtomicU64>,
    tasks: JoinSet<()>,
}

impl Writers {
    /// Starts `count` writers for `items` items. After an error a writer goes to the next endpoint.
    #[must_use]
    pub fn start(endpoints: &[Client], table: &str, items: usize, count: usize) -> Self {
        let slots: Arc<Vec<Slot>> = Arc::new((0..items).map(|_| Slot::default()).collect());
        let stop = Arc::new(AtomicBool::new(false));
        let writes = Arc::new(AtomicU64::new(0));
        let mut tasks = JoinSet::new();
        for number in 0..count {
            let (slots, stop, writes) = (slots.clone(), stop.clone(), writes.clone());
            let (endpoints, table) = (endpoints.to_vec(), table.to_owned());
            tasks.spawn(async move {
                let own = (number..slots.len()).step_by(count).cycle();
                let mut endpoint = number;
                for at in own {
                    let (Some(slot), Some(client)) =
                        (slots.get(at), endpoints.get(endpoint % endpoints.len()))
                    else {
                        return;
                    };
                    if stop.load(Ordering::Relaxed) {
                        return;
                    }
                    let value = slot.sent.fetch_add(1, Ordering::Relaxed) + 1;
                    let request = put(&table, at, value);
                    if let Answer::Ok(_) = client.call("PutItem", &request).await {
                        slot.acknowledged.store(value, Ordering::Relaxed);
                        writes.fetch_add(1, Ordering::Relaxed);
                    } else {
                        endpoint += 1;
                        tokio::time::sleep(Duration::from_millis(50)).await;
                    }
                }
            });
        }
        Self { table: table.to_owned(), slots, stop, writes, tasks }
    }

    /// Acknowledged writes so far.
    #[must_use]
    pub fn acknowledged(&self) -> u64 {
        self.writes.load(Ordering::Relaxed)
    }

    /// Ends the writers, and reads every item through every endpoint.
    ///
    /// # Errors
    /// If an item is older than its last acknowledged write, or newer than anything that was sent.
    pub async fn stop_and_check(mut self, endpoints: &[Client]) -> Result<()> {
        self.stop.store(true, Ordering::Relaxed);
        while let Some(ended) = self.tasks.join_next().await {
            ended.context("a writer panicked")?;
        }
        for client in endpoints {
            for (at, slot) in self.slots.iter().enumerate() {
                let request =
                    json!({"TableName": self.table, "Key": key(at), "ConsistentRead": true});
                let answer =
                    client.call_until_ok("GetItem", &request, Duration::from_secs(30)).await?;
                let number = answer.pointer("/Item/n/N").and_then(Value::as_str);
                let found: u64 = number.map_or(Ok(0), str::parse).context("not a number")?;
                let least = slot.acknowledged.load(Ordering::Relaxed);
                let most = slot.sent.load(Ordering::Relaxed);
                ensure!(
                    (least..=most).contains(&found),
                    "item {at} at {} is {found}; {least} was acknowledged and {most} sent",
                    client.endpoint()
                );
            }
        }
        Ok(())
    }
}

/// Returns the primary key of the item with the index `at`, in DynamoDB JSON.
#[must_use]
pub fn key(at: usize) -> Value {
    json!({"pk": {"S": format!("item-{at}")}})
}

fn put(table: &str, at: usize, value: u64) -> Value {
    json!({
        "TableName": table,
        "Item": {
            "pk": {"S": format!("item-{at}")},
            "n": {"N": value.to_string()},
            "padding": {"S": padding(at as u64 ^ value)},
        },
    })
}

/// Text that compresses by half at the most.
#[must_use]
pub fn padding(seed: u64) -> String {
    let mut state = seed.wrapping_mul(0x9e37_79b9_7f4a_7c15) | 1;
    let mut text = String::with_capacity(PADDING_BYTES + 16);
    while text.len() < PADDING_BYTES {
        // Marsaglia's xorshift.
        state ^= state << 13;
        state ^= state >> 7;
        state ^= state << 17;
        text.push_str(&format!("{state:016x}"));
    }
    text.truncate(PADDING_BYTES);
    text
}
