use jiff::Timestamp;

use super::*;
use crate::schedule::Timing;

fn timing(expression: &str, zone: Option<&str>) -> Timing {
    let (expression, zone) = (expression.to_owned(), zone.map(str::to_owned));
    Timing { expression, zone, start_millis: None, end_millis: None }
}

/// The first three runs, in UTC.
fn runs(timing: &Timing) -> String {
    let next = |due: &u64| timing.advance(*due, due + 700).unwrap().1;
    let runs = std::iter::successors(timing.first(MIDNIGHT).unwrap(), next).take(3);
    let time = |millis: u64| Timestamp::from_millisecond(millis.try_into().unwrap()).unwrap();
    runs.map(|run| time(run).strftime("%m-%d %H:%M").to_string()).collect::<Vec<_>>().join(", ")
}

#[test]
fn expressions_name_their_runs() {
    let berlin = Some("Europe/Berlin");
    for (expression, zone, expected) in [
        ("at(2024-10-04T09:30:00)", None, "10-04 09:30"),
        ("at(2024-10-04T09:30:00)", berlin, "10-04 07:30"),
        ("at(2024-10-03T09:30:00)", None, ""),
        ("rate(90 minutes)", None, "10-04 00:00, 10-04 01:30, 10-04 03:00"),
        ("rate(1day)", None, "10-04 00:00, 10-05 00:00, 10-06 00:00"),
        ("cron(0/20 9 * * ? *)", None, "10-04 09:00, 10-04 09:20, 10-04 09:40"),
        ("cron(0 9 ? * MON-FRI *)", None, "10-04 09:00, 10-07 09:00, 10-08 09:00"),
        ("cron(0 9 ? * 1 *)", None, "10-06 09:00, 10-13 09:00, 10-20 09:00"),
        ("cron(0 9 ? * 6L *)", None, "10-25 09:00, 11-29 09:00, 12-27 09:00"),
        ("cron(0 9 L 11 ? 2024)", None, "11-30 09:00"),
        // Clocks go back on the 27th, so 02:30 comes twice.
        ("cron(30 2 26-28 * ? *)", berlin, "10-26 00:30, 10-27 00:30, 10-28 01:30"),
    ] {
        assert_eq!(runs(&timing(expression, zone)), expected, "{expression}");
    }
    for expression in ["rate(1 hour)", "cron(0 * * * ? *)"] {
        let (start_millis, end_millis) = (Some(MIDNIGHT + 5 * HOUR), Some(MIDNIGHT + 6 * HOUR));
        let limited = Timing { start_millis, end_millis, ..timing(expression, None) };
        assert_eq!(runs(&limited), "10-04 05:00, 10-04 06:00");
    }
}

#[test]
fn malformed_schedules_are_refused() {
    for expression in [
        "",
        "rate(5 fortnights)",
        "rate(0 minutes)",
        "rate(99999999999999999999 days)",
        "at(2024-02-30T00:00:00)",
        "cron(0 9 * * ?)",
        "cron(0 9 1 * MON *)",
        "cron(61 9 * * ? *)",
        "cron(*/0 9 * * ? *)",
        "cron(é é * é é é)",
    ] {
        assert!(timing(expression, None).first(MIDNIGHT).is_err(), "{expression}");
    }
    assert!(timing("rate(1 day)", Some("Mars/Olympus")).first(MIDNIGHT).is_err());
}

fn scheduled(actions: &[(&str, &str, Value)]) -> World {
    let mut world = World::new(10);
    world.must("RegisterScalableTarget", json!({"MinCapacity": 1, "MaxCapacity": 100}));
    for (name, schedule, bounds) in actions {
        let members = json!({"ScheduledActionName": name, "Schedule": schedule, "ScalableTargetAction": bounds});
        world.must("PutScheduledAction", members);
    }
    world
}

#[test]
fn an_action_fires_once_even_if_it_is_put_again() {
    let mut world = scheduled(&[("night", "at(2024-10-04T00:05:00)", json!({"MaxCapacity": 3}))]);
    world.run(4, 0.0, 0.0);
    assert_eq!(world.capacity.write, 10);
    world.run(1, 0.0, 0.0);
    world.must("PutScheduledAction", json!({"ScheduledActionName": "night"}));
    world.run(5, 0.0, 0.0);
    assert_eq!(world.capacity.write, 3);
    assert_eq!(
        world.activities("Cause"),
        ["maximum capacity was set to 3", "scheduled action name night was triggered"]
    );
    assert_eq!(world.activities("StatusMessage")[1], "Successfully set max capacity to 3");
}

#[test]
fn after_an_outage_the_latest_action_decides() {
    for (outage, units) in [(2 * DAY + 12 * HOUR, 50), (2 * DAY + 22 * HOUR, 5)] {
        let mut world = scheduled(&[
            ("day", "cron(0 8 * * ? *)", json!({"MinCapacity": 50, "MaxCapacity": 100})),
            ("night", "cron(0 20 * * ? *)", json!({"MinCapacity": 1, "MaxCapacity": 5})),
        ]);
        world.now += outage;
        world.step(false);
        world.step(false);
        assert_eq!((world.capacity.write, world.activities("Cause").len()), (units, 3));
    }
}

#[test]
fn a_suspended_action_is_not_made_up_for() {
    let mut world = scheduled(&[("up", "cron(5 * * * ? *)", json!({"MinCapacity": 50}))]);
    for is_suspended in [true, false] {
        let state = json!({"ScheduledScalingSuspended": is_suspended});
        world.must("RegisterScalableTarget", json!({"SuspendedState": state}));
        world.run(30, 0.0, 0.0);
    }
    assert_eq!(world.capacity.write, 10);
    world.run(5, 0.0, 0.0);
    assert_eq!(world.capacity.write, 50);
}

#[test]
fn an_action_that_would_cross_the_bounds_fails() {
    let mut world = scheduled(&[("up", "rate(1 day)", json!({"MinCapacity": 500}))]);
    world.step(false);
    assert_eq!(world.activities("StatusCode"), ["Failed"]);
    assert_eq!(world.capacity.write, 10);
}
