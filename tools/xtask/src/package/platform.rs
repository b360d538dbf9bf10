//! The platforms that packages are made for.

use std::process::Command;

use anyhow::{Context, Result, ensure};

use super::VERSION;
use crate::process::output_of;

pub(super) const TRIPLES: [&str; 4] = [
    "x86_64-unknown-linux-gnu",
    "aarch64-unknown-linux-gnu",
    "x86_64-apple-darwin",
    "aarch64-apple-darwin",
];

pub(super) struct Platform {
    /// Rust's name, such as `x86_64-unknown-linux-gnu`.
    pub(super) triple: String,
    /// The name of the processor in Debian and in images.
    pub(super) debian: &'static str,
    pub(super) is_linux: bool,
    /// Whether this machine has the same processor and operating system.
    pub(super) runs_here: bool,
}

impl Platform {
    /// Without a triple, it is that of this machine.
    pub(super) fn new(triple: Option<&str>) -> Result<Self> {
        let triple = match triple {
            Some(triple) => triple.to_owned(),
            None => output_of(Command::new("rustc").args(["--print", "host-tuple"]))
                .context("cannot find out the platform of this machine")?,
        };
        let triple = triple.trim().to_owned();
        ensure!(
            TRIPLES.contains(&triple.as_str()),
            "packages are made for {}, not for {triple:?}",
            TRIPLES.join(", ")
        );
        let debian = if triple.starts_with("x86_64") { "amd64" } else { "arm64" };
        let is_linux = triple.contains("linux");
        let runs_here =
            triple.starts_with(std::env::consts::ARCH) && is_linux == cfg!(target_os = "linux");
        Ok(Self { triple, debian, is_linux, runs_here })
    }

    /// Whether a program's first bytes name this platform: `e_machine` in ELF, `cputype` in Mach-O.
    pub(super) fn matches(&self, header: &[u8; 20]) -> bool {
        let (elf, mach_o) = if self.debian == "amd64" { (62, 7) } else { (183, 12) };
        if self.is_linux {
            header.starts_with(b"\x7fELF") && header.ends_with(&[elf, 0])
        } else {
            header.starts_with(&[0xcf, 0xfa, 0xed, 0xfe, mach_o, 0, 0, 1])
        }
    }

    /// The archive's name without its ending.
    pub(super) fn stem(&self) -> String {
        format!("stator-{VERSION}-{}", self.triple)
    }

    pub(super) fn sbom_file(&self) -> String {
        format!("{}.cdx.json", self.stem())
    }

    pub(super) fn deb_file(&self) -> String {
        format!("stator_{}_{}.deb", debian_version(), self.debian)
    }

    pub(super) fn image_file(&self, image: &str) -> String {
        format!("stator-{image}-{VERSION}-{}.image.tar", self.debian)
    }

    /// The `strip` that knows its programs, by Debian's name.
    pub(super) fn strip(&self) -> String {
        if self.runs_here {
            "strip".to_owned()
        } else {
            format!("{}-strip", self.triple.replace("-unknown", ""))
        }
    }
}

/// A version with `~` sorts before the release, as one with `-` does for cargo.
pub(super) fn debian_version() -> String {
    VERSION.replace('-', "~")
}
