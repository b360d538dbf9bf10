//! `cargo xtask package`: makes what people install (docs/how-to/install.md).

mod archive;
mod chart;
mod debian;
mod files;
mod notices;
mod platform;
mod programs;
pub(crate) mod publish;
mod sbom;
mod try_install;

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Stdio;

use anyhow::{Context, Result, ensure};
use clap::builder::ArgPredicate;
use clap::{Args, ValueEnum};

use crate::process::{self, on_path, profile_folder, target_directory};
use crate::program_build::{build, build_command};
use crate::{images, pgo, setup};

use files::Scratch;
use platform::Platform;

const VERSION: &str = env!("CARGO_PKG_VERSION");

/// The program that writes manual pages and completions.
const MANUALS: &str = "manuals";

/// Flags of `cargo xtask package`.
#[derive(Args)]
pub(crate) struct Options {
    /// Build profile of the programs: dist makes the fastest, and release builds sooner. Packages of dev programs are for tests: they are large and not compressed.
    #[arg(long, default_value = "dist", default_value_if("try_install", ArgPredicate::IsPresent, "release"), value_parser = ["dev", "release", "dist"])]
    profile: String,
    /// The platform, such as aarch64-unknown-linux-gnu or aarch64-apple-darwin (default: that of this machine).
    #[arg(long, value_name = "TRIPLE")]
    target: Option<String>,
    /// Folder for the files (default: target/packages/<TRIPLE>).
    #[arg(long, value_name = "DIR")]
    out: Option<PathBuf>,
    /// Make only these parts (default: all; deb and images only for Linux, and images only for the platform of this machine).
    #[arg(long, value_enum, value_delimiter = ',')]
    only: Vec<Part>,
    /// Pack the programs in this folder instead of building them.
    #[arg(long, value_name = "DIR")]
    programs: Option<PathBuf>,
    /// Use the programs, and the tools that pack them, as they were last built.
    #[arg(long)]
    no_build: bool,
    /// Build storage-node with profile-guided optimisation, as `cargo xtask pgo` does. This builds it two more times.
    #[arg(long, conflicts_with_all = ["target", "programs", "no_build", "try_install"])]
    pgo: bool,
    /// Make no packages. Install the last commit with `cargo install --git` instead, and serve boto3 with it. The build and the
    /// programs stay in DIR (default: target/try-install).
    #[arg(long, value_name = "DIR", num_args = 0..=1, conflicts_with_all = ["target", "out", "only", "programs", "no_build"])]
    try_install: Option<Option<PathBuf>>,
}

#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Part {
    /// Programs, manual pages, completions and units, for /usr/local.
    Archive,
    /// The same as a Debian package. Needs dpkg-deb.
    Deb,
    /// The chart, and its objects as plain YAML. Needs helm, on the PATH or in STATOR_HELM.
    Chart,
    /// An image of each service, and one for local use.
    Images,
    /// The crates in the programs, as a CycloneDX document.
    Sbom,
}

/// What is being made.
struct Job<'a> {
    options: &'a Options,
    platform: Platform,
    parts: Vec<Part>,
}

pub(crate) fn run(options: &Options) -> Result<()> {
    if let Some(folder) = &options.try_install {
        let folder = folder.clone().unwrap_or_else(|| target_directory().join("try-install"));
        return try_install::run(&options.profile, &std::path::absolute(folder)?);
    }
    let job = Job::new(options)?;
    let usual = || target_directory().join("packages").join(&job.platform.triple);
    let out = std::path::absolute(options.out.clone().unwrap_or_else(usual))?;
    // Both before the build, which takes minutes.
    job.check_tools()?;
    files::create_folder(&out)?;
    if !options.no_build {
        job.build()?;
    }
    let scratch = Scratch::new(out.join(format!(".partial-{}", std::process::id())))?;
    let made = scratch.path().join("made");
    job.make(scratch.path(), &made)?;
    deliver(&made, &out)
}

impl<'a> Job<'a> {
    fn new(options: &'a Options) -> Result<Self> {
        ensure!(!options.pgo || options.profile != "dev", "--pgo needs an optimised profile");
        let platform = Platform::new(options.target.as_deref())?;
        let mut parts = options.only.clone();
        // An image holds the libraries of this machine.
        if parts.is_empty() {
            parts.extend([Part::Archive, Part::Chart, Part::Sbom]);
            parts.extend(platform.is_linux.then_some(Part::Deb));
            if platform.is_linux && platform.runs_here {
                parts.push(Part::Images);
            } else if platform.is_linux {
                println!("making no images: those of {} are made there", platform.triple);
            }
        }
        ensure!(
            platform.is_linux || !(parts.contains(&Part::Deb) || parts.contains(&Part::Images)),
            "Debian packages and images are for Linux, not for {}",
            platform.triple
        );
        ensure!(
            platform.runs_here || !parts.contains(&Part::Images),
            "images for {} can only be made on such a machine",
            platform.triple
        );
        Ok(Self { options, platform, parts })
    }

    fn makes(&self, any: &[Part]) -> bool {
        any.iter().any(|part| self.parts.contains(part))
    }

    fn needs_programs(&self) -> bool {
        self.makes(&[Part::Archive, Part::Deb, Part::Images])
    }

    fn check_tools(&self) -> Result<()> {
        let strip = self.platform.strip();
        let needed = [
            (self.needs_programs(), strip.as_str()),
            (self.makes(&[Part::Archive]), archive::GNU_TAR),
            (self.makes(&[Part::Images]), "ldd"),
            (self.makes(&[Part::Deb]), "dpkg-deb"),
            (self.makes(&[Part::Deb]), "readelf"),
        ];
        for (is_needed, tool) in needed {
            ensure!(
                !is_needed || on_path(tool),
                "{tool} is not on the PATH; install it, or choose other parts with --only"
            );
        }
        if self.makes(&[Part::Chart]) {
            chart::check_helm()?;
        }
        Ok(())
    }

    fn build(&self) -> Result<()> {
        if !self.needs_programs() {
            return Ok(());
        }
        setup::build_tools()?;
        if self.options.programs.is_none() {
            let names = programs::SHIPPED.map(|program| program.built);
            let mut command = build_command(&self.options.profile, &names);
            command.args(self.options.target.iter().map(|target| format!("--target={target}")));
            process::run(&mut command)?;
        }
        if self.options.pgo {
            let (optimised, usual) =
                (pgo::build(&self.options.profile)?, self.built().join("storage-node"));
            // A copy would write through cargo's hard link, into its cache.
            fs::rename(optimised, usual).context("cannot replace the storage node")?;
        }
        // These run on this machine and are not shipped, so the quick profile will do.
        let mut tools = vec![MANUALS];
        tools.extend(self.makes(&[Part::Images]).then_some(images::PACKER));
        build("dev", &tools)
    }

    /// The folder of the programs to pack.
    fn built(&self) -> PathBuf {
        let Options { programs, target, profile, .. } = self.options;
        programs.clone().unwrap_or_else(|| {
            let mut folder = target_directory();
            folder.extend(target);
            folder.join(profile_folder(profile))
        })
    }

    /// Writes all parts into `made`.
    fn make(&self, scratch: &Path, made: &Path) -> Result<()> {
        files::create_folder(made)?;
        let is_release = self.options.profile != "dev";
        let (stripped, common) = (scratch.join("programs"), scratch.join("common"));
        if self.needs_programs() {
            programs::strip(&self.built(), &stripped, &self.platform)?;
        }
        if self.makes(&[Part::Archive, Part::Deb]) {
            files::lay_out_common(&stripped, &common)?;
            if self.platform.is_linux {
                files::write_set_up(&common)?;
            }
            let notices = notices::third_party(&self.platform)?;
            files::write(&common.join("share/doc/stator/third-party-licences"), notices)?;
        }
        if self.makes(&[Part::Archive]) {
            archive::make(&common, scratch, &self.platform, is_release, made)?;
        }
        if self.makes(&[Part::Deb]) {
            debian::make(&common, scratch, &self.platform, is_release, made)?;
        }
        if self.makes(&[Part::Chart]) {
            chart::make(&chart::source(), made)?;
        }
        if self.makes(&[Part::Sbom]) {
            files::write(&made.join(self.platform.sbom_file()), sbom::text(&self.platform)?)?;
        }
        if self.makes(&[Part::Images]) {
            let mut packer = images::packer("dev", VERSION, &stripped, scratch);
            process::run(packer.args(images::SHIPPED).stdout(Stdio::null()))?;
            for image in images::SHIPPED {
                let name = self.platform.image_file(image);
                fs::rename(scratch.join(format!("{image}.tar")), made.join(name))?;
            }
        }
        Ok(())
    }
}

/// Moves finished files to `out`, and their checksums last.
fn deliver(made: &Path, out: &Path) -> Result<()> {
    let mut names = files::below(made)?;
    files::write_checksums(made)?;
    names.push(files::CHECKSUMS.into());
    println!("in {}:", out.display());
    for name in names {
        let target = out.join(&name);
        fs::rename(made.join(&name), &target)
            .with_context(|| format!("cannot write {}", target.display()))?;
        println!("  {:6.1} MB  {}", files::megabytes(&target)?, name.display());
    }
    Ok(())
}
