//! `stator gateway`: serves REST routes until a signal arrives. It reads no access key.

use std::net::SocketAddr;
use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result, anyhow, ensure};
use stator_client::is_https;
use stator_gateway::{Config, Upstream};
use stator_kit::clock::SystemWallClock;
use stator_kit::ops::{self, Readiness};
use stator_kit::shutdown::Signals;
use stator_kit::task::TaskOwner;
use stator_kit::{telemetry, text};
use tokio::net::TcpListener;

use crate::config::GatewayOptions;
use crate::output::say;
use crate::target::{Target, address};

const FILE_BYTES_MAX: u64 = 1 << 20;
/// Below the 30 seconds after which Kubernetes kills a pod.
const STOP_TIMEOUT: Duration = Duration::from_secs(20);

pub(crate) async fn run(target: &Target, options: GatewayOptions) -> Result<ExitCode> {
    let GatewayOptions { config, config_json, listen, sts_endpoint, ops_listen, telemetry } =
        options;
    let (tasks, log_filter) = (&target.tasks, telemetry::init(&telemetry)?);
    let config = match config {
        Some(file) => {
            let text = text::read(&file, FILE_BYTES_MAX)
                .map_err(|problem| anyhow!("{} {problem}", file.display()))?;
            Config::parse(&text).with_context(|| file.display().to_string())?
        }
        None => Config::parse(&config_json.unwrap_or_default()).context("invalid routes")?,
    };
    let (mut route, mut signals) = (Box::pin(target.route()).await?, Signals::install()?);
    let endpoint = route.api.url.clone();
    let sts_endpoint = address(sts_endpoint.as_ref().unwrap_or(&endpoint))?.url;
    ensure!(
        is_https(&endpoint) || !is_https(&sts_endpoint),
        "--sts-endpoint can use https:// only if --endpoint does"
    );
    let upstream = Upstream {
        http: route.http.clone(),
        endpoint,
        sts_endpoint,
        region: route.region.clone(),
        clock: Arc::new(SystemWallClock),
    };
    let listener = bind(listen).await?;
    let (at, readiness) = (listener.local_addr()?, Readiness::new());
    // The routes stop first, because their last requests need the connections to the database.
    let serving = TaskOwner::new("gateway");
    let registry = stator_gateway::serve(listener, config, upstream, &serving);
    if let Some(at) = ops_listen {
        ops::serve(bind(at).await?, Arc::new(registry), readiness.clone(), log_filter, tasks);
    }
    readiness.set_ready();
    say(&format!("the gateway is ready; http://{at}/openapi.json describes its routes"));
    let until_signal = async {
        tokio::select! {
            biased;
            _ = signals.next() => Ok(()),
            failure = serving.failed() => Err(failure.into()),
        }
    };
    route.as_long_as_open(until_signal).await?;
    signals.exit_on_next(tasks);
    readiness.set_not_ready("stopping".to_owned());
    ensure!(
        serving.shutdown(STOP_TIMEOUT).await.overdue.is_empty(),
        "some requests did not finish in time"
    );
    Ok(ExitCode::SUCCESS)
}

async fn bind(at: SocketAddr) -> Result<TcpListener> {
    TcpListener::bind(at).await.with_context(|| format!("cannot listen on {at}"))
}
