//! `cargo xtask pgo`: builds the storage node with profile-guided optimisation (ADR 0089).

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result};
use clap::Args;

use crate::process::{
    cargo, on_path, output_of, program_path, run as run_command, target_directory,
};
use crate::{conda, setup, test_build};

const NODE: &str = "storage-node";

/// Flags of `cargo xtask pgo`.
#[derive(Args)]
pub(crate) struct Options {
    /// Build profile of the node. demo is not optimised, and only tries out the steps.
    #[arg(long, default_value = "dist", value_parser = ["dist", "measure", "release", "demo"])]
    profile: String,
}

pub(crate) fn run(options: &Options) -> Result<()> {
    setup::build_tools()?;
    println!("the optimised node is {}", build(&options.profile)?.display());
    Ok(())
}

/// Builds an instrumented node, trains it on the application workloads, and builds it again with the counts. Returns that program.
pub(crate) fn build(profile: &str) -> Result<PathBuf> {
    // First, because the builds take an hour or more.
    let profdata = llvm_profdata()?;
    let folder = std::path::absolute(target_directory().join("pgo"))?;
    let (raw, merged) = (folder.join("counts"), folder.join("counts.profdata"));
    test_build::build_programs(&["bench"])?;
    let programs = compile(profile, &folder, &format!("-Cprofile-generate={}", raw.display()))?;
    if raw.exists() {
        fs::remove_dir_all(&raw).context("cannot remove the counts of an earlier run")?;
    }
    let mut train = Command::new(program_path("dev", "bench"));
    run_command(train.args(["--workloads", "--rounds=1", "--bin-dir"]).arg(&programs))?;
    run_command(Command::new(profdata).args(["merge", "--output"]).arg(&merged).arg(&raw))?;
    Ok(compile(profile, &folder, &format!("-Cprofile-use={}", merged.display()))?.join(NODE))
}

/// Builds the node in `folder` with one more flag for rustc. Returns the folder of the program.
fn compile(profile: &str, folder: &Path, flag: &str) -> Result<PathBuf> {
    println!("building {NODE} ({profile} profile) with {flag}");
    let host = rustc(&["--print", "host-tuple"])?;
    let mut build = cargo(&["build", "--locked", "--package=stator-storage-node", "--bin", NODE]);
    // With `--target`, the flag does not apply to build scripts and macros.
    build.args(["--profile", profile, "--target", &host]).arg("--target-dir").arg(folder);
    // Cargo adds this to the flags of `.cargo/config.toml`, but ignores both if one of the variables is set.
    build.arg(format!("--config=build.rustflags=[{flag:?}]"));
    run_command(build.env_remove("RUSTFLAGS").env_remove("CARGO_ENCODED_RUSTFLAGS"))?;
    Ok(folder.join(host).join(profile))
}

/// Returns the `llvm-profdata` of rustc's own LLVM version, because the format of the counts changes between versions.
fn llvm_profdata() -> Result<PathBuf> {
    let libraries = PathBuf::from(rustc(&["--print", "target-libdir"])?);
    let of_rustup = libraries.with_file_name("bin").join("llvm-profdata");
    if of_rustup.is_file() {
        return Ok(of_rustup);
    }
    if !on_path("micromamba") {
        run_command(Command::new("rustup").args(["component", "add", "llvm-tools"]))
            .context("llvm-profdata needs rustup or micromamba")?;
        return Ok(of_rustup);
    }
    let versions = rustc(&["--version", "--verbose"])?;
    let version = versions.lines().find_map(|line| line.strip_prefix("LLVM version: "));
    let version = version.context("rustc does not report its LLVM version")?;
    let (major, _) = version.split_once('.').context("rustc's LLVM version has no dot")?;
    let programs = conda::install(&format!("llvm-tools-{major}={version}"))?;
    Ok(programs.join(format!("llvm-profdata-{major}")))
}

fn rustc(arguments: &[&str]) -> Result<String> {
    Ok(output_of(Command::new("rustc").args(arguments))?.trim().to_owned())
}
