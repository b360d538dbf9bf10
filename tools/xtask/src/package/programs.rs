//! The programs that are shipped.

use std::fs::File;
use std::io::Read as _;
use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result, ensure};

use super::files;
use super::platform::Platform;
use crate::process::run;

pub(super) struct Shipped {
    /// Its name in cargo's folders and in its image.
    pub(super) built: &'static str,
    /// Its name on the `PATH`.
    pub(super) installed: &'static str,
}

pub(super) const SHIPPED: [Shipped; 4] = [
    Shipped { built: "storage-node", installed: "storage-node" },
    Shipped { built: "dax-proxy", installed: "dax-proxy" },
    // Many projects have a program called `operator`.
    Shipped { built: "operator", installed: "stator-operator" },
    Shipped { built: "stator", installed: "stator" },
];

/// Copies the programs without their symbols. Refuses a program of another platform.
pub(super) fn strip(from: &Path, to: &Path, platform: &Platform) -> Result<()> {
    files::create_folder(to)?;
    for Shipped { built: name, .. } in SHIPPED {
        let (source, target) = (from.join(name), to.join(name));
        check_platform(&source, platform)?;
        run(Command::new(platform.strip())
            .arg("-o")
            .arg(&target)
            .arg(std::path::absolute(&source)?))?;
        let size = files::megabytes(&target)?;
        println!("{name} has {size:.1} MB");
    }
    Ok(())
}

fn check_platform(program: &Path, platform: &Platform) -> Result<()> {
    let mut header = [0; 20];
    File::open(program)
        .and_then(|mut file| file.read_exact(&mut header))
        .with_context(|| format!("cannot read {}", program.display()))?;
    ensure!(
        platform.matches(&header),
        "{} is no program for {}",
        program.display(),
        platform.triple
    );
    Ok(())
}
