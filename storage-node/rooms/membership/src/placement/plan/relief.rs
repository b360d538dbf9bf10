//! Finds what to move so that work is spread more evenly.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use stator_replication::NodeId;

/// The steps by which a node can hand one unit of its work to another: from, to, step.
pub(super) type Ways<S> = BTreeMap<NodeId, BTreeMap<NodeId, S>>;

/// Returns the first step of the shortest path from a node to one with at least two fewer units of
/// work. The greatest difference breaks ties. Each intermediate node receives one unit and passes
/// one on.
///
/// `None` if no path of at most `steps_max` steps improves the balance.
pub(super) fn relief<S>(
    load: &BTreeMap<NodeId, usize>,
    mut ways: Ways<S>,
    steps_max: usize,
) -> Option<S> {
    let ways_of = |from: &NodeId| shortest(load, &ways, *from, steps_max);
    let (.., from, next) = load.keys().filter_map(ways_of).min()?;
    ways.remove(&from)?.remove(&next)
}

/// The number of steps, the difference, both ends of the first step.
type Found = (usize, Reverse<usize>, NodeId, NodeId);

fn shortest<S>(
    load: &BTreeMap<NodeId, usize>,
    ways: &Ways<S>,
    from: NodeId,
    steps_max: usize,
) -> Option<Found> {
    let most = *load.get(&from)?;
    let mut reached = BTreeSet::from([from]);
    // The breadth-first frontier: each node with the first hop on the path to it.
    let mut ends = vec![(from, None)];
    for steps in 1..=steps_max {
        let mut next_ends = Vec::new();
        for (end, first) in ends {
            for next in ways.get(&end).into_iter().flat_map(BTreeMap::keys) {
                if reached.insert(*next) {
                    next_ends.push((*next, Some(first.unwrap_or(*next))));
                }
            }
        }
        let found = next_ends.iter().filter_map(|(end, first)| {
            let less = most.checked_sub(*load.get(end)?)?;
            (less >= 2).then_some((steps, Reverse(less), from, (*first)?))
        });
        let best = found.min();
        if best.is_some() || next_ends.is_empty() {
            return best;
        }
        ends = next_ends;
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Pieces that may go from one node to another, named after both.
    fn check(load: &[usize], ways: &[(u64, u64)], steps_max: usize, expected: Option<(u64, u64)>) {
        let load = (1..).map(NodeId).zip(load.iter().copied()).collect();
        let mut all = Ways::new();
        for (from, to) in ways {
            all.entry(NodeId(*from)).or_default().insert(NodeId(*to), (*from, *to));
        }
        assert_eq!(relief(&load, all, steps_max), expected);
    }

    #[test]
    fn the_greatest_difference_is_made_smaller_first() {
        let all = [(1, 2), (1, 3), (2, 3), (2, 1), (3, 1), (3, 2)];
        check(&[4, 5, 2], &all, 1, Some((2, 3)));
        check(&[4, 4, 2], &all, 1, Some((1, 3)));
        check(&[4, 3, 3], &all, 9, None);
        check(&[], &[], 9, None);
    }

    #[test]
    fn a_piece_may_make_space_for_another_one() {
        let chain = [(1, 2), (2, 3)];
        check(&[3, 2, 1], &chain, 1, None);
        check(&[3, 2, 1], &chain, 2, Some((1, 2)));
        // The rest of the way.
        check(&[2, 3, 1], &chain, 2, Some((2, 3)));
        check(&[2, 2, 2], &chain, 2, None);
    }
}
