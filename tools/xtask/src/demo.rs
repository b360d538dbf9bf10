//! `cargo xtask demo`: runs storage nodes and a cache on this machine, creates a table from its manifest, and uses it with boto3.

mod addresses;
mod failure;
mod kubernetes;
mod local;
mod programs;
mod regions;
mod undo;

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anyhow::{Context, Result, anyhow, ensure};
use clap::Args;

use crate::process::{OwnedChild, workspace_root};
use crate::{python, setup};

use addresses::Nodes;
use kubernetes::Target;

/// Flags of `cargo xtask demo`.
#[derive(Args)]
pub(crate) struct Options {
    /// How many storage nodes run. With three, one is killed while clients write, and then the primary of three cache nodes.
    #[arg(long, value_enum, default_value = "1", conflicts_with = "kubernetes")]
    nodes: Nodes,
    /// With 2, show a global table in two clusters instead. Their data is not kept.
    #[arg(long, default_value = "1", value_parser = clap::value_parser!(u8).range(1..=2), conflicts_with_all = ["kubernetes", "nodes", "data_dir", "manifest"])]
    regions: u8,
    /// Show `stator undo` instead: a script ruins a table while customers write.
    #[arg(long, conflicts_with_all = ["kubernetes", "nodes", "regions", "data_dir", "manifest", "first_port"])]
    undo: bool,
    /// Folder for the data and the logs, which are kept (default: .stator/demo in the workspace).
    #[arg(long)]
    data_dir: Option<PathBuf>,
    /// Listen on up to 14 ports in a row from this one, instead of the usual ones.
    #[arg(long, value_parser = clap::value_parser!(u16).range(1024..=65_000), conflicts_with = "kubernetes")]
    first_port: Option<u16>,
    /// The manifest to apply, relative to the root of the clone. For any other than the shipped one, the demo also builds the operator.
    #[arg(long, default_value = "examples/orders.yaml")]
    manifest: PathBuf,
    /// End after the first reads and writes instead of serving until Ctrl-C.
    #[arg(long)]
    once: bool,
    /// Run the demo on Kubernetes: on a new kind cluster, or on the current one.
    #[arg(long, value_enum, num_args = 0..=1, default_missing_value = "kind")]
    kubernetes: Option<Target>,
    /// Build profile of the programs: demo builds in minutes, release builds longer and makes fast programs.
    #[arg(long, default_value = "demo")]
    profile: String,
    /// Run the programs as they were last built.
    #[arg(long, conflicts_with = "kubernetes")]
    no_build: bool,
    /// Build storage-node, dax-proxy and stator for the tutorials, and start nothing.
    #[arg(long, conflicts_with_all = ["kubernetes", "no_build"])]
    build_only: bool,
    /// A Python that has boto3 (default: an environment that the demo creates).
    #[arg(long, conflicts_with = "kubernetes")]
    python: Option<PathBuf>,
}

pub(crate) fn run(options: &Options) -> Result<()> {
    if options.build_only {
        return local::build(options, &["storage-node", "dax-proxy", "stator"]);
    }
    let stop = Arc::new(AtomicBool::new(false));
    let flag = stop.clone();
    ctrlc::set_handler(move || flag.store(true, Ordering::Relaxed)).context("no signal handler")?;
    let manifest = workspace_root().join(&options.manifest);
    let serving = Serving {
        until: (!options.once).then(|| stop.clone()),
        manifest: &manifest,
        first_text: std::fs::read(&manifest).ok(),
    };
    if let Some(target) = options.kubernetes {
        setup::build_tools()?;
        let python = python::environment(python::DEMO)?;
        return kubernetes::demo(target, &manifest, &options.profile, &python, &serving);
    }
    if options.undo {
        return undo::demo(options, &local::prepare(options, &["storage-node", "stator"])?);
    }
    if options.regions > 1 {
        return regions::demo(options, &local::prepare(options, &["storage-node"])?);
    }
    // Ctrl-C also ends cargo or a client. Their failure is no news then.
    local::demo(options, &serving, &stop)
        .map_err(|error| if stop.load(Ordering::Relaxed) { anyhow!("interrupted") } else { error })
}

/// Returns an error once Ctrl-C was pressed.
fn check_wanted(stop: &AtomicBool) -> Result<()> {
    ensure!(!stop.load(Ordering::Relaxed), "interrupted");
    Ok(())
}

/// The time after the first reads and writes, in which the demo goes on serving.
struct Serving<'a> {
    /// Ctrl-C sets it. `None` if the demo ends at once.
    until: Option<Arc<AtomicBool>>,
    manifest: &'a Path,
    /// The manifest at the start, so that an edit during the first requests is applied too.
    first_text: Option<Vec<u8>>,
}

impl Serving<'_> {
    /// Serves until Ctrl-C or until a child ends. Applies the manifest again whenever it is edited.
    fn serve(&self, children: &mut [OwnedChild], apply: &dyn Fn() -> Result<()>) -> Result<()> {
        let Some(stop) = &self.until else {
            return Ok(());
        };
        let mut applied = self.first_text.clone();
        while !stop.load(Ordering::Relaxed) {
            for child in children.iter_mut() {
                child.check_running()?;
            }
            std::thread::sleep(Duration::from_millis(100));
            let now = std::fs::read(self.manifest).ok();
            // While an editor saves the file, it may be empty or missing for a moment.
            if now == applied || now.as_ref().is_none_or(Vec::is_empty) {
                continue;
            }
            println!("\n{} was edited", self.manifest.display());
            // A mistake in the manifest does not end the demo.
            if let Err(error) = apply() {
                println!("not applied: {error:#}; correct the file and save it again");
            }
            applied = now;
        }
        Ok(())
    }
}

/// The `tableName` of a manifest. The operator checks whether it is valid.
fn table_name(manifest: &Path) -> Result<String> {
    let text = std::fs::read_to_string(manifest)
        .with_context(|| format!("cannot read {}", manifest.display()))?;
    text.lines()
        .find_map(|line| line.trim().strip_prefix("tableName:"))
        .map(|name| name.trim().trim_matches(['"', '\'']).to_owned())
        .with_context(|| format!("{} has no line `tableName: NAME`", manifest.display()))
}
