//! `cargo xtask t NAME`: runs the Rust tests whose name contains a text, and builds only the programs that have them.
//!
//! The build has the profile and the features of `cargo xtask test`, so each reuses the artefacts of the other.

use anyhow::{Result, bail, ensure};
use clap::Args;

use crate::process::{self, workspace_root};
use crate::test_sources::{self, TestProgram};
use crate::{dependency_cache, kubernetes, nextest, test_build, tier};

/// Flags of `cargo xtask t`.
#[derive(Args)]
pub(crate) struct Options {
    /// A part of the test's name or module path, such as `a_full_disk` or `small_disk::`.
    #[arg(required_unless_present = "folder")]
    name: Option<String>,
    /// Run only tests whose source is in this folder or file, such as `storage-node/rooms/global`.
    #[arg(long = "in", value_name = "PATH")]
    folder: Option<std::path::PathBuf>,
    /// Flags for `cargo nextest run`, such as `--no-capture`.
    #[arg(last = true)]
    nextest: Vec<String>,
}

/// Runs the matching tests of all tiers. Fails if a test fails, or if none matches.
pub(crate) fn run(options: &Options) -> Result<()> {
    let name = options.name.as_deref().unwrap_or_default();
    let root = workspace_root().canonicalize()?;
    let folder = match &options.folder {
        Some(folder) if !folder.exists() => bail!("{} does not exist", folder.display()),
        Some(folder) => folder.canonicalize()?,
        None => root.clone(),
    };
    let programs = test_sources::find(&root, &folder, name)?;
    ensure!(
        !programs.is_empty(),
        "{} has no Rust test{}; docs/internals/testing.md says how to select Python tests",
        folder.display(),
        if name.is_empty() { String::new() } else { format!(" with {name:?} in its name") }
    );
    dependency_cache::restore("dev", &process::target_directory())?;
    let by_hand = tier::ignored_for(tier::BY_HAND)?;
    let mut failed = Vec::new();
    for (program, modules) in &programs {
        println!("==> {program}");
        let started = started_programs(program);
        if !started.is_empty() {
            test_build::build_programs(started)?;
        }
        let mut tests = nextest::of_package(&program.package)?;
        tests.args(program.cargo_flags()).args(["--run-ignored=all", "--status-level=pass"]);
        let modules = if options.folder.is_some() { modules.join("|") } else { String::new() };
        tests
            .arg(format!("--filterset=test(/^({modules})/) - ({by_hand} | {})", kubernetes::TESTS));
        tests.args(&options.name).args(&options.nextest);
        if process::run(&mut tests).is_err() {
            failed.push(program.to_string());
        }
    }
    ensure!(failed.is_empty(), "failed: {}", failed.join(", "));
    Ok(())
}

/// Returns the programs of other packages that the tests in `program` start. Cargo builds only those of a test's own package.
fn started_programs(program: &TestProgram) -> &'static [&'static str] {
    match (program.package.as_str(), program.integration.as_deref()) {
        ("stator-tests", Some("cluster")) => &["storage-node", "dax-proxy"],
        _ => &[],
    }
}
