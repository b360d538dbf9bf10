//! The identifiers of replication, each with a type of its own so that nobody mixes them up.

use std::fmt;

use serde::{Deserialize, Serialize};

macro_rules! id {
    ($(#[$doc:meta])* $name:ident($inner:ty)) => {
        $(#[$doc])*
        #[derive(Copy, Clone, Debug, Default, Eq, PartialEq, Ord, PartialOrd, Hash, Serialize, Deserialize)]
        #[serde(transparent)]
        pub struct $name(pub $inner);

        impl fmt::Display for $name {
            fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
                self.0.fmt(formatter)
            }
        }
    };
}

id! {
    /// A replica group: one Raft group, the unit of placement. Group 0 is the meta group.
    GroupId(u32)
}
id! {
    /// A partition of a table. The catalog says which group holds it.
    PartitionId(u64)
}
id! {
    /// The identity of one client request: 128 random bits, made once and kept through all retries.
    RequestId(u128)
}
id! {
    /// Part of the key prefix of a partition. A move raises it.
    Epoch(u64)
}

impl GroupId {
    /// The group that holds the catalog.
    pub const META: Self = Self(0);
}
