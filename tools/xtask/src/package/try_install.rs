//! `cargo xtask package --try-install`: installs the last commit as docs/how-to/install.md tells people to, and uses it.
//!
//! It compiles everything again, which is why `cargo xtask test` does not run it.

use std::net::TcpListener;
use std::path::Path;
use std::process::Command;

use anyhow::{Result, ensure};

use super::files::{self, Scratch};
use super::programs::SHIPPED;
use crate::pair::{local_command, wait_until_ready};
use crate::process::{self, OwnedChild, cargo, output_of, workspace_root};
use crate::program_build::PACKAGES;
use crate::{python, setup};

pub(super) fn run(profile: &str, folder: &Path) -> Result<()> {
    setup::build_tools()?;
    let python = python::environment(python::DEMO)?.join("python");
    // Outside the workspace, so that none of its settings apply.
    let outside = std::env::temp_dir().join(format!("stator-install-{}", std::process::id()));
    let outside = Scratch::new(outside)?;
    let root = outside.path().join("root");
    install(profile, outside.path(), &root, &folder.join("build"))?;

    let bin = root.join("bin");
    let mut expected = SHIPPED.map(|program| Path::new(program.built));
    expected.sort();
    let installed = files::below(&bin)?;
    ensure!(installed == expected, "cargo has installed {installed:?}, not {expected:?}");
    let kept = folder.join("bin");
    files::create_folder(&kept)?;
    for name in installed {
        std::fs::copy(bin.join(&name), kept.join(&name))?;
    }
    serve(&bin, outside.path(), &python)?;
    println!(
        "\nthe installed programs have served boto3; --programs {} packs them",
        kept.display()
    );
    Ok(())
}

fn install(profile: &str, outside: &Path, root: &Path, build: &Path) -> Result<()> {
    let workspace = workspace_root();
    let commit =
        output_of(Command::new("git").current_dir(&workspace).args(["rev-parse", "HEAD"]))?;
    let commit = commit.trim();
    println!("installing commit {commit}; changes that are not committed are left out");
    process::run(
        cargo(&["install", "--locked", "--profile", profile, "--rev", commit, "--git"])
            .arg(format!("file://{}", workspace.display()))
            .args(PACKAGES)
            .arg("--root")
            .arg(root)
            .arg("--target-dir")
            .arg(build)
            .current_dir(outside)
            .env_remove("RUSTFLAGS")
            .env_remove("CARGO_ENCODED_RUSTFLAGS"),
    )
}

/// Uses each of the programs.
fn serve(bin: &Path, outside: &Path, python: &Path) -> Result<()> {
    let [node, node_ops, cache, cache_ops, peers] = free_addresses()?;
    let store = format!("http://{node}");
    let command = |program: &Path| {
        let mut command = local_command(program, &cache);
        command.current_dir(outside);
        command
    };
    let mut children = vec![OwnedChild::start_logged(
        "storage-node",
        command(&bin.join("storage-node")).args([
            "dev",
            "--listen",
            &node,
            "--ops-listen",
            &node_ops,
        ]),
        outside.join("node.log"),
    )?];
    wait_until_ready(&node_ops, &mut children)?;
    let proxy = OwnedChild::start_logged(
        "dax-proxy",
        command(&bin.join("dax-proxy"))
            .args(["dev", "--upstream", &store, "--listen", &cache])
            .args(["--ops-listen", &cache_ops, "--peer-listen", &peers]),
        outside.join("cache.log"),
    )?;
    children.insert(0, proxy);
    wait_until_ready(&cache_ops, &mut children)?;
    let examples = workspace_root().join("examples");
    process::run(
        command(&bin.join("operator"))
            .args(["apply", "--endpoint", &store, "--file"])
            .arg(examples.join("orders.yaml")),
    )?;
    process::run(
        command(python).arg(examples.join("demo.py")).args(["orders", "--store", &store]),
    )?;
    let items = output_of(command(&bin.join("stator")).args([
        "export",
        "--table",
        "orders",
        "--endpoint",
        &store,
    ]))?;
    ensure!(items.contains("paid"), "stator export does not show the paid order: {items}");
    Ok(())
}

/// Addresses that were free a moment ago.
fn free_addresses<const N: usize>() -> Result<[String; N]> {
    // All stay open until the end, so that no port comes twice.
    let mut listeners = Vec::new();
    let mut addresses = [const { String::new() }; N];
    for address in &mut addresses {
        let listener = TcpListener::bind("127.0.0.1:0")?;
        *address = listener.local_addr()?.to_string();
        listeners.push(listener);
    }
    Ok(addresses)
}
