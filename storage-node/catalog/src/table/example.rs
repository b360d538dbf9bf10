//! A table for unit tests.

use std::collections::BTreeMap;

use stator_replication::{Epoch, GroupId, PartitionId};
use stator_table::keys::StorageId;

use super::Table;
use crate::rows::{
    BillingRow, ClusterRow, GlobalIndexRow, IndexBillingRow, IndexStatusRow, KeyRow, KeyTypeRow,
    PartitionRow, ProjectionRow, SettingsRow, TableExtras, TableId, TableRow, TableStatusRow,
};

/// A table in group 1, with the partition key `pk`. Its global index has the partition key `g` and lies in `index_group`.
pub fn orders(index_group: u32) -> Table {
    let key = |name: &str| KeyRow { name: name.to_owned(), key_type: KeyTypeRow::S };
    let partitions = |group_id| {
        let (first_hash, last_hash) = (0, u64::MAX);
        vec![PartitionRow {
            partition_id: PartitionId(1),
            first_hash,
            last_hash,
            group_id,
            epoch: Epoch(1),
            cuts: Default::default(),
        }]
    };
    let index = GlobalIndexRow {
        name: "by-g".to_owned(),
        storage_id: StorageId(8),
        hash_keys: vec![key("g")],
        range_keys: Vec::new(),
        projection: ProjectionRow::All,
        status: IndexStatusRow::Active,
        billing: IndexBillingRow::default(),
        partitions: partitions(GroupId(index_group)),
    };
    let row = TableRow {
        name: "orders".to_owned(),
        table_id: TableId(1),
        storage_id: StorageId(7),
        status: TableStatusRow::Active,
        created_millis: 0,
        partition_key: key("pk"),
        sort_key: None,
        billing: BillingRow {
            on_demand: true,
            on_demand_since_millis: None,
            read_units: 0,
            write_units: 0,
            last_increase_millis: None,
            last_decrease_millis: None,
            max_read_request_units: None,
            max_write_request_units: None,
        },
        infrequent_access: None,
        class_changed_millis: None,
        deletion_protection: false,
        partitions: partitions(GroupId(1)),
        attribute_definitions: vec![key("pk"), key("g")],
        local_indexes: Vec::new(),
        global_indexes: vec![index],
        streams: Vec::new(),
        ttl: None,
        tags: BTreeMap::new(),
        settings: SettingsRow::default(),
        readers_version: 1,
        readers_settled: true,
        extras: TableExtras::default(),
    };
    let cluster = ClusterRow {
        cluster_id: 1,
        region: "us-east-1".to_owned(),
        account_id: "000000000000".to_owned(),
        created_millis: 0,
    };
    Table::new(row, &cluster)
}
