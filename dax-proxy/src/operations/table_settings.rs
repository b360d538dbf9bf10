//! What the proxy does when requests begin to use a table: it applies the table's TTLs, and asks for its TTL attribute.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use serde::Deserialize;
use stator_dax_cache::TableHandle;
use stator_dax_cache::lifetimes::TtlAttribute;
use stator_dax_codec::wire::ObjectWriter;
use stator_dax_upstream::{Question, Sender, Table, TableUse, Upstream, UpstreamAnswer};
use stator_kit::clock::SharedClock;
use stator_model::{ErrorCode, Operation};

use super::Proxy;

/// TTLs by table name. `None` means what it means for the cache's own TTL.
pub type TableTtls = BTreeMap<String, Option<Duration>>;

/// How the proxy caches the items and pages of each table.
#[derive(Clone, Debug, Default)]
pub(crate) struct TableSettings {
    /// `None`: pages are not cached.
    pub(crate) query_ttl: Option<Duration>,
    /// `None`: items do not expire.
    pub(crate) item_ttl: Option<Duration>,
    pub(crate) item_ttls: TableTtls,
    pub(crate) query_ttls: TableTtls,
    /// Whether `item_ttl` is only the default, which does not apply under the change feed.
    pub(crate) is_item_ttl_default: bool,
    /// The same for `query_ttl`.
    pub(crate) is_query_ttl_default: bool,
    /// Whether a Query sees every acknowledged write.
    pub(crate) fresh_queries: bool,
}

impl Proxy {
    /// Returns how this table is cached. Every request calls it for every table that it uses. The first call for each
    /// description of a table starts the background work, and later ones cost one atomic load.
    pub(super) fn use_table<'t>(&self, table: &'t Table) -> &'t TableUse {
        table.in_use.get_or_init(|| {
            if let Some(coherence) = &self.coherence {
                coherence.follow(table);
            }
            let (settings, lifetimes) = (&self.settings, table.handle.lifetimes());
            lifetimes.set_defaults(
                settings.is_item_ttl_default && !settings.item_ttls.contains_key(&table.name),
                settings.is_query_ttl_default && !settings.query_ttls.contains_key(&table.name),
            );
            lifetimes.set_ttl(*settings.item_ttls.get(&table.name).unwrap_or(&settings.item_ttl));
            self.tasks.spawn_background("TTL attribute", self.learn_ttl_attribute(table));
            let query_ttl = *settings.query_ttls.get(&table.name).unwrap_or(&settings.query_ttl);
            lifetimes.set_page_ttl(query_ttl.unwrap_or_default());
            TableUse { query_ttl, counters: self.metrics.of_table(&table.name) }
        })
    }

    /// Returns a future that asks for the table's TTL attribute. Without an answer, the earlier knowledge stays.
    pub(crate) fn learn_ttl_attribute(&self, table: &Table) -> impl Future<Output = ()> + use<> {
        let (upstream, name) = (Arc::clone(&self.upstream), table.name.clone());
        let (handle, is_sidecar) = (table.handle.clone(), self.mode.is_sidecar());
        async move { ask(&upstream, &name, &handle, is_sidecar).await }
    }
}

async fn ask(upstream: &Upstream, name: &str, table: &TableHandle, is_sidecar: bool) {
    let mut body = ObjectWriter::new();
    body.text_member("TableName", name);
    let body = body.finish().into();
    // A pod may lack the right to DescribeTimeToLive. A cache node tells it the attribute with the key schema.
    let answered = match is_sidecar && upstream.key.is_issued() {
        true => {
            upstream.ask(&Sender::Itself, Question::Schema, Operation::DescribeTable, body).await
        }
        false => upstream.call_for_itself(Operation::DescribeTimeToLive, body).await,
    };
    if let Some(attribute) =
        answered.ok().and_then(|answer| attribute_in(&answer, upstream.clock()))
    {
        table.lifetimes().set_attribute(attribute);
    }
}

/// `None` if the answer says nothing lasting, as after throttling.
fn attribute_in(answer: &UpstreamAnswer, clock: SharedClock) -> Option<TtlAttribute> {
    #[derive(Deserialize)]
    #[serde(rename_all = "PascalCase")]
    struct Described {
        time_to_live_description: Option<Description>,
    }
    #[derive(Deserialize)]
    #[serde(rename_all = "PascalCase")]
    struct Description {
        time_to_live_status: Option<String>,
        attribute_name: Option<String>,
    }
    if !answer.is_success() {
        return answer.is_error(ErrorCode::AccessDeniedException).then_some(TtlAttribute::Absent);
    }
    let described: Described = serde_json::from_slice(&answer.body).ok()?;
    // The upstream may still delete items while the status is DISABLING.
    let deletes = |found: &Description| found.time_to_live_status.as_deref() != Some("DISABLED");
    let name =
        described.time_to_live_description.filter(deletes).and_then(|found| found.attribute_name);
    Some(name.map_or(TtlAttribute::Absent, |name| TtlAttribute::Named(name, clock)))
}
