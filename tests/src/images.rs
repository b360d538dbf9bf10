//! Container images without Docker: a docker-archive of an ordinary program and the shared libraries it names.
//!
//! One layer, which for a service also has the public CA roots. No shell, no package manager. The same input gives the same bytes.
//! `ctr images import`, `docker load`, `podman load` and `kind load image-archive` take the file.
//! Format: Docker image specification v1.2, "Combined Image JSON + Filesystem Changeset Format".

mod archive;
mod libraries;
mod python;
mod roots;

pub use self::archive::write;
pub use self::python::{aws_cli, session_app};

use std::path::{Path, PathBuf};

use anyhow::{Context, Result};

/// User and group of the programs: `nonroot` in the distroless images.
const USER: &str = "65532:65532";

/// A program that is copied into an image.
#[derive(Debug, Clone)]
pub struct Program {
    /// The file on this machine.
    pub source: PathBuf,
    /// Its absolute path in the image.
    pub target: String,
}

/// What goes into one container image.
#[derive(Debug, Clone, Default)]
pub struct Image {
    /// `local/name:tag`. There is no registry `local`, so a missing image is never pulled from anywhere.
    pub reference: String,
    /// The programs in it. Their libraries are added.
    pub programs: Vec<Program>,
    /// Other files in it.
    pub files: Vec<Program>,
    /// The program that is started, with its arguments.
    pub entrypoint: Vec<String>,
    /// Whether its programs run as root, and not as the user of the distroless images.
    pub runs_as_root: bool,
    /// Whether it has the public CA roots, for connections to object stores and to DynamoDB.
    pub has_roots: bool,
    /// `NAME=value`, in addition to `PATH`.
    pub environment: Vec<String>,
    /// The program that exits with 0 while the container is healthy, with its arguments. Empty for none.
    pub health_check: Vec<String>,
    /// Exposed TCP ports.
    pub ports: &'static [u16],
    /// Empty top-level directories that every user can write, as `/tmp`.
    pub writable: &'static [&'static str],
}

/// The image of one of Stator's services: `/usr/local/bin/<program>` is its entrypoint.
#[must_use]
pub fn service(program: &str, binary: PathBuf, tag: &str) -> Image {
    let target = format!("/usr/local/bin/{program}");
    Image {
        reference: format!("local/stator-{program}:{tag}"),
        programs: vec![Program { source: binary, target: target.clone() }],
        entrypoint: vec![target],
        has_roots: true,
        ..Image::default()
    }
}

/// The operator's image. It also has `stator`, which the workers of Triggers and Migrations run.
#[must_use]
pub fn operator(binaries: &Path, tag: &str) -> Image {
    let mut image = service("operator", binaries.join("operator"), tag);
    let target = "/usr/local/bin/stator".to_owned();
    image.programs.push(Program { source: binaries.join("stator"), target });
    image
}

/// The image for local use. It runs `storage-node dev`, and the container's arguments are further flags.
#[must_use]
pub fn dev(storage_node: PathBuf, tag: &str) -> Image {
    let mut image = service("storage-node", storage_node, tag);
    image.health_check = [image.entrypoint.clone(), vec!["ready".to_owned()]].concat();
    image.entrypoint.extend(["dev", "--allow-remote"].map(str::to_owned));
    Image {
        reference: format!("local/stator-dev:{tag}"),
        // Variables, so that flags can override them.
        environment: ["STATOR_LISTEN=0.0.0.0:8000", "STATOR_DATA_DIR=/data"]
            .map(str::to_owned)
            .into(),
        ports: &[8000],
        writable: &["data", "tmp"],
        ..image
    }
}

/// An image with programs of this machine in its `/bin`, for tests.
///
/// # Errors
///
/// If one of them is not on the `PATH`.
pub fn from_machine(reference: &str, programs: &[&str], entrypoint: &[&str]) -> Result<Image> {
    let programs = programs
        .iter()
        .map(|name| {
            Ok(Program {
                source: on_path(name).with_context(|| format!("no {name} on the PATH"))?,
                target: format!("/bin/{name}"),
            })
        })
        .collect::<Result<_>>()?;
    Ok(Image {
        reference: reference.to_owned(),
        programs,
        entrypoint: entrypoint.iter().map(|word| (*word).to_owned()).collect(),
        ..Image::default()
    })
}

fn on_path(name: &str) -> Option<PathBuf> {
    let path = std::env::var_os("PATH")?;
    std::env::split_paths(&path).map(|folder| folder.join(name)).find(|file| file.is_file())
}
