//! Images with a Python of this machine, in place of those that a user would pull.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};

use super::{Image, Program};

const INTERPRETER: &str = "/usr/local/bin/python3";
const APPLICATION: &str = concat!(env!("STATOR_WORKSPACE"), "/examples/session-app");

/// Returns the image of `examples/session-app`.
///
/// # Errors
///
/// If `python` cannot be run, or has no boto3.
pub fn session_app(python: &Path, tag: &str) -> Result<Image> {
    let mut image = with_boto3(python, &format!("local/stator-session-app:{tag}"), &[])?;
    for file in ["app.py", "todo/index.html"] {
        image.files.push(Program {
            source: Path::new(APPLICATION).join(file),
            target: format!("/{file}"),
        });
    }
    image.entrypoint.push("/app.py".to_owned());
    Ok(image)
}

/// Returns an image whose entrypoint is the AWS CLI.
///
/// # Errors
///
/// If `python` cannot be run, or has no awscli.
pub fn aws_cli(python: &Path, reference: &str) -> Result<Image> {
    let mut image = with_boto3(
        python,
        reference,
        &["awscli", "colorama", "docutils", "pyasn1", "rsa", "yaml"],
    )?;
    image.entrypoint.extend(["-m", "awscli"].map(str::to_owned));
    // The CLI caches its credentials there.
    image.environment.push("HOME=/tmp".to_owned());
    Ok(Image { writable: &["tmp"], ..image })
}

fn with_boto3(python: &Path, reference: &str, packages: &[&str]) -> Result<Image> {
    let listed =
        Command::new(python).args(["-c", include_str!("python_files.py")]).args(packages).output();
    let listed = listed.with_context(|| format!("cannot run {}", python.display()))?;
    ensure!(listed.status.success(), "{}", String::from_utf8_lossy(&listed.stderr));
    let files: BTreeMap<String, PathBuf> = serde_json::from_slice(&listed.stdout)?;
    let (programs, files): (Vec<_>, Vec<_>) = files
        .into_iter()
        .map(|(target, source)| Program { source, target })
        .partition(|file| file.target == INTERPRETER || file.target.ends_with(".so"));
    // The image has no cache of the loader, and a Python may have its libraries anywhere.
    let mut folders = Vec::new();
    for program in &programs {
        let libraries = super::libraries::of(&program.source)?;
        folders.extend(libraries.iter().filter_map(|it| Some(it.parent()?.display().to_string())));
    }
    folders.sort();
    folders.dedup();
    Ok(Image {
        reference: reference.to_owned(),
        programs,
        files,
        entrypoint: vec![INTERPRETER.to_owned()],
        environment: vec![
            "PYTHONHOME=/usr/local".to_owned(),
            format!("LD_LIBRARY_PATH={}", folders.join(":")),
        ],
        ..Image::default()
    })
}
