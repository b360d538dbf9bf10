use futures::FutureExt as _;
use proptest::prelude::*;
use stator_model::error::Usage;

use super::super::{Consumer, Limits, Throttle, Throttling};
use super::*;

/// Nodes ask five times a second.
const STEPS_PER_REPORT: u64 = 20;
const STEP: Duration = Duration::from_millis(10);

/// Nodes that serve one table, and the one among them that keeps its account.
struct Nodes {
    throttles: Vec<Throttle>,
    table: Consumer<'static>,
    step: u64,
    /// Whether the keeper answers.
    keeper_answers: bool,
}

impl Nodes {
    fn new(count: u32, on_demand: bool, rate: f64) -> Self {
        let throttles = (0..count).map(|_| Throttle::new(Throttling::Configured, count));
        Self {
            throttles: throttles.collect(),
            table: Consumer {
                storage_id: 7,
                table_arn: "arn",
                index_name: None,
                limits: Limits { on_demand, write: Some(rate), ..Limits::default() },
                group: 1,
            },
            step: 0,
            keeper_answers: true,
        }
    }

    fn now(&self) -> Duration {
        STEP * u32::try_from(self.step).unwrap()
    }

    /// Offers so many requests of one unit a second to each node. What each admitted.
    fn run(&mut self, seconds: u64, offered: &[u64]) -> Vec<u64> {
        let mut admitted = vec![0; offered.len()];
        for _ in 0..seconds * 100 {
            self.step += 1;
            for (at, offered) in offered.iter().enumerate() {
                let due = self.step * offered / 100 - (self.step - 1) * offered / 100;
                for _ in 0..due {
                    admitted[at] += u64::from(self.write(at));
                }
                if self.step.is_multiple_of(STEPS_PER_REPORT) {
                    self.report(at);
                }
            }
        }
        admitted
    }

    fn write(&self, at: usize) -> bool {
        let (throttle, now) = (&self.throttles[at], self.now());
        let admitted = throttle.admit(&self.table, Usage::Write, 1, now).is_ok();
        if admitted {
            throttle.charge(&self.table, Usage::Write, 1, 1.0, now);
        }
        if throttle.share_wanted().now_or_never().is_some() {
            self.report(at);
        }
        admitted
    }

    fn report(&self, at: usize) {
        for requests in self.throttles[at].report().values() {
            if self.keeper_answers {
                let shares = self.throttles[0].share(at as u64, requests, self.now());
                self.throttles[at].accept(requests, &shares, self.now(), self.now());
            }
        }
    }
}

#[test]
fn all_nodes_together_get_the_rate_once() {
    let mut nodes = Nodes::new(3, false, 10.0);
    let burst: u64 = nodes.run(20, &[200, 200, 200]).iter().sum();
    assert!((3_150..3_300).contains(&burst), "{burst}");
    let steady = nodes.run(60, &[200, 200, 200]);
    let sum: u64 = steady.iter().sum();
    assert!((540..=660).contains(&sum), "{steady:?}");
    assert!(steady.iter().all(|units| *units >= 50), "{steady:?}");
}

#[test]
fn capacity_follows_the_traffic() {
    let mut nodes = Nodes::new(3, true, 100.0);
    nodes.run(5, &[300, 300, 300]);
    let one = nodes.run(10, &[0, 300, 0]);
    assert!((900..1_150).contains(&one[1]), "{one:?}");
    let moved = nodes.run(10, &[300, 1, 0]);
    assert!((900..1_150).contains(&moved[0]), "{moved:?}");
    assert!(moved[1] >= 8, "{moved:?}");
}

#[test]
fn without_the_keeper_a_node_gets_the_even_part() {
    let mut nodes = Nodes::new(4, true, 100.0);
    nodes.run(5, &[300, 0, 0, 0]);
    nodes.keeper_answers = false;
    let with_its_last_share = nodes.run(4, &[300, 0, 0, 0]);
    assert!((180..=260).contains(&with_its_last_share[0]), "{with_its_last_share:?}");
    nodes.run(2, &[300, 0, 0, 0]);
    let even = nodes.run(10, &[300, 300, 0, 0]);
    assert!((240..=290).contains(&even[0]), "{even:?}");
    assert!((240..=290).contains(&even[1]), "{even:?}");
}

#[test]
fn a_new_keeper_goes_on_with_what_was_left() {
    let mut nodes = Nodes::new(3, false, 10.0);
    nodes.run(30, &[0, 300, 300]);
    nodes.throttles[0].accounts.lock().clear();
    let after: u64 = nodes.run(10, &[0, 300, 300]).iter().sum();
    assert!((50..=150).contains(&after), "{after}");
}

#[test]
fn a_node_alone_reports_nothing() {
    let mut nodes = Nodes::new(1, false, 10.0);
    assert_eq!(nodes.run(10, &[1_000]), [3_100]);
    assert!(nodes.throttles[0].report().is_empty());
    assert!(nodes.throttles[0].accounts.lock().is_empty());
}

proptest! {
    #[test]
    fn shares_never_reach_the_whole_and_nobody_gets_nothing(
        reports in proptest::collection::vec((0_u64..12, 0_u32..1_000), 1..200),
    ) {
        let request = |units: u32| ShareRequest {
            storage_id: 7, writes: true, rate: 100.0, keep_seconds: 300, units: units.into(), balance: None,
        };
        let mut account = Account::new(&request(0), Duration::ZERO);
        for (node, units) in reports {
            let share = account.share(node, &request(units), Duration::ZERO);
            prop_assert!(share.fraction > 0.0);
            let sum: f64 = account.holders.values().map(|holder| holder.fraction).sum();
            prop_assert!(sum < 1.0, "{sum}");
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(24))]

    #[test]
    fn however_traffic_is_spread_the_table_gets_its_rate(
        offered in proptest::collection::vec(0_u64..400, 2..10),
        hot in 0_usize..10,
        on_demand in any::<bool>(),
    ) {
        let mut offered = offered;
        let hot = hot % offered.len();
        offered[hot] = 400;
        let mut nodes = Nodes::new(u32::try_from(offered.len()).unwrap(), on_demand, 100.0);
        // The burst of a provisioned table is gone at the end of this.
        nodes.run(110, &offered);
        let units = nodes.run(20, &offered);
        let sum: u64 = units.iter().sum();
        prop_assert!((1_800..=2_200).contains(&sum), "{offered:?}: {units:?}");
    }
}
