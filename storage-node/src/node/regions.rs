//! The databases of other Regions than the node's own, for `dev`.
//!
//! Programs separate test runs and replicas by Region, and here one endpoint stands for all Regions. So each Region that a
//! caller signs for has a database of its own: a whole [`Node`] without ports, in `regions/<name>` of the data directory. It
//! starts with the first request for its Region, and shares nothing with the others but the process.
//!
//! All of them follow the format level of the node's own volume. A new one begins with it. An existing one is raised to it before
//! it serves, or together with the node's own if it serves already. So a data directory never holds a database that is newer
//! than its own, and older programs refuse all of it or nothing.

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use bytes::Bytes;
use futures::future::{BoxFuture, join_all};
use parking_lot::Mutex;
use stator_access::not_verified;
use stator_api::RegionalDatabases;
use stator_core::routing::REQUEST_TIMEOUT;
use stator_database::Database;
use stator_formats::FormatLevel;
use stator_global::{RegionError, RegionTransport};
use stator_kit::task::TaskOwner;
use stator_model::error::{ApiError, ErrorCode};
use stator_volume::identity::names::is_region;
use stator_volume::identity::{Founding, volume};
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout_at};

use super::volume::Volume;
use super::{DataDir, Node, NodeOptions, REGION_UPLOAD_TIMEOUT, Seams};
use crate::error::StartError;

/// More than DynamoDB has. Each Region costs threads, memory and 32 MiB of disk.
const REGIONS_MAX: usize = 64;
/// The name of a Region becomes the name of a directory. DynamoDB's names have 14 characters at most.
const NAME_LENGTH_MAX: usize = 64;
/// The pause between two looks whether a started database can serve.
const LOOK_EVERY: Duration = Duration::from_millis(2);

const STOPPED: &str = "This node is shutting down";

/// A database that was asked for: `None` while it starts, then the handle, or the reason why it cannot start.
type Opening = watch::Receiver<Option<Result<Arc<Database>, String>>>;

/// Which Regions a node serves.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Regions {
    /// Its own. The node refuses signatures for others, and a volume of another Region or account.
    Own,
    /// Any Region that a caller signs for, each with tables of its own: for `dev`. A volume keeps the Region and account that
    /// it was made for, whatever the flags say.
    Every,
    /// One that a node with [`Regions::Every`] serves beside its own. A new volume begins with this format level at most.
    Beside(FormatLevel),
}

/// Starts and holds the databases of the other Regions of `dev`.
pub(super) struct OtherRegions {
    /// The options of the node itself. Each database gets them with its own Region.
    options: NodeOptions,
    seams: Seams,
    /// The node's own database, once it is open.
    own: Arc<OnceLock<Arc<Database>>>,
    /// The databases end when this owner shuts down.
    tasks: TaskOwner,
    opened: Mutex<BTreeMap<String, Opening>>,
    this: Weak<Self>,
}

/// The calls of one Region's global tables to the other Regions of the process, which need no pairing.
struct InProcess {
    caller: String,
    regions: Weak<OtherRegions>,
}

impl RegionTransport for InProcess {
    fn call<'a>(
        &'a self,
        region: &'a str,
        request: Bytes,
        deadline: Instant,
    ) -> BoxFuture<'a, Result<Bytes, RegionError>> {
        let answered = async move {
            let regions = self.regions.upgrade().ok_or(STOPPED)?;
            let database = match regions.own.get().filter(|_| region == regions.options.region) {
                Some(own) => Arc::clone(own),
                None => regions.database(region).await.map_err(|error| error.to_string())?,
            };
            Ok(database.global.answer_region(&self.caller, &request).await)
        };
        Box::pin(async move {
            timeout_at(deadline, answered)
                .await
                .unwrap_or_else(|late| Err(late.to_string()))
                .map_err(RegionError::Unreachable)
        })
    }
}

impl OtherRegions {
    pub(super) fn new(
        options: NodeOptions,
        seams: Seams,
        own: Arc<OnceLock<Arc<Database>>>,
        tasks: TaskOwner,
    ) -> Arc<Self> {
        Arc::new_cyclic(|this| Self {
            options,
            seams,
            own,
            tasks,
            opened: Mutex::default(),
            this: this.clone(),
        })
    }

    pub(super) fn transport_of(&self, region: &str) -> Arc<dyn RegionTransport> {
        Arc::new(InProcess { caller: region.to_owned(), regions: self.this.clone() })
    }

    /// The database of a Region. Starts it if nobody has asked for it yet, or if it could not start before.
    fn opening(&self, region: &str) -> Result<Opening, ApiError> {
        if !is_region(region) || region.len() > NAME_LENGTH_MAX {
            return Err(not_verified(&stator_kit::sigv4::wrong_region(region)));
        }
        let mut opened = self.opened.lock();
        if let Some(known) = opened.get(region)
            && !matches!(&*known.borrow(), Some(Err(_)))
        {
            return Ok(known.clone());
        }
        if opened.len() >= REGIONS_MAX && !opened.contains_key(region) {
            return Err(ApiError::new(
                ErrorCode::LimitExceededException,
                format!("This process has databases of {REGIONS_MAX} Regions already"),
            ));
        }
        tracing::info!(
            region,
            own_region = self.options.region,
            "a caller signs for another Region; its tables are kept apart from this node's own"
        );
        let data = match &self.options.data {
            DataDir::Disk(path) => DataDir::Disk(path.join(volume::REGIONS).join(region)),
            DataDir::Memory => DataDir::Memory,
        };
        let options = NodeOptions {
            data,
            region: region.to_owned(),
            access: Default::default(),
            api_listen: None,
            admin_listen: None,
            ops_listen: None,
            ..self.options.clone()
        };
        let (tell, opening) = watch::channel(None);
        let (seams, own) = (self.seams.clone(), Arc::clone(&self.own));
        let database =
            run(options, seams, self.transport_of(region), own, tell, self.tasks.clone());
        self.tasks.spawn("region", database);
        opened.insert(region.to_owned(), opening.clone());
        Ok(opening)
    }
}

impl RegionalDatabases for OtherRegions {
    fn database<'a>(&'a self, region: &'a str) -> BoxFuture<'a, Result<Arc<Database>, ApiError>> {
        Box::pin(async move {
            let opening = self.opening(region)?;
            opened(opening, Instant::now() + REQUEST_TIMEOUT).await
        })
    }

    fn raise_formats(&self, level: FormatLevel, deadline: Instant) -> BoxFuture<'_, ()> {
        let openings: Vec<Opening> = self.opened.lock().values().cloned().collect();
        let raised = openings.into_iter().map(move |opening| async move {
            // One that cannot be opened now is raised when it is.
            if let Ok(database) = opened(opening, deadline).await {
                raise(&database, level, deadline).await;
            }
        });
        Box::pin(async move {
            join_all(raised).await;
        })
    }
}

/// Waits for a database that was asked for.
async fn opened(mut opening: Opening, deadline: Instant) -> Result<Arc<Database>, ApiError> {
    let late = |_| ApiError::unavailable("The database of this Region is being started");
    timeout_at(deadline, opening.wait_for(Option::is_some))
        .await
        .map_err(late)?
        .ok()
        .and_then(|opened| opened.clone())
        .unwrap_or_else(|| Err(STOPPED.to_owned()))
        .map_err(ApiError::unavailable)
}

/// Raises the formats of another Region's database to `level`, unless they are there already.
async fn raise(database: &Database, level: FormatLevel, deadline: Instant) {
    if database.cluster.format_level() >= level {
        return;
    }
    let region = database.cluster.region();
    match database.formats.raise_formats(level, deadline).await {
        Ok(_) => tracing::info!(region, %level, "raised another Region's format level"),
        Err(problem) => {
            tracing::error!(region, %level, %problem, "cannot raise another Region's format level");
        }
    }
}

/// The format level of the node's own volume, once its database is open. If a crash has interrupted a raise, the level to which
/// that goes on.
async fn own_level(own: &OnceLock<Arc<Database>>) -> FormatLevel {
    loop {
        match own.get() {
            Some(database) => {
                return database.cluster.volume_level().max(database.cluster.demanded_level());
            }
            None => sleep(LOOK_EVERY).await,
        }
    }
}

/// Replaces the Region and account of `options` by those of the volume, and tells whether the volume separates Regions.
///
/// Release 0.1 served one database to every Region. On its volumes this stays so, because nobody can tell from which Region
/// their tables are used.
pub(super) fn keep_recorded(
    options: &mut NodeOptions,
    volume: &Volume,
) -> Result<bool, StartError> {
    let regions = volume.path().join(volume::REGIONS);
    let Some(identity) = volume::read(volume.path(), options.newest_level)? else {
        std::fs::create_dir_all(&regions)
            .map_err(|source| StartError::DataDir { path: regions, source })?;
        return Ok(true);
    };
    let Founding { region, account_id, .. } = identity.founding;
    if (&region, &account_id) != (&options.region, &options.account_id) {
        tracing::warn!(
            region,
            account_id,
            asked_region = options.region,
            asked_account_id = options.account_id,
            "the data directory was made for another Region or account and keeps it"
        );
    }
    options.region = region;
    options.account_id = account_id;
    let apart = regions.is_dir();
    if !apart {
        tracing::info!(
            "the data directory predates per-Region tables: all Regions share its tables"
        );
    }
    Ok(apart)
}

/// Runs the database of one Region until the owner shuts down, and tells when it can serve.
///
/// The future is boxed, because starting a node can lead here again.
fn run(
    options: NodeOptions,
    seams: Seams,
    regions: Arc<dyn RegionTransport>,
    own: Arc<OnceLock<Arc<Database>>>,
    tell: watch::Sender<Option<Result<Arc<Database>, String>>>,
    owner: TaskOwner,
) -> BoxFuture<'static, ()> {
    Box::pin(async move {
        let token = owner.token();
        let region = options.region.clone();
        let level = tokio::select! {
            biased;
            () = token.cancelled() => return,
            level = own_level(&own) => level,
        };
        let options = NodeOptions { regions: Regions::Beside(level), ..options };
        let node = match Node::start_beside(options, seams, Some(regions)).await {
            Ok(node) => node,
            Err(problem) => {
                tracing::error!(region, %problem, "the database of another Region cannot start");
                tell.send_replace(Some(Err(problem.to_string())));
                return;
            }
        };
        let serves = async {
            loop {
                match node.database() {
                    Some(database) if database.status.obstacle().is_none() => return database,
                    _ => sleep(LOOK_EVERY).await,
                }
            }
        };
        let until_told = async {
            let database = serves.await;
            // The node's own volume may have been raised while this one was closed.
            raise(&database, own_level(&own).await, Instant::now() + REQUEST_TIMEOUT).await;
            tell.send_replace(Some(Ok(database)));
            std::future::pending::<()>().await;
        };
        let failure = tokio::select! {
            biased;
            () = token.cancelled() => None,
            failure = node.failed() => Some(failure.to_string()),
            () = until_told => None,
        };
        if let Some(problem) = failure {
            if node.database().is_none() {
                // Its volume does not open. The other Regions go on, and the next request for this one tries again.
                tracing::error!(region, problem, "the database of another Region cannot start");
                node.shutdown().await;
                tell.send_replace(Some(Err(problem)));
                return;
            }
            owner.report_failure("region", &problem);
        }
        // Takes the handle back, because the node waits until nobody has one.
        tell.send_replace(Some(Err(STOPPED.to_owned())));
        if let Some(shortfall) = node.shutdown_within(REGION_UPLOAD_TIMEOUT).await {
            tracing::error!(region, "{shortfall}");
        }
    })
}
