//! The log of a group whose replica has ended on this node.

use super::*;

const VOTE: Vote = Vote { term: 4, node: NodeId(2), committed: true };

const fn position(term: u64, log_index: u64) -> LogPosition {
    LogPosition { term, log_index }
}

/// A log in which group 2 has voted, purged up to entry 3, and goes on to entry 9 of term 2.
async fn with_history(directory: &LossyDirectory) -> Log {
    let mut log = open(directory).unwrap();
    log.append(GROUPS[0], vec![entry(1, 0, 10)]).await.unwrap();
    log.append(GROUPS[1], (0..10).map(|index| entry(2, index, 100)).collect()).await.unwrap();
    log.purge(GROUPS[1], position(2, 3)).await.unwrap();
    log.group(GROUPS[1]).save_vote(&to_vote(VOTE)).await.unwrap();
    log
}

/// Whether the group votes for candidates whose logs end there, and whether it stands for election.
fn votes(log: &Log, last: Option<LogPosition>) -> (bool, bool) {
    let group = &log.groups[&GROUPS[1]];
    (group.allows_vote(last), group.may_stand())
}

#[test]
fn a_replica_that_comes_back_begins_empty_and_remembers_how_far_it_was() {
    run(async {
        let directory = LossyDirectory::new();
        let mut log = with_history(&directory).await;
        assert_eq!(votes(&log, None), (true, true), "it never left");
        log.group(GROUPS[1]).end(Some(position(2, 7))).await.unwrap();
        for restart in [false, true] {
            if restart {
                drop(log);
                directory.crash(Loss::All, &mut no_coins);
                log = open(&directory).unwrap();
            }
            let state = log.group(GROUPS[1]).get_log_state().await.unwrap();
            assert_eq!((state.last_purged_log_id, state.last_log_id), (None, None));
            assert_eq!(log.group(GROUPS[1]).vote(), Some(VOTE));
            assert_eq!(votes(&log, None), (false, false));
            assert_eq!(votes(&log, Some(position(2, 8))), (false, false));
            assert_eq!(votes(&log, Some(position(1, 20))), (false, false));
            assert_eq!(votes(&log, Some(position(2, 9))), (true, false));
            assert_eq!(votes(&log, Some(position(3, 1))), (true, false));
        }
        assert_eq!(log.entries(GROUPS[0]), [entry(1, 0, 10)], "the other group stays");

        // The leader sends the log again. Once it is as long as it was, Raft's own comparison decides.
        log.append(GROUPS[1], (0..9).map(|index| entry(2, index, 100)).collect()).await.unwrap();
        assert_eq!(votes(&log, Some(position(2, 8))), (false, false));
        log.append(GROUPS[1], vec![entry(2, 9, 100)]).await.unwrap();
        assert_eq!(votes(&log, Some(position(2, 8))), (true, true));
    });
}

#[test]
fn the_floor_counts_what_the_engine_has_applied_and_never_falls() {
    run(async {
        let directory = LossyDirectory::new();
        let mut log = open(&directory).unwrap();
        // A snapshot was installed and the log does not know it yet.
        log.group(GROUPS[1]).end(Some(position(3, 50))).await.unwrap();
        assert_eq!(votes(&log, Some(position(3, 49))), (false, false));
        // It came back for a moment, and got a part of the log.
        log.append(GROUPS[1], vec![entry(1, 0, 10)]).await.unwrap();
        log.group(GROUPS[1]).end(None).await.unwrap();
        assert_eq!(votes(&log, Some(position(3, 49))), (false, false));
        assert_eq!(votes(&log, Some(position(3, 50))), (true, false));
    });
}

/// Each segment repeats the floor. To repeat the end itself would void the entries of the next replica.
#[test]
fn the_entries_of_the_next_replica_and_the_floor_outlive_the_old_segments() {
    run(async {
        let directory = LossyDirectory::new();
        let mut log = with_history(&directory).await;
        log.group(GROUPS[1]).end(None).await.unwrap();
        let again: Vec<_> = (0..3).map(|index| entry(1, index, 100)).collect();
        log.append(GROUPS[1], again.clone()).await.unwrap();
        for index in 1..4 {
            log.append(GROUPS[0], vec![entry(1, index, FULL)]).await.unwrap();
        }
        drop(log);
        directory.crash(Loss::All, &mut no_coins);
        let mut log = open(&directory).unwrap();
        assert_eq!(log.entries(GROUPS[1]), again);

        log.purge(GROUPS[1], position(1, 2)).await.unwrap();
        log.purge(GROUPS[0], position(1, 3)).await.unwrap();
        log.append(GROUPS[0], vec![entry(1, 4, 10)]).await.unwrap();
        assert_eq!(log.keeper.segments().len(), 1);
        drop(log);
        directory.crash(Loss::All, &mut no_coins);
        let mut log = open(&directory).unwrap();
        let state = log.group(GROUPS[1]).get_log_state().await.unwrap();
        assert_eq!(state.last_purged_log_id, Some(to_log_id(position(1, 2))));
        assert_eq!(log.group(GROUPS[1]).vote(), Some(VOTE));
        assert_eq!(votes(&log, Some(position(2, 8))), (false, false));
    });
}

#[test]
fn an_ended_group_holds_no_segment() {
    run(async {
        for restart in [false, true] {
            let directory = LossyDirectory::new();
            let mut log = open(&directory).unwrap();
            log.append(GROUPS[1], vec![entry(1, 0, 100)]).await.unwrap();
            for index in 0..3 {
                log.append(GROUPS[0], vec![entry(1, index, FULL)]).await.unwrap();
            }
            log.purge(GROUPS[0], position(1, 2)).await.unwrap();
            log.append(GROUPS[0], vec![entry(1, 3, 10)]).await.unwrap();
            assert!(log.keeper.segments().len() > 2, "the group needs its entry");
            log.group(GROUPS[1]).end(None).await.unwrap();
            if restart {
                drop(log);
                log = open(&directory).unwrap();
            }
            // A start begins another one.
            let expected = 1 + usize::from(restart);
            assert_eq!(log.keeper.segments().len(), expected, "restarted: {restart}");
        }
    });
}

/// Entries that are written once more just when the group ends do not come back.
#[test]
fn an_ended_group_is_not_carried_over() {
    run(async {
        let directory = LossyDirectory::new();
        let mut log = open(&directory).unwrap();
        log.append(GROUPS[1], (0..4).map(|index| entry(1, index, 100)).collect()).await.unwrap();
        log.append(GROUPS[0], vec![entry(1, 0, FULL)]).await.unwrap();
        log.append(GROUPS[0], vec![entry(1, 1, FULL)]).await.unwrap();
        let (keeper, ended) = (log.keeper.clone(), log.group(GROUPS[1]).clone());
        let upto = *log.keeper.segments().keys().next().unwrap();
        let (carried, ended) = tokio::join!(keeper.carry(GROUPS[1], upto, 10_000), ended.end(None));
        assert!(carried.unwrap());
        ended.unwrap();
        assert_eq!(log.entries(GROUPS[1]), []);
        drop(log);
        directory.crash(Loss::All, &mut no_coins);
        assert_eq!(open(&directory).unwrap().entries(GROUPS[1]), []);
    });
}

#[test]
fn a_crash_leaves_the_old_log_or_the_next_one_and_never_a_mixture() {
    let (mut old, mut empty, mut next) = (0, 0, 0);
    for loss in [Loss::All, Loss::TornLastWrite, Loss::Random, Loss::Nothing] {
        for budget in 0..64 {
            run(async {
                let directory = LossyDirectory::new();
                let mut log = with_history(&directory).await;
                directory.cut_power_after(budget);
                let mut ended = false;
                let mut written = 0;
                if log.group(GROUPS[1]).end(None).await.is_ok() {
                    ended = true;
                    // Fills segments, so that the floor has to be repeated.
                    while written < 12
                        && log.append(GROUPS[1], vec![entry(5, written, 20_000)]).await.is_ok()
                    {
                        written += 1;
                    }
                }
                drop(log);
                let mut random = StdRng::seed_from_u64(budget);
                directory.crash(loss, &mut || random.next_u64());
                let mut log = open(&directory).unwrap();
                let found = log.entries(GROUPS[1]);
                assert_eq!(log.group(GROUPS[1]).vote(), Some(VOTE));
                match found.first() {
                    Some(first) if first.position == position(2, 4) => {
                        assert!(!ended, "{loss:?} after {budget}: the end was durable");
                        assert_eq!(found.len(), 6);
                        old += 1;
                    }
                    _ => {
                        let entries = (0..).zip(&found);
                        for (index, found) in entries {
                            assert_eq!(*found, entry(5, index, 20_000), "{loss:?} after {budget}");
                        }
                        assert!(found.len() as u64 >= written, "{loss:?} after {budget}");
                        assert!(!votes(&log, Some(position(2, 8))).0 || !found.is_empty());
                        if found.is_empty() { empty += 1 } else { next += 1 }
                    }
                }
            });
        }
    }
    assert!(old > 0 && empty > 0 && next > 0, "{old} {empty} {next}");
}
