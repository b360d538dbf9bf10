//! Answers requests for the versions of items, page by page (ADR 0102).
//!
//! A request names its period and its position, so any node can answer it. But reading the archive up to a position takes long.
//! So a node keeps its *listing* for some time after a page, and the request for the next page continues it.

mod listing;
mod period;

use std::sync::Arc;
use std::time::Duration;

use base64::Engine as _;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use parking_lot::Mutex;
use serde_json::value::RawValue;
use stator_admin_api::{VersionCause, VersionsPage};
use stator_backup_files::merge::versions::{ItemVersion, Position};
use stator_backup_files::read::RecordedCause;
use stator_catalog::Table;
use stator_kit::task::boxed;
use stator_model::error::{ApiError, ErrorCode};
use stator_model::json::item_to_json;
use stator_model::key::PrimaryKey;
use stator_table::version::RegionId;
use stator_types::Hlc;
use tokio::sync::Semaphore;
use tokio::time::{Instant, timeout_at};

use self::listing::{Event, Listing, Subject};
use super::Backups;
use super::describe::table_uuid;
use super::request::into_api_error;

/// How many listings a node runs at a time. Each has a thread, and memory for sorting.
const LISTINGS_MAX: usize = 4;
/// A node ends a listing that no request has continued for this long.
const IDLE_MAX: Duration = Duration::from_secs(20);
/// A request gets the versions that are ready by then, perhaps none.
const PAGE_WITHIN: Duration = Duration::from_secs(2);
const PAGE_BYTES: usize = 1 << 20;
/// What a version adds to a page beside its item and its key, roughly.
const VERSION_BYTES: usize = 200;

/// The listings of a node.
pub(super) struct Listings {
    permits: Arc<Semaphore>,
    /// Those that wait for the next request, each with the time of its last page.
    idle: Mutex<Vec<(Listing, Instant)>>,
}

impl Default for Listings {
    fn default() -> Self {
        Self { permits: Arc::new(Semaphore::new(LISTINGS_MAX)), idle: Mutex::default() }
    }
}

impl Listings {
    /// Takes an idle listing of `subject` that has not passed `after`.
    fn take(&self, subject: &Subject, after: Option<&Position>) -> Option<Listing> {
        let mut idle = self.idle.lock();
        let fits = |it: &Listing| it.subject == *subject && it.passed.as_ref() <= after;
        let index = idle.iter().position(|(listing, _)| fits(listing))?;
        Some(idle.swap_remove(index).0)
    }

    /// Drops the listings that their clients have left, which ends their tasks.
    fn drop_abandoned(&self) {
        self.idle.lock().retain(|(_, since)| since.elapsed() < IDLE_MAX);
    }
}

impl Backups {
    /// Returns the page of versions after the position `after`. `from` and `to` are the first and the last millisecond of the period.
    ///
    /// # Errors
    /// A `ValidationException` if the recovery window lacks a part of the period, and a `ThrottlingException` if the node runs too
    /// many listings.
    #[boxed]
    pub async fn versions(
        self: Arc<Self>,
        table: Arc<Table>,
        (from, to): (Option<u64>, Option<u64>),
        key: Option<PrimaryKey>,
        after: Option<&str>,
    ) -> Result<VersionsPage, ApiError> {
        let after = after.map(parse_position).transpose()?;
        let table_id = table.row.table_id;
        let subject = |from, to| Subject { table_id, from, to, key: key.clone() };
        let continued = from
            .zip(to)
            .and_then(|(from, to)| self.listings.take(&subject(from, to), after.as_ref()));
        let mut listing = match continued {
            Some(listing) => listing,
            None => {
                let (from, to) = self.checked_period(&table, from, to).await?;
                let permit = Arc::clone(&self.listings.permits).try_acquire_owned();
                self.start_listing(table, subject(from, to), permit.map_err(|_| busy())?)
            }
        };
        let page = next_page(&mut listing, after.as_ref()).await?;
        if !page.is_last {
            self.listings.idle.lock().push((listing, Instant::now()));
        }
        Ok(page)
    }
}

fn busy() -> ApiError {
    let message = format!("This node already lists versions for {LISTINGS_MAX} other requests");
    ApiError::new(ErrorCode::ThrottlingException, message)
}

async fn next_page(
    listing: &mut Listing,
    after: Option<&Position>,
) -> Result<VersionsPage, ApiError> {
    let Subject { table_id, from, to, .. } = listing.subject;
    let table_id = table_uuid(table_id);
    let mut page = VersionsPage { table_id, from, to, versions: Vec::new(), is_last: false };
    let deadline = Instant::now() + PAGE_WITHIN;
    let mut size_bytes = 0;
    while size_bytes < PAGE_BYTES && !page.is_last && Instant::now() < deadline {
        let Ok(event) = timeout_at(deadline, listing.events.recv()).await else { break };
        match event.ok_or_else(|| ApiError::unavailable("The storage node is stopping"))? {
            Event::Regions(regions) => listing.regions = regions,
            Event::Version(version) => {
                // A continued list would silently lack a version that is out of order.
                if listing.passed.replace(version.position.clone()).as_ref()
                    >= Some(&version.position)
                {
                    return Err(ApiError::internal("the archive's items are not in order"));
                }
                if Some(&version.position) > after {
                    let shown = shown(version, &listing.regions)?;
                    size_bytes += VERSION_BYTES + shown.position.len() + shown.key.get().len();
                    size_bytes += shown.item.as_ref().map_or(0, |item| item.get().len());
                    page.versions.push(shown);
                }
            }
            Event::End(outcome) => {
                outcome.map_err(into_api_error)?;
                page.is_last = true;
            }
        }
    }
    Ok(page)
}

fn shown(
    version: ItemVersion,
    regions: &[String],
) -> Result<stator_admin_api::ItemVersion, ApiError> {
    let ItemVersion { position, keys, item, hlc, cause, origin } = version;
    let raw =
        |json| RawValue::from_string(json).map_err(|error| ApiError::internal(error.to_string()));
    let origin = origin.filter(|_| cause == RecordedCause::Replication);
    let is_origin = |region: &&String| origin.is_some_and(|it| it.is_from(RegionId::of(region)));
    Ok(stator_admin_api::ItemVersion {
        is_start: position.hlc == Hlc::ZERO,
        position: position_text(&position),
        millis: (hlc > Hlc::ZERO).then(|| hlc.millis()),
        cause: match cause {
            RecordedCause::Client => VersionCause::Client,
            RecordedCause::Expiry => VersionCause::Expiry,
            RecordedCause::Replication => VersionCause::Replication,
            RecordedCause::Unknown => VersionCause::Unknown,
        },
        region: regions.iter().find(is_origin).cloned(),
        key: raw(String::from_utf8_lossy(&item_to_json(&keys)).into_owned())?,
        item: item.map(raw).transpose()?,
    })
}

fn position_text(position: &Position) -> String {
    BASE64_URL_SAFE_NO_PAD.encode([&position.hlc.0.to_be_bytes()[..], &position.key].concat())
}

fn parse_position(text: &str) -> Result<Position, ApiError> {
    let bytes = BASE64_URL_SAFE_NO_PAD.decode(text).unwrap_or_default();
    let (hlc, key) = bytes
        .split_first_chunk()
        .ok_or_else(|| ApiError::validation("after must be the position of a version"))?;
    Ok(Position { key: key.to_vec(), hlc: Hlc(u64::from_be_bytes(*hlc)) })
}
