//! The catalog of the model: real rows in an engine, and a node's real cache of them.

use std::ops::Bound::Unbounded;
use std::sync::Arc;

use bytes::Bytes;
use stator_catalog::keyring::Keyring;
use stator_catalog::recent::logged_writes;
use stator_catalog::rows::{
    CLUSTER_KEY, ClusterRow, CountersRow, FORMATS_KEY, FormatsRow, PartitionRow, Row as _,
    TableRow, table_key,
};
use stator_catalog::table::even_ranges;
use stator_catalog::table::example::orders;
use stator_catalog::{Catalog, CatalogState, PartitionId};
use stator_core::change::{Change, change_of};
use stator_engine::{Direction, Engine, Keyspace, MemoryEngine, WriteBatch};
use stator_formats::FormatLevel;
use stator_kit::rng::SeededRandom;
use stator_replication::GroupId;
use stator_reshape::plan::{DesiredReshape, Shape, begun, finished, handing_over};

pub(super) struct ModelCatalog {
    engine: Arc<dyn Engine>,
    cache: Catalog,
    counters: CountersRow,
    /// The bytes of each log entry.
    pub(super) entries: Vec<usize>,
}

fn open(engine: &Arc<dyn Engine>) -> Catalog {
    Catalog::open(Arc::clone(engine), Keyring::new(Arc::default(), Arc::new(SeededRandom::new(1))))
        .unwrap()
}

impl ModelCatalog {
    pub(super) fn at(level: FormatLevel) -> Self {
        let engine: Arc<dyn Engine> = Arc::new(MemoryEngine::new());
        let mut catalog = Self {
            cache: open(&engine),
            engine,
            counters: CountersRow::default(),
            entries: Vec::new(),
        };
        let cluster = ClusterRow {
            cluster_id: 1,
            region: String::new(),
            account_id: String::new(),
            created_millis: 0,
        };
        catalog.commit(Change::of_rows(
            vec![(CLUSTER_KEY.into(), Some(cluster.encode()))],
            Vec::new(),
        ));
        catalog.raise(level);
        catalog
    }

    fn raise(&mut self, level: FormatLevel) {
        self.commit(Change::of_rows(
            vec![(FORMATS_KEY.into(), Some(FormatsRow { level, demanded: level }.encode()))],
            Vec::new(),
        ));
    }

    pub(super) fn state(&self) -> Arc<CatalogState> {
        self.cache.current()
    }

    fn rows(&self) -> impl Iterator<Item = (Bytes, Bytes)> {
        self.engine.scan(Keyspace::Catalog, Unbounded, Unbounded, Direction::Forward).flatten()
    }

    pub(super) fn size_bytes(&self) -> usize {
        self.rows().map(|(key, value)| key.len() + value.len()).sum()
    }

    pub(super) fn commit(&mut self, change: Change) {
        (self.counters.version, self.counters.last_change) =
            (self.counters.version + 1, change.last_change);
        let writes = logged_writes(
            &self.state(),
            &*self.engine.snapshot(),
            change.writes,
            self.counters.clone(),
        )
        .unwrap();
        self.entries.push(
            writes
                .iter()
                .map(|write| write.key.len() + write.value.as_ref().map_or(0, Bytes::len))
                .sum(),
        );
        let mut batch = WriteBatch::new();
        for write in writes {
            match write.value {
                Some(value) => batch.put(write.keyspace, write.key, value),
                None => batch.delete(write.keyspace, write.key),
            }
        }
        self.engine.write(batch).unwrap();
        self.cache.refresh().unwrap();
    }

    /// Stores the row of a table, and checks that readers get the same.
    fn put(&mut self, row: &TableRow) {
        self.commit(change_of(row, Vec::new()));
        assert!(self.state().tables[row.name.as_str()].row == *row);
    }

    pub(super) fn create(&mut self, name: &str, partitions: u32) {
        let (example, groups) =
            (orders(1).row, self.state().staying_groups().count().max(1) as u64);
        let partitions = even_ranges(partitions).into_iter().map(|(first_hash, last_hash)| {
            let partition_id = self.counters.next_partition_id;
            self.counters.next_partition_id.0 += 1;
            let group_id = GroupId((partition_id.0 % groups + 1).try_into().unwrap());
            PartitionRow {
                partition_id,
                first_hash,
                last_hash,
                group_id,
                ..example.partitions[0].clone()
            }
        });
        let (partitions, storage_id) = (partitions.collect(), self.counters.next_storage_id);
        self.counters.next_storage_id.0 += 1;
        self.put(&TableRow {
            name: name.to_owned(),
            storage_id,
            partitions,
            global_indexes: Vec::new(),
            ..example
        });
    }

    /// Begins a reshape, and returns its id.
    pub(super) fn begin(&mut self, table: &str, desired: &DesiredReshape) -> PartitionId {
        let id = self.counters.next_partition_id;
        let row = begun(&self.state().tables[table].row, desired, &mut self.counters).unwrap();
        self.put(&row);
        id
    }

    /// Takes a reshape through its other steps, until its sources are forgotten.
    pub(super) fn finish(&mut self, table: &str, id: PartitionId) {
        let row = handing_over(&self.state().tables[table].row, id).unwrap();
        self.put(&row);
        let mut row = finished(&row, id, 1 << 16).unwrap();
        self.put(&row);
        row.extras.layout.former.clear();
        self.put(&row);
    }

    /// Begins to split a partition of `orders` within one partition key.
    fn begin_split(&mut self, at: usize) -> PartitionId {
        let row = &self.state().tables["orders"].row;
        let partition = &row.partitions[at];
        let shape = Shape::Split([&partition.middle().unwrap()[..], b"sort"].concat().into());
        self.begin(
            "orders",
            &DesiredReshape {
                storage_id: row.storage_id,
                partition_id: partition.partition_id,
                shape,
                reason: "",
            },
        )
    }
}

#[test]
#[ignore = "cargo xtask test --extended"]
fn a_split_logs_as_little_in_a_table_of_100_000_partitions_as_in_one_of_four() {
    let [few, many] = [4, 100_000].map(|partitions| {
        let mut catalog = ModelCatalog::at(FormatLevel::NEWEST);
        catalog.create("orders", partitions);
        catalog.entries.clear();
        let id = catalog.begin_split(partitions as usize / 2);
        catalog.finish("orders", id);
        let table = &catalog.state().tables["orders"];
        assert!(
            table
                .row
                .partitions
                .iter()
                .all(|row| table.partition_at(table.route(row)) == Some(row))
        );
        catalog.entries.iter().sum::<usize>()
    });
    println!("a split logs {few} and {many} bytes");
    // Larger ids take more bytes.
    assert!(many <= few + 64);
}

#[test]
fn a_table_gets_its_rows_in_the_middle_of_a_reshape_and_every_node_reads_the_same() {
    let mut catalog = ModelCatalog::at(FormatLevel::HISTORIES);
    catalog.create("orders", 4);
    let first = catalog.begin_split(1);
    let part_rows =
        |catalog: &ModelCatalog| catalog.rows().filter(|(key, _)| key[0] == 0x07).count();
    assert_eq!(part_rows(&catalog), 0);
    catalog.raise(FormatLevel::NEWEST);
    let lagging = open(&catalog.engine);
    let check = |catalog: &ModelCatalog, name: &str| {
        lagging.refresh().unwrap();
        for cache in [&lagging, &open(&catalog.engine)] {
            assert_eq!(cache.table(name).unwrap().row, catalog.state().tables[name].row);
        }
    };
    catalog.begin_split(3);
    catalog.finish("orders", first);
    check(&catalog, "orders");

    let hidden = catalog.state().tables["orders"].row.hidden();
    catalog.commit(Change::of_rows(
        vec![(table_key("orders"), None), (table_key(&hidden.name), Some(hidden.encode()))],
        Vec::new(),
    ));
    catalog.create("orders", 2);
    assert_eq!(catalog.state().tables[hidden.name.as_str()].row, hidden);
    check(&catalog, "orders");
    catalog.commit(Change::of_rows(vec![(table_key(&hidden.name), None)], Vec::new()));
    assert_eq!(part_rows(&catalog), 2);
}
