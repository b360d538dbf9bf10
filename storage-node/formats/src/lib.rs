//! Format levels, which say what a cluster writes to disk and between its nodes, and the envelope of messages ([`message`]).
//!
//! A program reads every level up to its newest. It writes the level of its cluster, which the catalog holds. A new cluster
//! begins with the newest level that all its founders know. Later only an explicit command raises the level, so until then
//! every node can go back to the release before. Afterwards an older program refuses the volume: the version in the identity
//! file tells it, before it opens anything else.

pub mod message;

use std::fmt;
use std::net::SocketAddr;
use std::sync::OnceLock;

use serde::{Deserialize, Serialize};
use stator_model::error::ApiError;

/// A level of the formats.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(try_from = "u8", into = "u8")]
pub struct FormatLevel(u8);

impl FormatLevel {
    /// The formats of commit 008d308. A cluster whose catalog names no level has this one.
    pub const FIRST: Self = Self(1);

    /// A node that has lost its volume can be replaced from this level on.
    pub const REPLACEMENTS: Self = Self(2);

    /// Nodes can join and leave a cluster from this level on.
    pub const MEMBERS: Self = Self(2);

    /// Backups and point-in-time recovery begin with this level.
    pub const BACKUPS: Self = Self(2);

    /// From this level on every node keeps the promise that leases rest on. A program that knows only the first level votes
    /// for anybody right after a restart.
    pub const LEASES: Self = Self(2);

    /// The first level at which replicas are compared, and a damaged node is repaired.
    pub const COMPARISONS: Self = Self(2);
    /// Partitions split, move and merge from this level on, and a cluster gets more groups.
    pub const RESHAPES: Self = Self(2);

    /// From this level on a cluster can leave its folder in the backup store for a new one, and a deleted table gives up its name
    /// before its last backup is complete.
    pub const HISTORIES: Self = Self(3);
    /// IAM identities, and resource policies that are enforced.
    pub const ACCESS: Self = Self(3);
    /// Encryption at rest begins with this level.
    pub const ENCRYPTION: Self = Self(3);
    /// Regions can be paired, and tables can be global, from this level on.
    pub const GLOBAL_TABLES: Self = Self(3);
    /// From this level on, small calls between nodes travel in RPC streams.
    pub const RPC_STREAMS: Self = Self(3);
    /// From this level on, a replica confirms its leader by a probe of its peers (ADR 0044).
    pub const PROBES: Self = Self(3);
    /// Scalable targets can be registered from this level on.
    pub const AUTO_SCALING: Self = Self(3);
    /// Usage, and questions to other nodes about hot keys and item collections.
    pub const FIGURES: Self = Self(3);
    /// A replica of a global table drains before it goes, and remembers which writes it may have missed. The authority for
    /// replication is encrypted, and can be rotated.
    pub const REPLICA_LIFE: Self = Self(4);

    /// Writes that wait together share a message and a log entry (ADR 0056).
    pub const SHARED_ENTRIES: Self = Self(4);
    /// The engine has no journal but the Raft log (ADR 0062).
    pub const ONE_JOURNAL: Self = Self(4);
    /// Data keys and images are bound to their tables, and data keys can be rotated (ADR 0042).
    pub const BOUND_KEYS: Self = Self(4);
    /// Partitions have catalog rows of their own, several of one table change at once, and a move survives a change of leader (ADR 0057).
    pub const PARTITION_ROWS: Self = Self(4);
    /// Each write updates the item count and size of its partition (ADR 0058).
    pub const TALLIES: Self = Self(4);
    /// The items of tables of the class `STANDARD_INFREQUENT_ACCESS` are compressed (ADR 0058).
    pub const COMPRESSED_ITEMS: Self = Self(4);
    /// The leader of the meta group has other nodes load files and fetch the changes of other Regions (ADR 0057).
    pub const DELEGATION: Self = Self(4);
    /// From this level on, tables may have vector indexes.
    pub const VECTORS: Self = Self(4);

    /// From this level on, the catalog lists the groups that coordinate tokens (ADR 0099).
    pub const COORDINATORS: Self = Self(5);
    /// From this level on, a node can be asked for the activity of a table (ADR 0101).
    pub const ACTIVITY: Self = Self(5);
    /// From this level on, the catalog has the table prefixes of teams, and all nodes enforce their quotas (ADR 0077).
    pub const TABLE_PREFIXES: Self = Self(5);

    /// The newest level that this program reads and writes. Whoever raises it describes in `docs/internals/formats.md` what the
    /// level brings.
    pub const NEWEST: Self = Self(5);

    /// The level with this number; there is none below [`FormatLevel::FIRST`].
    #[must_use]
    pub const fn of(number: u8) -> Option<Self> {
        if number < Self::FIRST.0 { None } else { Some(Self(number)) }
    }

    /// Returns the level's number, 1 or greater.
    #[must_use]
    pub const fn number(self) -> u8 {
        self.0
    }
}

impl Default for FormatLevel {
    fn default() -> Self {
        Self::FIRST
    }
}

impl TryFrom<u8> for FormatLevel {
    type Error = &'static str;

    fn try_from(number: u8) -> Result<Self, &'static str> {
        Self::of(number).ok_or("format levels begin with 1")
    }
}

impl From<FormatLevel> for u8 {
    fn from(level: FormatLevel) -> Self {
        level.0
    }
}

impl fmt::Display for FormatLevel {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// The address of the API, if this process is `dev`.
static DEV_API: OnceLock<SocketAddr> = OnceLock::new();

/// Notes that this process is `dev` with its API at `address`, so that [`needs_level`] names the right command. The first
/// call counts.
pub fn this_is_dev(address: SocketAddr) {
    DEV_API.get_or_init(|| address);
}

/// The error for a feature that needs a newer level than `present`, that of the cluster. `what` stands within a sentence,
/// such as `backups`.
#[must_use]
pub fn needs_level(what: &str, needed: FormatLevel, present: FormatLevel) -> ApiError {
    let how = how_to_raise(DEV_API.get());
    ApiError::validation(format!(
        "Format level {needed} is needed for {what}, and this cluster is at level {present}. To raise it irreversibly, {how}"
    ))
}

/// Returns the remedy that ends the message of [`needs_level`]. `dev` is the address of the API, if this process is `dev`.
fn how_to_raise(dev: Option<&SocketAddr>) -> String {
    // Whoever runs `dev` has this program, but perhaps not `stator`.
    let command = "storage-node raise-formats";
    match dev {
        None => "run `stator raise-formats`".to_owned(),
        Some(api) if api.ip().is_loopback() => format!("run `{command} --admin http://{api}`"),
        Some(api) => {
            let here = format!("127.0.0.1:{}", api.port());
            format!(
                "restart `storage-node dev` with `--listen {here}`, and run `{command} --admin http://{here}`"
            )
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_error_names_the_feature_both_levels_and_the_command() {
        let error = needs_level("backups", FormatLevel::BACKUPS, FormatLevel::FIRST);
        assert_eq!(
            error.message.unwrap(),
            "Format level 2 is needed for backups, and this cluster is at level 1. To raise it irreversibly, run \
             `stator raise-formats`"
        );
        let of_dev = |address: &str| how_to_raise(Some(&address.parse().unwrap()));
        assert_eq!(
            of_dev("127.0.0.1:8000"),
            "run `storage-node raise-formats --admin http://127.0.0.1:8000`"
        );
        assert_eq!(
            of_dev("0.0.0.0:8000"),
            "restart `storage-node dev` with `--listen 127.0.0.1:8000`, and run `storage-node raise-formats --admin \
             http://127.0.0.1:8000`"
        );
    }
}
