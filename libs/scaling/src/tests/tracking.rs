use super::*;

fn tracked(units: u64, configuration: Value) -> World {
    let mut world = World::new(units);
    world.track(Kind::Write, (5, 1_000), configuration);
    world
}

fn half() -> Value {
    json!({"TargetValue": 50})
}

#[test]
fn capacity_follows_a_daily_wave_between_its_bounds() {
    let mut world = World::new(20);
    world.track(Kind::Write, (20, 1_000), json!({"TargetValue": 70}));
    let (mut provisioned, mut needed, mut seen) = (0.0, 0.0, Vec::new());
    for minute in 0..3 * 1_440 {
        // From 0 at midnight to 800 at noon, which would take 1,143 units.
        let demand = 400.0 * (1.0 - (f64::from(minute) / 1_440.0 * std::f64::consts::TAU).cos());
        let units = world.capacity.write as f64;
        assert!(demand <= units, "throttled in minute {minute}");
        world.run(1, 0.0, demand);
        provisioned += units;
        needed += (demand / 0.7).clamp(20.0, 1_000.0);
        seen.push(world.capacity.write);
    }
    for (day, units) in (20_000..).zip(seen.chunks(1_440)) {
        assert_eq!((units.iter().min(), units.iter().max()), (Some(&20), Some(&1_000)));
        let decreases = world.decreases.iter().filter(|at| *at / DAY == day).count();
        assert!((5..=27).contains(&decreases), "{decreases} decreases");
    }
    assert!(provisioned < 1.2 * needed, "{provisioned} for {needed}");
    assert_eq!(world.capacity.read, 20);
    assert_eq!(world.targets.values().next().unwrap().progress.activities.len(), 50);
}

#[test]
fn two_high_minutes_scale_out_and_a_spike_does_not() {
    let mut world = tracked(100, half());
    for rate in [90.0, 50.0, 90.0] {
        world.run(1, 0.0, rate);
    }
    assert_eq!(world.capacity.write, 100);
    world.run(1, 0.0, 80.0);
    assert_eq!(world.capacity.write, 160);
    assert_eq!(world.activities("Description"), ["Setting write capacity units to 160."]);
}

#[test]
fn fifteen_minutes_below_the_band_scale_in_to_their_peak() {
    let mut world = tracked(100, half());
    world.run(60, 0.0, 31.0);
    world.run(1, 0.0, 25.0);
    world.run(13, 0.0, 10.0);
    assert_eq!(world.capacity.write, 100);
    world.run(1, 0.0, 10.0);
    assert_eq!(world.capacity.write, 50);
}

#[test]
fn a_missing_measurement_never_scales_in() {
    let gaps: [fn(&mut World); 4] = [
        |world| world.is_second_silent = true,
        |world| world.nodes[1].run += 1,
        |world| world.nodes[1].totals.clear(),
        |world| world.meter = Meter::default(),
    ];
    for gap in gaps {
        let mut world = tracked(100, half());
        world.run(14, 0.0, 10.0);
        gap(&mut world);
        world.run(1, 0.0, 10.0);
        world.is_second_silent = false;
        world.run(14, 0.0, 10.0);
        assert_eq!(world.capacity.write, 100);
        world.run(2, 0.0, 10.0);
        assert_eq!(world.capacity.write, 20);
    }
}

#[test]
fn the_nodes_that_answer_can_scale_out() {
    let mut world = tracked(100, half());
    world.is_second_silent = true;
    world.run(2, 0.0, 200.0);
    assert_eq!(world.capacity.write, 200);
}

#[test]
fn cooldowns_delay_the_next_change() {
    let cooldowns = json!({"TargetValue": 50, "ScaleOutCooldown": 600, "ScaleInCooldown": 3_600});
    let mut world = tracked(100, cooldowns);
    for (minutes, rate, units) in [
        (2, 100.0, 200),
        (9, 200.0, 200),
        (1, 200.0, 400),
        (15, 50.0, 100),
        (59, 10.0, 100),
        (1, 10.0, 20),
    ] {
        world.run(minutes, 0.0, rate);
        assert_eq!(world.capacity.write, units);
    }
}

#[test]
fn suspended_directions_stay() {
    let mut world = tracked(100, json!({"TargetValue": 50, "DisableScaleIn": true}));
    world.run(30, 0.0, 0.0);
    let suspended = json!({"DynamicScalingInSuspended": true, "DynamicScalingOutSuspended": true});
    world.must("RegisterScalableTarget", json!({"SuspendedState": suspended}));
    world.must("PutScalingPolicy", policy(Kind::Write, half()));
    world.run(30, 0.0, 0.0);
    world.run(30, 0.0, 100.0);
    assert_eq!(world.capacity.write, 100);
    // By hand, and beyond the bounds.
    world.capacity.write = 2_000;
    world.run(30, 0.0, 0.0);
    assert_eq!(world.capacity.write, 2_000);
}

#[test]
fn reads_and_writes_share_a_decrease() {
    let mut world = tracked(100, half());
    world.track(Kind::Read, (7, 1_000), half());
    world.run(15, 0.0, 0.0);
    assert_eq!((world.capacity, world.decreases.len()), (Capacity { read: 7, write: 5 }, 1));
}

#[test]
fn a_used_up_quota_is_reported_once_and_holds_no_increase_back() {
    let mut world = tracked(100, half());
    world.track(Kind::Read, (5, 1_000), half());
    world.decreases = vec![MIDNIGHT; 4];
    world.run(30, 50.0, 0.0);
    world.run(2, 100.0, 0.0);
    assert_eq!(world.capacity, Capacity { read: 200, write: 100 });
    assert_eq!(world.activities("StatusCode"), ["Failed"]);
    world.run(28, 100.0, 0.0);
    assert_eq!(world.capacity, Capacity { read: 200, write: 5 });
    assert_eq!(world.activities("StatusCode"), ["Successful", "Failed"]);
}

#[test]
fn new_bounds_apply_at_once_or_as_soon_as_the_quota_allows() {
    let mut world = World::new(100);
    world.must("RegisterScalableTarget", json!({"MinCapacity": 200, "MaxCapacity": 300}));
    world.step(false);
    assert_eq!(world.activities("Cause"), ["minimum capacity was set to 200"]);
    world.decreases = vec![MIDNIGHT; 4];
    world.must("RegisterScalableTarget", json!({"MinCapacity": 1, "MaxCapacity": 3}));
    world.step(false);
    let target = world.targets.values().next().unwrap();
    assert!(!target.has_work(Some(world.capacity), world.now));
    assert_eq!(world.capacity.write, 200);
    world.run(60, 0.0, 0.0);
    assert_eq!(world.capacity.write, 3);
}
