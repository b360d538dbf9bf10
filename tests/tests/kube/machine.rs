//! The kube nodes of our kind clusters: their faults, and the files that they share.

use std::path::PathBuf;

use stator_tests::images::{self, Image};
use stator_tests::kind::{Cluster, STATE_VARIABLE};

use super::kubectl::get;
use super::undo::Undo;

pub(crate) struct Machine(Cluster);

impl Machine {
    /// Returns `None` on a cluster that somebody else has made, whose nodes the tests cannot touch.
    pub(crate) fn find() -> Option<Self> {
        std::env::var_os(STATE_VARIABLE).map(|_| Self(Cluster::from_environment().unwrap()))
    }

    #[track_caller]
    pub(crate) fn required() -> Self {
        Self::find().expect("this test needs a cluster of `cargo xtask local-kubernetes`")
    }

    /// Cuts a kube node off from all others, until the result is dropped.
    pub(crate) fn cut<'a>(&'a self, node: &'a str) -> Undo<'a> {
        let undo = Undo::new(move || self.0.heal(node).unwrap());
        self.0.cut(node).unwrap();
        undo
    }

    /// Cuts a pod off from all other pods, until the result is dropped. Its kubelet still reaches it.
    pub(crate) fn cut_pod(&self, pod: &str) -> Undo<'_> {
        let pod = get(&["pod", pod]);
        let filter = move |change| {
            let (node, address) = (&pod["spec"]["nodeName"], &pod["status"]["podIP"]);
            let rule = format!("iptables --wait {change} FORWARD -d {address} -j DROP");
            self.0.on_node(node.as_str().unwrap(), &rule).unwrap();
        };
        filter("-I");
        Undo::new(move || filter("-D"))
    }

    /// Kills the process in each of the pods with SIGKILL, as nearly at the same moment as a shell can.
    pub(crate) fn kill_pods(&self, pods: &[String]) {
        let containers: Vec<_> = pods.iter().map(|pod| Container::of(pod)).collect();
        std::thread::scope(|scope| {
            for Container { node, id } in &containers {
                scope.spawn(|| self.0.kill_container(node, id).unwrap());
            }
        });
    }

    /// Imports docker-archive files on every node.
    pub(crate) fn load(&self, archives: &[PathBuf]) {
        self.0.load_images(archives).unwrap();
    }

    /// Packs an image, and imports it on every node.
    pub(crate) fn pack_and_load(&self, image: &Image) {
        let folder = tempfile::tempdir().unwrap();
        let archive = folder.path().join("image.tar");
        images::write(image, &archive).unwrap();
        self.load(&[archive]);
    }
}

/// Returns a directory that every kube node has under the same path, if the tests know of one.
pub(crate) fn shared_directory() -> Option<PathBuf> {
    std::env::var_os("STATOR_SHARED_DIRECTORY").map(PathBuf::from)
}

struct Container {
    node: String,
    id: String,
}

impl Container {
    fn of(pod: &str) -> Self {
        let pod = get(&["pod", pod]);
        let id = pod["status"]["containerStatuses"][0]["containerID"].as_str().unwrap();
        Self {
            node: pod["spec"]["nodeName"].as_str().unwrap().to_owned(),
            id: id.trim_start_matches("containerd://").to_owned(),
        }
    }
}
