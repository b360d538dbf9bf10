//! Which backups of one table have expired.

use jiff::SignedDuration;

use crate::Dialect;

/// How many backups to keep, and for how long. A backup stays while either member covers it.
#[derive(Clone, Copy, Debug)]
pub struct Retention {
    /// The number of intact backups to keep. At least 1.
    pub newest: u32,
    /// The number of days for which every backup is kept.
    pub days: u32,
}

/// What retention knows of a finished backup.
#[derive(Clone, Copy, Debug)]
pub struct StoredBackup {
    /// The time since it was made. It is negative if a wrong clock has dated the backup.
    pub age: SignedDuration,
    /// Whether it can be restored. A damaged backup displaces no older one.
    pub is_intact: bool,
    /// Whether the second store has it, too.
    pub is_mirrored: bool,
    /// Whether a trial restore has succeeded.
    pub is_verified: bool,
}

impl Retention {
    /// Returns for each of `backups` whether it has expired. They must be sorted newest first.
    ///
    /// The newest mirrored backup never expires, so the second store keeps one while mirroring fails.
    /// The newest verified one never expires either.
    #[must_use]
    pub fn expired(self, backups: &[StoredBackup], dialect: Dialect) -> Vec<bool> {
        let age_max = SignedDuration::from_hours(i64::from(self.days) * 24);
        let pinned = [
            backups.iter().position(|backup| backup.is_mirrored),
            backups.iter().position(|backup| backup.is_verified),
        ];
        let (mut expired, mut newer) = (Vec::new(), 0);
        for (rank, &StoredBackup { age, is_intact, .. }) in backups.iter().enumerate() {
            let (is_old, counts) = match dialect {
                // A backup from a wrong clock's future would displace every new one.
                Dialect::Node => (age > age_max, is_intact && !age.is_negative()),
                Dialect::Operator => (age >= age_max, is_intact),
            };
            expired.push(is_old && newer >= self.newest && !pinned.contains(&Some(rank)));
            newer += u32::from(counts);
        }
        expired
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Dialect::{Node, Operator};

    fn good(hours: i64) -> StoredBackup {
        let age = SignedDuration::from_hours(hours);
        StoredBackup { age, is_intact: true, is_mirrored: false, is_verified: false }
    }

    /// The ages of the expired backups, in hours.
    fn expired(newest: u32, days: u32, backups: &[StoredBackup], dialect: Dialect) -> Vec<i64> {
        let verdicts = backups.iter().zip(Retention { newest, days }.expired(backups, dialect));
        let expired = verdicts.filter(|(_, has_expired)| *has_expired);
        expired.map(|(backup, _)| backup.age.as_hours()).collect()
    }

    #[test]
    fn a_backup_stays_while_the_count_or_the_days_cover_it() {
        let backups = [1, 25, 49, 73].map(good);
        for dialect in [Node, Operator] {
            assert_eq!(expired(2, 0, &backups, dialect), [49, 73]);
            assert_eq!(expired(1, 3, &backups, dialect), [73]);
            assert_eq!(expired(3, 1, &backups, dialect), [73]);
            assert_eq!(expired(1, u32::MAX, &backups, dialect), [0; 0]);
        }
    }

    #[test]
    fn the_newest_mirrored_and_the_newest_verified_backup_stay() {
        let mirrored = |hours| StoredBackup { is_mirrored: true, ..good(hours) };
        let verified = |hours| StoredBackup { is_verified: true, ..good(hours) };
        let backups = [good(1), good(2), mirrored(3), verified(4), mirrored(5), verified(6)];
        for dialect in [Node, Operator] {
            assert_eq!(expired(1, 0, &backups, dialect), [2, 5, 6]);
        }
    }

    #[test]
    fn a_damaged_backup_displaces_no_older_one() {
        let damaged = |hours| StoredBackup { is_intact: false, ..good(hours) };
        assert_eq!(expired(1, 0, &[damaged(1), good(2), damaged(3)], Node), [3]);
    }

    #[test]
    fn only_the_node_keeps_a_backup_of_exactly_the_greatest_age() {
        let backups = [0, 24, 48].map(good);
        assert_eq!(expired(1, 1, &backups, Node), [48]);
        assert_eq!(expired(1, 1, &backups, Operator), [24, 48]);
    }

    #[test]
    fn only_the_operator_counts_a_backup_from_the_future() {
        let backups = [-2, -1, 1, 2].map(good);
        assert_eq!(expired(1, 0, &backups, Node), [2]);
        assert_eq!(expired(1, 0, &backups, Operator), [1, 2]);
    }
}
