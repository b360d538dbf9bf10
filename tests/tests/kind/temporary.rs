//! A cluster or engine in a temporary folder.

use std::path::PathBuf;
use std::process::Command;
use std::time::{Duration, Instant};

use stator_tests::images::{self, Image};
use stator_tests::kind::Cluster;
use tempfile::TempDir;

/// Dropping it ends the cluster, also when the test fails.
pub(crate) struct Temporary {
    pub(crate) cluster: Cluster,
    pub(crate) folder: TempDir,
}

impl Drop for Temporary {
    fn drop(&mut self) {
        if let Err(error) = self.cluster.down() {
            eprintln!("the cluster could not be ended: {error:#}");
        }
    }
}

impl Temporary {
    /// Starts nothing.
    pub(crate) fn new() -> Self {
        let folder = tempfile::tempdir().unwrap();
        Self { cluster: Cluster::new(&folder.path().join("cluster")).unwrap(), folder }
    }

    /// Starts a Docker of its own, without nodes.
    pub(crate) fn engine() -> Self {
        let engine = Self::new();
        engine.cluster.up_engine(&|line| eprintln!("{line}")).unwrap();
        engine
    }

    pub(crate) fn state(&self) -> PathBuf {
        self.folder.path().join("cluster")
    }

    /// Packs an image, and returns its archive.
    pub(crate) fn pack(&self, image: &Image) -> PathBuf {
        let archive = self.folder.path().join("image.tar");
        images::write(image, &archive).unwrap();
        archive
    }

    pub(crate) fn command(&self, program: &str, arguments: &[&str]) -> Command {
        let mut command = self.cluster.command(program).unwrap();
        command.args(arguments).current_dir(env!("STATOR_WORKSPACE"));
        command
    }

    /// Returns the output of a program, or its error output if it failed.
    pub(crate) fn try_run(&self, program: &str, arguments: &[&str]) -> Result<String, String> {
        let output = self.command(program, arguments).output().unwrap();
        let text = |bytes| String::from_utf8_lossy(bytes).trim().to_owned();
        if output.status.success() { Ok(text(&output.stdout)) } else { Err(text(&output.stderr)) }
    }

    #[track_caller]
    pub(crate) fn run(&self, program: &str, arguments: &[&str]) -> String {
        self.try_run(program, arguments)
            .unwrap_or_else(|error| panic!("{program} {arguments:?}: {error}"))
    }

    /// Repeats a program until it prints `expected`.
    #[track_caller]
    pub(crate) fn wait_for(&self, expected: &str, program: &str, arguments: &[&str]) {
        let until = Instant::now() + Duration::from_secs(180);
        loop {
            let found = self.try_run(program, arguments);
            if found.as_deref() == Ok(expected) {
                return;
            }
            assert!(
                Instant::now() < until,
                "{program} {arguments:?}: expected {expected:?}, found {found:?}"
            );
            std::thread::sleep(Duration::from_millis(500));
        }
    }
}
