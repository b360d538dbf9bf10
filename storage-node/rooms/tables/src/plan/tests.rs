use std::collections::BTreeMap;
use std::sync::Arc;

use stator_model::key::{KeyAttribute, KeySchema, ScalarType};
use stator_model::table::TableSettings;

use super::*;

const PLANNER: Planner<'_> = Planner {
    quotas: stator_model::limits::Quotas::DEFAULT,
    cluster_id: 1,
    sizes: &Sizes::EMPTY,
    now_millis: 1_700_000_000_123,
    table_id: 42,
    groups: &[GroupId(1), GroupId(2), GroupId(3)],
    home: None,
    unsupported_settings: UnsupportedSettings::Refuse,
    is_alone: false,
    backups: Ok(()),
};

fn cluster() -> ClusterRow {
    ClusterRow {
        cluster_id: 1,
        region: "us-east-1".into(),
        account_id: "000000000000".into(),
        created_millis: 0,
    }
}

fn create_body(name: &str, protected: bool) -> Vec<u8> {
    let key_schema = KeySchema {
        partition_key: KeyAttribute { name: "pk".into(), scalar_type: ScalarType::S },
        sort_key: None,
    };
    let request = CreateTableRequest::from(TableSettings {
        deletion_protection_enabled: protected,
        ..TableSettings::on_demand(name, key_schema)
    });
    request.to_json()
}

fn state_with(rows: Vec<TableRow>) -> CatalogState {
    let cluster = Arc::new(cluster());
    let tables: BTreeMap<Arc<str>, Arc<Table>> = rows
        .into_iter()
        .map(|row| (Arc::from(row.name.as_str()), Arc::new(Table::new(row, &cluster))))
        .collect();
    CatalogState {
        version: 1,
        cluster: Some(cluster),
        tables: Arc::new(tables),
        ..Default::default()
    }
}

fn create(
    body: &[u8],
    state: &CatalogState,
    counters: &mut CountersRow,
) -> Result<Change, ApiError> {
    PLANNER.create(body, state, state.cluster.as_ref().unwrap(), counters)
}

fn update(
    body: &[u8],
    state: &CatalogState,
    counters: &mut CountersRow,
) -> Result<Change, ApiError> {
    PLANNER.update(body, state, state.cluster.as_ref().unwrap(), counters)
}

fn delete(body: &[u8], state: &CatalogState) -> Result<Change, ApiError> {
    PLANNER.delete(body, state, state.cluster.as_ref().unwrap(), |_| None)
}

fn row_of(change: &Change) -> TableRow {
    TableRow::decode(change.writes[0].value.as_ref().unwrap()).unwrap()
}

fn created(name: &str, protected: bool, counters: &mut CountersRow) -> TableRow {
    let body = create_body(name, protected);
    let change = create(&body, &state_with(vec![]), counters).unwrap();
    row_of(&change)
}

#[test]
fn a_new_table_covers_the_hash_space_in_partitions_over_all_groups() {
    let mut counters = CountersRow::default();
    let row = created("orders", false, &mut counters);
    let table = Table::new(row.clone(), &cluster());
    assert_eq!(row.partitions.len(), 4);
    for hash in [0, 1, u64::MAX / 4, u64::MAX / 2, u64::MAX] {
        let partition =
            stator_catalog::bounds::holder_of(&table.row.partitions, &u64::to_be_bytes(hash))
                .unwrap();
        assert!(partition.first_hash <= hash && hash <= partition.last_hash);
    }
    let groups: std::collections::BTreeSet<GroupId> =
        row.partitions.iter().map(|p| p.group_id).collect();
    assert_eq!(groups.into_iter().collect::<Vec<_>>(), [GroupId(1), GroupId(2), GroupId(3)]);
}

#[test]
fn storage_ids_and_partition_ids_are_never_used_twice() {
    let mut counters = CountersRow::default();
    let first = created("orders", false, &mut counters);
    let again = created("orders", false, &mut counters);
    assert_ne!(first.storage_id, again.storage_id);
    assert!(
        again
            .partitions
            .iter()
            .all(|p| { first.partitions.iter().all(|old| old.partition_id != p.partition_id) })
    );
}

#[test]
fn an_existing_name_is_in_use_also_while_it_is_being_deleted() {
    let mut counters = CountersRow::default();
    let row = created("orders", false, &mut counters);
    let body = DeleteTableRequest { table_name: "orders".into() }.to_json();
    let deleted = delete(&body, &state_with(vec![row])).unwrap();
    let row = row_of(&deleted);
    assert_eq!(row.status, TableStatusRow::Deleting);
    let state = state_with(vec![row]);
    let body = create_body("orders", false);
    let refused = create(&body, &state, &mut counters).unwrap_err();
    assert_eq!(refused.code, ErrorCode::ResourceInUseException);
    let body = DeleteTableRequest { table_name: "orders".into() }.to_json();
    let twice = delete(&body, &state).unwrap_err();
    assert_eq!(twice.code, ErrorCode::ResourceInUseException);
}

#[test]
fn a_late_deletion_by_the_cluster_spares_a_newer_table_of_that_name() {
    let mut counters = CountersRow::default();
    let first = created("orders", false, &mut counters);
    let newer = created("orders", false, &mut counters);
    let body = own_deletion::body_for(&first);
    let deleted = delete(&body, &state_with(vec![first])).unwrap();
    assert_eq!(row_of(&deleted).status, TableStatusRow::Deleting);
    let late = delete(&body, &state_with(vec![newer])).unwrap_err();
    assert_eq!(late.code, ErrorCode::ResourceNotFoundException);
}

#[test]
fn a_protected_table_is_not_deleted() {
    let mut counters = CountersRow::default();
    let row = created("orders", true, &mut counters);
    let body = DeleteTableRequest { table_name: "orders".into() }.to_json();
    let refused = delete(&body, &state_with(vec![row])).unwrap_err();
    assert_eq!(refused.code, ErrorCode::ValidationException);
}

#[test]
fn an_update_changes_what_it_names_and_nothing_else() {
    let mut counters = CountersRow::default();
    let row = created("orders", true, &mut counters);
    let request = UpdateTableRequest {
        table_name: "orders".into(),
        deletion_protection_enabled: Some(false),
        ..Default::default()
    };
    let change = update(&request.to_json(), &state_with(vec![row.clone()]), &mut counters).unwrap();
    assert_eq!(row_of(&change), TableRow { deletion_protection: false, ..row });
}
