//! `cargo xtask reliability`: the run of `docs/internals/reliability.md`, on processes or on kind.

use std::hash::{BuildHasher as _, RandomState};
use std::process::Command;

use anyhow::{Result, ensure};
use clap::Args;

use crate::process::{program_path, run as run_command};
use crate::{kubernetes, local_kubernetes, python, setup, test_build, upgrade};

/// Flags of `cargo xtask reliability`.
#[derive(Args)]
pub(crate) struct Options {
    /// How long the run takes. It has at least one round of all faults, however long that takes.
    #[arg(long, default_value_t = 30, value_parser = clap::value_parser!(u64).range(1..=180))]
    minutes: u64,
    /// Chooses operations and victims. Default: a random one.
    #[arg(long)]
    seed: Option<u64>,
    /// Run on kind, with the operator, instead of on processes. Needs root.
    #[arg(long)]
    kubernetes: bool,
    /// Begin with the nodes of this commit, such as 008d308, and upgrade them under load.
    #[arg(long, conflicts_with = "kubernetes")]
    from: Option<String>,
}

/// Fails when a check does. With `STATOR_BIN_DIR`, processes are those of the `storage-node` there.
pub(crate) fn run(options: &Options) -> Result<()> {
    let seed = options.seed.unwrap_or_else(|| RandomState::new().hash_one(0) >> 32).to_string();
    let minutes = options.minutes.to_string();
    println!("seed {seed}");
    setup::build_tools()?;
    let python = python::environment(python::TESTS)?.join("python");
    if options.kubernetes {
        ensure!(
            setup::is_root(),
            "the clients run in the cluster's network, which only root can enter"
        );
        local_kubernetes::check_machine()?;
        let variables =
            [("STATOR_RELIABILITY_MINUTES", &*minutes), ("STATOR_RELIABILITY_SEED", &*seed)];
        return kubernetes::long_run(&python, &variables);
    }
    let release = options.from.as_deref().map(upgrade::release).transpose()?;
    test_build::build()?;
    let mut command = Command::new(program_path("dev", "reliability"));
    command.args(["--minutes", &minutes, "--seed", &seed, "--python"]).arg(python);
    if let Some(release) = release {
        command.arg("--release").arg(release.join("storage-node"));
    }
    run_command(&mut command)
}
