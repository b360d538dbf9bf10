//! Development commands. `cargo xtask --help` lists them.
//!
//! They only start other programs: cargo, the programs of the workspace, and the tools in `tests/`. Without an async runtime or a
//! Kubernetes client `cargo xtask` itself compiles in seconds.

#![expect(clippy::disallowed_types, reason = "real time: nothing here is simulated")]
#![expect(
    clippy::print_stdout,
    clippy::print_stderr,
    reason = "a command-line tool prints to its terminal"
)]

mod advisories;
mod aws_settings;
mod bench;
mod conda;
mod dax_clients;
mod demo;
mod dependency_cache;
mod fuzz;
mod images;
mod kubernetes;
mod large_cache;
mod local_kubernetes;
mod named_tests;
mod nextest;
mod package;
mod pair;
mod pgo;
mod process;
mod program_build;
mod promotions;
mod python;
mod reliability;
mod sdks;
mod setup;
mod soak;
mod soak_store;
mod test;
mod test_build;
mod test_sources;
mod tier;
mod tools;
mod upgrade;

use std::process::ExitCode;

use clap::{Parser, Subcommand};

#[derive(Parser)]
#[command(name = "cargo xtask", about = "Development commands of Stator")]
struct Arguments {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Run one or three storage nodes and a cache on this machine, with the table of examples/orders.yaml.
    Demo(demo::Options),
    /// Run the tests that need only Rust, a C compiler and Python. `--extended` and `--long` run the other two tiers.
    Test(test::Options),
    /// Run the Rust tests whose name contains a text. Builds only the programs that have them.
    T(named_tests::Options),
    /// Build container images of storage-node, dax-proxy and operator, and one for local use, without Docker.
    Images(images::Options),
    /// Make what people install: an archive, a Debian package, the chart, plain YAML, the images and an SBOM.
    Package(package::Options),
    /// Build storage-node with profile-guided optimisation, trained on the application workloads.
    Pgo(pgo::Options),
    /// Publish the packages of all platforms: images and chart in a registry, and a release on GitHub.
    Publish(package::publish::Options),
    /// Check the dependencies against the security advisories of RustSec. Needs the internet.
    Advisories,
    /// Run a kind cluster with three workers in three zones, with or without Docker (`cargo xtask local-kubernetes help`).
    #[command(visible_alias = "kind")]
    LocalKubernetes(local_kubernetes::Options),
    /// Run one of the benchmarks of docs/internals/benchmarks.md.
    Bench(bench::Options),
    /// Run the DAX clients for JavaScript and Java against a cache, and compare each answer with that of the storage node.
    DaxClients,
    /// Send almost valid requests to a storage node and a cache for ten minutes.
    FuzzRequests(fuzz::Options),
    /// Stop and restart cache nodes and a storage node for ten minutes, while clients check every answer.
    Soak(soak::Options),
    /// Run three storage nodes on small disks for an hour, and check that nothing grows and nothing is lost.
    SoakStore(soak_store::Options),
    /// Kill, replace, add and remove storage nodes for thirty minutes while a table splits, and check every answer.
    Reliability(reliability::Options),
    /// Kill the primary of three cache nodes again and again, and print how long it takes until another node replaces it.
    Promotions(promotions::Options),
    /// Join, roll and kill three cache nodes with millions of entries under load, and print the longest pauses.
    LargeCache(large_cache::Options),
    /// Run a short program with each of the AWS SDKs, against a storage node and through a cache.
    Sdks(sdks::Options),
    /// Upgrade nodes from each release to this version, back, and forward again, under load, and check every answer.
    Upgrade(upgrade::Options),
}

fn run(command: Command) -> anyhow::Result<()> {
    // These commands may reach the caller's own cluster or registry, whose login can depend on AWS.
    if !matches!(command, Command::Demo(_) | Command::Publish(_) | Command::LocalKubernetes(_)) {
        aws_settings::restart_without()?;
    }
    match command {
        Command::Demo(options) => demo::run(&options),
        Command::Test(options) => test::run(&options),
        Command::T(options) => named_tests::run(&options),
        Command::Images(options) => images::run(&options),
        Command::Package(options) => package::run(&options),
        Command::Advisories => advisories::run(),
        Command::Pgo(options) => pgo::run(&options),
        Command::Publish(options) => package::publish::run(&options),
        Command::LocalKubernetes(options) => local_kubernetes::run(&options),
        Command::Bench(options) => bench::run(&options),
        Command::DaxClients => dax_clients::run(),
        Command::FuzzRequests(options) => fuzz::run(&options),
        Command::Soak(options) => soak::run(&options),
        Command::SoakStore(options) => soak_store::run(&options),
        Command::Reliability(options) => reliability::run(&options),
        Command::Promotions(options) => promotions::run(&options),
        Command::LargeCache(options) => large_cache::run(&options),
        Command::Sdks(options) => sdks::run(&options),
        Command::Upgrade(options) => upgrade::run(&options),
    }
}

fn main() -> ExitCode {
    match run(Arguments::parse().command) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("error: {error:#}");
            ExitCode::FAILURE
        }
    }
}
