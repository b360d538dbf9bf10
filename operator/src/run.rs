//! `operator run`: the operator as a process in Kubernetes.

use std::{
    convert::Infallible,
    net::{IpAddr, SocketAddr},
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use anyhow::Context as _;
use clap::Args;
use prometheus_client::registry::Registry;
use stator_kit::{
    clock::{SharedClock, SystemWallClock},
    ops::{self, Readiness},
    rng::{OsRandom, RandomSource as _, SharedRandom},
    shutdown,
    task::TaskOwner,
    telemetry::{self, LogFilterHandle, TelemetryArgs},
    text::{self, Syntax, likely_cause},
};
use tokio::net::TcpListener;
use tokio_util::sync::CancellationToken;

use crate::{
    apply::Kubernetes,
    client,
    controller::{self, Context, Scope},
    defaults::Defaults,
    leadership::Leadership,
    lease::Elector,
    metrics::Metrics,
    service::SignedClients,
    webhook::{
        Webhook,
        certificate::{Authority, Names},
    },
};

/// Time for running reconciles to end. It is short, because they may stop anywhere.
const GRACE: Duration = Duration::from_secs(5);

/// A ConfigMap cannot be larger.
const DEFAULTS_BYTES_MAX: u64 = 1024 * 1024;

const OPS_PORT: u16 = 9092;

/// Flags of `operator run`.
#[derive(Args, Clone, Debug)]
pub struct RunArgs {
    /// File with the node images and the specs of the clusters named `default`. The Helm chart writes it into a
    /// ConfigMap.
    #[arg(long, env = "STATOR_DEFAULTS_FILE")]
    pub defaults_file: Option<PathBuf>,
    /// Image of the workers of Triggers and Migrations. The Helm chart passes the operator's own.
    #[arg(long, env = "STATOR_WORKER_IMAGE")]
    pub worker_image: Option<String>,
    /// Name of the Lease that the leading operator holds.
    #[arg(long, env = "STATOR_LEASE_NAME", default_value = "stator-operator")]
    pub lease_name: String,
    /// Namespace of the operator and of the Lease.
    #[arg(long, env = "STATOR_NAMESPACE", default_value = "default")]
    pub namespace: String,
    /// Name of this pod, under which it holds the Lease and writes Events.
    #[arg(long, env = "STATOR_POD_NAME")]
    pub pod_name: Option<String>,
    /// Addresses of this pod, separated by commas. If one is IPv6, the operator and the pods that it creates listen on both families.
    #[arg(long, env = "STATOR_POD_IPS", value_delimiter = ',')]
    pub pod_ips: Vec<IpAddr>,
    /// The namespaces whose objects the operator manages, separated by commas. Default: all.
    #[arg(long, env = "STATOR_WATCH_NAMESPACES", value_delimiter = ',', value_parser = clap::builder::NonEmptyStringValueParser::new())]
    pub watch_namespaces: Vec<String>,
    /// Seconds between reconciles of an object that needs no change; 1 to 3600.
    #[arg(long, env = "STATOR_RESYNC_SECONDS", default_value_t = 30, value_parser = clap::value_parser!(u64).range(1..=3600))]
    pub resync_seconds: u64,
    /// Address of the ops port: liveness, readiness, metrics, log filter. Default: port 9092 of all addresses.
    #[arg(long, env = "STATOR_OPS_LISTEN")]
    pub ops_listen: Option<SocketAddr>,
    /// Address of the admission webhook, which the API server calls over TLS when a pod is created. Default: `--webhook-port` of all addresses.
    #[arg(long, env = "STATOR_WEBHOOK_LISTEN")]
    pub webhook_listen: Option<SocketAddr>,
    /// Port of the admission webhook, unless `--webhook-listen` is set.
    #[arg(long, env = "STATOR_WEBHOOK_PORT", default_value_t = 9443)]
    pub webhook_port: u16,
    /// Name of the Service in front of the webhook. Without it the operator serves no webhook.
    #[arg(long, env = "STATOR_WEBHOOK_SERVICE")]
    pub webhook_service: Option<String>,
    /// Name of the MutatingWebhookConfiguration that registers the webhook. The operator writes its CA bundle there.
    #[arg(long, env = "STATOR_WEBHOOK_CONFIGURATION", default_value = "stator-operator")]
    pub webhook_configuration: String,
    /// The flags for logging.
    #[command(flatten)]
    pub telemetry: TelemetryArgs,
}

/// Runs until a signal ends it.
///
/// # Errors
///
/// When it cannot start, when it loses the lease, or when a task fails.
pub async fn run(args: RunArgs) -> anyhow::Result<()> {
    let RunArgs {
        defaults_file,
        worker_image,
        lease_name,
        namespace,
        pod_name,
        pod_ips,
        watch_namespaces,
        resync_seconds,
        ops_listen,
        webhook_listen,
        webhook_port,
        webhook_service,
        webhook_configuration,
        telemetry,
    } = args;
    let log_filter = telemetry::init(&telemetry)?;
    let mut defaults = match &defaults_file {
        None => Defaults::default(),
        Some(path) => read_defaults(path)?,
    };
    defaults.worker_image = worker_image.unwrap_or(defaults.worker_image);
    defaults.pods.detect_ipv6(&pod_ips);
    let ops_listen = ops_listen.unwrap_or_else(|| defaults.pods.listen(OPS_PORT));
    let webhook_listen = webhook_listen.unwrap_or_else(|| defaults.pods.listen(webhook_port));
    tracing::info!(
        ?defaults_file, lease_name, namespace, ?pod_name, ?watch_namespaces, resync_seconds, %ops_listen,
        storage_node_image = defaults.storage_node_image, dax_proxy_image = defaults.dax_proxy_image,
        "starting"
    );
    let (metrics, readiness) = (Metrics::default(), Readiness::new());
    let ops_tasks = TaskOwner::new("ops");
    serve_ops(ops_listen, &metrics, &readiness, log_filter, &ops_tasks).await?;

    let clock: SharedClock = Arc::new(SystemWallClock);
    let random: SharedRandom = Arc::new(OsRandom);
    let config = kube::Config::infer().await.context("cannot find the Kubernetes API")?;
    // Every operator runs for the lease and answers the webhook. Only the leader does anything else.
    let client = client::connect(config.clone(), &metrics, None)?;
    // Not the process id: in containers that is often the same number.
    let identity =
        pod_name.clone().unwrap_or_else(|| format!("operator-{:016x}", random.next_u64()));
    let mut elector =
        Elector::new(client.clone(), &namespace, &lease_name, &identity, Arc::clone(&clock));
    let leadership = elector.leadership();
    let leaders_client = client::connect(config, &metrics, Some(leadership.clone()))?;
    let tasks = TaskOwner::new("operator");

    let context = Arc::new(Context::new(
        (Kubernetes::new(leaders_client, pod_name.clone()), namespace.clone()),
        Arc::new(SignedClients::new(&tasks, Arc::clone(&clock), Some(leadership))),
        defaults,
        Arc::clone(&clock),
        random,
        metrics.clone(),
        Duration::from_secs(resync_seconds),
    ));
    if let Some(service) = webhook_service {
        let names = Names { namespace, service, configuration: webhook_configuration };
        let authority = Authority { names, kubernetes: Kubernetes::new(client, pod_name), clock };
        let webhook =
            Webhook::new(authority.kubernetes.clone(), context.defaults.clone(), metrics.clone());
        serve_webhook(webhook_listen, webhook, authority, &ops_tasks).await?;
    }

    // A standby is ready, too: an upgrade waits for it before it stops the leader.
    readiness.set_ready();
    let stop = stop_at_signal(&ops_tasks);
    let scopes = Scope::of(watch_namespaces);
    let result = lead(&mut elector, &context, &scopes, &tasks, &stop, &metrics).await;
    readiness.set_not_ready("shutting down".to_owned());
    // After a lost lease another operator leads, or soon will.
    let grace = if result.is_ok() { GRACE } else { Duration::ZERO };
    let report = tasks.shutdown(grace).await;
    if !report.overdue.is_empty() {
        tracing::warn!(overdue = ?report.overdue, "tasks were aborted");
    }
    elector.release().await;
    drop(ops_tasks.shutdown(GRACE).await);
    result
}

async fn serve_ops(
    address: SocketAddr,
    metrics: &Metrics,
    readiness: &Readiness,
    log_filter: LogFilterHandle,
    tasks: &TaskOwner,
) -> anyhow::Result<()> {
    let mut registry = Registry::default();
    metrics.register(&mut registry);
    let listener = listen(address).await?;
    ops::serve(listener, Arc::new(registry), readiness.clone(), log_filter, tasks);
    Ok(())
}

async fn serve_webhook(
    address: SocketAddr,
    webhook: Webhook,
    authority: Authority,
    tasks: &TaskOwner,
) -> anyhow::Result<()> {
    let listener = listen(address).await?;
    let owner = tasks.clone();
    tasks.spawn("webhook", async move { webhook.run(listener, &authority, &owner).await });
    Ok(())
}

async fn listen(address: SocketAddr) -> anyhow::Result<TcpListener> {
    TcpListener::bind(address).await.with_context(|| format!("cannot listen on {address}"))
}

/// A token that the first SIGTERM or SIGINT cancels.
fn stop_at_signal(tasks: &TaskOwner) -> CancellationToken {
    let stop = CancellationToken::new();
    let (signalled, owner) = (stop.clone(), tasks.clone());
    tasks.spawn_background("signals", async move {
        match shutdown::signal(&owner).await {
            Ok(_) => signalled.cancel(),
            Err(error) => owner.report_failure("signals", &error.to_string()),
        }
    });
    stop
}

/// Waits for the lease, then runs the controllers until the lease is lost, a task fails, or `stop`.
async fn lead(
    elector: &mut Elector,
    context: &Arc<Context>,
    scopes: &[Scope],
    tasks: &TaskOwner,
    stop: &CancellationToken,
    metrics: &Metrics,
) -> anyhow::Result<()> {
    tracing::info!("waiting for the lease");
    if !elector.acquire(stop).await {
        return Ok(());
    }
    tracing::info!("leading");
    let leadership = elector.leadership();
    controller::start(context, scopes, tasks);
    let held = tokio::select! {
        biased;
        failure = tasks.failed() => Err(anyhow::Error::new(failure)),
        never = show_leadership(&leadership, metrics) => match never {},
        held = elector.hold(stop) => held.map_err(anyhow::Error::new),
    };
    metrics.leading.set(0);
    held
}

/// Keeps the gauge at 0 while failed renewals suspend this operator, and at 1 otherwise.
async fn show_leadership(leadership: &Leadership, metrics: &Metrics) -> Infallible {
    loop {
        metrics.leading.set(leadership.remaining().is_some().into());
        tokio::time::sleep(Duration::from_secs(1)).await;
    }
}

fn read_defaults(path: &Path) -> anyhow::Result<Defaults> {
    let shown = path.display();
    let text = text::read(path, DEFAULTS_BYTES_MAX)
        .map_err(|problem| anyhow::anyhow!("{shown} {problem}"))?;
    stator_yaml::from_str(&text).with_context(|| match likely_cause(&text, Syntax::Yaml) {
        Some(cause) => format!("{shown} is not usable: {cause}"),
        None => format!("{shown} is not usable"),
    })
}
