//! The commands that wait to be logged in one group, and which of them form the next entry (ADR 0056).
//!
//! A round of Raft costs far more than a command in it. So from format level 4 on, commands that wait together share one entry.
//! Under light load a command leaves at once. Under heavy load one entry is in flight, and the next one fills meanwhile.
//!
//! The commands of one proposal are never parted (ADR 0068). They count as one command, except for the limits of an entry.

use std::collections::VecDeque;

use crate::work::FILL_MAX;

/// The most commands of one log entry. The row that remembers their requests has a few kilobytes.
pub const ENTRY_COMMANDS_MAX: usize = 128;
/// The most bytes of one log entry, which a slow link carries within a second. A larger proposal has an entry of its own.
pub const ENTRY_SIZE_BYTES_MAX: usize = 64 << 10;

/// With this many commands in flight, the next entry waits.
const WINDOW_COMMANDS: usize = 2;

/// A group is busy if its last round had at least this many callers.
const BUSY_CALLERS: usize = 4;

/// What the queue needs to know of a proposal.
pub(super) trait Queued {
    fn term(&self) -> u64;
    fn commands(&self) -> usize;
    fn size_bytes(&self) -> usize;
}

/// What to do with the commands that wait.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum Next {
    /// Nothing waits.
    Nothing,
    /// Log an entry now.
    Send,
    /// Wait until an entry in flight has been applied.
    AwaitRound,
    /// The group is busy, and more commands are about to come. Wait briefly for them.
    Linger,
}

pub(super) struct Proposals<T> {
    waiting: VecDeque<T>,
    waiting_bytes: usize,
    in_flight: usize,
    /// How many callers the last round had: those in its entry, and those that waited behind it.
    expected: usize,
    /// Whether a task serves this queue.
    pub(super) is_served: bool,
}

impl<T> Default for Proposals<T> {
    fn default() -> Self {
        Self {
            waiting: VecDeque::new(),
            waiting_bytes: 0,
            in_flight: 0,
            expected: 0,
            is_served: false,
        }
    }
}

impl<T: Queued> Proposals<T> {
    pub(super) fn push(&mut self, command: T) {
        self.waiting_bytes += command.size_bytes();
        self.waiting.push_back(command);
    }

    /// `may_share` is whether an entry may have several commands.
    pub(super) fn next(&self, may_share: bool) -> Next {
        let is_full =
            self.waiting.len() >= ENTRY_COMMANDS_MAX || self.waiting_bytes >= ENTRY_SIZE_BYTES_MAX;
        if self.waiting.is_empty() {
            Next::Nothing
        } else if !may_share || is_full {
            Next::Send
        } else if self.in_flight >= WINDOW_COMMANDS {
            Next::AwaitRound
        } else if self.is_busy() && self.waiting.len() < self.expected {
            Next::Linger
        } else {
            Next::Send
        }
    }

    /// Takes the commands of the next entry. They have one term, because Raft refuses an entry as a whole.
    pub(super) fn take(&mut self, may_share: bool) -> Vec<T> {
        let (term, mut commands, mut size_bytes) = (self.waiting.front().map(T::term), 0, 0);
        let fits = |(at, proposal): &(usize, &T)| {
            commands += proposal.commands();
            size_bytes += proposal.size_bytes();
            let has_capacity = commands <= ENTRY_COMMANDS_MAX && size_bytes <= ENTRY_SIZE_BYTES_MAX;
            *at == 0 || may_share && Some(proposal.term()) == term && has_capacity
        };
        let count = self.waiting.iter().enumerate().take_while(fits).count();
        let entry: Vec<T> = self.waiting.drain(..count).collect();
        self.waiting_bytes -= entry.iter().map(T::size_bytes).sum::<usize>();
        self.in_flight += count;
        entry
    }

    /// Returns how full `entry` is, which was just taken. It is full if it has left a command behind.
    pub(super) fn fill_of(&self, entry: &[T]) -> u64 {
        if !self.waiting.is_empty() {
            return FILL_MAX;
        }
        let share = |of: fn(&T) -> usize, limit: usize| {
            entry.iter().map(of).sum::<usize>().min(limit) as u64 * FILL_MAX / limit as u64
        };
        share(T::commands, ENTRY_COMMANDS_MAX).max(share(T::size_bytes, ENTRY_SIZE_BYTES_MAX))
    }

    /// Notes that an entry has its outcome. `commands` is the number of commands in that entry.
    pub(super) fn settled(&mut self, commands: usize) {
        self.expected = self.in_flight + self.waiting.len();
        self.in_flight -= commands;
    }

    /// Notes that the queue has run empty for a while, so that the next command has no company to wait for.
    pub(super) fn rested(&mut self) {
        self.expected = 0;
    }

    /// Whether further commands are expected soon.
    pub(super) fn is_busy(&self) -> bool {
        self.expected >= BUSY_CALLERS
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A term and a size.
    impl Queued for (u64, usize) {
        fn term(&self) -> u64 {
            self.0
        }

        fn commands(&self) -> usize {
            1
        }

        fn size_bytes(&self) -> usize {
            self.1
        }
    }

    /// A number of small commands.
    impl Queued for usize {
        fn term(&self) -> u64 {
            1
        }

        fn commands(&self) -> usize {
            *self
        }

        fn size_bytes(&self) -> usize {
            *self
        }
    }

    #[test]
    fn the_commands_of_a_proposal_stay_in_one_entry() {
        let mut queue = Proposals::<usize>::default();
        [1, 100, 27, 2, 128, 1].into_iter().for_each(|commands| queue.push(commands));
        let entries = [(); 4].map(|()| queue.take(true));
        assert_eq!(entries, [vec![1, 100, 27], vec![2], vec![128], vec![1]]);
    }

    fn push(queue: &mut Proposals<(u64, usize)>, count: usize) -> Next {
        (0..count).for_each(|_| queue.push((1, 100)));
        queue.next(true)
    }

    #[test]
    fn an_entry_is_full_by_its_commands_or_its_bytes() {
        let fill = |commands: &[(u64, usize)]| {
            let mut queue = Proposals::default();
            commands.iter().for_each(|command| queue.push(*command));
            let entry = queue.take(true);
            queue.fill_of(&entry)
        };
        assert_eq!([fill(&[(1, 1); 32]), fill(&[(1, 1); 128])], [250, FILL_MAX]);
        assert_eq!([fill(&[(1, 32 << 10)]), fill(&[(1, 400 << 10)])], [500, FILL_MAX]);
        assert_eq!(fill(&[(1, 40 << 10); 2]), FILL_MAX);
    }

    #[test]
    fn a_lone_caller_never_waits() {
        let mut queue = Proposals::default();
        for _ in 0..10 {
            assert_eq!(push(&mut queue, 1), Next::Send);
            assert_eq!((queue.take(true).len(), queue.next(true)), (1, Next::Nothing));
            queue.settled(1);
        }
    }

    #[test]
    fn a_busy_group_waits_for_the_callers_of_its_last_round_until_it_has_rested() {
        let mut queue = Proposals::default();
        assert_eq!((push(&mut queue, 3), queue.take(true).len()), (Next::Send, 3));
        assert_eq!(push(&mut queue, 2), Next::AwaitRound);
        queue.settled(3);
        assert_eq!((push(&mut queue, 2), push(&mut queue, 1)), (Next::Linger, Next::Send));
        assert_eq!((queue.take(true).len(), push(&mut queue, ENTRY_COMMANDS_MAX)), (5, Next::Send));
        let all = 5 + queue.take(true).len();
        queue.settled(all);
        queue.rested();
        assert_eq!(push(&mut queue, 1), Next::Send);
    }

    #[test]
    fn callers_that_were_split_over_two_rounds_share_the_next_entry() {
        let mut queue = Proposals::default();
        assert_eq!((push(&mut queue, 20), queue.take(true).len()), (Next::Send, 20));
        assert_eq!(push(&mut queue, 10), Next::AwaitRound);
        queue.settled(20);
        assert_eq!((push(&mut queue, 19), push(&mut queue, 1)), (Next::Linger, Next::Send));
        assert_eq!(queue.take(true).len(), 30);
    }

    #[test]
    fn an_entry_ends_at_its_limits_and_at_another_term() {
        let entries = |commands: &[(u64, usize)], may_share| {
            let mut queue = Proposals::default();
            commands.iter().for_each(|command| queue.push(*command));
            let lengths = std::iter::repeat_with(|| queue.take(may_share).len());
            lengths.take_while(|length| *length > 0).collect::<Vec<_>>()
        };
        assert_eq!(entries(&[(1, 1); 136], true), [128, 8]);
        assert_eq!(entries(&[(1, 1); 3], false), [1, 1, 1]);
        assert_eq!(entries(&[(1, 1), (1, 1), (2, 1), (1, 1)], true), [2, 1, 1]);
        assert_eq!(
            entries(&[(1, 1), (1, 400 << 10), (1, 60 << 10), (1, 4 << 10), (1, 1)], true),
            [1, 1, 2, 1]
        );
    }
}
