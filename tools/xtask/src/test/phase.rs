//! The phases of all tiers.

use anyhow::Result;
use clap::ValueEnum;

use super::{junit, lint, long, suites};
use crate::{dax_clients, kubernetes, sdks};

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(super) enum Phase {
    /// Build every program and test.
    Build,
    /// Fetch what the other phases need, beside the build. Without this phase, each fetches its own.
    Downloads,
    /// Install kind and its node image, and a Docker if the machine has none.
    Setup,
    /// Plain `cargo test`: the unit, property, simulation and integration tests of the product.
    Rust,
    /// The Rust tests in `tests` and of xtask: clusters with kills, and the repository's rules.
    Clusters,
    /// boto3 against a storage node, directly and through the cache.
    Conformance,
    /// The DAX client for Python, the cache's promotion, and the command line.
    Clients,
    /// Extended: rustfmt, clippy, ruff, mypy, ShellCheck and the console's linters.
    Lint,
    /// Extended: further seeds, planted bugs, and further faults of processes and disks.
    RustExtended,
    /// Extended: boto3 against three storage nodes, and the slow conformance tests against one.
    ConformanceCluster,
    /// Extended: the DAX clients for JavaScript and Java, and the cache in front of another store.
    DaxClients,
    /// Extended: the console in Chromium, alerts in Prometheus, triggers, Regions, the demo, examples and tutorials.
    Tools,
    /// Extended: the README's manifests and the main end-to-end tests, on kind with one node. Also called `readme`.
    #[value(alias = "readme")]
    Kind,
    /// Long: the whole end-to-end suite, on kind with three zones.
    Kubernetes,
    /// Long: the tests that are marked as long, unless another phase has them.
    Remainder,
    /// Long: licences, bans and sources of dependencies.
    Deny,
    /// Long: the API documentation builds without a warning.
    Doc,
    /// Long: build the programs of each release. Without this phase, `upgrade` and `soaks` build them.
    Releases,
    /// Long: build the program with the AWS SDK for Rust. Without this phase, `sdks` builds it.
    RustSdk,
    /// Long: more seeds of every simulation, and the pinned seeds of planted bugs.
    Seeds,
    /// Long: the storage engine takes writes at full speed for a minute, without a stall.
    Engine,
    /// Long: one node of three has a full disk, and recovers.
    FullNode,
    /// Long: three cache nodes with three million entries are joined, rolled and killed.
    LargeCache,
    /// Long: the tests with processes, for longer and with more faults.
    Endurance,
    /// Long: from each release to this version, back, and forward again.
    Upgrade,
    /// Long: the soaks of store and cache, the reliability run and the request fuzzer, in short form.
    Soaks,
    /// Long: the conformance suite while leaders change all the time.
    Unrest,
    /// Long: backups, exports and imports on servers for S3 and Azure Blob Storage; Vault and KMS; Terraform.
    Stores,
    /// Long: triggers with a Kafka broker, and with Amazon's emulator of Lambda.
    TriggerTargets,
    /// Long: incremental exports, which have to wait for 15 minutes.
    IncrementalExports,
    /// Long: two Regions of three nodes, through a cut of ten minutes under load.
    Regions,
    /// Long: the AWS SDKs, the Kinesis Client Library, and the DAX clients under TLS and with three cache nodes.
    Sdks,
    /// Long: our kind clusters themselves survive faults, and leave nothing behind.
    LocalKubernetes,
    /// Long: the Dockerfile, the Compose file, an upgrade of the chart from the last release, and the SDKs in pods.
    Shipped,
    /// Long: the reliability run on kind in short form, and the end-to-end tests that need root.
    KubernetesSoak,
    /// Long: `cargo xtask demo` with its own build, which leaves out the Kubernetes parts.
    Demo,
}

impl Phase {
    pub(super) fn name(self) -> String {
        self.to_possible_value().map_or_else(String::new, |value| value.get_name().to_owned())
    }

    /// Whether other phases depend on this one, which has no tests.
    pub(super) fn is_preparation(self) -> bool {
        matches!(self, Self::Build | Self::Downloads | Self::Setup)
    }

    pub(super) fn needs_a_cluster(self) -> bool {
        use Phase::{Kind, Kubernetes, KubernetesSoak, LocalKubernetes, Setup, Shipped};
        matches!(self, Setup | Kind | Kubernetes | LocalKubernetes | Shipped | KubernetesSoak)
    }

    /// `all` has every phase of the run.
    pub(super) fn run(self, target: kubernetes::Target, all: &[Self]) -> Result<()> {
        match self {
            Self::Build => suites::build(),
            Self::Downloads => suites::downloads(all),
            Self::Setup => kubernetes::set_up(),
            Self::Rust => suites::rust(),
            Self::Clusters => suites::clusters(),
            Self::Conformance => suites::conformance(),
            Self::Clients => suites::clients(),
            Self::Lint => lint::all(),
            Self::RustExtended => suites::rust_extended(),
            Self::ConformanceCluster => suites::conformance_cluster(),
            Self::DaxClients => suites::dax_clients(),
            Self::Tools => suites::tools(),
            Self::Kind => suites::kind(target),
            Self::Kubernetes => long::kubernetes(target),
            Self::Remainder => long::remainder(),
            Self::Deny => long::deny(),
            Self::Doc => long::doc(),
            Self::Releases => long::releases(),
            Self::RustSdk => sdks::rust().map(drop),
            Self::Seeds => long::seeds(),
            Self::Engine => long::engine(),
            Self::FullNode => long::full_node(),
            Self::LargeCache => long::large_cache(),
            Self::Endurance => long::endurance(),
            Self::Upgrade => long::upgrade(),
            Self::Soaks => long::soaks(),
            Self::Unrest => long::unrest(),
            Self::Regions => long::regions(),
            Self::Stores => long::stores(),
            Self::TriggerTargets => long::trigger_targets(),
            Self::IncrementalExports => long::incremental_exports(),
            Self::Sdks => sdks::run(&sdks::Options::default()).and_then(|()| dax_clients::run()),
            Self::LocalKubernetes => kubernetes::test_clusters(&junit::file("local-kubernetes")),
            Self::Shipped => long::shipped(),
            Self::KubernetesSoak => long::kubernetes_soak(),
            Self::Demo => long::demo(),
        }
    }
}
