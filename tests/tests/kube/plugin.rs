//! `kubectl stator` finds the installation through the real kubectl.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use serde_json::{Value, json};

use super::clients::root_key;
use super::installation::turn;
use super::kubectl::{NAMESPACE, run, try_run, wait_for};

const LIMIT: Duration = Duration::from_secs(60);

/// `STATOR_CLI`, or the program that was built with this test.
pub(crate) fn program() -> PathBuf {
    let built = || std::env::current_exe().unwrap().ancestors().nth(2).unwrap().join("stator");
    let program = std::env::var_os("STATOR_CLI").map_or_else(built, PathBuf::from);
    program.canonicalize().unwrap_or_else(|_| panic!("build {} first", program.display()))
}

/// kubectl finds its plugin in `folder`. It takes flags only behind the plugin's name.
fn plugin(folder: &Path, arguments: &[&str]) -> Command {
    let path = format!("{}:{}", folder.display(), std::env::var("PATH").unwrap());
    let mut command = Command::new("kubectl");
    command.env("PATH", path).args(["stator", "--namespace", NAMESPACE, "--cluster", "default"]);
    command.args(arguments);
    command
}

#[test]
#[ignore = "cargo xtask test --extended"]
fn the_plugin_shows_writes_reads_and_reports() {
    let _turn = turn();
    let folder = tempfile::tempdir().unwrap();
    std::os::unix::fs::symlink(program(), folder.path().join("kubectl-stator")).unwrap();
    let stator = |arguments: &[&str]| run(&mut plugin(folder.path(), arguments));

    // The exit code is left aside: another test may have left a Table that is not ready.
    let status = wait_for("all nodes and the cache in the status", LIMIT, || {
        let printed = plugin(folder.path(), &["status"]).output().unwrap().stdout;
        let printed = String::from_utf8(printed).unwrap();
        (printed.contains("3 of 3 ready") && printed.contains("DAXCLUSTER")).then_some(printed)
    });
    assert!(status.contains(&format!("{NAMESPACE}/default")), "{status}");
    assert!(stator(&["tables"]).contains("customerId (S), orderId (S)"));

    stator(&["put", "orders", "customerId=plugin", "orderId=1", "note=not-for-reports"]);
    let item = stator(&["get", "orders", "plugin", "1", "--consistent", "-o", "json"]);
    assert_eq!(
        serde_json::from_str::<Value>(&item).unwrap(),
        json!({"customerId": "plugin", "orderId": "1", "note": "not-for-reports"})
    );
    let missing = try_run(&mut plugin(folder.path(), &["get", "orders", "plugin", "2"]));
    assert!(missing.unwrap_err().contains("has no item"));

    let logs = stator(&["logs", "storage", "cache", "operator", "--tail", "1"]);
    for pod in ["default-storage-", "default-dax-0", "stator-operator-"] {
        assert!(logs.lines().any(|line| line.starts_with(pod)), "{pod} in {logs}");
    }

    let file = folder.path().join("report.tar.gz");
    stator(&["report", "--out", file.to_str().unwrap()]);
    let report = run(Command::new("tar").arg("-xzOf").arg(&file));
    for part in ["stator_requests_total", "\"kind\": \"StatefulSet\"", "\"TableName\": \"orders\""]
    {
        assert!(report.contains(part), "the report lacks {part}");
    }
    let (id, secret) = root_key();
    for hidden in [id.as_str(), &secret, "not-for-reports"] {
        assert!(!report.contains(hidden), "the report has {hidden}");
    }
}
