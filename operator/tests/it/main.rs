//! The controllers against an API server and a database that live in memory.
#![expect(
    clippy::unwrap_used,
    clippy::indexing_slicing,
    reason = "a test may stop at what it did not expect"
)]

mod access;
mod adoption;
mod autoscaling;
mod backups;
mod cache_claims;
mod certificates;
mod clusters;
mod degraded;
mod drains;
mod fake_api;
mod fake_database;
mod fake_iam;
mod fake_replication;
mod fake_state;
mod fake_store;
mod fences;
mod founding;
mod global_tables;
mod grants;
mod guest_identities;
mod guests;
mod hibernation;
mod issuers;
mod leaders;
mod lineages;
mod losses;
mod pacing;
mod platforms;
mod pruning;
mod real_nodes;
mod refusals;
mod replacements;
mod resizes;
mod restores;
mod revocations;
mod scenarios;
mod security;
mod spread;
mod workers;
mod world;
