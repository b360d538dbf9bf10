//! A kind cluster on this machine, with or without a Docker of the machine.
//!
//! Usually called as `cargo xtask local-kubernetes`.

#![expect(
    clippy::print_stdout,
    clippy::print_stderr,
    reason = "a command-line tool speaks to its terminal"
)]

use std::ffi::OsString;
use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::{Context, Result};
use clap::{Parser, Subcommand};
use stator_tests::kind::{self, Cluster, Engine, Layout, UpOptions};
use stator_tests::volume_provisioner::{self, Directories, Where};

#[derive(Parser)]
#[command(about = "A kind cluster on this machine, with three workers in three zones")]
struct Arguments {
    /// The directory of the cluster, one for each cluster. Default: local-kubernetes in the cache directory.
    #[arg(long, env = "STATOR_LOCAL_KUBERNETES")]
    state: Option<PathBuf>,
    /// Which Docker runs the nodes of a new cluster. Default: the machine's, if it runs and gets kind's node image.
    #[arg(long, value_enum, env = "STATOR_KIND_ENGINE")]
    engine: Option<Engine>,
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Checks the machine, and installs the programs and the node image.
    Setup,
    /// Prints the folder with the pinned kind, kubectl and helm, and installs them if necessary. Needs micromamba.
    Programs,
    /// Starts the cluster, or does nothing if it is up.
    Up {
        /// Create one node, as `kind create cluster` does.
        #[arg(long)]
        one_node: bool,
    },
    /// Ends the cluster and removes everything that belongs to it.
    Down,
    /// Shows what is running. The exit code is 1 unless everything runs.
    Status,
    /// Prints the path of the administrator's kubeconfig. Its address can be reached only from within: see exec.
    Kubeconfig,
    /// Imports docker-archive files on every node.
    LoadImage {
        #[arg(required = true)]
        files: Vec<PathBuf>,
    },
    /// Saves the logs of all nodes and pods in a folder.
    ExportLogs { folder: PathBuf },
    /// Cuts a node off from the others and from the control plane.
    Cut { node: String },
    /// Connects a cut node again.
    Heal { node: String },
    /// Kills all processes of a node at once. Its volumes stay.
    KillNode { node: String },
    /// Starts a killed node again.
    StartNode { node: String },
    /// Kills a container with SIGKILL. It is named by its containerID, without containerd://.
    KillContainer { node: String, container: String },
    /// Runs a command with KUBECONFIG set, and with kubectl and helm on the PATH. For root it also reaches pods and Services.
    Exec {
        #[arg(required = true, trailing_var_arg = true, allow_hyphen_values = true)]
        command: Vec<OsString>,
    },
    /// Provides volumes for StorageClasses of the tests' provisioner. `up` starts it by itself.
    VolumeProvisioner {
        /// Default: the kubeconfig that the environment names.
        #[arg(long)]
        kubeconfig: Option<PathBuf>,
        /// Whether the nodes share this machine's files or are Docker containers.
        #[arg(long, value_enum, default_value = "this-machine")]
        place: Where,
        /// The folder on each node that holds its volumes.
        #[arg(long)]
        root: PathBuf,
        /// Serve only this node.
        #[arg(long)]
        node: Option<String>,
    },
}

fn main() -> ExitCode {
    match run(Arguments::parse()) {
        Ok(code) => code,
        Err(error) => {
            eprintln!("error: {error:#}");
            ExitCode::FAILURE
        }
    }
}

fn run(arguments: Arguments) -> Result<ExitCode> {
    let cluster =
        || arguments.state.as_deref().map_or_else(Cluster::from_environment, Cluster::new);
    let progress = |line: &str| eprintln!("{line}");
    let engine = || arguments.engine.unwrap_or_else(|| Engine::choose(&progress));
    match arguments.command {
        Command::Setup => engine().install(&progress)?,
        Command::Programs => {
            let folder = kind::clients(&progress)?.context("micromamba is not on the PATH")?;
            println!("{}", folder.display());
        }
        Command::Up { one_node } => {
            let provisioner_program = std::env::current_exe().context("this program's path")?;
            let layout = if one_node { Layout::OneNode } else { Layout::ThreeZones };
            cluster()?
                .up(&UpOptions { engine: engine(), layout, provisioner_program }, &progress)?;
            println!(
                "KUBECONFIG={} (inside: cargo xtask local-kubernetes exec -- kubectl get nodes)",
                cluster()?.kubeconfig().display()
            );
        }
        Command::Down => cluster()?.down()?,
        Command::Status => return status(&cluster()?),
        Command::ExportLogs { folder } => cluster()?.export_logs(&folder)?,
        Command::Kubeconfig => println!("{}", cluster()?.kubeconfig().display()),
        Command::LoadImage { files } => cluster()?.load_images(&files)?,
        Command::Cut { node } => cluster()?.cut(&node)?,
        Command::Heal { node } => cluster()?.heal(&node)?,
        Command::KillNode { node } => cluster()?.kill_node(&node)?,
        Command::StartNode { node } => cluster()?.start_node(&node)?,
        Command::KillContainer { node, container } => {
            cluster()?.kill_container(&node, &container)?
        }
        Command::Exec { command } => {
            let (program, arguments) = command.split_first().context("no command")?;
            // The command takes the place of this process, so that signals reach it and its exit code is told.
            let error = cluster()?.command(program)?.args(arguments).exec();
            return Err(error).with_context(|| format!("cannot start {}", program.display()));
        }
        Command::VolumeProvisioner { kubeconfig, place, root, node } => {
            provision(kubeconfig, Directories::new(place, root, node)?)?;
        }
    }
    Ok(ExitCode::SUCCESS)
}

fn status(cluster: &Cluster) -> Result<ExitCode> {
    let nodes = cluster.status()?;
    if nodes.is_empty() {
        println!("control-plane: not running");
    }
    for (node, runs) in nodes {
        println!("{node}: {}", if runs { "running" } else { "not running" });
    }
    Ok(if cluster.is_whole()? { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

fn provision(kubeconfig: Option<PathBuf>, directories: Directories) -> Result<()> {
    tracing_subscriber::fmt().with_ansi(false).init();
    let runtime =
        tokio::runtime::Builder::new_current_thread().enable_all().build().context("runtime")?;
    runtime.block_on(async {
        let client = volume_provisioner::client(kubeconfig).await?;
        volume_provisioner::run(client, directories).await
    })
}
