//! Which clocks are right. Pure: measured offsets go in, a judgement comes out.
//!
//! Right clocks agree with each other, and wrong ones differ from all others. So the time is what more than half of the
//! compared clocks agree on. Of three clocks, the odd one is wrong. Of two that disagree, both are suspect. The earlier one
//! then does less harm, because its timestamps lie in nobody's future.

/// The clock of another node, as it was measured.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Offset {
    /// How far it is ahead of this node's clock, if question and answer travelled equally long.
    pub(crate) ahead_millis: i64,
    /// By how much `ahead_millis` may be wrong: half of the round trip.
    pub(crate) error_millis: i64,
}

impl Offset {
    /// Another node read `theirs` between `before` and `after`, all in milliseconds since 1970.
    pub fn measured(before: i64, theirs: i64, after: i64) -> Self {
        let round_trip = after.saturating_sub(before).max(0);
        let middle = before.saturating_add(round_trip / 2);
        Self {
            ahead_millis: theirs.saturating_sub(middle),
            // Both clocks are read in whole milliseconds.
            error_millis: (round_trip / 2).saturating_add(2),
        }
    }

    /// This node's own clock.
    const OWN: Self = Self { ahead_millis: 0, error_millis: 0 };

    /// How far this clock is surely ahead of `other`; negative if it may be behind.
    fn surely_ahead_of(self, other: Self) -> i64 {
        let ahead = self.ahead_millis.saturating_sub(other.ahead_millis);
        ahead.saturating_sub(self.error_millis).saturating_sub(other.error_millis)
    }

    fn agrees_with(self, other: Self, apart_max: i64) -> bool {
        self.surely_ahead_of(other) <= apart_max && other.surely_ahead_of(self) <= apart_max
    }
}

/// The verdict on this node's clock.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// There is no other clock to compare it with.
    Unheard,
    /// Most clocks agree with it.
    Sound,
    /// Most clocks agree on another time.
    Wrong,
    /// No time has a majority; another clock is earlier.
    SuspectLater,
    /// No time has a majority, and none is earlier.
    SuspectEarliest,
}

/// A verdict, and the time that goes with it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Judgement {
    /// Whether this node's clock is right, wrong or in doubt.
    pub verdict: Verdict,
    /// How far this node's clock is ahead: of most others, or of the earliest where none has a majority.
    pub ahead_millis: i64,
}

impl Judgement {
    /// Whether the clock is wrong, or may be.
    pub fn is_suspect(self) -> bool {
        !matches!(self.verdict, Verdict::Unheard | Verdict::Sound)
    }

    /// Whether a node whose clock is `offset` from this one's keeps the time that this judgement is about.
    pub(crate) fn is_right(self, offset: Offset, apart_max: i64) -> bool {
        let right = Offset { ahead_millis: self.ahead_millis.saturating_neg(), error_millis: 0 };
        offset.agrees_with(right, apart_max)
    }
}

/// Judges this node's clock by those of `others`, which may be `apart_max` milliseconds apart.
pub(crate) fn judge(others: &[Offset], apart_max: i64) -> Judgement {
    if others.is_empty() {
        return Judgement { verdict: Verdict::Unheard, ahead_millis: 0 };
    }
    let clocks: Vec<Offset> = others.iter().copied().chain([Offset::OWN]).collect();
    let company = |of: Offset| -> Vec<i64> {
        let agreeing = clocks.iter().filter(|clock| clock.agrees_with(of, apart_max));
        agreeing.map(|clock| clock.ahead_millis).collect()
    };
    let is_majority = |company: &Vec<i64>| company.len() * 2 > clocks.len();
    let own = company(Offset::OWN);
    if is_majority(&own) {
        return Judgement { verdict: Verdict::Sound, ahead_millis: middle(own).saturating_neg() };
    }
    let most = clocks.iter().map(|clock| company(*clock));
    let most = most.max_by_key(Vec::len).filter(is_majority);
    if let Some(most) = most {
        return Judgement { verdict: Verdict::Wrong, ahead_millis: middle(most).saturating_neg() };
    }
    let earliest = clocks.iter().map(|clock| clock.ahead_millis).min();
    let is_later = clocks.iter().any(|clock| Offset::OWN.surely_ahead_of(*clock) > apart_max);
    Judgement {
        verdict: if is_later { Verdict::SuspectLater } else { Verdict::SuspectEarliest },
        ahead_millis: earliest.unwrap_or_default().saturating_neg(),
    }
}

/// Returns the median, or 0 of no values.
fn middle(mut of: Vec<i64>) -> i64 {
    of.sort_unstable();
    of.get(of.len() / 2).copied().unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const APART_MAX: i64 = 5_000;
    const HOUR: i64 = 3_600_000;

    fn off(ahead_millis: i64) -> Offset {
        Offset { ahead_millis, error_millis: 3 }
    }

    /// The clocks of the others, ahead of this node's by so many milliseconds.
    fn check(others: &[i64], verdict: Verdict, ahead_millis: i64) {
        let others: Vec<Offset> = others.iter().map(|ahead| off(*ahead)).collect();
        let expected = Judgement { verdict, ahead_millis };
        assert_eq!(judge(&others, APART_MAX), expected, "{others:?}");
    }

    #[test]
    fn a_lone_clock_is_not_judged() {
        check(&[], Verdict::Unheard, 0);
    }

    #[test]
    fn the_odd_one_out_of_three_is_wrong() {
        check(&[4, -6], Verdict::Sound, 0);
        check(&[10, HOUR], Verdict::Sound, -10);
        check(&[10, -HOUR], Verdict::Sound, -10);
        check(&[-HOUR, -HOUR + 20], Verdict::Wrong, HOUR - 20);
        check(&[HOUR, HOUR + 20], Verdict::Wrong, -HOUR - 20);
    }

    #[test]
    fn of_two_that_disagree_both_are_suspect_and_the_later_one_more() {
        check(&[-HOUR], Verdict::SuspectLater, HOUR);
        check(&[HOUR], Verdict::SuspectEarliest, 0);
        check(&[-HOUR, -HOUR, 0], Verdict::SuspectLater, HOUR);
        check(&[HOUR, HOUR, 0], Verdict::SuspectEarliest, 0);
        check(&[HOUR, -HOUR], Verdict::SuspectLater, HOUR);
    }

    #[test]
    fn five_clocks_bear_two_wrong_ones() {
        check(&[HOUR, HOUR, 7, 9], Verdict::Sound, -7);
        check(&[0, -HOUR, -HOUR, -HOUR], Verdict::Wrong, HOUR);
    }

    #[test]
    fn a_slow_answer_proves_nothing() {
        // Twelve seconds on the way: the other clock may be right.
        let slow = Offset::measured(100_000, 112_000, 112_000);
        assert_eq!((slow.ahead_millis, slow.error_millis), (6_000, 6_002));
        assert_eq!(judge(&[slow], APART_MAX).verdict, Verdict::Sound);
        let quick = Offset::measured(100_000, 106_010, 100_004);
        assert_eq!(judge(&[quick], APART_MAX).verdict, Verdict::SuspectEarliest);
    }

    #[test]
    fn who_keeps_the_right_time_follows_from_the_judgement() {
        let others = [off(-HOUR), off(-HOUR + 50), off(HOUR)];
        let judged = judge(&others[..2], APART_MAX);
        let right = others.map(|other| judged.is_right(other, APART_MAX));
        assert_eq!(right, [true, true, false]);
    }

    proptest! {
        /// With more than half of the clocks within the bound of each other, whoever is among them is sound, and whoever
        /// is far from them is wrong.
        #[test]
        fn a_majority_is_always_right(
            good in proptest::collection::vec(-500_i64..500, 3..6),
            bad in proptest::collection::vec(20_000_i64..HOUR, 0..3),
            is_good in any::<bool>(),
        ) {
            prop_assume!(bad.len() < good.len());
            let all: Vec<i64> = good.iter().chain(&bad).copied().collect();
            let own = if is_good { 0 } else { all.len() - 1 };
            prop_assume!(is_good || !bad.is_empty());
            let others: Vec<Offset> = all
                .iter()
                .enumerate()
                .filter(|(at, _)| *at != own)
                .map(|(_, clock)| off(clock - all[own]))
                .collect();
            let judged = judge(&others, APART_MAX);
            let expected = if is_good { Verdict::Sound } else { Verdict::Wrong };
            prop_assert_eq!(judged.verdict, expected);
            let time = all[own] - judged.ahead_millis;
            prop_assert!((-500..=500).contains(&time), "{}", time);
        }

        #[test]
        fn no_answer_makes_it_panic(clocks in proptest::collection::vec(any::<(i64, i64, i64)>(), 0..5)) {
            let others: Vec<Offset> = clocks
                .into_iter()
                .map(|(before, theirs, after)| Offset::measured(before, theirs, after))
                .collect();
            judge(&others, APART_MAX);
        }
    }
}
