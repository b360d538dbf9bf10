//! The demo without Kubernetes, step by step.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::atomic::AtomicBool;

use anyhow::{Result, anyhow, ensure};

use super::addresses::{Addresses, CacheNode, Nodes};
use super::programs::Programs;
use super::{Options, Serving, failure, table_name};
use crate::pair::{client_environment, local_command};
use crate::process::{fingerprint, program_path, run, workspace_root};
use crate::program_build::build_command;
use crate::{python, setup};

pub(super) fn demo(options: &Options, serving: &Serving<'_>, stop: &AtomicBool) -> Result<()> {
    let addresses = Addresses::new(options.nodes, options.first_port)?;
    // Checked before the build, which takes minutes.
    addresses.check_free()?;
    let table = table_name(serving.manifest)?;
    let python = prepare(options, &["storage-node", "dax-proxy"])?;

    let data = options.data_dir.clone().unwrap_or_else(|| workspace_root().join(".stator/demo"));
    // One node and three have tables of their own, so that either can follow the other.
    let (folder, what) = match options.nodes {
        Nodes::One => (data, "a storage node and a cache"),
        Nodes::Three => (data.join("cluster"), "three storage nodes and three cache nodes"),
    };
    println!("\nstarting {what}; their logs are in {}", folder.join("logs").display());
    let mut programs = Programs::start(&addresses, &options.profile, &folder, stop)?;
    let apply = || apply(serving.manifest, options, &addresses);
    let is_orders = is_orders(serving.manifest);
    if !is_orders {
        apply()?;
    }
    finish(
        "the client",
        local_command(&python, &addresses.cache.api)
            .arg(workspace_root().join("examples/demo.py"))
            .args([&table, "--store", &format!("http://{}", addresses.first.api)])
            .args(is_orders.then_some("--create")),
    )?;
    if matches!(options.profile.as_str(), "demo" | "dev") {
        println!("these programs are not optimised; --profile release builds the fast ones");
    }
    if options.nodes == Nodes::Three {
        failure::show(&python, &addresses, &mut programs, stop)?;
    }
    if !options.once {
        print_endpoints(&addresses, serving.manifest);
    }
    serving.serve(&mut programs.children, &apply)
}

/// Builds the programs, and meanwhile installs boto3. Returns the Python that has it.
pub(super) fn prepare(options: &Options, programs: &[&str]) -> Result<PathBuf> {
    if !options.no_build {
        setup::build_tools()?;
    }
    std::thread::scope(|scope| {
        let python = scope.spawn(|| match &options.python {
            Some(python) => Ok(python.clone()),
            None => python::environment(python::DEMO).map(|bin| bin.join("python")),
        });
        build(options, programs)?;
        python.join().map_err(|_| anyhow!("the installation of boto3 panicked"))?
    })
}

pub(super) fn build(options: &Options, programs: &[&str]) -> Result<()> {
    if options.no_build {
        return Ok(());
    }
    let mut build = build_command(&options.profile, programs);
    // Other commands use the programs of other profiles too, so those keep their Kubernetes parts.
    if options.profile == "demo" {
        build.arg("--no-default-features");
    }
    run(&mut build)
}

/// Whether the manifest is `examples/orders.yaml` as shipped. `examples/demo.py` can create that table, which saves the
/// build of the operator.
fn is_orders(manifest: &Path) -> bool {
    const ORDERS: u64 = 0xa601_4047_83e1_71ca;
    std::fs::read_to_string(manifest).is_ok_and(|text| fingerprint(&text) == ORDERS)
}

/// Applies the manifest with the operator's own type and planner.
fn apply(manifest: &Path, options: &Options, addresses: &Addresses) -> Result<()> {
    build(options, &["operator"])?;
    let node = &addresses.first.api;
    finish(
        "operator apply",
        local_command(&program_path(&options.profile, "operator"), node)
            .args(["apply", "--endpoint", &format!("http://{node}"), "--file"])
            .arg(manifest),
    )
}

/// Runs a program that says by itself what went wrong.
fn finish(name: &str, command: &mut Command) -> Result<()> {
    let status = command
        .status()
        .map_err(|error| anyhow!("cannot start {}: {error}", command.get_program().display()))?;
    ensure!(status.success(), "{name} ended with {status}");
    Ok(())
}

fn print_endpoints(addresses: &Addresses, manifest: &Path) {
    let Addresses { first, others, cache: CacheNode { api: cache, ops: cache_ops, .. }, .. } =
        addresses;
    let apis: Vec<_> = addresses.nodes().map(|node| format!("http://{}", node.api)).collect();
    let key = if others.is_empty() { "" } else { " (key and secret: local)" };
    println!("\nserving until Ctrl-C; edit {} to change the table", manifest.display());
    println!("  console        http://{}/console/{key}", first.admin);
    println!("  DynamoDB API   {}", apis.join(" "));
    println!("  cache          http://{cache}, for DAX clients dax://{cache}; it accepts any key");
    println!("  metrics        http://{}/metrics http://{cache_ops}/metrics", first.ops);
    println!(
        "for an AWS SDK or the AWS CLI, through the cache (a Scan there can miss writes for five minutes):"
    );
    for (name, value) in client_environment(cache) {
        println!("  export {name}={value}");
    }
    println!("  unset AWS_PROFILE; export no_proxy=127.0.0.1");
}
