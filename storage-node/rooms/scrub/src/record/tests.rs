use stator_engine::Keyspace;

use super::*;

const HOUR: u64 = 3_600_000;
const WEEK: Duration = Duration::from_millis(168 * HOUR);

/// Ten files of 64 MiB.
fn files() -> Vec<EngineFile> {
    let file = |id| EngineFile { keyspace: Keyspace::Items, id, size_bytes: 64 << 20 };
    (3..13).map(file).collect()
}

fn damage(group_id: Option<u32>, found_at_millis: u64) -> Damage {
    let kind = if group_id.is_some() { DamageKind::Replica } else { DamageKind::File };
    Damage { kind, group_id, found_at_millis, ..Damage::default() }
}

#[test]
fn a_pass_is_spread_over_days_and_goes_on_after_every_restart() {
    let (mut record, mut verified) = (Record::default(), Vec::new());
    for hour in 1..200 {
        record = serde_json::from_slice(&serde_json::to_vec(&record).unwrap()).unwrap();
        let Some(before) = record.due(hour * HOUR, WEEK, files) else { continue };
        let mut after = before.clone();
        let mut present = files();
        present.push(EngineFile { id: 99, ..present[0] });
        match after.take_file(&present) {
            Some(file) => {
                verified.push((hour, file.id));
                after.pass.checked_bytes += file.size_bytes;
                assert!(record.advance(&before, after));
            }
            None => assert!(record.end(hour * HOUR).is_some()),
        }
    }
    let hours = [25, 30, 34, 38, 42, 46, 51, 55, 59, 63, 193, 198];
    let expected: Vec<(u64, u64)> = hours.into_iter().zip((3..13).cycle()).collect();
    assert_eq!(verified, expected);
    assert_eq!(record.age(200 * HOUR), Duration::from_millis(133 * HOUR));
}

#[test]
fn without_a_period_only_a_request_begins_a_pass() {
    let mut record = Record::default();
    assert_eq!(record.due(HOUR, Duration::ZERO, files), None);
    assert_eq!(record.due(9_999 * HOUR, Duration::ZERO, files), None);
    record.hurry(9_999 * HOUR, &files());
    assert!(record.due(9_999 * HOUR, Duration::ZERO, files).is_some());
}

#[test]
fn a_clock_that_was_ahead_does_not_stop_the_scrub() {
    let mut record = Record::default();
    record.hurry(9_999 * HOUR, &files());
    record.end(9_999 * HOUR);
    assert_eq!(record.due(HOUR, WEEK, files), None);
    assert!(record.due(169 * HOUR, WEEK, files).is_some());
}

#[test]
fn a_step_of_an_earlier_pass_does_not_count_for_the_next() {
    let mut record = Record::default();
    record.hurry(1, &files());
    let before = record.running.clone().unwrap();
    record.hurry(2, &files());
    assert!(!record.advance(&before, Running { group: 5, ..before.clone() }));
}

#[test]
fn asking_again_and_again_for_a_fresh_pass_begins_one() {
    let mut record = Record::default();
    assert!(record.needs_pass_since(100, 100) && !record.needs_pass_since(100, 99));
    record.hurry(100, &files());
    assert!(!record.needs_pass_since(100, 200) && record.needs_pass_since(150, 200));
    record.end(1_100);
    assert!(!record.needs_pass_since(100, HOUR));
    record.last.as_mut().unwrap().uncompared_groups.push(1);
    assert!(!record.needs_pass_since(100, 5_000) && record.needs_pass_since(100, 5_100));
}

#[test]
fn damage_is_forgotten_only_when_a_later_pass_has_looked_at_it() {
    let stays = |group_id, started, change: fn(&mut ScrubPass)| {
        let mut record = Record::default();
        assert!(record.note_damage(1, damage(group_id, 10)));
        assert!(!record.note_damage(1, damage(group_id, 11)), "it counts once");
        record.hurry(started, &files());
        change(&mut record.running.as_mut().unwrap().pass);
        record.end(30);
        record.damage.is_some()
    };
    assert!(!stays(None, 20, |_| {}) && !stays(Some(1), 20, |_| {}));
    assert!(stays(None, 5, |_| {}));
    assert!(stays(None, 20, |pass| pass.found_damage = true));
    assert!(!stays(None, 20, |pass| pass.uncompared_groups.push(1)));
    assert!(stays(Some(1), 20, |pass| pass.uncompared_groups.push(1)));
}
