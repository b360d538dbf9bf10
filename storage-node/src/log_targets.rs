//! The log targets that modules had in release 0.3, when they were one crate. Log filters that name them keep working.

use stator_kit::telemetry::MovedModules;

macro_rules! moved {
    ($($old:literal => $new:literal,)*) => {
        &[
            ("stator_storage_node_replication::rpc", "stator_storage_node_rpc"),
            $((concat!("stator_storage_node::", $old), concat!("stator_storage_node_", $new))),*
        ]
    };
}

/// Each old target, with today's.
pub const MOVED: MovedModules = moved! {
    "api" => "api",
    "checked_clock" => "volume::checked_clock",
    "cluster::archive" => "archive",
    "cluster::auto_scaling" => "auto_scaling",
    "cluster::backups" => "backups",
    "cluster::backups::transfers" => "transfers",
    "cluster::catalog" => "catalog",
    "cluster::control" => "database::control",
    "cluster::core" => "core",
    "cluster::database" => "database",
    "cluster::encryption" => "encryption",
    "cluster::expiry" => "expiry",
    "cluster::faults" => "group::faults",
    "cluster::format_level" => "format_level",
    "cluster::formats" => "format_level",
    "cluster::global" => "global",
    "cluster::group" => "group",
    "cluster::health" => "health",
    "cluster::identities" => "identities",
    "cluster::indexes" => "indexes",
    "cluster::items" => "items",
    "cluster::membership" => "membership",
    "cluster::message" => "catalog::message",
    "cluster::options" => "core::options",
    "cluster::reshape" => "reshape",
    "cluster::rollback" => "rollback",
    "cluster::scrub" => "scrub",
    "cluster::sizes" => "sizes",
    "cluster::status" => "status",
    "cluster::streams" => "streams",
    "cluster::tables" => "tables",
    "cluster::throughput" => "throughput",
    "cluster::transactions" => "transactions",
    "cluster::transfers" => "transfers",
    "cluster::usage" => "usage",
    "disk" => "volume::disk",
    "formats" => "formats",
    "identity" => "volume::identity",
    "throttle" => "throttle",
};
