//! Parses the flags, starts the node, waits for a signal or a failure, and drains the node.

use std::os::unix::process::CommandExt as _;
use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;

use clap::error::ErrorKind;
use clap::{CommandFactory as _, Parser};
use stator_core::options::{AfterClockJump, Upkeep};
use stator_formats as formats;
use stator_formats::FormatLevel;
use stator_kit::allocator::Counted;
use stator_kit::clock::SystemWallClock;
use stator_kit::rng::OsRandom;
use stator_kit::shutdown::Signals;
use stator_kit::task::TaskOwner;
use stator_storage_node::commands;
use stator_storage_node::commands::remove_node;
use stator_storage_node::config::{
    CONNECTIONS_MAX, Cli, Command, DevArgs, Peer, ServeArgs, explain_dynamodb_local,
};
use stator_storage_node::log_targets;
use stator_storage_node::node::{
    BackupPlace, DataDir, Node, NodeOptions, Regions, Seams, Security,
};
use stator_tables::unsupported::UnsupportedSettings;
use stator_volume::identity::volume::BACKUPS;

/// Programs on the same machine expect global indexes to follow at once. Only an index that is far behind makes them wait in
/// vain.
const DEV_INDEX_WAIT: Duration = Duration::from_millis(500);

/// The workspace's manifest says why.
#[global_allocator]
static ALLOCATOR: Counted<stator_allocator::Mimalloc> = Counted(stator_allocator::Mimalloc);

fn main() -> ExitCode {
    stator_kit::descriptors::raise_limit();
    let cli = Cli::try_parse().unwrap_or_else(|error| explained(error).exit());
    match run(cli) {
        Ok(()) => ExitCode::SUCCESS,
        Err(problem) => {
            tracing::error!("{problem}");
            ExitCode::FAILURE
        }
    }
}

/// Replaces clap's refusal of an unknown argument, if the command line has arguments of DynamoDB Local.
fn explained(error: clap::Error) -> clap::Error {
    let arguments = Vec::from_iter(std::env::args_os().map(|it| it.to_string_lossy().into_owned()));
    match explain_dynamodb_local(&arguments) {
        Some(message) => clap::Error::raw(ErrorKind::UnknownArgument, message),
        None => error,
    }
}

/// Warns of variables that look like ours and belong to no flag, such as a misspelling in `storage-node.env`.
fn warn_of_unknown_variables() {
    let program = Cli::command();
    let commands = program.get_subcommands().chain([&program]);
    let known: Vec<_> =
        commands.flat_map(clap::Command::get_arguments).filter_map(clap::Arg::get_env).collect();
    for (name, _) in std::env::vars_os().filter(|(name, _)| !known.contains(&name.as_os_str())) {
        let variable = name.to_string_lossy();
        // Kubernetes sets the others for each Service.
        if variable.starts_with("STATOR_")
            && !variable.contains("_SERVICE_")
            && !variable.contains("_PORT")
        {
            tracing::warn!(%variable, "an unknown variable is ignored");
        }
    }
}

fn run(cli: Cli) -> anyhow::Result<()> {
    let Cli { command, wording, telemetry } = cli;
    let log_filter =
        stator_kit::telemetry::init_with_moved_modules(&telemetry, log_targets::MOVED)?;
    stator_model::wording::choose(wording);
    let options = match command {
        Command::Dev(args) => dev(args)?,
        Command::Serve(args) => {
            warn_of_unknown_variables();
            serve(args)?
        }
        Command::Configure(args) => {
            tell(&commands::configure::run(args, &SystemWallClock, &OsRandom)?);
            return Ok(());
        }
        Command::RaiseFormats(args) => {
            return say(commands::raise_formats::run(args, &SystemWallClock));
        }
        Command::ReplaceNode(args) => {
            return say(commands::replace_node::run(args, &SystemWallClock));
        }
        Command::ChooseState(args) => {
            return say(commands::choose_state::run(args, &SystemWallClock));
        }
        Command::RemoveNode(args) => {
            return say(remove_node::remove(args, &SystemWallClock, tell));
        }
        Command::KeepNode(args) => return say(remove_node::keep(args, &SystemWallClock)),
        Command::BackupStore(args) => {
            return say(commands::backup_store::run(args, &SystemWallClock, tell));
        }
        Command::AdoptCopy(args) => {
            tell(&commands::adopt_copy::run(&args)?);
            return Ok(());
        }
        Command::Scrub(args) => {
            return say(commands::scrub::run(args, &SystemWallClock, tell));
        }
        Command::Ready(args) => return say(commands::ready::run(args.ops_listen)),
    };
    stator_kit::tls::install_crypto_provider();
    let seams = Seams { clock: Arc::new(SystemWallClock), random: Arc::new(OsRandom), log_filter };
    let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build()?;
    runtime.block_on(until_stopped(options, seams))
}

/// Runs a command for people, and prints its result.
fn say<E>(command: impl Future<Output = Result<String, E>>) -> anyhow::Result<()>
where
    anyhow::Error: From<E>,
{
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    tell(&runtime.block_on(command)?);
    Ok(())
}

#[expect(clippy::print_stdout, reason = "commands for people: these lines are their results")]
fn tell(line: &str) {
    println!("{line}");
}

async fn until_stopped(options: NodeOptions, seams: Seams) -> anyhow::Result<()> {
    let mut signals = Signals::install()?;
    let is_dev = options.regions == Regions::Every;
    let node = Node::start(options, seams).await?;
    if let Some(api) = node.addresses().api.filter(|_| is_dev) {
        formats::this_is_dev(api);
        tracing::info!("the console is at http://{api}/console/");
    }
    let mut repairs = false;
    let failure = tokio::select! {
        signal = signals.next() => {
            tracing::info!(?signal, "stopping");
            None
        }
        failure = node.failed() => Some(failure),
        () = node.has_left() => None,
        () = node.repair_is_due() => {
            repairs = true;
            None
        }
    };
    let watcher = TaskOwner::new("signals");
    signals.exit_on_next(&watcher);
    let problem = match failure {
        Some(failure) => {
            repairs = node.shutdown_after_failure().await;
            Some(anyhow::Error::from(failure))
        }
        None => node.shutdown().await.map(anyhow::Error::from),
    };
    if repairs {
        return start_anew();
    }
    problem.map_or(Ok(()), Err)
}

/// Replaces this process by a new one with the same id and flags, so that a repair needs no supervisor. Returns only an error.
fn start_anew() -> anyhow::Result<()> {
    tracing::warn!("restarting to repair the data of this node");
    let mut command = std::process::Command::new(std::env::current_exe()?);
    let problem = command.args(std::env::args_os().skip(1)).exec();
    anyhow::bail!("start this node again to repair its data; it cannot do so itself: {problem}")
}

fn dev(args: DevArgs) -> anyhow::Result<NodeOptions> {
    args.validate()?;
    let DevArgs {
        data_dir,
        listen,
        allow_remote: _,
        shared_db,
        ops_listen,
        in_memory,
        region,
        account_id,
        credentials_file,
        read_leases,
        throttling,
        access,
        memory,
        engine,
        console,
        backups,
        keys,
        upkeep,
    } = args;
    if credentials_file.is_none() {
        tracing::warn!(%listen, "dev accepts any signature without verifying it: whoever reaches this address can read and write all tables");
    }
    let data = if in_memory { DataDir::Memory } else { DataDir::Disk(data_dir) };
    let backup_place = match (backups.store(), &data) {
        (Some(store), _) => BackupPlace::Store(store),
        (None, DataDir::Disk(path)) => BackupPlace::Folder(path.join(BACKUPS)),
        (None, DataDir::Memory) => BackupPlace::Memory,
    };
    let backup_place = backup_place.mirrored_to(backups.mirror.mirror());
    tracing::info!(?data, %listen, %ops_listen, region, account_id, "effective configuration");
    let name = "dev".to_owned();
    Ok(NodeOptions {
        data,
        rack: "local".to_owned(),
        peers: vec![Peer { name: name.clone(), address: "127.0.0.1:0".to_owned() }],
        address: None,
        name,
        region,
        account_id,
        regions: Regions::Every,
        shared_db,
        groups: None,
        credentials_file,
        access: access.options(),
        security: Security::Insecure,
        api_listen: Some(listen),
        rpc_listen: None,
        admin_listen: None,
        replication_listen: None,
        ops_listen: Some(ops_listen),
        cache_metrics: console.cache_metrics,
        read_leases,
        request_memory_bytes: memory.request_memory_bytes,
        connections_max: CONNECTIONS_MAX,
        engine,
        throttling,
        unsupported_settings: UnsupportedSettings::Store,
        index_wait: DEV_INDEX_WAIT,
        keys: Arc::new(keys.open()?),
        upkeep: Upkeep { after_clock_jump: AfterClockJump::Warn, ..upkeep.upkeep() },
        backups: backup_place,
        recovery_days: backups.recovery_days,
        backup_schedule: backups.schedule(),
        newest_level: FormatLevel::NEWEST,
    })
}

fn serve(args: ServeArgs) -> anyhow::Result<NodeOptions> {
    let sorted = args.validate()?;
    let (rpc_listen, has_rpc) = (args.rpc_listen(), args.has_rpc());
    log_no_rpc(&args);
    let ServeArgs {
        data_dir,
        node_name,
        rack,
        peers: _,
        address,
        region,
        account_id,
        credentials_file,
        tls_dir,
        insecure: _,
        no_rpc: _,
        api_listen,
        rpc_listen: _,
        admin_listen,
        replication_listen,
        ops_listen,
        connections_max,
        groups,
        read_leases,
        throttling,
        access,
        memory,
        engine,
        console,
        backups,
        keys,
        upkeep,
    } = args;
    let first_store = backups.store().map_or(BackupPlace::None, BackupPlace::Store);
    let security = tls_dir.map_or(Security::Insecure, Security::Tls);
    if has_rpc && matches!(security, Security::Insecure) {
        tracing::warn!(%rpc_listen, "node-to-node RPC has no TLS: anybody who reaches the port can read and write everything");
    }
    let names: Vec<&str> = sorted.iter().map(|peer| peer.name.as_str()).collect();
    let rpc_listen = has_rpc.then_some(rpc_listen);
    tracing::info!(
        ?data_dir, node_name, rack, ?names, address, region, account_id, ?credentials_file, ?security,
        %api_listen, rpc_listen = rpc_listen.map(tracing::field::display), %admin_listen, %ops_listen, groups, read_leases,
        "effective configuration"
    );
    Ok(NodeOptions {
        data: DataDir::Disk(data_dir),
        name: node_name,
        rack,
        peers: sorted,
        address,
        region,
        account_id,
        regions: Regions::Own,
        shared_db: false,
        groups,
        credentials_file: Some(credentials_file),
        access: access.options(),
        security,
        api_listen: Some(api_listen),
        rpc_listen,
        admin_listen: Some(admin_listen),
        replication_listen,
        ops_listen: Some(ops_listen),
        cache_metrics: console.cache_metrics,
        read_leases,
        request_memory_bytes: memory.request_memory_bytes,
        connections_max,
        engine,
        throttling,
        unsupported_settings: UnsupportedSettings::Refuse,
        index_wait: Duration::ZERO,
        keys: Arc::new(keys.open()?),
        upkeep: upkeep.upkeep(),
        backups: first_store.mirrored_to(backups.mirror.mirror()),
        recovery_days: backups.recovery_days,
        backup_schedule: backups.schedule(),
        newest_level: FormatLevel::NEWEST,
    })
}

fn log_no_rpc(args: &ServeArgs) {
    if !args.has_rpc() {
        tracing::info!("--no-rpc keeps the RPC port closed; remove it before another node joins");
    } else if args.no_rpc {
        tracing::info!("--no-rpc has no effect, because the node has other peers or --tls-dir");
    }
}
