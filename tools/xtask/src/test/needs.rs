//! What each phase needs of the machine, and the list of what a run has left out.

use std::fs::{self, File};
use std::io::Write as _;
use std::process::Command;

use anyhow::{Context, Result, ensure};

use super::junit;
use super::phase::Phase::{self, *};
use crate::process::{cargo, on_path, require, succeeds};
use crate::{dax_clients, kubernetes, local_kubernetes, setup, tools, upgrade};

/// The file among the reports that has a line for each omission.
const LEFT_OUT: &str = "left-out.txt";

pub(super) fn is_ci() -> bool {
    std::env::var("CI").is_ok_and(|value| !["", "0", "false"].contains(&value.as_str()))
}

/// Returns all that `phase` needs, and that the run cannot install. The check changes nothing on the machine.
pub(super) fn unmet(phase: Phase) -> Vec<String> {
    let clients = || setup::check(&dax_clients::TOOLS);
    let kind = local_kubernetes::check_machine;
    let releases = upgrade::check_history;
    let checks = match phase {
        Build | Downloads | Rust | Clusters | Conformance | Clients | ConformanceCluster | Deny
        | Doc | RustSdk | Seeds | Engine | Endurance | Unrest | IncrementalExports | Regions
        | LargeCache | Demo => vec![],
        Lint => vec![rust_linters(), setup::check(&tools::LINTERS)],
        RustExtended => vec![user_namespaces(), rust_linters()],
        DaxClients => vec![clients()],
        Tools => tools::check(),
        Setup | Kind | Kubernetes => vec![kind()],
        LocalKubernetes => vec![root(), kind(), setup::check(&[kubernetes::SOCAT])],
        FullNode => vec![user_namespaces()],
        KubernetesSoak => vec![root(), kind()],
        Shipped => {
            let filters = setup::check(&[kubernetes::FILTERS]);
            vec![root(), kind(), clients(), require(&["go"]), filters, releases()]
        }
        Remainder => tools::check().into_iter().chain([user_namespaces(), releases()]).collect(),
        Releases | Upgrade => vec![releases()],
        Soaks => vec![root(), clients(), releases()],
        Stores => vec![setup::check(&[setup::NODE_JS]), micromamba_in_ci()],
        TriggerTargets | Sdks => vec![clients(), require(&["go"])],
    };
    checks.into_iter().filter_map(Result::err).map(|problem| format!("{problem:#}")).collect()
}

fn root() -> Result<()> {
    ensure!(cfg!(target_os = "linux") && setup::is_root(), "needs Linux and root");
    Ok(())
}

/// Outside CI, the phase leaves out only the servers that come from conda-forge.
fn micromamba_in_ci() -> Result<()> {
    ensure!(!is_ci() || on_path("micromamba"), "not on the PATH: micromamba");
    Ok(())
}

fn rust_linters() -> Result<()> {
    let are_installed =
        ["clippy", "fmt"].iter().all(|name| succeeds(&mut cargo(&[name, "--version"])));
    ensure!(are_installed, "needs `rustup component add clippy rustfmt`");
    Ok(())
}

fn user_namespaces() -> Result<()> {
    require(&["unshare"]).context("the tests of full disks need Linux with util-linux")?;
    let flags = ["--user", "--map-root-user", "--mount", "true"];
    ensure!(
        succeeds(Command::new("unshare").args(flags)),
        "the tests of full disks need Linux with user namespaces, but `unshare {}` fails; run them as root",
        flags.join(" ")
    );
    Ok(())
}

/// Prints an omission, and keeps it for the end of the run. Each process of the run can call this.
pub(super) fn note_left_out(what: &str) -> Result<()> {
    println!("left out: {what}");
    let file = File::options().create(true).append(true).open(junit::folder().join(LEFT_OUT));
    file.and_then(|mut file| file.write_all(format!("{what}\n").as_bytes())).context(LEFT_OUT)
}

pub(super) fn left_out() -> Vec<String> {
    // The first omission creates the file.
    let text = fs::read_to_string(junit::folder().join(LEFT_OUT)).unwrap_or_default();
    text.lines().map(str::to_owned).collect()
}
