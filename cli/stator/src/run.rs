//! Runs one command, and turns its end into an exit code.

use std::io::{self, ErrorKind};
use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Result;
use stator_client::{CallError, RetryPolicy};
use stator_kit::shutdown::Signals;
use stator_kit::task::TaskOwner;
use stator_kit::tls;
use tokio::runtime::Runtime;

use crate::advice::{advice, denial_advice, worker_permissions};
use crate::config::{
    AccessCommand, Cli, Command, Connection, Invocation, MigrateCommand, TriggerCommand,
};
use crate::exit_code::{self, WRONG_FLAGS};
use crate::output::say;
use crate::target::Target;
use crate::{
    access, advise, audit, backups, choose_state, console, export, gateway, import, items, keys,
    logs, maintenance, migrate, peer, plan, recover, replica, report, status, tables, top, trigger,
    usage,
};

/// After a signal, for threads to remove their half-written files. One that waits for standard input never ends.
const CLEAN_UP_MAX: Duration = Duration::from_secs(1);

/// Runs the command to its end, or until SIGINT or SIGTERM. Either way no program that it has started goes on.
#[must_use]
pub fn run(cli: Cli, invocation: Invocation) -> ExitCode {
    let is_on_kubernetes = Target::is_on_kubernetes(&cli.connection, invocation);
    if is_on_kubernetes && (invocation.has_typed_endpoint || invocation.has_typed_admin) {
        say("error: --endpoint and --admin cannot be used with a cluster on Kubernetes. \
             For an endpoint, call `stator` without --namespace, --cluster, --context and --kubeconfig");
        return ExitCode::from(WRONG_FLAGS);
    }
    tls::install_crypto_provider();
    let permissions = worker_permissions(&cli.command);
    let outcome = Runtime::new().map_err(anyhow::Error::from).and_then(|runtime| {
        let outcome = runtime.block_on(until_signal(cli, invocation));
        runtime.shutdown_timeout(CLEAN_UP_MAX);
        outcome
    });
    outcome.unwrap_or_else(|error| failure(&error, is_on_kubernetes, permissions))
}

async fn until_signal(cli: Cli, invocation: Invocation) -> Result<ExitCode> {
    // A worker handles signals itself, to save its checkpoints. So does a gateway, to finish its requests.
    if matches!(cli.command, Command::Trigger(TriggerCommand::Run(_)) | Command::Gateway(_)) {
        return Box::pin(command(cli, invocation)).await;
    }
    let mut signals = Signals::install()?;
    if let Command::Migrate(MigrateCommand::Run(options)) = &cli.command {
        return Box::pin(migrate::run(cli.connection, invocation, options, signals)).await;
    }
    // Dropping the command kills its child processes.
    tokio::select! {
        biased;
        signal = signals.next() => Ok(exit_code::of_signal(signal)),
        outcome = Box::pin(command(cli, invocation)) => outcome,
    }
}

/// Runs `command` if it needs no database.
async fn offline(connection: &Connection, command: &Command) -> Option<Result<ExitCode>> {
    Some(match command {
        Command::Plan(options) => plan::run(options).await,
        Command::Audit(command) => audit::run(command).await,
        Command::Access(AccessCommand::Explain(options)) if !options.files.is_empty() => {
            access::warn_of_context(connection);
            access::explain_files(options).await
        }
        _ => return None,
    })
}

async fn command(cli: Cli, invocation: Invocation) -> Result<ExitCode> {
    let Cli { connection, command } = cli;
    if let Some(outcome) = offline(&connection, &command).await {
        return outcome;
    }
    let tasks = TaskOwner::new("stator");
    let target = Target::find(connection, invocation, tasks.clone()).await?;
    let link = |retry_policy| Box::pin(target.link(retry_policy));
    let short = || link(RetryPolicy::Short);
    match command {
        Command::Status(options) => Box::pin(status::run(&target, options)).await,
        Command::Tables(options) => tables::run(&short().await?.api, options).await,
        Command::CreateTable(options) => tables::create(&short().await?.api, options).await,
        Command::UpdateTable(options) => tables::update(&short().await?.api, options).await,
        Command::DeleteTable(options) => tables::delete(&short().await?, options, &tasks).await,
        Command::Top(options) => top::run(&short().await?, options).await,
        Command::Advise(options) => advise::run(&short().await?, options).await,
        Command::Usage(options) => Box::pin(usage::run(&target, options)).await,
        Command::Backup(options) => backups::create(&short().await?.api, options).await,
        Command::Backups(options) => backups::list(&short().await?.api, options).await,
        Command::DeleteBackup(options) => {
            backups::delete(&short().await?.api, options, &tasks).await
        }
        Command::Restore(options) => backups::restore(&short().await?.api, options).await,
        Command::History(options) => Box::pin(items::history(&short().await?, options)).await,
        Command::Undo(options) => Box::pin(items::undo(&target, &options)).await,
        Command::Update(options) if options.selection.is_given() => {
            Box::pin(items::update_many(&target, &options)).await
        }
        Command::Delete(options) if options.selection.is_given() => {
            Box::pin(items::delete_many(&target, &options)).await
        }
        Command::Update(options) => items::update(&short().await?.api, options).await,
        Command::Delete(options) => items::delete(&short().await?.api, options).await,
        Command::Sql(options) => items::sql(&short().await?.api, options).await,
        Command::Get(options) => items::get(&target, options).await,
        Command::Put(options) => items::put(&target, options).await,
        Command::Query(options) => items::query(&short().await?.api, options).await,
        Command::Scan(options) => items::scan(&short().await?.api, options).await,
        Command::Console(options) => console::run(&target, options).await,
        Command::Logs(options) => logs::run(&target, options).await,
        Command::Drain(options) => maintenance::drain(&target, options).await,
        Command::ChooseState(options) => choose_state::run(&target, options).await,
        Command::Maintenance(command) => Box::pin(maintenance::run(&target, command)).await,
        Command::Report(options) => report::run(&target, options).await,
        Command::Plan(options) => plan::run(&options).await,
        Command::Access(command) => access::run(&short().await?.api, &command).await,
        Command::Keys(command) => keys::run(&short().await?, command).await,
        Command::Audit(command) => audit::run(&command).await,
        Command::Import(options) => {
            let mut link = link(RetryPolicy::Long).await?;
            let work = import::run(Arc::clone(&link.api), options, &tasks);
            link.route.as_long_as_open(work).await
        }
        Command::Export(options) => Box::pin(export::run(&target, &options)).await,
        Command::Gateway(options) => Box::pin(gateway::run(&target, options)).await,
        Command::Search(options) => items::search(&target, options).await,
        Command::Trigger(command) => Box::pin(trigger::run(&target, command)).await,
        Command::Migrate(command) => Box::pin(migrate::manage(&target, command)).await,
        Command::Peer(command) => peer::run(&short().await?.admin, command, &tasks).await,
        Command::Replica(command) => replica::run(&short().await?, command, &tasks).await,
        Command::Recover(options) => recover::run(&short().await?.admin, options).await,
    }
}

/// `permissions` replaces the general advice after a denial.
fn failure(
    error: &anyhow::Error,
    is_on_kubernetes: bool,
    permissions: Option<&'static str>,
) -> ExitCode {
    // The reader of the pipe has all that it wants. Errors of sockets are `CallError`s.
    let mut causes = error.chain().filter_map(|cause| cause.downcast_ref::<io::Error>());
    if causes.any(|cause| cause.kind() == ErrorKind::BrokenPipe) {
        return ExitCode::SUCCESS;
    }
    say(&format!("error: {error:#}"));
    let call = error.chain().find_map(|cause| cause.downcast_ref::<CallError>());
    let denial = call.and_then(|call| denial_advice(call, is_on_kubernetes));
    let general = call.and_then(|call| advice(call, is_on_kubernetes));
    if let Some(advice) = permissions.filter(|_| denial.is_some()).or(general) {
        say(&format!("hint: {advice}"));
    }
    if let Some(advice) = denial {
        say(&format!("hint: {advice}"));
    }
    ExitCode::FAILURE
}
