mod calls;
mod schedules;
mod tracking;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use serde_json::{Value, json};

use super::*;

const MINUTE: u64 = 60_000;
const HOUR: u64 = 60 * MINUTE;
const DAY: u64 = 24 * HOUR;
/// Friday, 2024-10-04, at midnight in UTC.
const MIDNIGHT: u64 = 20_000 * DAY;
const ACCOUNT: Account<'static> = Account { region: "us-east-1", id: "000000000000" };

/// The table `orders` on two nodes, in simulated time.
struct World {
    now: u64,
    targets: Targets,
    former: Targets,
    capacity: Capacity,
    /// The times of decreases.
    decreases: Vec<u64>,
    meter: Meter,
    nodes: [Reading; 2],
    is_second_silent: bool,
}

fn orders() -> Resource {
    Resource { table: "orders".to_owned(), index: None }
}

/// A request about one dimension of `orders`.
fn about(kind: Kind, mut members: Value) -> Value {
    let names = json!({
        "ServiceNamespace": "dynamodb",
        "ResourceId": "table/orders",
        "ScalableDimension": orders().dimension(kind).name(),
    });
    for (name, value) in names.as_object().unwrap() {
        members.as_object_mut().unwrap().entry(name).or_insert(value.clone());
    }
    members
}

fn policy(kind: Kind, mut configuration: Value) -> Value {
    configuration["PredefinedMetricSpecification"] = json!({"PredefinedMetricType": kind.metric()});
    let members = json!({
        "PolicyName": "track",
        "PolicyType": "TargetTrackingScaling",
        "TargetTrackingScalingPolicyConfiguration": configuration,
    });
    about(kind, members)
}

impl World {
    fn new(units: u64) -> Self {
        Self {
            now: MIDNIGHT,
            targets: Targets::new(),
            former: Targets::new(),
            capacity: Capacity { read: units, write: units },
            decreases: Vec::new(),
            meter: Meter::default(),
            nodes: Default::default(),
            is_second_silent: false,
        }
    }

    fn call(&mut self, operation: &str, body: &Value) -> Result<Value, Error> {
        let body = body.to_string();
        match Call::parse(operation.parse().unwrap(), body.as_bytes(), ACCOUNT)?.request {
            Request::Query(query) => query.answer(&self.targets, &self.former, ACCOUNT),
            Request::Command(command) => self.execute(&command),
        }
    }

    fn execute(&mut self, command: &Command) -> Result<Value, Error> {
        let command: Command = serde_json::from_value(json!(command)).unwrap();
        let Outcome { changes, former, response } = command.execute(Context {
            units_max: 40_000,
            targets: &self.targets,
            former: &self.former,
            provisioning: &|resource| match resource.table.as_str() {
                "missing" => Provisioning::Missing,
                "on-demand" => Provisioning::OnDemand,
                _ => Provisioning::Ready(self.capacity),
            },
            account: ACCOUNT,
            now_millis: self.now,
        })?;
        for (held, changes) in [(&mut self.targets, changes), (&mut self.former, former)] {
            for (id, target) in changes {
                match target {
                    Some(target) => held.insert(id, Arc::new(target)),
                    None => held.remove(&id),
                };
            }
        }
        Ok(response)
    }

    fn must(&mut self, operation: &str, members: Value) -> Value {
        self.call(operation, &about(Kind::Write, members)).unwrap()
    }

    fn track(&mut self, kind: Kind, (min, max): (u64, u64), configuration: Value) {
        let bounds = json!({"MinCapacity": min, "MaxCapacity": max});
        self.must("RegisterScalableTarget", about(kind, bounds));
        self.must("PutScalingPolicy", policy(kind, configuration));
        self.measure();
    }

    /// Newest first.
    fn activities(&mut self, member: &str) -> Vec<String> {
        let listed = self.must("DescribeScalingActivities", json!({}));
        let all = listed["ScalingActivities"].as_array().unwrap();
        all.iter().map(|activity| activity[member].as_str().unwrap().to_owned()).collect()
    }

    /// Lets minutes pass at these units a second, half of them on each node.
    fn run(&mut self, minutes: u64, reads: f64, writes: f64) {
        for _ in 0..minutes {
            self.now += MINUTE;
            for node in &mut self.nodes {
                for (kind, rate) in [(Kind::Read, reads), (Kind::Write, writes)] {
                    *node.totals.entry(orders().dimension(kind).id()).or_default() += rate * 30.0;
                }
            }
            self.measure();
        }
    }

    fn measure(&mut self) {
        let provisioned: BTreeMap<_, _> =
            Kind::ALL.map(|kind| (orders().dimension(kind).id(), self.capacity.of(kind))).into();
        for node in &mut self.nodes {
            for id in provisioned.keys() {
                node.totals.entry(*id).or_default();
            }
        }
        let [first, second] = self.nodes.clone();
        let readings = [(1, Some(first)), (2, Some(second).filter(|_| !self.is_second_silent))];
        self.meter.record(Duration::from_millis(self.now), readings.into(), &provisioned);
        self.step(true);
    }

    /// UpdateTable allows four decreases on a day, and then one an hour.
    fn step(&mut self, is_measured: bool) {
        let (now, before) = (self.now, self.capacity);
        if !is_measured && !self.targets.values().any(|target| target.has_work(Some(before), now)) {
            return;
        }
        let mut update = |wanted: Capacity| {
            if wanted.read < before.read || wanted.write < before.write {
                let today = self.decreases.iter().filter(|at| *at / DAY == now / DAY).count();
                if let Some(last) =
                    self.decreases.last().filter(|at| today >= 4 && now - *at < HOUR)
                {
                    return Err(format!("last decrease at {last}"));
                }
                self.decreases.push(now);
            }
            self.capacity = wanted;
            Ok(())
        };
        let meter = is_measured.then_some(&self.meter);
        for target in step(&orders(), &self.targets, Some(before), meter, 40_000, now, &mut update)
        {
            self.targets.insert(target.id(), Arc::new(target));
        }
    }
}
