//! The messages of SearchVectors.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::Route;

/// Asks any replica of a partition for its best entries.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct SearchMessage {
    /// The name of the table.
    pub table: String,
    /// The partition of the index.
    pub route: Route,
    /// How long the sender waits.
    pub deadline_millis: u32,
    /// The client's request, which the sender has authorised.
    pub body: Bytes,
    /// [`Searched::resume_after`] of the previous answer.
    pub after: Option<Bytes>,
}

/// The result of one time slice of a search.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct Searched {
    /// At most `TopK` entries.
    pub hits: Vec<Hit>,
    /// The last key that was covered, unless the partition is done.
    pub resume_after: Option<Bytes>,
}

/// An entry with its exact score. The router reads only the entries that are best among all partitions.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Hit {
    /// The score, converted so that lower is better.
    pub cost: f64,
    /// The entry's key in the engine.
    pub key: Bytes,
}
