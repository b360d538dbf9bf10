//! The storage node as its users see it: real processes, real sockets, real fsync.
//!
//! All these tests are one binary. Every test starts its own processes on its own ports, and waits for conditions instead of a
//! time.
#![expect(
    clippy::unwrap_used,
    clippy::indexing_slicing,
    reason = "a test that cannot go on fails where it stands"
)]

mod api;
mod backups;
mod budgets;
mod clocks;
mod cluster;
mod console;
mod descriptors;
mod fixture;
mod formats;
mod formats_of_dev;
mod full_node;
mod growing;
mod harness;
mod histories;
mod incomplete_volume;
mod index_backlog;
mod index_metrics;
mod indexes;
mod log_filter;
mod lost_volume;
mod many_tables;
mod noise;
mod removal;
mod restart;
mod rollback;
mod scrub;
mod small_disk;
mod stops;
mod streams;
mod throughput;
mod tls;
mod transactions;
mod transfers;
