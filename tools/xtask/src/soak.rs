//! `cargo xtask soak`: stops and restarts cache nodes, a sidecar and a storage node while the DAX clients and boto3 use them.

use anyhow::{Result, ensure};
use clap::Args;

use crate::process::{cache_directory, on_path, run as run_command, workspace_root};
use crate::python;
use crate::sdks::{java, javascript};

/// Flags of `cargo xtask soak`.
#[derive(Args)]
pub(crate) struct Options {
    /// For how many seconds.
    #[arg(long, default_value = "600")]
    seconds: String,
    /// Seed of the random numbers (default: a new one each time, which is printed).
    #[arg(long)]
    seed: Option<String>,
}

/// Fails when an answer was wrong, or when the caches and the storage node differ at the end.
pub(crate) fn run(options: &Options) -> Result<()> {
    for tool in ["npm", "mvn"] {
        ensure!(on_path(tool), "{tool} is missing, which downloads a DAX client");
    }
    let (sources, cache) = (workspace_root().join("tests/dax"), cache_directory()?);
    let clients = [
        (
            "STATOR_JAVASCRIPT",
            javascript(&sources.join("javascript"), &cache.join("dax-javascript"), "soak.mjs")?,
        ),
        ("STATOR_JAVA", java(&sources.join("java"), &cache.join("dax-java"), "dev.stator.Soak")?),
    ];
    let mut soak = python::with_nodes("dax/soak.py")?;
    soak.args(["--seconds", &options.seconds]);
    if let Some(seed) = &options.seed {
        soak.args(["--seed", seed]);
    }
    for (name, client) in clients {
        let words = std::iter::once(client.get_program()).chain(client.get_args());
        let words: Vec<_> = words.map(|word| word.to_string_lossy()).collect();
        soak.env(name, words.join("\n"));
    }
    run_command(&mut soak)
}
