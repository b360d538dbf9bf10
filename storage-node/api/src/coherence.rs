//! What a coherent cache asks of a request beside its answer (ADR 0104).

use http::{HeaderMap, HeaderValue};
use parking_lot::Mutex;
use stator_catalog::Table;
use stator_change_feed::{CURRENT_HEADER, VERSIONS_HEADER, Version, Versions};
use stator_model::key::PrimaryKey;

/// The part of a request that comes from a coherent cache.
pub(super) struct Coherence {
    /// Whether a page must have every change that the feed has reported.
    pub(super) wants_current: bool,
    versions: Mutex<Versions>,
}

impl Coherence {
    /// `None` for any other caller.
    pub(super) fn of(headers: &HeaderMap) -> Option<Self> {
        headers.contains_key(VERSIONS_HEADER).then(|| Self {
            wants_current: headers.contains_key(CURRENT_HEADER),
            versions: Mutex::default(),
        })
    }

    /// Notes the version of an item that the request has read or changed.
    pub(super) fn note(&self, table: &Table, key: &PrimaryKey, version: u64) {
        let mut name = table.row.table_id.0.to_be_bytes().to_vec();
        key.encode_partition(&mut name);
        key.encode_sort(&mut name);
        self.versions.lock().add(&name, Version(version));
    }

    pub(super) fn into_header(self) -> HeaderValue {
        let text = self.versions.into_inner().to_string();
        HeaderValue::try_from(text).expect("versions are ASCII")
    }
}
