//! The Debian package.

use std::fs;
use std::path::Path;
use std::process::{Command, Stdio};

use anyhow::{Context, Result};

use super::files::{self, SERVICES, source, write};
use super::platform::{Platform, debian_version};
use super::programs::SHIPPED;
use crate::process::{output_of, run};

pub(super) fn make(
    common: &Path,
    scratch: &Path,
    platform: &Platform,
    compress: bool,
    made: &Path,
) -> Result<()> {
    let root = scratch.join("debian");
    lay_out(common, &root)?;
    describe(&root, &debian_version(), platform)?;
    files::settle_modes(&root)?;
    run(Command::new("dpkg-deb")
        .args(["--root-owner-group", if compress { "-Zxz" } else { "-Znone" }, "--build"])
        .arg(root)
        .arg(made.join(platform.deb_file()))
        .stdout(Stdio::null()))
}

fn lay_out(common: &Path, root: &Path) -> Result<()> {
    let share = root.join("usr/share");
    files::link_tree(common, &root.join("usr"))?;
    files::write_units(&root.join("usr/lib/systemd/system"), "/usr/bin")?;
    files::write_settings(&root.join("etc/stator"))?;
    write(&share.join("doc/stator/changelog"), source("CHANGELOG.md")?)?;
    // Debian's zsh looks there for the completions of packages.
    fs::rename(share.join("zsh/site-functions"), share.join("zsh/vendor-completions"))?;
    // Without `--force`, gzip leaves files alone that have a second link.
    run(Command::new("gzip")
        .args(["-9", "--no-name", "--force", "--recursive"])
        .args([share.join("man"), share.join("doc/stator/changelog")]))
}

/// Writes the folder `DEBIAN`, for the files that are there now.
fn describe(root: &Path, version: &str, platform: &Platform) -> Result<()> {
    let installed = files::below(root)?;
    let mut kibibytes = 0;
    for file in &installed {
        kibibytes += fs::metadata(root.join(file))?.len().div_ceil(1024);
    }
    let unchanging = installed.iter().filter(|file| !file.starts_with("etc"));
    let sums = output_of(Command::new("md5sum").current_dir(root).args(unchanging))?;
    let symbols = output_of(
        Command::new("readelf")
            .args(["--version-info", "--wide"])
            .args(SHIPPED.map(|program| root.join("usr/bin").join(program.installed))),
    )?;
    let glibc = newest_glibc(&symbols).context("the programs name no version of glibc")?;
    let control = source("tools/packaging/debian/control.in")?
        .replace("@VERSION@", version)
        .replace("@ARCHITECTURE@", platform.debian)
        .replace("@KIBIBYTES@", &kibibytes.to_string())
        .replace("@GLIBC@", &format!("2.{glibc}"));
    let folder = root.join("DEBIAN");
    write(&folder.join("control"), control)?;
    write(&folder.join("md5sums"), sums)?;
    let settings = SERVICES.map(|service| format!("/etc/stator/{service}.env\n"));
    write(&folder.join("conffiles"), settings.concat())?;
    for script in ["postinst", "prerm", "postrm"] {
        write(&folder.join(script), source(&format!("tools/packaging/debian/{script}"))?)?;
        files::make_executable(&folder.join(script))?;
    }
    Ok(())
}

/// The highest N of all `GLIBC_2.N` in what readelf says.
fn newest_glibc(symbols: &str) -> Option<u32> {
    let versions = symbols.split("GLIBC_2.").skip(1);
    versions.filter_map(|rest| rest.split(|c: char| !c.is_ascii_digit()).next()?.parse().ok()).max()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn versions_of_glibc_are_compared_as_numbers() {
        let said = "Name: GLIBC_2.9  Flags\nName: GLIBC_2.34 \n 3 (GLIBC_2.2.5) GCC_4.2.0";
        assert_eq!(newest_glibc(said), Some(34));
        assert_eq!(newest_glibc("No version information found in this file."), None);
    }
}
