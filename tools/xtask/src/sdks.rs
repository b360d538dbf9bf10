//! `cargo xtask sdks`: runs a short program with each of the AWS SDKs other than Python's.
//!
//! It is part of `cargo xtask test --long`, because the SDKs are large. They are downloaded and built in the cache folder.
//! The conformance suite covers boto3 and the AWS CLI.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};
use clap::{Args, ValueEnum};

use crate::pair::{Cache, client_environment, with_temporary};
use crate::process::{
    cache_directory, cargo, on_path, require, run as run_command, workspace_root,
};
use crate::python;
use crate::test_build;

/// Flags of `cargo xtask sdks`.
#[derive(Args, Default)]
pub(crate) struct Options {
    /// Run only these SDKs (default: all).
    #[arg(long, value_enum, value_delimiter = ',')]
    only: Vec<Sdk>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Sdk {
    /// The AWS SDK for JavaScript v3.
    Javascript,
    /// The AWS SDK for Go v2.
    Go,
    /// The AWS SDK for Java 2.x.
    Java,
    /// The AWS SDK for Rust.
    Rust,
    /// The Kinesis Client Library with the adapter for DynamoDB Streams.
    Kcl,
}

/// For how many seconds the KCL's program writes while leaders change.
const KCL_SECONDS: &str = "60";

const ALL: [Sdk; 5] = [Sdk::Javascript, Sdk::Go, Sdk::Java, Sdk::Rust, Sdk::Kcl];

/// Builds everything first, then runs each program against the node and through the cache.
pub(crate) fn run(options: &Options) -> Result<()> {
    let chosen: Vec<_> = ALL
        .into_iter()
        .filter(|sdk| options.only.is_empty() || options.only.contains(sdk))
        .collect();
    for sdk in &chosen {
        let tool = sdk.tool();
        ensure!(
            on_path(tool),
            "{tool} is missing, which builds the {sdk:?} program; choose other SDKs with --only"
        );
    }
    let cache = cache_directory()?.join("sdks");
    let mut programs = Vec::new();
    for sdk in chosen {
        println!("==> building the {sdk:?} program");
        programs.push((sdk, sdk.build(&cache)?));
    }
    test_build::build_programs(&["storage-node", "dax-proxy"])?;
    with_temporary(Cache::default(), |at| {
        for endpoint in [&at.node, &at.cache] {
            println!("==> against http://{endpoint}");
            for (sdk, program) in &mut programs {
                if *endpoint == at.node || sdk.goes_through_a_cache() {
                    run_command(program.envs(client_environment(endpoint)))?;
                }
            }
        }
        Ok(())
    })?;
    for (_, program) in programs.iter().filter(|(sdk, _)| *sdk == Sdk::Kcl) {
        println!("==> against three nodes, two of which are killed in turn");
        let mut run = python::with_nodes("sdks/kcl/leader_changes.py")?;
        run.arg(program.get_program()).args(program.get_args());
        run_command(run.arg(KCL_SECONDS))?;
    }
    Ok(())
}

/// Builds the programs that run in pods, and returns the folder that has them.
pub(crate) fn build_for_pods() -> Result<PathBuf> {
    let cache = cache_directory()?.join("sdks");
    for sdk in [Sdk::Javascript, Sdk::Go, Sdk::Java, Sdk::Rust] {
        require(&[sdk.tool()])?;
        sdk.build(&cache)?;
    }
    Ok(cache)
}

impl Sdk {
    fn tool(self) -> &'static str {
        match self {
            Self::Javascript => "npm",
            Self::Go => "go",
            Self::Java | Self::Kcl => "mvn",
            Self::Rust => "cargo",
        }
    }

    /// The KCL repeats a Scan until it finds an item. A query cache would return the same empty page until its time to live is over.
    fn goes_through_a_cache(self) -> bool {
        self != Self::Kcl
    }

    /// Downloads and builds everything, and returns the command that runs the program.
    fn build(self, cache: &Path) -> Result<Command> {
        let sources = workspace_root().join("tests/sdks");
        match self {
            Self::Javascript => {
                javascript(&sources.join("javascript"), &cache.join("javascript"), "orders.mjs")
            }
            Self::Go => go(&sources.join("go"), &cache.join("go")),
            Self::Java => java(&sources.join("java"), &cache.join("java"), "dev.stator.Orders"),
            Self::Rust => rust(),
            Self::Kcl => java(&sources.join("kcl"), &cache.join("kcl"), "dev.stator.Changes"),
        }
    }
}

/// Downloads the packages of a Node.js program, and returns the command that runs it. Node.js looks for packages beside the program and
/// above it, so the program is copied to the folder of its packages.
pub(crate) fn javascript(sources: &Path, cache: &Path, program: &str) -> Result<Command> {
    node_packages(sources, cache)?;
    std::fs::copy(sources.join(program), cache.join(program))
        .with_context(|| format!("cannot copy {program}"))?;
    let mut command = Command::new("node");
    command.arg(cache.join(program));
    Ok(command)
}

/// Installs the packages that `package-lock.json` in `sources` pins into the folder `cache`.
pub(crate) fn node_packages(sources: &Path, cache: &Path) -> Result<()> {
    std::fs::create_dir_all(cache).context("cannot create the cache folder")?;
    for file in ["package.json", "package-lock.json"] {
        std::fs::copy(sources.join(file), cache.join(file))
            .with_context(|| format!("cannot copy {file}"))?;
    }
    run_command(
        Command::new("npm").args(["ci", "--no-audit", "--no-fund", "--silent"]).current_dir(cache),
    )
}

fn go(sources: &Path, cache: &Path) -> Result<Command> {
    let program = cache.join("orders");
    run_command(
        Command::new("go").args(["build", "-o"]).arg(&program).arg(".").current_dir(sources),
    )?;
    Ok(Command::new(program))
}

/// Downloads and builds a Maven project, and returns the command that runs its class `main`.
pub(crate) fn java(sources: &Path, cache: &Path, main: &str) -> Result<Command> {
    let mut command = Command::new("java");
    // These programs end before the optimising compiler pays off.
    command.args(["-XX:TieredStopAtLevel=1", "-cp", &maven(sources, cache)?, main]);
    Ok(command)
}

/// Downloads and builds a Maven project, and returns its class path.
pub(crate) fn maven(sources: &Path, cache: &Path) -> Result<String> {
    std::fs::create_dir_all(cache).context("cannot create the cache folder")?;
    let classes = cache.join("dependencies");
    run_command(
        Command::new("mvn")
            .args(["--quiet", "--batch-mode", "--file"])
            .arg(sources.join("pom.xml"))
            .arg(format!("-Dstator.build={}", cache.display()))
            .args(["package", "dependency:copy-dependencies"])
            .arg(format!("-DoutputDirectory={}", classes.display())),
    )?;
    Ok(format!("{}:{}/*", cache.join("classes").display(), classes.display()))
}

/// Builds the program with the SDK for Rust, which takes minutes, and returns the command that runs it.
pub(crate) fn rust() -> Result<Command> {
    let cache = cache_directory()?.join("sdks/rust");
    let build = cargo(&["build", "--locked"]);
    run_command(
        // The long run has tests with timeouts beside it, even if the phase `sdks` gets here first.
        Command::new("nice")
            .args(["-n", "19"])
            .arg(build.get_program())
            .args(build.get_args())
            .envs(build.get_envs().filter_map(|(name, value)| Some((name, value?))))
            .current_dir(workspace_root().join("tests/sdks/rust"))
            .env("CARGO_TARGET_DIR", &cache),
    )?;
    Ok(Command::new(cache.join("debug/stator-sdk-check")))
}
