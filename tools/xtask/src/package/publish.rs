//! `cargo xtask publish`: pushes the images and the chart to a registry, and creates the release on GitHub.
//!
//! All checks precede the first push, and the release comes last. So a failed run can be repeated.

use std::fs;
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};
use clap::Args;

use super::files::{self, CHECKSUMS, Scratch};
use super::platform::{Platform, TRIPLES};
use super::{VERSION, chart};
use crate::process::{self, output_of, require};
use crate::{conda, images};

/// Flags of `cargo xtask publish`.
#[derive(Args)]
pub(crate) struct Options {
    /// Has the output of `cargo xtask package` for each platform, in a folder named after its triple.
    #[arg(long, value_name = "DIR")]
    from: PathBuf,
    /// The registry, such as ghcr.io. Images and chart go to HOST/OWNER/NAME.
    #[arg(long, value_name = "HOST")]
    registry: String,
    /// The repository on GitHub.
    #[arg(long, value_name = "OWNER/NAME")]
    repository: String,
    /// The pushed Git tag: `v` and the version of the workspace.
    #[arg(long)]
    tag: String,
    /// The user at the registry. The password is the variable GH_TOKEN.
    #[arg(long)]
    user: String,
}

/// Installs the program that pushes images without a container engine.
pub(crate) fn crane() -> Result<PathBuf> {
    conda::go_tool("crane", "0.21.6", "github.com/google/go-containerregistry")
}

pub(crate) fn run(options: &Options) -> Result<()> {
    let Options { from, registry, repository, tag, .. } = options;
    ensure!(*tag == format!("v{VERSION}"), "the tag is {tag}, but the workspace is v{VERSION}");
    let token = std::env::var("GH_TOKEN").ok().context("GH_TOKEN is not set")?;
    require(&["gh"])?;
    let platforms: Vec<_> =
        TRIPLES.iter().map(|triple| Platform::new(Some(triple))).collect::<Result<_>>()?;
    let from = std::path::absolute(from)?;
    let scratch = Scratch::new(from.join(format!(".partial-{}", std::process::id())))?;
    let assets = scratch.path().join("assets");
    files::create_folder(&assets)?;
    for platform in &platforms {
        collect(platform, &from.join(&platform.triple), &assets)?;
    }
    // Registries allow no capitals in names.
    let prefix = format!("{registry}/{repository}").to_lowercase();
    chart::make(&chart::with_registry(&prefix, scratch.path())?, &assets)?;
    files::write(&assets.join("compose.yaml"), compose_file(&prefix)?)?;
    files::write_checksums(&assets)?;
    check_unreleased(options)?;

    let client = Registry { crane: crane()?, settings: scratch.path().join("login"), prefix };
    client.log_in(options, &token)?;
    for image in images::SHIPPED {
        client.push_image(image, &platforms, &assets)?;
    }
    client.push_chart(&assets)?;
    create_release(options, &client.prefix, &assets)
}

/// Verifies the packages of one platform, and links them into `assets`.
fn collect(platform: &Platform, folder: &Path, assets: &Path) -> Result<()> {
    let mut names = vec![format!("{}.tar.gz", platform.stem()), platform.sbom_file()];
    if platform.is_linux {
        names.push(platform.deb_file());
        names.extend(images::SHIPPED.map(|image| platform.image_file(image)));
    }
    let list = folder.join(CHECKSUMS);
    let expected =
        fs::read_to_string(&list).with_context(|| format!("cannot read {}", list.display()))?;
    for name in names {
        fs::hard_link(folder.join(&name), assets.join(&name))
            .with_context(|| format!("cannot take {name} from {}", folder.display()))?;
        let line = files::checksums(assets, &[PathBuf::from(&name)])?;
        ensure!(expected.contains(&line), "{name} does not match {}", list.display());
    }
    Ok(())
}

fn compose_file(prefix: &str) -> Result<String> {
    Ok(files::source("docker/compose.yaml")?
        .replace("image: local/", &format!("image: {prefix}/"))
        .replace("    pull_policy: never\n", ""))
}

/// A second run would replace images that users already have.
fn check_unreleased(Options { repository, tag, .. }: &Options) -> Result<()> {
    let released = output_of(
        Command::new("gh")
            .args(["release", "list", "--repo", repository, "--exclude-drafts", "--limit=1000"])
            .args(["--json=tagName", "--jq=.[].tagName"]),
    )?;
    ensure!(released.lines().all(|other| other != tag), "{tag} is already released");
    Ok(())
}

fn create_release(options: &Options, prefix: &str, assets: &Path) -> Result<()> {
    let Options { repository, tag, .. } = options;
    let source = format!("https://github.com/{repository}/blob/{tag}");
    let notes = format!(
        "See the [changelog]({source}/CHANGELOG.md) and [how to install]({source}/docs/how-to/install.md).\n\n\
         - Chart: `oci://{prefix}/charts/stator`\n\
         - Image for local use: `{prefix}/stator-dev:{VERSION}`\n"
    );
    process::run(
        Command::new("gh")
            .current_dir(assets)
            .args(["release", "create", tag, "--repo", repository, "--verify-tag"])
            .args(["--title", &format!("Stator {VERSION}"), "--notes", &notes])
            .args(VERSION.contains('-').then_some("--prerelease"))
            .args(files::below(assets)?),
    )
}

struct Registry {
    crane: PathBuf,
    /// A temporary `DOCKER_CONFIG`, so that the token does not stay on the machine.
    settings: PathBuf,
    /// `HOST/OWNER/NAME`.
    prefix: String,
}

impl Registry {
    fn log_in(&self, Options { registry, user, .. }: &Options, token: &str) -> Result<()> {
        let (password, mut writer) = std::io::pipe()?;
        writer.write_all(token.as_bytes())?;
        drop(writer);
        let login = ["auth", "login", registry, "--username", user, "--password-stdin"];
        process::run(self.crane().args(login).stdin(password))
    }

    /// Pushes the image of each architecture, and one tag for all of them.
    fn push_image(&self, image: &str, platforms: &[Platform], assets: &Path) -> Result<()> {
        let reference = format!("{}/stator-{image}:{VERSION}", self.prefix);
        let mut index = self.crane();
        index.args(["index", "append", "--docker-empty-base", "--tag", &reference]);
        for platform in platforms.iter().filter(|platform| platform.is_linux) {
            let single = format!("{reference}-{}", platform.debian);
            let archive = assets.join(platform.image_file(image));
            process::run(self.crane().arg("push").arg(archive).arg(&single))?;
            index.args(["--manifest", &single]);
        }
        process::run(&mut index)
    }

    fn push_chart(&self, assets: &Path) -> Result<()> {
        process::run(
            chart::helm()
                .arg("push")
                .arg(assets.join(format!("stator-{VERSION}.tgz")))
                .arg(format!("oci://{}/charts", self.prefix))
                .arg("--registry-config")
                .arg(self.settings.join("config.json")),
        )
    }

    fn crane(&self) -> Command {
        let mut command = Command::new(&self.crane);
        command.env("DOCKER_CONFIG", &self.settings);
        command
    }
}
