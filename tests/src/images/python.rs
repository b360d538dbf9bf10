//! The image of `examples/session-app`, from a Python of this machine in place of the one that its Dockerfile pulls.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};

use super::{Image, Program};

const INTERPRETER: &str = "/usr/local/bin/python3";
const APPLICATION: &str = concat!(env!("STATOR_WORKSPACE"), "/examples/session-app/app.py");

/// # Errors
///
/// If `python` cannot be run, or has no boto3.
pub fn session_app(python: &Path, tag: &str) -> Result<Image> {
    let listed = Command::new(python).args(["-c", include_str!("python_files.py")]).output();
    let listed = listed.with_context(|| format!("cannot run {}", python.display()))?;
    ensure!(listed.status.success(), "{}", String::from_utf8_lossy(&listed.stderr));
    let files: BTreeMap<String, PathBuf> = serde_json::from_slice(&listed.stdout)?;
    let (programs, mut files): (Vec<_>, Vec<_>) = files
        .into_iter()
        .map(|(target, source)| Program { source, target })
        .partition(|file| file.target == INTERPRETER || file.target.ends_with(".so"));
    files.push(Program { source: APPLICATION.into(), target: "/app.py".to_owned() });
    // The image has no cache of the loader, and a Python may have its libraries anywhere.
    let mut folders = Vec::new();
    for program in &programs {
        let libraries = super::libraries::of(&program.source)?;
        folders.extend(libraries.iter().filter_map(|it| Some(it.parent()?.display().to_string())));
    }
    folders.sort();
    folders.dedup();
    Ok(Image {
        reference: format!("local/stator-session-app:{tag}"),
        programs,
        files,
        entrypoint: vec![INTERPRETER.to_owned(), "/app.py".to_owned()],
        environment: vec![
            "PYTHONHOME=/usr/local".to_owned(),
            format!("LD_LIBRARY_PATH={}", folders.join(":")),
        ],
        ..Image::default()
    })
}
