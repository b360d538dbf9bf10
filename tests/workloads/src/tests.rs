//! Runs each workload against the model, with faults that a correct database may have and with planted bugs.

use std::sync::Mutex;

use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use serde_json::json;

use crate::Workload::{
    Counter, Documents, Jobs, Loader, Orders, Replay, Series, Sessions, SingleTable, Transfers,
};
use crate::request::{Operation, Source};
use crate::{
    Application, Endpoint, Failure, Model, Outcome, Pending, Request, Settings, Totals, Workload,
    run_at_once,
};

const STEPS: usize = 150;

#[derive(Clone, Copy, Debug, PartialEq)]
enum Bug {
    LosesAWrite,
    AppliesAWriteTwice,
    AppliesARefusedWrite,
    AppliesHalfATransaction,
    FailsATrueCondition,
    ReadsOldData,
    ChangesAValue,
    SkipsAnItemOfAPage,
    ExpiresEarly,
    NeverExpires,
    LosesAStreamRecord,
    LosesAnIndexEntry,
    KeepsADeletedTable,
}

struct Database(Mutex<State>);

struct State {
    model: Model,
    /// The model as it was some requests ago.
    old: Model,
    bug: Option<Bug>,
    /// Whether some requests are refused, and some have unknown outcomes.
    is_unreliable: bool,
    /// The writes with unknown outcomes that will take effect later.
    delayed: Vec<Request>,
    random: StdRng,
    now_seconds: i64,
    trace: Vec<String>,
}

impl Endpoint for Database {
    fn call<'a>(&'a self, request: &'a Request) -> Pending<'a, Outcome> {
        Box::pin(std::future::ready(self.0.lock().unwrap().call(request)))
    }

    fn now_seconds(&self) -> i64 {
        self.0.lock().unwrap().now_seconds
    }

    fn pause(&self) -> Pending<'_, ()> {
        self.0.lock().unwrap().pass_seconds(10);
        Box::pin(std::future::ready(()))
    }
}

impl State {
    fn pass_seconds(&mut self, seconds: i64) {
        self.now_seconds += seconds;
        match self.bug {
            Some(Bug::NeverExpires) => {}
            Some(Bug::ExpiresEarly) => self.model.expire(self.now_seconds + 5),
            _ => self.model.expire(self.now_seconds - 5),
        }
    }

    fn call(&mut self, request: &Request) -> Outcome {
        self.trace.push(request.body().to_string());
        self.model.take_changes();
        if self.random.random_ratio(1, 10) {
            self.pass_seconds(1);
            if self.bug == Some(Bug::ReadsOldData) {
                self.old = self.model.clone();
            }
        }
        if !self.is_unreliable {
            return self.execute(request);
        }
        match self.random.random_range(0..30) {
            0 | 1 => return Outcome::unavailable(""),
            2 => {}
            3 => drop(self.execute(request)),
            4 | 5 if !request.writes().is_empty() => self.delayed.push(request.clone()),
            6 if !self.delayed.is_empty() => {
                let position = self.random.random_range(0..self.delayed.len());
                self.model.execute(&self.delayed.swap_remove(position));
                return self.execute(request);
            }
            _ => return self.execute(request),
        }
        Outcome::Unknown
    }

    fn execute(&mut self, request: &Request) -> Outcome {
        let is_write = !request.writes().is_empty();
        let is_always = matches!(self.bug, Some(Bug::LosesAnIndexEntry | Bug::KeepsADeletedTable));
        let bug = self.bug.filter(|_| is_always || self.random.random_ratio(1, 8));
        let edit = |outcome, edit: fn(&mut serde_json::Value)| match outcome {
            Outcome::Ok(mut body) => {
                edit(&mut body);
                Outcome::Ok(body)
            }
            other => other,
        };
        match (bug, &request.operation) {
            (Some(Bug::LosesAWrite), _) if is_write => self.model.clone().execute(request),
            (Some(Bug::AppliesAWriteTwice), _) if is_write => {
                self.model.execute(request);
                self.model.execute(request)
            }
            (Some(Bug::AppliesARefusedWrite), _) if is_write => {
                self.model.execute(request);
                Outcome::unavailable("")
            }
            (Some(Bug::AppliesHalfATransaction), Operation::TransactWrite { writes, .. }) => {
                let operation = Operation::Write(writes[0].clone());
                self.model.execute(&Request { operation, ..*request });
                Outcome::Unknown
            }
            (Some(Bug::FailsATrueCondition), Operation::Write(_)) => {
                Outcome::refused("ConditionalCheckFailedException", "")
            }
            (
                Some(Bug::ReadsOldData),
                Operation::Get { .. } | Operation::Query(_) | Operation::TransactGet(_),
            ) => match self.old.execute(request) {
                Outcome::Refused { .. } => self.model.execute(request),
                outcome => outcome,
            },
            (Some(Bug::ChangesAValue), Operation::Get { is_consistent: false, .. }) => {
                edit(self.model.execute(request), |body| body["Item"]["data"] = json!({"S": "x"}))
            }
            (Some(Bug::SkipsAnItemOfAPage), Operation::Query(_))
            | (Some(Bug::LosesAnIndexEntry), Operation::Scan { source: Source::Index(_), .. }) => {
                edit(self.model.execute(request), |body| {
                    drop(body["Items"].as_array_mut().unwrap().pop())
                })
            }
            (Some(Bug::LosesAStreamRecord), Operation::GetRecords(_)) => {
                edit(self.model.execute(request), |body| {
                    drop(body["Records"].as_array_mut().unwrap().pop())
                })
            }
            (Some(Bug::KeepsADeletedTable), Operation::DeleteTable(_)) => Outcome::Ok(json!({})),
            _ => self.model.execute(request),
        }
    }
}

impl Database {
    fn new(seed: u64, bug: Option<Bug>, is_unreliable: bool) -> Self {
        Self(Mutex::new(State {
            model: Model::default(),
            old: Model::default(),
            bug,
            is_unreliable,
            delayed: Vec::new(),
            random: StdRng::seed_from_u64(seed),
            now_seconds: 0,
            trace: Vec::new(),
        }))
    }

    fn run(&self, workload: Workload, seed: u64) -> Result<Totals, Failure> {
        let settings = Settings { items: 16, item_bytes: 100, ..Settings::new(workload, seed) };
        let steps = match workload {
            // A batch has many writes.
            Series | Loader => STEPS / 8,
            // Each replay reads all earlier writes.
            Replay => STEPS / 2,
            _ => STEPS,
        };
        run_at_once(async {
            let mut application = Application::create(&settings, self).await?;
            for _ in 0..steps {
                for client in &mut application.clients {
                    client.step(self).await?;
                }
            }
            application.verify(self).await?;
            let totals = application.totals();
            application.delete_items(self).await?;
            Ok(totals)
        })
    }
}

#[test]
fn the_oracles_accept_refusals_and_writes_that_take_effect_late_or_never() {
    for (workload, seed) in Workload::ALL.into_iter().flat_map(|it| [(it, 1), (it, 2)]) {
        let totals = Database::new(seed, None, true).run(workload, seed);
        let totals =
            totals.unwrap_or_else(|failure| panic!("{workload:?}, seed {seed}: {failure}"));
        assert!(totals.writes > 50 && totals.unknowns > 0, "{workload:?}: {totals:?}");
    }
}

#[test]
fn the_oracles_catch_each_planted_bug() {
    let cases: [(Bug, &[Workload]); 13] = [
        (Bug::LosesAWrite, &Workload::ALL),
        (Bug::AppliesARefusedWrite, &[Sessions, Jobs, Orders, Counter, Transfers, Documents]),
        (Bug::AppliesAWriteTwice, &[Counter]),
        (Bug::AppliesHalfATransaction, &[Transfers]),
        (Bug::FailsATrueCondition, &[Sessions, Jobs, Orders, Documents]),
        (Bug::ReadsOldData, &[Jobs, Counter, Transfers, Loader]),
        (Bug::ChangesAValue, &[Sessions]),
        (Bug::SkipsAnItemOfAPage, &[Jobs, SingleTable]),
        (Bug::ExpiresEarly, &[Sessions]),
        (Bug::NeverExpires, &[Sessions]),
        (Bug::LosesAStreamRecord, &[Orders, Replay]),
        (Bug::LosesAnIndexEntry, &[Orders, SingleTable]),
        (Bug::KeepsADeletedTable, &[Series]),
    ];
    let mut missed = Vec::new();
    for (bug, workloads) in cases {
        for workload in workloads {
            let outcome = Database::new(1, Some(bug), false).run(*workload, 1);
            if !matches!(outcome, Err(Failure::WrongAnswer(_) | Failure::TimedOut(_))) {
                missed.push(format!("{bug:?} in {workload:?}: {outcome:?}"));
            }
        }
    }
    assert!(missed.is_empty(), "{missed:#?}");
}

#[test]
fn unknown_outcomes_do_not_hide_a_lost_write() {
    for workload in Workload::ALL {
        let outcome = Database::new(1, Some(Bug::LosesAWrite), true).run(workload, 1);
        assert!(matches!(outcome, Err(Failure::WrongAnswer(_))), "{workload:?}: {outcome:?}");
    }
}

#[test]
fn the_seed_decides_the_requests() {
    let trace = |seed| {
        let database = Database::new(1, None, true);
        database.run(Documents, seed).unwrap();
        let table = format!("documents-{seed}");
        database.0.into_inner().unwrap().trace.concat().replace(&table, "")
    };
    let first = trace(1);
    assert!(first == trace(1) && first != trace(2));
}
