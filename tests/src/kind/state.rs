//! The state directory of a cluster.

use std::fs;
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};

use super::programs::checksum;
use super::{Engine, Layout};

/// Marks a state directory, so that `down` never removes another directory. The file names the engine.
const MARKER: &str = "made-by-stator-local-kubernetes";
/// Exists once the cluster was ready. The file names the layout.
const COMPLETE: &str = "complete";

#[derive(Debug, Clone)]
pub(super) struct State {
    root: PathBuf,
}

impl State {
    pub(super) fn new(root: &Path) -> Result<Self> {
        let absolute = std::path::absolute(root)
            .with_context(|| format!("{} cannot be made absolute", root.display()))?;
        // Without a trailing slash, so that each directory has one name.
        let root: PathBuf = absolute.components().collect();
        let text = root.to_str().context("the state directory is not UTF-8")?;
        ensure!(!text.contains(':'), "Docker cannot mount {text}, because it has a colon");
        Ok(Self { root })
    }

    pub(super) fn root(&self) -> &Path {
        &self.root
    }

    pub(super) fn exists(&self) -> bool {
        self.root.join(MARKER).exists()
    }

    /// Makes other commands wait until the file is dropped.
    pub(super) fn lock(&self) -> Result<fs::File> {
        let path = self.root.with_extension("lock");
        if let Some(parent) = path.parent() {
            fs::create_dir_all(parent).with_context(|| parent.display().to_string())?;
        }
        let file = fs::File::create(&path).with_context(|| path.display().to_string())?;
        file.lock().with_context(|| path.display().to_string())?;
        Ok(file)
    }

    pub(super) fn create(&self, engine: Engine) -> Result<()> {
        let is_empty = !self.root.exists() || fs::read_dir(&self.root)?.next().is_none();
        ensure!(is_empty, "{} exists and was not made by this program", self.root.display());
        // It holds the administrator's key.
        let created = fs::DirBuilder::new().recursive(true).mode(0o700).create(&self.root);
        created.with_context(|| self.root.display().to_string())?;
        self.write(MARKER, &format!("{engine:?}"))?;
        fs::create_dir(self.shared()).context("cannot create the shared directory")
    }

    /// Removes the directory, unless somebody else has made it.
    pub(super) fn remove(&self) -> Result<()> {
        if !self.exists() {
            return Ok(());
        }
        // The marker goes last, so that a second attempt still knows the directory.
        for entry in fs::read_dir(&self.root)? {
            let entry = entry?;
            if entry.file_type()?.is_dir() {
                fs::remove_dir_all(entry.path())
                    .with_context(|| entry.path().display().to_string())?;
            }
        }
        fs::remove_dir_all(&self.root).with_context(|| self.root.display().to_string())
    }

    /// Returns the engine with which the cluster was started.
    pub(super) fn engine(&self) -> Option<Engine> {
        self.read(MARKER, [Engine::Machine, Engine::Own])
    }

    /// Returns the layout of a cluster that was started completely.
    pub(super) fn layout(&self) -> Option<Layout> {
        self.read(COMPLETE, [Layout::OneNode, Layout::ThreeZones])
    }

    pub(super) fn mark_complete(&self, layout: Layout) -> Result<()> {
        self.write(COMPLETE, &format!("{layout:?}")).map(drop)
    }

    fn read<T: std::fmt::Debug>(&self, name: &str, values: [T; 2]) -> Option<T> {
        let text = fs::read_to_string(self.root.join(name)).ok()?;
        values.into_iter().find(|value| format!("{value:?}") == text)
    }

    /// Writes a file, and returns its path.
    pub(super) fn write(&self, name: &str, text: &str) -> Result<PathBuf> {
        let path = self.root.join(name);
        fs::write(&path, text).with_context(|| format!("cannot write {}", path.display()))?;
        Ok(path)
    }

    pub(super) fn kubeconfig(&self) -> PathBuf {
        self.root.join("kubeconfig")
    }

    /// The log of an engine of its own.
    pub(super) fn log(&self) -> PathBuf {
        self.root.join("docker.log")
    }

    /// The directory that all nodes mount.
    pub(super) fn shared(&self) -> PathBuf {
        self.root.join("shared")
    }

    /// The name of the kind cluster. Each state directory has another.
    pub(super) fn name(&self) -> String {
        format!("stator-{:016x}", self.id())
    }

    pub(super) fn control_group(&self) -> String {
        format!("stator-local-kubernetes-{:016x}", self.id())
    }

    fn id(&self) -> u64 {
        checksum(self.root.as_os_str().as_encoded_bytes())
    }
}
