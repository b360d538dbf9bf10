//! The chart of the last release is upgraded to this one, while clients write.

use std::path::{Path, PathBuf};

use super::conditions::reason;
use super::faults::{Load, started};
use super::installation::{self, READY_LIMIT};
use super::kubectl::{get, is_settled, wait_for};
use super::machine::Machine;

fn variable(name: &str) -> PathBuf {
    std::env::var_os(name).unwrap_or_else(|| panic!("{name} is not set")).into()
}

/// Returns the tags of the images that the storage and cache pods run.
fn tags() -> Vec<String> {
    let pods = get(&["pods"]);
    let tag = |pod: &serde_json::Value| {
        let image = pod["spec"]["containers"][0]["image"].as_str().unwrap();
        image.rsplit_once(':').unwrap().1.to_owned()
    };
    pods["items"].as_array().unwrap().iter().map(tag).collect()
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "cargo xtask test --long"]
async fn the_chart_of_the_last_release_is_upgraded_under_writes() {
    let archive =
        |name| variable("STATOR_RELEASED_IMAGES").join(Path::new(name).with_extension("tar"));
    Machine::required().load(&["storage-node", "dax-proxy", "operator"].map(archive));
    installation::install(&variable("STATOR_RELEASED_CHART"), Some("released"));
    installation::healthy();
    assert_eq!(tags(), ["released"; 4]);
    let id = get(&["storagecluster/default"])["status"]["clusterId"].clone();
    let load = Load::start(6).await;

    installation::install_chart();
    wait_for("all pods to run this version", READY_LIMIT * 2, || {
        let is_rolled = tags() == [env!("CARGO_PKG_VERSION"); 4];
        (is_rolled && is_settled(&["storagecluster/default"])).then_some(())
    });
    let rolled = started();
    load.resumes("the upgrade").await;
    load.judge_without_outage().await;
    assert_eq!(started(), rolled, "the pods were replaced again");
    let cluster = get(&["storagecluster/default"]);
    assert_eq!(cluster["status"]["clusterId"], id);
    assert_eq!(reason(&cluster, "SpreadRelaxed"), None);
    assert_eq!(cluster["spec"]["podAntiAffinityType"], "auto");
}
