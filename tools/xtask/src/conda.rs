//! Installs tools into the cache folder: from conda-forge where micromamba exists, else from source.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Result, ensure};

use crate::process::{cached, cargo, on_path, run};

/// Installs a package of conda-forge, such as `name=1.2`, and returns the folder with its programs.
pub(crate) fn install(package: &str) -> Result<PathBuf> {
    let prefix = cached(&format!("conda-{}", package.replace('=', "-")), |prefix| {
        install_into(prefix, package)
    })?;
    Ok(prefix.join("bin"))
}

/// Installs a package of conda-forge into a folder that is absent. Its programs are in `bin` there.
pub(crate) fn install_into(prefix: &Path, package: &str) -> Result<()> {
    run(Command::new("micromamba")
        .args(["create", "--yes", "--quiet", "--override-channels", "--channel=conda-forge"])
        .arg("--prefix")
        .arg(prefix)
        .arg(package))
}

/// Installs a subcommand of cargo, whose crate, package and program have the same name. Returns the program.
pub(crate) fn cargo_tool(name: &str, version: &str) -> Result<PathBuf> {
    tool(name, version, |root| {
        run(cargo(&["install", "--locked", "--debug", "--version", version, name, "--root"])
            .arg(root)
            // Outside the workspace, whose flags for rustc are not the tool's.
            .current_dir(std::env::temp_dir()))
    })
}

/// Installs the program `cmd/<name>` of a Go module, and returns it.
pub(crate) fn go_tool(name: &str, version: &str, module: &str) -> Result<PathBuf> {
    tool(name, version, |root| {
        ensure!(on_path("go"), "{name} needs micromamba to install it, or Go to build it");
        let package = format!("{module}/cmd/{name}@v{version}");
        run(Command::new("go").args(["install", &package]).env("GOBIN", root.join("bin")))
    })
}

/// `build` has to put the program into `bin` below the folder that it gets.
fn tool(name: &str, version: &str, build: impl FnOnce(&Path) -> Result<()>) -> Result<PathBuf> {
    if on_path("micromamba") {
        match install(&format!("{name}={version}")) {
            Ok(programs) => return program_in(&programs, name),
            // conda-forge does not have every package for every platform.
            Err(problem) => println!("{name} is not available from conda-forge: {problem:#}"),
        }
    }
    let root = cached(&format!("{name}-{version}"), |root| {
        println!("building {name}, which takes some minutes, and only the first time");
        build(root)
    })?;
    program_in(&root.join("bin"), name)
}

fn program_in(programs: &Path, name: &str) -> Result<PathBuf> {
    let (program, package) = (programs.join(name), programs.parent().unwrap_or(programs));
    ensure!(program.is_file(), "the cache has lost {name}; delete {}", package.display());
    Ok(program)
}
