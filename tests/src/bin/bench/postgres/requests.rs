//! Stator's requests for the lone operations and YCSB's mixes. `sql/records.sql` has the same for PostgreSQL.

use std::sync::LazyLock;

use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use serde_json::{Value, json};
use stator_workloads::Zipfian;

use super::cases::{EXPONENT, FIELD_BYTES, FIELDS, Mix, RANKS, SCAN_MAX, STRIDE, letters, record};
use crate::{CONNECTIONS_MAX, KEYS_EACH};

static ZIPFIAN: LazyLock<Zipfian> = LazyLock::new(|| Zipfian::new(RANKS, EXPONENT));

/// The endless requests of one client. No write repeats, because Stator logs no write that changes nothing.
pub(super) struct Requests {
    mix: Mix,
    client: usize,
    inserted: usize,
    random: StdRng,
}

impl Requests {
    pub(super) fn new(mix: Mix, client: usize) -> Self {
        Self { mix, client, inserted: 0, random: StdRng::seed_from_u64(client as u64) }
    }

    /// Returns an operation, its body without the table, and a text that its answer must have.
    pub(super) fn draw(&mut self) -> (&'static str, Value, Option<String>) {
        let (partitions, each) = self.mix.shape();
        let random = &mut self.random;
        let number = match self.mix {
            Mix::Get | Mix::Put => self.client * KEYS_EACH + random.random_range(0..KEYS_EACH),
            _ => ZIPFIAN.rank(random.random()) * STRIDE % RANKS as usize,
        };
        let chosen = key(number % partitions, number / partitions);
        match (self.mix, random.random_ratio(self.mix.write_percent(), 100)) {
            (Mix::E, false) => {
                let length = random.random_range(1..=SCAN_MAX);
                let query = json!({
                    "KeyConditionExpression": "pk = :pk AND sk >= :sk",
                    "ExpressionAttributeValues": {":pk": chosen["pk"], ":sk": chosen["sk"]},
                    "Limit": length,
                    "ConsistentRead": true,
                });
                ("Query", query, Some(format!("\"Count\":{length},")))
            }
            (Mix::E, true) => {
                self.inserted += 1;
                let partition = random.random_range(0..partitions);
                let sort = each + self.inserted * CONNECTIONS_MAX + self.client;
                ("PutItem", json!({"Item": item(random, partition, sort)}), None)
            }
            (Mix::Put, _) => ("PutItem", json!({"Item": item(random, number, 0)}), None),
            (_, false) => {
                let get = json!({"Key": chosen, "ConsistentRead": true});
                ("GetItem", get, Some("\"Item\":".to_owned()))
            }
            (_, true) => {
                let field = random.random_range(0..FIELDS);
                let update = json!({
                    "Key": chosen,
                    "UpdateExpression": format!("SET field{field} = :value"),
                    "ExpressionAttributeValues": {":value": {"S": letters(random, FIELD_BYTES)}},
                });
                ("UpdateItem", update, None)
            }
        }
    }
}

/// Returns a random record with its key.
pub(super) fn item(random: &mut StdRng, partition: usize, sort: usize) -> Value {
    let (mut item, mut key) = (record(random, |text| json!({"S": text})), key(partition, sort));
    for name in ["pk", "sk"] {
        item[name] = key[name].take();
    }
    item
}

fn key(partition: usize, sort: usize) -> Value {
    json!({"pk": {"S": partition.to_string()}, "sk": {"S": format!("{sort:010}")}})
}
