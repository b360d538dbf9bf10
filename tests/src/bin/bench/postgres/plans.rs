//! The SQL of each case, with the weights that give it the same mix of requests as on Stator.
//!
//! A line `-- name: NAME` begins a section of a file in `sql`. psql runs `setup` before the scripts and `check` after them. In
//! `check`, a variable with the name of a script tells how often it has run. In a script, `\gset` ends the run unless its
//! statement returns exactly one row.

use anyhow::{Context as _, Result};
use rand::SeedableRng as _;
use rand::rngs::StdRng;
use serde_json::{Value, json};
use stator_workloads::Workload;

use super::cases::{Case, EXPONENT, FIELD_BYTES, Mix, RANKS, SCAN_MAX, STRIDE, letters, record};
use crate::{CONNECTIONS_MAX, KEYS_EACH, workloads};

/// The points in a batch of the time series.
const SENSORS: usize = 25;

pub(super) struct Plan {
    sql: &'static str,
    pub(super) clients: usize,
    pub(super) scripts: Vec<Script>,
    /// For both psql and pgbench.
    pub(super) variables: Vec<(&'static str, String)>,
}

pub(super) struct Script {
    pub(super) name: &'static str,
    pub(super) weight: u32,
    /// How many requests to Stator do the work of one run of the script.
    pub(super) requests: u64,
}

impl Plan {
    pub(super) fn of(case: Case) -> Self {
        let mut random = StdRng::seed_from_u64(0);
        match case {
            Case::Records(mix, clients) => Self::records(mix, clients, &mut random),
            Case::Application(workload) => Self::application(workload, &mut random),
        }
    }

    pub(super) fn section(&self, name: &str) -> Result<&'static str> {
        let mut sections = self.sql.split("\n-- name: ").filter_map(|text| text.split_once('\n'));
        let found = sections.find_map(|(title, text)| (title == name).then_some(text));
        found.with_context(|| format!("the SQL has no section {name}"))
    }

    fn records(mix: Mix, clients: usize, random: &mut StdRng) -> Self {
        let (read, write) = match mix {
            Mix::Get | Mix::Put => ("get", "put"),
            Mix::A | Mix::B => ("read", "update"),
            Mix::E => ("scan", "insert"),
        };
        let mut scripts =
            vec![script(read, 100 - mix.write_percent(), 1), script(write, mix.write_percent(), 1)];
        scripts.retain(|script| script.weight > 0);
        let (partitions, each) = mix.shape();
        let variables = vec![
            ("partitions", partitions.to_string()),
            ("each", each.to_string()),
            ("keys_each", KEYS_EACH.to_string()),
            ("ranks", RANKS.to_string()),
            ("exponent", EXPONENT.to_string()),
            ("stride", STRIDE.to_string()),
            ("scan_max", SCAN_MAX.to_string()),
            ("record", record(random, Value::String).to_string()),
            ("value", letters(random, FIELD_BYTES)),
            // For the check of the mixes without this script.
            ("insert", 0.to_string()),
        ];
        Self { sql: include_str!("sql/records.sql"), clients, scripts, variables }
    }

    /// The weights are those of the workload in its steady state, in which it creates as many items as it deletes.
    fn application(workload: Workload, random: &mut StdRng) -> Self {
        let (sql, scripts) = match workload {
            Workload::Sessions => (
                include_str!("sql/sessions.sql"),
                vec![script("get", 6, 1), script("extend", 3, 1), script("replace", 1, 2)],
            ),
            Workload::Jobs => (include_str!("sql/jobs.sql"), vec![script("job", 1, 4)]),
            Workload::Orders => {
                (include_str!("sql/orders.sql"), vec![script("order", 7, 4), script("list", 4, 1)])
            }
            Workload::Counter => (
                include_str!("sql/counter.sql"),
                vec![script("increment", 15, 1), script("get", 1, 1)],
            ),
            // Both sides count only completed transfers, which the section `completed` gives.
            Workload::Transfers => (
                include_str!("sql/transfers.sql"),
                vec![script("transfer", 15, 0), script("audit", 1, 0)],
            ),
            Workload::Documents => (
                include_str!("sql/documents.sql"),
                vec![
                    script("rename", 40, 1),
                    script("put", 5, 1),
                    script("get", 4, 1),
                    script("replace", 1, 2),
                ],
            ),
            Workload::Series => (
                include_str!("sql/series.sql"),
                vec![script("batch", 3, 1), script("recent", 1, 1)],
            ),
            Workload::Loader | Workload::Replay | Workload::SingleTable => {
                unreachable!("only the everyday workloads are cases")
            }
        };
        let settings = workloads::settings(workload, CONNECTIONS_MAX);
        let mut document = || json!({"body": letters(random, settings.item_bytes)});
        let data = match workload {
            Workload::Transfers => ("accounts", settings.items.to_string()),
            Workload::Series => {
                ("points", (0..SENSORS).map(|_| document()).collect::<Value>().to_string())
            }
            _ => ("document", document().to_string()),
        };
        let variables = vec![("items", (settings.items / settings.clients).to_string()), data];
        Self { sql, clients: settings.clients, scripts, variables }
    }
}

fn script(name: &'static str, weight: u32, requests: u64) -> Script {
    Script { name, weight, requests }
}
