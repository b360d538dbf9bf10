use stator_catalog::rows::{
    ArchiveReaderRow, BackupMakerRow, BackupRow, ClusterRow, JobRow, JobWorkRow, LaterSettingsRow,
    RecordingRow, RestoreRow, TableRow,
};
use stator_catalog::table::example::orders;

use super::*;

const NOW: u64 = 100 * DAY_MILLIS;
const TERMS: Terms = Terms { may_begin: true, recovery_days: None, second_store: None };

/// A catalog with one table, which `change` has made.
fn state(change: impl FnOnce(&mut TableRow)) -> CatalogState {
    let mut row = orders(1).row;
    change(&mut row);
    let cluster = Arc::new(ClusterRow {
        cluster_id: 1,
        region: "us-east-1".into(),
        account_id: "000000000000".into(),
        created_millis: 0,
    });
    let table = Table::new(row, &cluster);
    let tables = BTreeMap::from([(Arc::from(table.row.name.as_str()), Arc::new(table))]);
    CatalogState {
        version: 1,
        cluster: Some(cluster),
        tables: Arc::new(tables),
        ..Default::default()
    }
}

fn id() -> TableId {
    orders(1).row.table_id
}

fn with_archive(state: CatalogState, change: impl FnOnce(&mut ArchiveRow)) -> CatalogState {
    let mut row = ArchiveRow::new(id(), &orders(1).row.name);
    change(&mut row);
    CatalogState { archives: Arc::new(BTreeMap::from([(id(), Arc::new(row))])), ..state }
}

fn with_backup(state: CatalogState, backup: BackupStateRow) -> CatalogState {
    with_recording(state, backup, RecordingRow::Briefly)
}

fn with_recording(
    state: CatalogState,
    backup: BackupStateRow,
    recording: RecordingRow,
) -> CatalogState {
    let row = BackupRow {
        id: BackupIdRow { millis: 5, random: 7 },
        name: "b".to_owned(),
        made_by: BackupMakerRow::User,
        state: backup,
        table_name: "orders".to_owned(),
        table_id: id(),
        table: String::new(),
        size_bytes: 0,
        item_count: 0,
        expires_millis: None,
        mirror: Default::default(),
        recording,
    };
    CatalogState { backups: Arc::new(BTreeMap::from([(row.id, Arc::new(row))])), ..state }
}

/// What is due, without what always is.
fn works(state: &CatalogState, terms: Terms, memory: &mut Memory) -> Vec<Work> {
    let works = due(state, NOW, terms, memory);
    let always = [Work::ListTables, Work::CompareStores, Work::KeepHistory, Work::CheckStore];
    works.into_iter().filter(|work| !always.contains(work)).collect()
}

fn check(state: &CatalogState, expected: &[Work]) {
    assert_eq!(works(state, TERMS, &mut Memory::default()), expected);
}

fn recovers(row: &mut TableRow) {
    row.settings.point_in_time_recovery = Some((35, 1));
}

#[test]
fn a_table_without_backups_causes_no_work() {
    check(&state(|_| ()), &[]);
}

#[test]
fn a_table_with_recovery_gets_an_archive_and_then_a_copy() {
    check(&state(recovers), &[Work::SwitchArchive(id())]);
    let archived = |row: &mut TableRow| {
        recovers(row);
        row.extras.archive = Some(ArchiveReaderRow { span_millis: 9 });
    };
    let begun = with_archive(state(archived), |row| row.spans.push(SpanRow::new(9)));
    let (tell, copy) = (Work::WriteSettings(id()), Work::CopyTable(id()));
    let upkeep = [Work::FindGaps];
    check(&begun, &[tell, copy, upkeep[0]]);
    let hash = settings_hash(&begun.tables["orders"], &begun);
    let copied = |age: u64| {
        with_archive(state(archived), |row| {
            let copy = CopyRow { began_millis: NOW - age, ended: (NOW - age) << 16, size_bytes: 9 };
            row.spans.push(SpanRow { copies: vec![copy], settings_hash: hash, ..SpanRow::new(9) });
        })
    };
    check(&copied(2 * DAY_MILLIS), &upkeep);
    let mut memory = Memory { grown: BTreeMap::from([(id(), 10)]), ..Memory::default() };
    assert_eq!(works(&copied(1), TERMS, &mut memory), upkeep);
    assert!(works(&copied(2 * DAY_MILLIS), TERMS, &mut memory).contains(&copy));
    memory.grown.insert(id(), OUTGROWN_BYTES_MIN + 1);
    assert!(works(&copied(1), TERMS, &mut memory).contains(&copy));
}

#[test]
fn nothing_new_begins_while_the_nodes_see_different_stores() {
    let terms = Terms { may_begin: false, recovery_days: Some(7), ..TERMS };
    assert_eq!(works(&state(recovers), terms, &mut Memory::default()), []);
    assert_eq!(works(&state(|_| ()), terms, &mut Memory::default()), []);
}

#[test]
fn recovery_that_was_switched_off_is_forgotten() {
    let off = with_archive(
        state(|row| row.extras.archive = Some(ArchiveReaderRow { span_millis: 9 })),
        |row| row.spans.push(SpanRow::new(9)),
    );
    check(&off, &[Work::SwitchArchive(id()), Work::ForgetArchive(id()), Work::FindGaps]);
    // But a backup that is being made needs it.
    let backup = Work::MakeBackup(BackupIdRow { millis: 5, random: 7 });
    let held = with_backup(off.clone(), BackupStateRow::Creating);
    check(&held, &[Work::WriteSettings(id()), backup, Work::FindGaps]);
    // Once it has all changes, it does not.
    let has_all = with_recording(off, BackupStateRow::Creating, RecordingRow::Over);
    let ends = [Work::SwitchArchive(id()), Work::ForgetArchive(id()), backup, Work::FindGaps];
    check(&has_all, &ends);
}

#[test]
fn the_changes_of_a_deleted_table_are_recorded_only_for_a_backup() {
    let deleted = state(|row| {
        recovers(row);
        row.status = TableStatusRow::Deleting;
    });
    check(&deleted, &[]);
    let backup = Work::MakeBackup(BackupIdRow { millis: 5, random: 7 });
    let backed_up = with_backup(deleted, BackupStateRow::Creating);
    check(&backed_up, &[Work::SwitchArchive(id()), backup]);
}

#[test]
fn the_clusters_default_counts_only_for_tables_that_never_set_recovery() {
    let terms = Terms { recovery_days: Some(7), ..TERMS };
    let check = |state: CatalogState, expected: bool| {
        let works = works(&state, terms, &mut Memory::default());
        assert_eq!(works.contains(&Work::ApplyDefault), expected, "{works:?}");
    };
    check(state(|_| ()), true);
    check(state(recovers), false);
    check(with_archive(state(|_| ()), |row| row.unasked = UnaskedRecoveryRow::Off), false);
    for (days, is_due) in [(7, false), (8, true)] {
        let on = UnaskedRecoveryRow::On { days, since_millis: 1 };
        check(with_archive(state(|_| ()), |row| row.unasked = on), is_due);
    }
}

fn restore(id: u128, source: SourceRow, state: JobStateRow) -> JobRow {
    let restore = RestoreRow {
        table_name: "new".to_owned(),
        source,
        backup_arn: None,
        table_arn: None,
        restore_date_time: 0.0,
        later: LaterSettingsRow::default(),
    };
    JobRow {
        id: LoadId(id),
        began_millis: 1,
        work: JobWorkRow::Restore(restore),
        state,
        units_done: Vec::new(),
        contents: Default::default(),
    }
}

#[test]
fn a_restored_table_is_compared_when_somebody_asks_and_its_job_goes_with_it() {
    use stator_catalog::rows::ComparisonRow;

    let check_done = |job: u128, since_millis, comparison, expected: &[Work]| {
        let source = SourceRow::Location { url: String::new(), cut: 5 };
        let done = JobStateRow::Done { since_millis, comparison };
        let jobs = Arc::new(BTreeMap::from([(LoadId(job), Arc::new(restore(job, source, done)))]));
        check(&CatalogState { jobs, ..state(|_| ()) }, expected);
    };
    let (running, over) = (ComparisonRow::Running, NOW - ENDED_JOB_MILLIS - 1);
    check_done(id().0, NOW, ComparisonRow::Unasked, &[]);
    check_done(id().0, NOW, running, &[Work::CompareTable(LoadId::of_restore(id()))]);
    check_done(id().0, NOW, ComparisonRow::Done(Default::default()), &[]);
    check_done(id().0, over, running, &[Work::ForgetJob(LoadId::of_restore(id()))]);
    check_done(3, NOW, running, &[Work::ForgetJob(LoadId(3))]);
}

#[test]
fn a_restore_holds_the_files_that_it_reads() {
    let source = SourceRow::Table { table_id: id(), cut: 5 };
    let job = restore(3, source, JobStateRow::Running);
    let span = SpanRow { ended: Some(9), settings_hash: 1, ..SpanRow::new(9) };
    let archived = with_archive(state(|_| ()), |row| row.spans.push(span));
    check(&archived, &[Work::ForgetArchive(id())]);
    let removed = SpanRow { ended: Some(9), removed_millis: Some(NOW), ..SpanRow::new(9) };
    check(
        &with_archive(state(|_| ()), |row| row.spans.push(removed)),
        &[Work::RemoveSpan(id(), 9)],
    );
    let jobs = Arc::new(BTreeMap::from([(LoadId(3), Arc::new(job))]));
    check(&CatalogState { jobs, ..archived }, &[Work::RunJob(LoadId(3))]);
}
