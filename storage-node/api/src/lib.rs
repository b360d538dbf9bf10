//! The DynamoDB API over HTTP, for any DynamoDB client, and the admin API ([`admin`]).
//!
//! [`service`] receives each request and dispatches it to the file of its operation. There the request is parsed,
//! authorised and validated, in this order (`stator_model::operations` has a type for each stage), before the operation
//! looks up the table and calls [`Database`](stator_database::Database). Only authorisation yields the cluster: see `call`.

pub mod admin;
pub mod service;

mod admission;
mod call;
mod coherence;
mod consumed;
mod guard;
mod item_collection;
mod memory;
mod metrics;
mod origin;
mod page;
mod partiql;
mod read_source;
mod request;
mod resource;
mod respond;
mod transact_capacity;
mod transaction;
mod write;

mod backups;
mod batch_execute_statement;
mod batch_get_item;
mod batch_write_item;
mod bulk_operations;
mod continuous_backups;
mod contributor_insights;
mod create_table;
mod delete_item;
mod delete_table;
mod describe_limits;
mod describe_stream;
mod describe_table;
mod describe_time_to_live;
mod execute_statement;
mod execute_transaction;
mod exports;
mod get_item;
mod get_records;
mod get_shard_iterator;
mod imports;
mod lag;
mod list_streams;
mod list_tables;
mod put_item;
mod query;
mod replica_auto_scaling;
mod resource_policy;
mod restores;
mod scan;
mod search_vectors;
mod shard_iterator;
mod streams;
mod tags;
mod transact_get_items;
mod transact_write_items;
mod unbuilt;
mod update_item;
mod update_table;
mod update_time_to_live;

pub use self::guard::Guard;
pub use self::service::{Api, ApiMetrics, Port, RegionalDatabases};
