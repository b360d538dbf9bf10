//! `cargo xtask images`: builds a small image for each program, without Docker.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};
use clap::Args;

use crate::process::{PROGRAMS, program_path, require, run as run_command, workspace_root};
use crate::program_build::build;

/// Flags of `cargo xtask images`.
#[derive(Args)]
pub(crate) struct Options {
    /// Build profile of the programs: demo builds soonest and is enough for kind; release and dist are optimised.
    #[arg(long, default_value = "demo")]
    pub(crate) profile: String,
    /// Tag of the images `local/stator-<program>`. By default it is the one that the chart uses.
    #[arg(long, default_value = env!("CARGO_PKG_VERSION"))]
    pub(crate) tag: String,
    /// Folder for the archives (default: `target/images`).
    #[arg(long)]
    pub(crate) out: Option<PathBuf>,
}

/// The program that packs the others.
pub(crate) const PACKER: &str = "images";

/// The operator's image also has this program, which workers run.
pub(crate) const WORKER: &str = "stator";

/// The images of a release. `dev` runs `storage-node dev`.
pub(crate) const SHIPPED: [&str; 4] = ["storage-node", "dax-proxy", "operator", "dev"];

pub(crate) fn run(options: &Options) -> Result<()> {
    check_host()?;
    build(&options.profile, &[&PROGRAMS[..], &[WORKER, PACKER]].concat())?;
    pack(options, &SHIPPED)?;
    if options.profile == "demo" {
        println!("these programs are not optimised; for production, use --profile release or dist");
    }
    Ok(())
}

/// Call it before the build, which takes minutes.
pub(crate) fn check_host() -> Result<()> {
    ensure!(
        cfg!(target_os = "linux"),
        "the images get this machine's programs and libraries, so it must run Linux; \
         elsewhere, build them with docker/Dockerfile"
    );
    require(&["ldd"])
}

/// Packs programs that have been built. Returns the paths of the archives.
pub(crate) fn pack(options: &Options, images: &[&str]) -> Result<Vec<PathBuf>> {
    let binaries = program_path(&options.profile, "storage-node");
    let binaries = binaries.parent().context("a program without a folder")?;
    let out = options.out.clone().unwrap_or_else(|| workspace_root().join("target/images"));
    run_command(packer(&options.profile, &options.tag, binaries, &out).args(images))?;
    Ok(images.iter().map(|image| out.join(format!("{image}.tar"))).collect())
}

/// The command with which the packer of `profile` writes `<image>.tar` into `out`, for each further argument.
pub(crate) fn packer(profile: &str, tag: &str, binaries: &Path, out: &Path) -> Command {
    let mut pack = Command::new(program_path(profile, PACKER));
    pack.args(["--tag", tag, "--binaries"]).arg(binaries).arg("--out").arg(out);
    pack
}
