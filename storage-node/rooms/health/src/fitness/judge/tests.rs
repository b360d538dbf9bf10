use super::*;

/// Three nodes, which ask each other in turn.
struct World {
    /// Of the first node.
    read_errors: u64,
    judges: [Judge; 3],
    at: Duration,
    /// Calls that fail: from, to.
    cuts: Vec<(u64, u64)>,
    sync_millis: [u64; 3],
    stopped: Option<u64>,
}

impl World {
    fn new() -> Self {
        let (judges, at) = ([0, 1, 2].map(NodeId).map(Judge::new), Duration::ZERO);
        let mut world = Self {
            judges,
            at,
            cuts: Vec::new(),
            sync_millis: [1; 3],
            stopped: None,
            read_errors: 0,
        };
        assert_eq!(world.after(10), [None; 3]);
        world
    }

    fn after(&mut self, rounds: u32) -> [Option<UnfitReason>; 3] {
        for _ in 0..rounds {
            self.at += ROUND;
            let said = self.judges.each_ref().map(Judge::vitals);
            for ((me, judge), millis) in (0..).zip(&mut self.judges).zip(self.sync_millis) {
                let reaches = |to: u64| {
                    to != me && self.stopped != Some(to) && !self.cuts.contains(&(me, to))
                };
                let answers = (0..).zip(said.clone().map(Some)).filter(|(to, _)| reaches(*to));
                let round = Round {
                    round_trip: None,
                    took: Duration::ZERO,
                    at: self.at,
                    asked: (0..3).filter(|to| *to != me).map(NodeId).collect(),
                    answers: answers.map(|(node, vitals)| (NodeId(node), vitals)).collect(),
                    sync: Some(Duration::from_millis(millis)),
                    read_errors: if me == 0 { self.read_errors } else { 0 },
                };
                if self.stopped != Some(me) {
                    judge.take(round);
                }
            }
        }
        self.judges.each_ref().map(Judge::trouble)
    }

    /// Rounds until the first node is fit again.
    fn rest(&mut self) -> Duration {
        let began = self.at;
        while self.after(1)[0].is_some() {}
        self.at - began
    }
}

const NETWORK: Option<UnfitReason> = Some(UnfitReason::Network);

#[test]
fn a_cut_makes_the_nodes_unfit_that_have_worse_links_than_another() {
    let check = |cuts: &[(u64, u64)], expected| {
        let mut world = World { cuts: cuts.to_vec(), ..World::new() };
        assert_eq!(world.after(2), [None; 3], "a short cut: {cuts:?}");
        assert_eq!(world.after(2), expected, "{cuts:?}");
        assert_eq!(world.after(100), expected, "later: {cuts:?}");
    };
    check(&[(1, 0), (2, 0)], [NETWORK, None, None]);
    check(&[(0, 1), (0, 2)], [NETWORK, None, None]);
    check(&[(0, 1), (0, 2), (1, 0), (2, 0)], [NETWORK, None, None]);
    check(&[(0, 1), (1, 0)], [NETWORK, NETWORK, None]);
    check(&[(1, 0)], [NETWORK, NETWORK, None]);
}

#[test]
fn a_node_that_dies_and_starts_again_makes_nobody_unfit() {
    let mut world = World { stopped: Some(0), ..World::new() };
    assert_eq!(world.after(20), [None; 3]);
    (world.judges[0], world.stopped) = (Judge::new(NodeId(0)), None);
    assert_eq!(world.after(20), [None; 3]);
}

#[test]
fn a_node_that_reached_nobody_rests_only_if_the_others_ran_meanwhile() {
    for (have_restarted, expected) in [(false, NETWORK), (true, None)] {
        let mut world = World { cuts: vec![(0, 1), (0, 2), (1, 0), (2, 0)], ..World::new() };
        world.after(10);
        world.cuts.clear();
        if have_restarted {
            world.judges[1..].iter_mut().for_each(Judge::forget);
        }
        assert_eq!(world.after(10), [expected, None, None]);
    }
}

#[test]
fn a_pause_counts_against_the_node_that_was_paused() {
    let mut world = World { stopped: Some(0), ..World::new() };
    world.after(10);
    world.stopped = None;
    assert_eq!(world.after(10), [Some(UnfitReason::Pause), None, None]);
    assert!(!world.judges[1].is_fit(NodeId(0)) && world.judges[1].is_fit(NodeId(2)));
}

#[test]
fn a_node_rests_after_each_read_that_has_met_damage() {
    let mut world = World { read_errors: 1, ..World::new() };
    assert_eq!(world.after(1), [Some(UnfitReason::Damage), None, None]);
    assert_eq!(world.rest().as_secs(), 30);
    world.read_errors += 1;
    assert_eq!(world.after(1), [Some(UnfitReason::Damage), None, None]);
}

#[test]
fn a_disk_is_slow_only_for_some_rounds_and_beside_a_faster_one() {
    let check = |sync_millis, rounds, expected| {
        let mut world = World { sync_millis, ..World::new() };
        assert_eq!(world.after(rounds), expected, "{sync_millis:?}");
    };
    check([300, 1, 1], 2, [None; 3]);
    check([300, 1, 1], 3, [Some(UnfitReason::Disk), None, None]);
    check([90, 1, 1], 20, [None; 3]);
    check([300, 200, 250], 20, [None; 3]);
}

#[test]
fn a_node_rests_longer_when_its_trouble_returns_soon() {
    let mut world = World::new();
    let mut rest_after = |healthy_rounds| {
        world.after(healthy_rounds);
        world.sync_millis[0] = 300;
        world.after(20);
        world.sync_millis[0] = 1;
        world.rest().as_secs()
    };
    assert_eq!([0; 6].map(&mut rest_after), [30, 60, 120, 240, 480, 480]);
    assert_eq!(rest_after(1_000), 30);
}
