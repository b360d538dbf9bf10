//! Log filters that were written for an earlier release.

use std::fs::{self, File};
use std::process::Command;

use crate::harness::{Client, Process, eventually};

#[tokio::test]
async fn a_filter_for_a_module_of_release_0_3_selects_its_lines_and_no_others() {
    let (data, logs) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let log = logs.path().join("log");
    let mut node = Process::dev(data.path());
    node.kill();
    fs::remove_dir_all(data.path()).unwrap();
    let mut command = Command::new(&node.program);
    command.args(&node.args).env_clear().stderr(File::create(&log).unwrap());
    command.env("STATOR_LOG_FILTER", "off,stator_storage_node::cluster::core::change=info");
    node.spawn(&mut command);
    node.wait_ready(&Client::signed()).await;

    let lines = || fs::read_to_string(&log).unwrap();
    eventually("logged", || async { lines().contains("initialized the catalog") }).await;
    assert_eq!(lines().matches(" INFO ").count(), 1, "{}", lines());
}
