//! The phases of `cargo xtask test --long`. Most run a test of another tier for longer, or a command of `cargo xtask` in short form.

use std::process::Command;

use anyhow::{Context, Result, anyhow};

use super::junit;
use super::needs::note_left_out;
use super::suites::pytest;
use crate::process::{
    cache_directory, cached, cargo, on_path, path_with, run, run_all, target_directory,
    workspace_root,
};
use crate::tier::{self, Tier};
use crate::{conda, dependency_cache, kubernetes, nextest, python, sdks, setup, tools, upgrade};

/// The variables that make seeded tests longer.
const SEEDS: &[(&str, &str)] = &[
    ("STATOR_SEEDS", "long"),
    ("STATOR_GLOBAL_MODEL_EVENTS", "3"),
    ("STATOR_SIM_NODES", "15"),
    ("STATOR_PLACEMENT_NODES", "30"),
    ("STATOR_MODEL_NODES", "200"),
];
const SEEDED_TESTS: &str = "test(/_caught$/) | test(three_nodes_keep_their_promises) | test(the_invariants_hold) \
    | test(no_write_is_lost_or_made_twice) | test(restored_as_of::) | test(store_faults::) | test(model_test::) | test(placement::) \
    | test(regions_converge_and) | test(in_any_order) | test(in_every_world) | test(stays_bounded_through) \
    | test(applications_get_correct_answers) | test(no_mark_skips_a_write) | test(a_hot_item_is_linearizable) \
    | test(no_message_takes_effect)";

const ENDURANCE: &[(&str, &str)] = &[
    ("STATOR_RECOVERED_TABLES", "2000"),
    ("STATOR_RESTORED_TABLES", "500"),
    ("STATOR_VOLUME_HARMS", "1000"),
    ("STATOR_CLUSTER_HARMS", "10"),
    ("STATOR_SEQUENCE_STEPS", "5000"),
    ("STATOR_KILLS", "10"),
    ("STATOR_MEMORY_CLIENTS", "200"),
    ("STATOR_CACHE_FAULT_SECONDS", "60"),
    ("STATOR_OVERLOAD_SECONDS", "30"),
];
const ENDURANCE_TESTS: &str = "(binary(=cluster) & test(/^(sequences|memory)::|leaders_are_killed|a_paused_node_catches_up/)) \
    | test(grows_in_step_with_the_number_of_tables) | test(many_tables::) \
    | test(/^incomplete_volume::.*_after_a_/) | (package(stator-dax-proxy) & test(/^(cluster::history|overload)::/))";

const FULL_NODE_TESTS: &str = "test(/^full_node::/)";

/// The files of the conformance suite that use an object store.
const STORE_TESTS: [&str; 6] = [
    "test_object_stores.py",
    "test_backups.py",
    "test_recovery.py",
    "test_exports.py",
    "test_imports.py",
    "test_bulk_puts.py",
];
/// The files of `tests/tools` that other phases than `remainder` run as a whole, with their own servers or settings.
const IN_OTHER_PHASES: [&str; 5] = [
    "test_key_services.py",
    "test_migrate.py",
    "test_migrate_rights.py",
    "test_trigger_journal.py",
    "test_trigger_services.py",
];
const MINIO: &str = "minio-server=2025.01.20.14.49.07";
const SEAWEEDFS: &str = "seaweedfs=4.18";
const VAULT: &str = "vault=2.0.1";
const TERRAFORM: &str = "terraform=1.15.5";
const TERRAFORM_PROVIDER: &str = "terraform-provider-aws=6.46.0";
const LAMBDA_EMULATOR: &str =
    "github.com/aws/aws-lambda-runtime-interface-emulator/cmd/aws-lambda-rie";
const LAMBDA_EMULATOR_VERSION: &str = "v0.0.0-20261030222936-bef5c4ba774d";

/// The advisories are left to `cargo xtask advisories`: they come from the internet, and change without a commit.
pub(super) fn deny() -> Result<()> {
    run(crate::advisories::cargo_deny()?.args(["bans", "licenses", "sources"]))
}

/// No crate is published, so the documentation is for contributors: it has the private items, and may link to them.
pub(super) fn doc() -> Result<()> {
    let flags = "-D warnings -A rustdoc::private-intra-doc-links --cfg tokio_unstable";
    // In the usual directory, cargo's lock would keep the phases that run nextest waiting.
    let target = target_directory().join("documentation");
    dependency_cache::restore("dev", &target)?;
    let mut doc = cargo(&["doc", "--workspace", "--locked", "--no-deps", "--lib", "--keep-going"]);
    doc.env("CARGO_TARGET_DIR", target).env("CARGO_INCREMENTAL", "0");
    run(doc.arg("--document-private-items").env("RUSTDOCFLAGS", flags))
}

pub(super) fn seeds() -> Result<()> {
    let mut tests = nextest::command(&junit::file("seeds"))?;
    run(tests
        .args(["--profile=long", "--run-ignored=all", "--filterset", SEEDED_TESTS])
        .envs(SEEDS.iter().copied()))
}

/// The test limits the time of one write, and a write can wait for several syncs. So no other phase may keep the disk busy.
pub(super) fn engine() -> Result<()> {
    let mut tests = nextest::command(&junit::file("engine"))?;
    tests.args([
        "--profile=long",
        "--run-ignored=all",
        "--no-capture",
        "--filterset",
        "test(never_stands_still)",
    ]);
    // Else the kernel writes the output of the build to the disk during the test.
    run(&mut Command::new("sync"))?;
    run(tests.env("STATOR_ENGINE_WRITE_SECONDS", "60"))
}

/// One test writes 1.7 GB through three nodes. Beside other phases it does not end within nextest's time limit.
pub(super) fn full_node() -> Result<()> {
    let extended = tier::ignored_for(Tier::Extended.command())?;
    let mut tests = nextest::command(&junit::file("full-node"))?;
    tests.args(["--run-ignored=only", "--test-threads=2", "--filterset"]);
    run(tests.arg(format!("{FULL_NODE_TESTS} - ({extended})")))
}

pub(super) fn endurance() -> Result<()> {
    let mut tests = nextest::command(&junit::file("endurance"))?;
    run(tests
        .args(["--profile=long", "--run-ignored=all", "--filterset", ENDURANCE_TESTS])
        .envs(ENDURANCE.iter().copied()))?;
    let mut away = pytest("dax", "api-server-away")?;
    run(away.args(["-k", "without_the_api_server"]).env("STATOR_API_AWAY_SECONDS", "60"))?;
    let mut journal = pytest("tools", "trigger-journal")?;
    run(journal.arg("test_trigger_journal.py").env("STATOR_TRIGGER_KILLS", "4"))
}

/// The Rust tests are all ignored ones that nothing else runs, so that a test with a wrong mark cannot fall between the tiers.
pub(super) fn remainder() -> Result<()> {
    let extended = tier::ignored_for(Tier::Extended.command())?;
    let by_hand = tier::ignored_for(tier::BY_HAND)?;
    let others =
        [&extended, &by_hand, kubernetes::TESTS, SEEDED_TESTS, ENDURANCE_TESTS, FULL_NODE_TESTS];
    let mut rust = nextest::command(&junit::file("remainder-rust"))?;
    rust.args(["--run-ignored=only", "--test-threads=2", "--filterset"]);
    rust.arg(format!("not ({})", others.join(" | ")));
    let mut cluster = pytest("conformance", "remainder-cluster")?;
    cluster.arg("--cluster").args(Tier::Extended.pytest_flags());
    let mut tools = tools::tests(&junit::file("remainder-tools"))?;
    tools
        .args(Tier::Long.pytest_flags())
        .args(IN_OTHER_PHASES.map(|file| format!("--ignore={file}")));
    let [first_release, _, third_release, ..] = upgrade::RELEASES;
    tools.env("STATOR_FIRST_RELEASE", upgrade::release(first_release)?);
    tools.env("STATOR_THIRD_RELEASE", upgrade::release(third_release)?);
    tools.env("STATOR_CLIENTS", python::environment("tests/tools/client-requirements.txt")?);
    run_all([&mut rust, &mut cluster, &mut tools])
}

pub(super) fn releases() -> Result<()> {
    upgrade::RELEASES.into_iter().try_for_each(|commit| upgrade::release(commit).map(drop))?;
    let [.., last] = upgrade::RELEASES;
    upgrade::release_for_kubernetes(last).map(drop)
}

pub(super) fn upgrade() -> Result<()> {
    xtask(&["upgrade"])
}

pub(super) fn large_cache() -> Result<()> {
    xtask(&["large-cache"])
}

pub(super) fn soaks() -> Result<()> {
    let [first_release, ..] = upgrade::RELEASES;
    xtask(&["soak-store", "--seconds=90", "--pause-seconds=10", "--writers=8"])?;
    xtask(&["soak-store", "--turnover=10", "--disk-mib=1024"])?;
    xtask(&["soak", "--seconds=60", "--seed=1"])?;
    xtask(&["promotions", "--kills=5"])?;
    xtask(&["fuzz-requests", "--seconds=30", "--seed=1"])?;
    // Last, because the phase `releases` builds its first nodes meanwhile.
    xtask(&["reliability", "--minutes=2", "--seed=1", "--from", first_release])
}

/// A backup starts again with each new leader, and has a low priority. Beside other phases it can take more than the usual minute.
pub(super) fn unrest() -> Result<()> {
    run(pytest("conformance", "unrest")?
        .args(["--cluster", "--unrest", "-m", "not long"])
        .env("STATOR_TEST_TIMEOUT", "240"))
}

pub(super) fn regions() -> Result<()> {
    run(pytest("tools", "regions")?
        .args(["test_regions.py", "-k", "after_a_cut"])
        .env("STATOR_REGION_CUT_SECONDS", "600"))
}

pub(super) fn kubernetes(target: kubernetes::Target) -> Result<()> {
    let python = python::environment(python::TESTS)?.join("python");
    kubernetes::end_to_end(target, &python, &junit::file("kubernetes"))
}

pub(super) fn kubernetes_soak() -> Result<()> {
    xtask(&["reliability", "--kubernetes", "--minutes=2", "--seed=1"])
}

pub(super) fn shipped() -> Result<()> {
    let python = python::environment(python::TESTS)?.join("python");
    let docker = kubernetes::test_docker(&python, &junit::file("docker"));
    let reports = ["chart-upgrade", "sdk-pods", "network-policies"].map(junit::file);
    let on_kind = kubernetes::as_shipped(&python, reports.each_ref().map(AsRef::as_ref));
    docker.and(on_kind)
}

pub(super) fn stores() -> Result<()> {
    setup::packages(&[setup::NODE_JS])?;
    let azurite = cache_directory()?.join("azurite");
    sdks::node_packages(&workspace_root().join("tests/conformance/azurite"), &azurite)?;
    let mut stores = vec![
        ("s3-server", None),
        ("moto", None),
        ("azurite", Some(azurite.join("node_modules/.bin"))),
    ];
    if on_path("micromamba") {
        stores.push(("minio", Some(conda::install(MINIO)?)));
        stores.push(("seaweedfs", Some(conda::install(SEAWEEDFS)?)));
    } else {
        note_left_out("stores: without micromamba, no test of MinIO and SeaweedFS")?;
    }
    for (store, programs) in stores {
        let mut tests = pytest("conformance", store)?;
        if let Some(programs) = programs {
            tests.env("PATH", path_with(&programs)?);
        }
        run(tests.args(["--object-store", store, "-m", "not long"]).args(STORE_TESTS))?;
    }
    key_services()?;
    migrations()?;
    terraform()
}

fn migrations() -> Result<()> {
    run(pytest("tools", "migrations")?
        .args(["test_migrate.py", "test_migrate_rights.py"])
        .env("STATOR_KILL_IN_EVERY_PHASE", "1"))
}

fn key_services() -> Result<()> {
    let mut tests = pytest("tools", "key-services")?;
    if on_path("micromamba") {
        tests.env("STATOR_VAULT", conda::install(VAULT)?.join("vault"));
    } else {
        note_left_out("stores: without micromamba, no test of Vault")?;
    }
    run(tests.arg("test_key_services.py"))
}

fn terraform() -> Result<()> {
    if !on_path("micromamba") {
        note_left_out("stores: without micromamba, no test of Terraform")?;
        return Ok(());
    }
    let program = conda::install(TERRAFORM)?.join("terraform");
    let plugins = conda::install(TERRAFORM_PROVIDER)?.with_file_name("plugins");
    run(pytest("conformance", "terraform")?
        .arg("test_terraform.py")
        .env("STATOR_TERRAFORM", program)
        .env("STATOR_TERRAFORM_PLUGINS", plugins))
}

pub(super) fn trigger_targets() -> Result<()> {
    let kafka = cache_directory()?.join("kafka");
    let class_path = sdks::maven(&workspace_root().join("tests/tools/kafka"), &kafka)?;
    let emulator = cached(&format!("aws-lambda-rie-{LAMBDA_EMULATOR_VERSION}"), |folder| {
        let package = format!("{LAMBDA_EMULATOR}@{LAMBDA_EMULATOR_VERSION}");
        run(Command::new("go").args(["install", &package]).env("GOBIN", folder))
    })?;
    let runtime = python::environment("tests/tools/lambda-requirements.txt")?;
    run(pytest("tools", "trigger-targets")?
        .arg("test_trigger_services.py")
        .env("STATOR_KAFKA_CLASSPATH", class_path)
        .env("STATOR_LAMBDA_EMULATOR", emulator.join("aws-lambda-rie"))
        .env("STATOR_LAMBDA_PYTHON", runtime.join("python")))
}

/// Each file has a test that mostly waits, so they run side by side.
pub(super) fn incremental_exports() -> Result<()> {
    let test = |file: &str| {
        let mut tests = pytest("conformance", &format!("incremental-{file}"))?;
        run(tests.arg(format!("test_{file}.py")).args(["-k", "an_incremental_export"]))
    };
    std::thread::scope(|scope| {
        let other = scope.spawn(|| test("partitions"));
        test("exports").and(other.join().map_err(|_| anyhow!("a run of pytest panicked"))?)
    })
}

pub(super) fn demo() -> Result<()> {
    // Each run starts with an empty folder of reports, so the demo starts without data.
    let data = junit::folder().join("demo");
    xtask(&["demo", "--once", &format!("--data-dir={}", data.display())])
}

/// Runs another command of this program.
fn xtask(arguments: &[&str]) -> Result<()> {
    println!("cargo xtask {}", arguments.join(" "));
    run(Command::new(std::env::current_exe().context("cannot find xtask")?).args(arguments))
}
