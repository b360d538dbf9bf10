//! The dry run of a rejoin: compares the table with that of one other Region, and counts what would change.

use std::time::Duration;

use bytes::Bytes;
use stator_admin_api::{RejoinPreview, RejoinPreviewRequest};
use stator_catalog::rows::global::{PhaseRow, Span};
use stator_kit::task::boxed;
use stator_model::error::ApiError;
use stator_table::replicated::VersionedItem;
use tokio::time::Instant;

use super::compare::find;
use super::plan::{active, check_region};
use super::proof::pruned;
use super::protocol::{Ask, Problem, ReplicaState, Reply, Request};
use super::scan::{FIRST_POSITION, digest, is_before};
use super::{GlobalTables, settings, soon};

/// After this time a request begins no further page.
const WORK_TIME: Duration = Duration::from_secs(2);
const STATE_TIMEOUT: Duration = Duration::from_secs(5);
/// A page crosses the slowest supported network in a sixth of this time.
const PAGE_TIMEOUT: Duration = Duration::from_secs(25);

impl GlobalTables {
    /// Counts what a rejoin of the table `name` would do to its next items. Changes nothing in either Region.
    ///
    /// # Errors
    /// The table is missing, or the other Region does not answer or has no replica that could be joined.
    #[boxed]
    pub async fn preview_rejoin(
        &self,
        name: &str,
        request: RejoinPreviewRequest,
    ) -> Result<RejoinPreview, ApiError> {
        let RejoinPreviewRequest { region, from } = request;
        check_region(&region)?;
        self.cluster.barrier(soon()).await?;
        let (state, local) = (self.cluster.catalog.current(), self.cluster.region());
        let table = active(&state, name)?;
        let ask = async |ask, within| {
            let answer = self.call(&region, &Request::first(name, None, ask), within).await;
            answer.map_err(|problem| ApiError::validation(problem.text))
        };
        let refusal = |reply| ApiError::validation(Problem::of_reply(&region, reply).text);
        let other = match ask(Ask::State, STATE_TIMEOUT).await?.reply {
            Reply::State(other) if other.phase == PhaseRow::Replicating => other,
            Reply::State(_) => {
                return Err(ApiError::validation(format!(
                    "the table in {region} was restored too, and has not rejoined yet"
                )));
            }
            reply => return Err(refusal(reply)),
        };
        if settings::parse(&other.definition)?.key_schema != table.key_schema {
            return Err(ApiError::validation(format!(
                "the table in {region} has a different primary key"
            )));
        }
        let own = ReplicaState {
            region: local.to_owned(),
            definition: settings::definition(table),
            ttl_attribute: settings::ttl_attribute(&table.row),
            ..ReplicaState::default()
        };
        let mut preview = RejoinPreview {
            settings: settings::differences(&own, &other),
            ..RejoinPreview::default()
        };
        let (mut next, until) =
            (Some(from.map_or(FIRST_POSITION, Bytes::from)), Instant::now() + WORK_TIME);
        while let Some(from) = next.take_if(|_| Instant::now() < until) {
            let own = self.scan(table, &Span { from: from.clone(), before: None }).await?;
            let span = Span { from: from.clone(), before: own.next.clone() };
            let answer =
                ask(Ask::Preview { span, digest: digest(&own.items) }, PAGE_TIMEOUT).await?;
            next = match answer.reply {
                Reply::Equal => own.next,
                Reply::Items { next } if is_before(&from, next.as_ref()) => {
                    let end =
                        own.items.partition_point(|item| is_before(&item.position, next.as_ref()));
                    count(&mut preview, own.items.split_at(end).0, &answer.items, &other, local);
                    next
                }
                reply => return Err(refusal(reply)),
            };
        }
        Ok(RejoinPreview { next: next.map(Vec::from), ..preview })
    }
}

/// Adds the differences of two pages with the same positions to `preview`. `theirs` is that of `other`.
fn count(
    preview: &mut RejoinPreview,
    own: &[VersionedItem],
    theirs: &[VersionedItem],
    other: &ReplicaState,
    local: &str,
) {
    let changes = |item: &VersionedItem, held: Option<&VersionedItem>| {
        item.beats(held)
            && item.attributes.as_ref() != held.and_then(|held| held.attributes.as_ref())
    };
    for item in theirs.iter().filter(|item| changes(item, find(own, item))) {
        *if item.attributes.is_some() { &mut preview.received } else { &mut preview.deleted } += 1;
    }
    for item in own {
        match find(theirs, item) {
            None if pruned(item, other, local).is_some() => preview.pruned += 1,
            held => preview.sent += u64::from(changes(item, held)),
        }
    }
}
