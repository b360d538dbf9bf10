//! Creates Python environments with the AWS clients, each once in the cache folder.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result};

use crate::process::{cached, fingerprint, on_path, path_with, program_path, run, workspace_root};
use crate::test_build;

/// Requirements of the tests, with the AWS CLI and the DAX client for Python.
pub(crate) const TESTS: &str = "tests/requirements.txt";

/// Requirements of the demo, which install in seconds.
pub(crate) const DEMO: &str = "examples/requirements.txt";

/// Creates the environment for a file of requirements, unless it exists, and returns its `bin` folder.
///
/// The name of the folder has a checksum of the requirements, so changed requirements get a new environment.
pub(crate) fn environment(requirements: &str) -> Result<PathBuf> {
    let requirements = workspace_root().join(requirements);
    let text = std::fs::read_to_string(&requirements)
        .with_context(|| format!("cannot read {}", requirements.display()))?;
    let directory = cached(&format!("python-{:016x}", fingerprint(&text)), |directory| {
        anyhow::ensure!(
            on_path("python3"),
            "python3 is needed for the stock AWS clients; please install it"
        );
        println!("creating a Python environment with boto3, which takes up to a minute");
        run(Command::new("python3").args(["-m", "venv"]).arg(directory))?;
        install(&directory.join("bin"), &requirements)
    })?;
    Ok(directory.join("bin"))
}

/// Builds the nodes, and returns a command that runs a Python program of `tests`, which starts them.
pub(crate) fn with_nodes(program: &str) -> Result<Command> {
    let bin = environment(TESTS)?;
    test_build::build_programs(&["storage-node", "dax-proxy"])?;
    let mut command = Command::new(bin.join("python"));
    command
        .arg(workspace_root().join("tests").join(program))
        .env("STATOR_STORAGE_NODE", program_path("dev", "storage-node"))
        .env("STATOR_DAX_PROXY", program_path("dev", "dax-proxy"));
    Ok(command)
}

/// A command that runs the tests in a folder of `tests`, with the programs that were built for development.
/// It writes a JUnit report to `report`.
pub(crate) fn pytest(folder: &str, report: &Path) -> Result<Command> {
    let bin = environment(TESTS)?;
    let mut command = Command::new(bin.join("python"));
    command
        .current_dir(workspace_root().join("tests").join(folder))
        .args(["-m", "pytest", "-q", "-p", "no:cacheprovider", "--junit-xml"])
        .arg(report)
        // Twenty failures usually have one cause, and each further test may wait for a timeout.
        .arg("--maxfail=20")
        // The volumes of all tests together take over 10 GB.
        .args(["-o", "tmp_path_retention_policy=failed"])
        .env("STATOR_STORAGE_NODE", program_path("dev", "storage-node"))
        .env("STATOR_DAX_PROXY", program_path("dev", "dax-proxy"))
        .env("STATOR_CLI", program_path("dev", "stator"))
        .env("STATOR_S3_SERVER", program_path("dev", "s3-server"))
        .env("STATOR_OPERATOR", program_path("dev", "operator"))
        .env("STATOR_XTASK", program_path("dev", "xtask"))
        .env("PATH", path_with(&bin)?);
    Ok(command)
}

fn install(bin: &Path, requirements: &Path) -> Result<()> {
    run(Command::new(bin.join("python"))
        .args(["-m", "pip", "install", "--quiet", "--disable-pip-version-check"])
        // Python compiles a module when it is first imported, and most never are.
        .args(["--no-compile", "--requirement"])
        .arg(requirements))
}
